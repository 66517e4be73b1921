//! A log's part in the write-ahead log: what goes into an entry, and what happens when the entry is durable.

use bytes::Bytes;
use strom_types::Offset;

use super::{IoGuard, Log, LogFiles, LogState, Phase};
use crate::error::LogError;
use crate::segment::LogPosition;
use crate::wal::{BatchLocation, WalPart};

/// How a log's new bytes become durable.
pub(crate) enum WalCandidate {
    Nothing,
    /// An entry of the write-ahead log can make them durable.
    Part(WalPart<Log>),
    /// They have to be written to the log's segments and synced there.
    ForSegments,
}

impl WalCandidate {
    fn of(files: &LogFiles, state: &mut LogState, bytes_max: usize) -> Self {
        let from = state.offsets.durable.offset.max(state.offsets.entered);
        if !matches!(state.phase, Phase::Open) || from == state.offsets.end || state.is_cut_pending {
            return WalCandidate::Nothing;
        }
        // Bytes that complete a segment are synced with it.
        if !state.rolls.is_empty() {
            return WalCandidate::ForSegments;
        }
        // The directory must exist before the first entry, because creating it cleans up after an earlier log with this
        // id.
        if !state.tail.covers(from) || files.ensure_dir(state).is_err() {
            return WalCandidate::ForSegments;
        }
        let mut chunks: Vec<Bytes> = Vec::new();
        let (mut place, mut len, mut end) = (None, 0, from);
        for batches in state.tail.from(from) {
            let (segment_base, position) = *place.get_or_insert((batches.segment_base, batches.position));
            len += batches.len();
            end = batches.last_offset + 1;
            if len > bytes_max || batches.base_offset < from || batches.segment_base != segment_base {
                return WalCandidate::ForSegments;
            }
            debug_assert_eq!(position + len as u64, batches.position + batches.len() as u64);
            let pieces = [&batches.head, &batches.body].into_iter();
            chunks.extend(pieces.filter(|piece| !piece.is_empty()).cloned());
        }
        let (Some((segment_base, position)), Ok(len)) = (place, u32::try_from(len)) else {
            return WalCandidate::ForSegments;
        };
        WalCandidate::Part(WalPart {
            id: files.id,
            location: BatchLocation {
                topic: files.topic.clone(),
                segment_base,
                position,
                len,
            },
            chunks,
            end: LogPosition {
                offset: end,
                segment_base,
                position: position + u64::from(len),
            },
            log: files.weak.clone(),
            previous_seq: state.wal_seq,
        })
    }
}

/// How far an entry covers the log, while the entry is being written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WalCoverage {
    end: LogPosition,
    generation: u64,
}

impl Log {
    /// Returns whether the log's bytes only have to reach the page cache. Called by the writer, which has taken the log
    /// from its queue.
    pub(crate) fn dequeue_if_page_cache(&self) -> bool {
        let mut state = self.state.lock();
        if !state.config.durable {
            state.queued.write = false;
        }
        !state.config.durable
    }

    /// Collects everything appended that is neither durable nor in an entry, for the next entry. Called by the writer,
    /// which has taken the log from its queue.
    pub(crate) fn wal_candidate(&self, _io: &IoGuard<'_>, bytes_max: usize) -> WalCandidate {
        let mut state = self.state.lock();
        state.queued.write = false;
        WalCandidate::of(&self.files, &mut state, bytes_max)
    }

    /// Called when the entry `seq` has begun, with the bytes up to `end`.
    pub(crate) fn record_wal_entry(&self, _io: &IoGuard<'_>, end: LogPosition, seq: u64) -> WalCoverage {
        let mut state = self.state.lock();
        state.offsets.entered = end.offset;
        state.wal_seq = seq;
        if let Some(segment) = state
            .segments
            .iter_mut()
            .rev()
            .find(|s| s.base_offset == end.segment_base)
        {
            segment.wal_seq = seq;
        }
        WalCoverage {
            end,
            generation: state.generation,
        }
    }

    /// Called when the entry is on the disk. Returns the new durable offset, unless the log was truncated meanwhile.
    pub(crate) fn wal_synced(&self, entered: &WalCoverage) -> Option<Offset> {
        let mut state = self.state.lock();
        if !matches!(state.phase, Phase::Open) || state.generation != entered.generation {
            return None;
        }
        if entered.end.offset > state.offsets.durable.offset {
            state.offsets.durable = entered.end;
        }
        Some(self.files.record_durable_offset(&mut state))
    }

    /// Writes bytes to the segments that only the write-ahead log has. Must be called before the files are changed.
    pub(crate) fn write_wal_backlog(&self, io: &IoGuard<'_>) -> Result<(), LogError> {
        let is_behind = self.state.lock().is_behind_wal();
        if is_behind && let Some(done) = self.write_pending(io, usize::MAX)? {
            let cache = &self.files.dir.tail_cache;
            cache.add(self.files.weak.clone(), done.offset, done.bytes);
            let mut state = self.state.lock();
            // More may have been written than the entry covers, which the writer would not notice.
            if state.lacks_sync() {
                self.files.queue_flush(&mut state);
            }
        }
        Ok(())
    }
}
