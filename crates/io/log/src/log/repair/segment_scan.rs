//! Reads a whole segment from the disk, and finds where its damaged ranges begin and end.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use strom_records::{BatchHeader, HEADER_LEN};
use strom_types::{LeaderEpoch, Offset};

use super::super::scrub::read_header;
use super::{DamagedRange, Witness, order_from};
use crate::batch_reader::BatchReader;
use crate::batch_search::next_intact_batch;
use crate::epoch_cache::EpochCache;
use crate::index::{ActiveIndex, OffsetEntry};
use crate::storage::UncachedFile;

const PIECE_BYTES: usize = 1 << 20;
/// The last range of a segment with more damage reaches to its end.
const RANGES_MAX: usize = 64;

/// What is known of a segment besides its file.
pub(super) enum ScanBasis {
    Open(ActiveIndex),
    /// Its index and its epochs may end before the damage. The last segment may have a torn tail after the scan's offsets.
    Quarantined {
        epochs: EpochCache,
        is_last: bool,
        /// The epoch with which the next segment begins.
        next_epoch: Option<LeaderEpoch>,
    },
}

pub(super) struct SegmentScan {
    pub(super) file: Arc<dyn UncachedFile>,
    pub(super) offsets: Range<Offset>,
    pub(super) size: u64,
    pub(super) basis: ScanBasis,
    pub(super) layout: (u64, u64),
}

/// A position at which a batch begins or the segment ends. Earlier batches have lower offsets.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Boundary {
    offset: Offset,
    position: u64,
}

struct BadBatch {
    /// Where the damage may begin.
    from: Boundary,
    position: u64,
    what: String,
}

impl SegmentScan {
    /// `is_exact` leaves out the intact batches before the next index entry.
    pub(super) fn ranges(&self, is_exact: bool) -> io::Result<Vec<DamagedRange>> {
        let end = Boundary {
            offset: self.offsets.end,
            position: self.size,
        };
        let mut next = Boundary {
            offset: self.offsets.start,
            position: 0,
        };
        let mut ranges = Vec::new();
        while next != end
            && let Some(bad) = self.first_bad_batch(next)?
        {
            let (intact, witness) = match &self.basis {
                ScanBasis::Open(index) => (self.indexed_batch_after(&bad, index)?, Witness::EpochCache),
                ScanBasis::Quarantined {
                    epochs, next_epoch, ..
                } => self.search_end(&bad, epochs.epoch_at(bad.from.offset), *next_epoch)?,
            };
            next = match is_exact {
                true => self.first_intact_batch(&bad, intact.unwrap_or(end)),
                false => intact.filter(|_| ranges.len() + 1 < RANGES_MAX).unwrap_or(end),
            };
            ranges.push(DamagedRange {
                offsets: bad.from.offset..next.offset,
                bytes: bad.from.position..next.position,
                segment: self.offsets.clone(),
                what: bad.what,
                layout: self.layout,
                witness,
            });
        }
        Ok(ranges)
    }

    fn first_bad_batch(&self, from: Boundary) -> io::Result<Option<BadBatch>> {
        let mut batches = BatchReader::new(from.position..self.size, PIECE_BYTES);
        let mut order = order_from(from.offset);
        let (mut previous, mut current) = (from, from);
        let has_tail = matches!(self.basis, ScanBasis::Quarantined { is_last: true, .. });
        // No CRC covers offsets and epochs. If they are out of order, the previous batch may be the wrong one.
        let (from, what) = loop {
            if has_tail && order.next_offset >= self.offsets.end {
                return Ok(None);
            }
            let checked = match read_header(&mut batches, &*self.file)? {
                Err(what) => break (current, what),
                Ok(None) if order.next_offset == self.offsets.end => return Ok(None),
                Ok(None) => Err(format!("the segment ends at offset {}", order.next_offset)),
                Ok(Some(header)) if header.next_offset() > self.offsets.end => {
                    break (current, format!("a batch reaches {}", header.next_offset()));
                }
                Ok(Some(header)) => order.follow(&header),
            };
            if let Err(what) = checked {
                break (previous, what);
            }
            previous = current;
            (current.offset, current.position) = (order.next_offset, batches.position());
        };
        let position = current.position;
        Ok(Some(BadBatch { from, position, what }))
    }

    /// Where a range of a quarantined log ends. If the epoch may change within the damage, the range includes the next
    /// batch: a replica that has that batch also has the right ones before it.
    fn search_end(
        &self,
        bad: &BadBatch,
        known: LeaderEpoch,
        next_epoch: Option<LeaderEpoch>,
    ) -> io::Result<(Option<Boundary>, Witness)> {
        let read = |position, len| self.file.read_at(position, len);
        let Some((position, header)) = next_intact_batch(bad.position..self.size, bad.from.offset + 1, read)?
        else {
            let same = next_epoch.filter(|epoch| *epoch == known);
            return Ok((None, same.map_or(Witness::OwnBytes, Witness::LastEpoch)));
        };
        let epoch = header.partition_leader_epoch;
        let (offset, position) = match epoch == known {
            true => (header.base_offset, position),
            false => (header.next_offset(), position + header.total_len() as u64),
        };
        Ok((Some(Boundary { offset, position }), Witness::LastEpoch(epoch)))
    }

    /// Returns `limit` if no earlier batch is intact, or if the disk cannot read the bytes.
    fn first_intact_batch(&self, bad: &BadBatch, limit: Boundary) -> Boundary {
        let read = |position, len| self.file.read_at(position, len);
        match next_intact_batch(bad.position..limit.position, bad.from.offset + 1, read) {
            Ok(Some((position, header))) if header.next_offset() <= limit.offset => Boundary {
                offset: header.base_offset,
                position,
            },
            _ => limit,
        }
    }

    fn indexed_batch_after(&self, bad: &BadBatch, index: &ActiveIndex) -> io::Result<Option<Boundary>> {
        let later = bad.position + 1..self.size;
        for OffsetEntry { offset, position } in index.entries().filter(|at| later.contains(&at.position)) {
            let mut batches = BatchReader::new(position..self.size, HEADER_LEN);
            let is_indexed =
                |header: &BatchHeader| header.last_offset() == offset && header.base_offset > bad.from.offset;
            if let Some(header) = read_header(&mut batches, &*self.file)?
                .ok()
                .flatten()
                .filter(is_indexed)
            {
                let offset = header.base_offset;
                return Ok(Some(Boundary { offset, position }));
            }
        }
        Ok(None)
    }
}
