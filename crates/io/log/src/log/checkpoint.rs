//! What a checkpoint writes for one log: index entries, epochs, a producer snapshot, and its entry in the directory's
//! checkpoint file.

use std::time::{Duration, Instant};

use strom_types::Offset;

use super::epoch_file::StagedEpochFile;
use super::{Log, LogFiles, LogState, Phase};
use crate::aborted;
use crate::error::LogError;
use crate::format::log_checkpoint::CheckpointEntry;
use crate::producers::encode_snapshot_for;
use crate::segment::snapshot_path;
use crate::storage::replace_file;

/// A new snapshot is worthwhile after this many bytes of batches. Fewer can be replayed faster than a snapshot is
/// written.
pub(super) const SNAPSHOT_EVERY_BYTES: u64 = 8 << 20;
/// The same at a clean stop, since the next start would have to wait for the replay.
const SNAPSHOT_CLOSING_BYTES: u64 = 64 << 10;
/// Number of snapshots kept inside the active segment, besides those at the start of each segment.
const EXTRA_SNAPSHOTS: usize = 2;

/// By itself, page-cache mode flushes only complete segments. A flush after this time limits what a recovery has to
/// scan. By then the kernel has written most of it anyway.
const PAGE_CACHE_FLUSH_AFTER: Duration = Duration::from_secs(300);

/// The producer state at the log's end, encoded for its file.
struct Snapshot {
    offset: Offset,
    layout: (u64, u64),
    /// Bytes of batches that this snapshot covers. They are subtracted from `LogState::snapshots.bytes_since`.
    covers_bytes: u64,
    encoded: Vec<u8>,
}

/// The outcome of a checkpoint for one log.
pub(crate) enum LogCheckpoint {
    /// Nothing has changed since the last checkpoint, or nothing is on the disk.
    Unchanged,
    /// A mutation is under way, so memory, epoch file and segments do not agree. The log keeps its old entry and the
    /// checkpoint its old sequence, so that recovery still applies the changes from the epoch file.
    MutationPending,
    Taken(CheckpointParts),
}

pub(crate) struct CheckpointParts {
    pub(crate) entry: CheckpointEntry,
    pub(crate) epoch_file: Option<StagedEpochFile>,
}

impl Log {
    /// Writes what a checkpoint needs of this log. At a clean stop (`closing`) this includes everything that spares the
    /// next start a scan. The caller then syncs the file system, publishes the staged epoch files, and syncs again
    /// before the entry may reach the disk. After an error, some bytes may be in the write-ahead log only.
    pub(crate) fn checkpoint(&self, closing: bool) -> Result<LogCheckpoint, LogError> {
        let snapshot = self.checkpointer().due_snapshot(closing);
        let io = self.io.lock();
        self.write_wal_backlog(&io)?;
        let entry = self.checkpointer().checkpoint_files(snapshot);
        if entry.is_err() {
            self.state.lock().checkpoint_dirty = true;
        }
        entry
    }

    /// Returns only the entry, for a log whose files could not all be written. An older entry would not fit a log that
    /// was truncated since. Recovery then has more to scan.
    pub(crate) fn checkpoint_entry(&self) -> LogCheckpoint {
        let state = self.state.lock();
        state.left_out_of_checkpoint().unwrap_or_else(|| {
            LogCheckpoint::Taken(CheckpointParts {
                entry: self.files.entry(&state),
                epoch_file: None,
            })
        })
    }
}

/// Writes a log's files for a checkpoint.
struct Checkpointer<'a> {
    log: &'a Log,
}

impl Log {
    fn checkpointer(&self) -> Checkpointer<'_> {
        Checkpointer { log: self }
    }
}

