//! The newest batches of a log in memory: those that have not been written yet, and recently written ones for consumers
//! at the log's end.

use std::collections::VecDeque;

use bytes::Bytes;
use strom_types::Offset;

use crate::walk::{ReadRange, Stop, select};

/// Batches that were appended together to one segment: a single batch from a producer, or several from a leader.
#[derive(Clone, Debug)]
pub(crate) struct TailBatches {
    /// The log's end before this append. There is no record between it and the first batch.
    pub(crate) after: Offset,
    pub(crate) base_offset: Offset,
    pub(crate) last_offset: Offset,
    /// The header of a single batch whose buffer could not be changed in place. `body` is the rest of that batch.
    pub(crate) head: Bytes,
    pub(crate) body: Bytes,
    pub(crate) segment_base: Offset,
    pub(crate) position: u64,
}

impl TailBatches {
    pub(crate) fn len(&self) -> usize {
        self.head.len() + self.body.len()
    }
}

/// The newest batches, in offset order.
#[derive(Debug, Default)]
pub(crate) struct Tail(VecDeque<TailBatches>);

/// Pieces of whole batches.
#[derive(Debug, Default)]
pub(crate) struct TailRead {
    pub(crate) pieces: Vec<Bytes>,
    pub(crate) size_bytes: usize,
    pub(crate) base_offset: Offset,
    pub(crate) next_offset: Offset,
}

impl Tail {
    pub(crate) fn push(&mut self, batches: TailBatches) {
        debug_assert!(
            self.0
                .back()
                .is_none_or(|last| last.last_offset < batches.base_offset)
        );
        self.0.push_back(batches);
    }

    pub(crate) fn covers(&self, offset: Offset) -> bool {
        self.0.front().is_some_and(|batches| batches.after <= offset)
    }

    /// Everything from this offset on is in memory. `None` if nothing is.
    pub(crate) fn start(&self) -> Option<Offset> {
        self.0.front().map(|batches| batches.after)
    }

    pub(crate) fn from(&self, offset: Offset) -> impl Iterator<Item = &TailBatches> {
        self.0
            .range(self.0.partition_point(|batches| batches.last_offset < offset)..)
    }

    /// Drops written batches that end before `end`. Returns how many bytes they held.
    pub(crate) fn evict(&mut self, end: Offset) -> usize {
        let mut bytes = 0;
        while let Some(batches) = self.0.front().filter(|batches| batches.last_offset < end) {
            bytes += batches.len();
            self.0.pop_front();
        }
        if self.0.is_empty() {
            self.0.shrink_to(0);
        }
        bytes
    }

    /// Drops the batch that contains `offset` and everything after it. Returns how many bytes that were.
    pub(crate) fn truncate(&mut self, offset: Offset) -> usize {
        let mut bytes = 0;
        while let Some(batches) = self.0.back_mut().filter(|batches| batches.last_offset >= offset) {
            if batches.base_offset < offset && batches.head.is_empty() {
                let read_range = ReadRange {
                    from: batches.base_offset,
                    bound: offset,
                    bytes_max: usize::MAX,
                    min_one: true,
                };
                let kept = select(&batches.body, read_range, 0);
                if !kept.range.is_empty() {
                    bytes += batches.body.len() - kept.range.len();
                    batches.body.truncate(kept.range.end);
                    batches.last_offset = kept.next_offset - 1;
                    break;
                }
            }
            bytes += batches.len();
            self.0.pop_back();
        }
        bytes
    }

    /// Selects batches for a reader. `None` if the tail does not reach back to `read_range.from`.
    pub(crate) fn pick(&self, read_range: ReadRange) -> Option<TailRead> {
        if !self.covers(read_range.from) {
            return None;
        }
        let mut picked = TailRead {
            base_offset: read_range.from,
            next_offset: read_range.from,
            ..Default::default()
        };
        for batches in self.from(read_range.from) {
            let room = read_range.bytes_max.saturating_sub(picked.size_bytes);
            let min_one = read_range.min_one && picked.pieces.is_empty();
            if picked.pieces.is_empty() {
                picked.base_offset = batches.base_offset;
            }
            let whole = batches.last_offset < read_range.bound && batches.len() <= room;
            if whole && (batches.base_offset >= read_range.from || !batches.head.is_empty()) {
                picked.pieces.extend(
                    [&batches.head, &batches.body]
                        .into_iter()
                        .filter(|piece| !piece.is_empty())
                        .cloned(),
                );
                picked.size_bytes += batches.len();
                picked.next_offset = batches.last_offset + 1;
                continue;
            }
            if !batches.head.is_empty() {
                if min_one && batches.last_offset < read_range.bound {
                    picked.pieces = vec![batches.head.clone(), batches.body.clone()];
                    picked.size_bytes = batches.len();
                    picked.next_offset = batches.last_offset + 1;
                }
                break;
            }
            let chosen = select(
                &batches.body,
                ReadRange {
                    bytes_max: room,
                    min_one,
                    ..read_range
                },
                0,
            );
            if !chosen.range.is_empty() {
                if picked.pieces.is_empty() {
                    picked.base_offset = chosen.base_offset;
                }
                picked.size_bytes += chosen.range.len();
                picked.pieces.push(batches.body.slice(chosen.range));
                picked.next_offset = chosen.next_offset;
            }
            if chosen.stop != Stop::End {
                break;
            }
        }
        if picked.pieces.is_empty() {
            picked.base_offset = read_range.from;
        }
        Some(picked)
    }
}

impl TailRead {
    /// Returns one buffer. It is a copy only if there are several pieces.
    pub(crate) fn concat(self) -> Bytes {
        match <[Bytes; 1]>::try_from(self.pieces) {
            Ok([one]) => one,
            Err(pieces) => {
                let mut all = Vec::with_capacity(self.size_bytes);
                for piece in &pieces {
                    all.extend_from_slice(piece);
                }
                all.into()
            }
        }
    }
}