impl Checkpointer<'_> {
    fn checkpoint_files(&self, snapshot: Option<Snapshot>) -> Result<LogCheckpoint, LogError> {
        let active = {
            let mut state = self.log.state.lock();
            if let Some(left_out) = state.left_out_of_checkpoint() {
                return Ok(left_out);
            }
            if !state.checkpoint_dirty {
                return Ok(LogCheckpoint::Unchanged);
            }
            while let Some(base) = state.snapshots.unwritten.keys().next().copied() {
                self.log.files.write_recovered_snapshot(&mut state, base)?;
            }
            state.checkpoint_dirty = false;
            state
                .segments
                .iter()
                .filter(|s| s.base_offset <= state.offsets.written.segment_base)
                .filter(|s| {
                    let complete = s.base_offset < state.offsets.written.segment_base;
                    s.index
                        .as_ref()
                        .is_some_and(|index| complete || index.has_unpersisted())
                })
                .map(|s| s.base_offset)
                .collect::<Vec<_>>()
        };
        for base in active {
            self.log.sealer().persist_index(base)?;
            self.log.sealer().seal_if_complete(base)?;
        }
        if let Some(snapshot) = snapshot {
            self.write_snapshot(&snapshot)?;
        }
        let mut state = self.log.state.lock();
        let epoch_file = self.log.files.stage_for_checkpoint(&state)?;
        if state.offsets.written.offset > state.offsets.durable.offset {
            if state.config.durable || state.has_waited_for_flush(Instant::now()) {
                self.log.files.queue_flush(&mut state);
            } else {
                // The next checkpoint checks again.
                state.checkpoint_dirty = true;
            }
        }
        let old = self.log.files.take_old_segments(&mut state);
        state.checkpoint_dirty |= state.has_old_segments();
        self.log.files.record_first_batch(&state);
        let entry = self.log.files.entry(&state);
        drop(state);
        old.discard(&self.log.files);
        Ok(LogCheckpoint::Taken(CheckpointParts { entry, epoch_file }))
    }

    /// Takes a snapshot at the log's end if enough was appended since the last one. It is encoded from a copy, without
    /// holding the lock.
    fn due_snapshot(&self, closing: bool) -> Option<Snapshot> {
        let (mut snapshot, producers, entries) = {
            let state = self.log.state.lock();
            let least = if closing {
                SNAPSHOT_CLOSING_BYTES
            } else {
                SNAPSHOT_EVERY_BYTES
            };
            let settled = state.offsets.written.offset == state.offsets.end || !closing;
            let has_files = matches!(state.phase, Phase::Open) && state.partition_dir.exists;
            if state.snapshots.bytes_since < least || !settled || !has_files {
                return None;
            }
            let snapshot = Snapshot {
                offset: state.offsets.end,
                layout: state.layout(),
                covers_bytes: state.snapshots.bytes_since,
                encoded: Vec::new(),
            };
            let entries = state
                .segments
                .last()
                .and_then(|active| active.aborted.in_memory());
            (
                snapshot,
                state.producers.clone(),
                entries.unwrap_or_default().to_vec(),
            )
        };
        snapshot.encoded = encode_snapshot_for(self.log.files.id, &producers, aborted::checksum(&entries));
        Some(snapshot)
    }

    /// Writes the snapshot. The caller holds the `io` lock, so no truncation can interfere. Appends need only the
    /// `state` lock and do not wait for the file. If a crash loses batches before the snapshot, recovery ignores it and
    /// uses an older one.
    fn write_snapshot(&self, snapshot: &Snapshot) -> Result<(), LogError> {
        if !self.log.state.lock().wants(snapshot) {
            return Ok(());
        }
        let path = snapshot_path(&self.log.files.path, snapshot.offset);
        replace_file(&*self.log.files.dir.storage, &path, &snapshot.encoded, false)
            .map_err(|error| LogError::io("write", &path, error))?;
        let surplus = self.log.state.lock().add_snapshot(snapshot);
        surplus.into_iter().try_for_each(|offset| {
            self.log
                .files
                .remove(&snapshot_path(&self.log.files.path, offset))
        })
    }
}

impl LogFiles {
    /// Writes the snapshot that recovery has rebuilt for the segment at `base`, if it is still only in memory.
    pub(super) fn write_recovered_snapshot(
        &self,
        state: &mut LogState,
        base: Offset,
    ) -> Result<(), LogError> {
        if let Some(encoded) = state.snapshots.unwritten.get(&base) {
            let path = snapshot_path(&self.path, base);
            replace_file(&*self.dir.storage, &path, encoded, false)
                .map_err(|error| LogError::io("write", &path, error))?;
            state.snapshots.unwritten.remove(&base);
            state.snapshots.offsets.retain(|offset| *offset != base);
            state.snapshots.offsets.push(base);
        }
        Ok(())
    }

    fn entry(&self, state: &LogState) -> CheckpointEntry {
        CheckpointEntry {
            topic: self.topic.clone(),
            // Includes a new log start that is still being made durable, since its caller may learn of it before this
            // checkpoint is read.
            log_start: state
                .epoch_file
                .update
                .log_start
                .unwrap_or(0)
                .max(state.offsets.start),
            recovery: state.offsets.durable,
            latest_epoch: state.epochs.latest(),
            journal_seq: state.epoch_file.journal_seq,
            size_bytes: state.segments.iter().map(|segment| segment.size).sum(),
        }
    }
}

impl LogState {
    fn left_out_of_checkpoint(&self) -> Option<LogCheckpoint> {
        if !matches!(self.phase, Phase::Open) || !self.partition_dir.exists {
            return Some(LogCheckpoint::Unchanged);
        }
        self.epoch_file
            .is_pending
            .then_some(LogCheckpoint::MutationPending)
    }

    /// Returns older snapshots that are no longer needed.
    fn add_snapshot(&mut self, snapshot: &Snapshot) -> Vec<Offset> {
        let offsets = &mut self.snapshots.offsets;
        offsets.retain(|offset| *offset != snapshot.offset);
        offsets.push(snapshot.offset);
        self.snapshots.bytes_since = self.snapshots.bytes_since.saturating_sub(snapshot.covers_bytes);
        let mut extra = self.snapshots.offsets.clone();
        extra.retain(|offset| !self.begins_segment(*offset));
        extra.sort_unstable();
        extra.truncate(extra.len().saturating_sub(EXTRA_SNAPSHOTS));
        self.snapshots
            .offsets
            .retain(|offset| extra.binary_search(offset).is_err());
        extra
    }

    /// Whether the snapshot is still useful. It is not if the log was truncated or compacted meanwhile, or if a segment
    /// begins at its offset and has its own snapshot.
    fn wants(&self, snapshot: &Snapshot) -> bool {
        let offset = snapshot.offset;
        let has_own =
            self.snapshots.offsets.contains(&offset) || self.rolls.iter().any(|(base, _)| *base == offset);
        self.layout() == snapshot.layout && !(self.begins_segment(offset) && has_own)
    }

    fn begins_segment(&self, offset: Offset) -> bool {
        let found = self
            .segments
            .binary_search_by_key(&offset, |segment| segment.base_offset);
        found.is_ok()
    }

    fn has_waited_for_flush(&mut self, now: Instant) -> bool {
        let since = *self.unflushed_since.get_or_insert(now);
        now.saturating_duration_since(since) >= PAGE_CACHE_FLUSH_AFTER
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_log::{append, opened_for_page_cache};

    #[test]
    fn page_cache_logs_are_flushed_by_checkpoints_after_a_delay() {
        let (dir, log) = opened_for_page_cache();
        append(&log);
        dir.write_round();
        for _ in 0..2 {
            let taken = log.checkpoint(false).unwrap();
            assert!(
                matches!(taken, LogCheckpoint::Taken(_)),
                "the next checkpoint includes it again"
            );
            dir.flush_round();
            assert_eq!(log.durable_offset(), 0);
        }
        let later = Instant::now() + PAGE_CACHE_FLUSH_AFTER;
        assert!(log.state.lock().has_waited_for_flush(later));
        log.request_flush();
        dir.flush_round();
        assert_eq!(log.durable_offset(), 1);
        assert!(
            !log.state.lock().has_waited_for_flush(later),
            "the delay starts again for the next bytes"
        );
    }
}
