//! Truncates a log: a follower's truncation by epochs (KIP-101), and a restart at another offset.

use std::sync::Arc;

use strom_locks::Mutex;
use strom_records::BatchHeader;
use strom_types::Offset;

use super::epoch_file::StagedEpochFile;
use super::kept_records::KeptRecords;
use super::mutate::{FileCut, MutationStep, RemainingWork, ShortenedFile};
use super::segment_copy::SegmentCopy;
use super::{Log, LogFiles, LogState, wall_now};
use crate::epoch_cache::EpochCache;
use crate::error::LogError;
use crate::index::{ActiveIndex, OffsetEntry};
use crate::producers::Producers;
use crate::segment::{LogPosition, Segment, snapshot_path};
use crate::storage::StorageFile;

impl Log {
    pub(super) fn begin_truncation(&self, offset: Offset) -> Result<MutationStep, LogError> {
        KeptRecords::save(self, offset)?;
        let (truncation, mut copy) = (self.files.truncation(), None::<SegmentCopy>);
        loop {
            let io = self.io.lock();
            self.write_wal_backlog(&io)?;
            let mut state = self.opened()?;
            let Some((file, end)) = truncation.lent_file_to_cut(&mut state, offset)? else {
                return truncation.begin(&mut state, offset, None);
            };
            // The caller's turn to mutate keeps compaction from replacing the segment meanwhile.
            if copy.as_ref().is_some_and(|copy| copy.end == end) {
                return truncation.begin(&mut state, offset, copy);
            }
            drop((state, io, copy));
            copy = Some(truncation.write_copy(&self.state, &*file, end)?);
        }
    }

    pub(super) fn begin_restart(&self, offset: Offset) -> Result<MutationStep, LogError> {
        KeptRecords::save(self, 0)?;
        let io = self.io.lock();
        self.write_wal_backlog(&io)?;
        self.files.truncation().restart(&mut *self.opened()?, offset)
    }
}

/// Cuts off the end of a log, or all of it. Callers hold the `io` lock, except while a copy is written.
pub(super) struct Truncation<'a> {
    pub(super) files: &'a LogFiles,
}

impl Truncation<'_> {
    /// After an error, the log is as before, and the truncation can be tried again. `copy` replaces the file that would
    /// be cut.
    fn begin(
        &self,
        state: &mut LogState,
        offset: Offset,
        copy: Option<SegmentCopy>,
    ) -> Result<MutationStep, LogError> {
        if offset < state.offsets.start {
            return self.restart(state, offset);
        }
        let mut epochs = state.epochs.clone();
        if offset >= state.offsets.end {
            let staged = if epochs.truncate_from_end(offset) || state.epoch_file.lacks_epochs {
                self.files.stage_for_mutation(state, &epochs, |_| {})?
            } else {
                None
            };
            state.checkpoint_dirty |= staged.is_some();
            state.epochs = epochs;
            return Ok(MutationStep {
                staged,
                ..MutationStep::done(state.offsets.end)
            });
        }
        let (end, gap_end) = self.position_of(state, offset)?;
        let (log_end, gap_epoch) = self.gap_to_fill(state, end.offset..gap_end)?;
        if log_end < state.offsets.start {
            // The log start lies inside the first batch or gap that is removed.
            return self.restart(state, gap_end.min(state.offsets.start));
        }
        epochs.truncate_from_end(log_end);
        let index = self.index_up_to(state, end)?;
        let file = self.file_to_cut(state, end)?;
        let staged = match self.stage_cut(state, end, &epochs, file.is_some()) {
            Ok(staged) => staged,
            Err(error) => {
                // The log keeps its end, so it needs the producer state there.
                let log_end = state.offsets.end;
                self.files
                    .replay()
                    .rebuild_producers(state, log_end, wall_now())?;
                return Err(error);
            }
        };
        let is_in_wal = file.is_some() && self.files.dir.wal.counts(state.wal_seq);
        let records = Box::new(self.files.truncated(state, end.offset));
        // From here on, only the disk can fail.
        self.files.dir.durable_offsets.lower(self.files.id, end.offset);
        state.epochs = epochs;
        let (dropped, removed) = state.cut_to(end, index);
        self.files.dir.release(dropped);
        self.files.record_first_batch(state);
        self.fill_gap(state, log_end, gap_epoch);
        state.assert_order();
        if file.is_none() && state.lacks_sync() {
            // The write-ahead log's entry that is being written no longer counts for this log.
            self.files.queue_flush(state);
        }
        let rest = file.map_or(RemainingWork::Nothing, |file| {
            state.is_cut_pending = true;
            RemainingWork::Cut(FileCut {
                records,
                removed,
                snapshots: Vec::new(),
                shortened: Some((file, end)),
                copy,
            })
        });
        Ok(MutationStep {
            staged,
            is_in_wal,
            rest,
            outcome: log_end,
        })
    }

    /// The file that a truncation would cut, and where, if bytes behind that may have been lent.
    fn lent_file_to_cut(
        &self,
        state: &mut LogState,
        offset: Offset,
    ) -> Result<Option<ShortenedFile>, LogError> {
        if !(state.offsets.start..state.loans.end.min(state.offsets.end)).contains(&offset) {
            return Ok(None);
        }
        let (end, _) = self.position_of(state, offset)?;
        Ok(self.file_to_cut(state, end)?.map(|file| (file, end)))
    }

    /// Warns once if the disk has no room for the copy.
    fn write_copy(
        &self,
        state: &Mutex<LogState>,
        file: &dyn StorageFile,
        end: LogPosition,
    ) -> Result<SegmentCopy, LogError> {
        let written = SegmentCopy::write(self.files, file, end);
        let lacks_room = written.as_ref().is_err_and(LogError::is_disk_full);
        if !std::mem::replace(&mut state.lock().loans.lacks_room, lacks_room) && lacks_room {
            let LogFiles { id, topic, .. } = self.files;
            tracing::warn!(partition = %id, %topic, bytes = end.position, "a truncation waits for disk space to copy a segment");
        }
        written
    }

    /// Rebuilds the producer state as of `end`, and stages the epoch file.
    fn stage_cut(
        &self,
        state: &mut LogState,
        end: LogPosition,
        epochs: &EpochCache,
        cuts_file: bool,
    ) -> Result<Option<StagedEpochFile>, LogError> {
        self.remove_snapshots(state, end.offset)?;
        self.files.reload_aborted(state, end.segment_base);
        self.files
            .replay()
            .rebuild_producers(state, end.offset, wall_now())?;
        self.files.stage_for_mutation(state, epochs, |update| {
            // The last checkpoint may count bytes as fsynced that are about to be cut.
            if cuts_file {
                let cap = update.recovery_cap.unwrap_or(end.offset);
                update.recovery_cap = Some(cap.min(end.offset));
            }
        })
    }

    /// Empties the log, which then begins and ends at `offset`.
    fn restart(&self, state: &mut LogState, offset: Offset) -> Result<MutationStep, LogError> {
        // A log without files would begin at 0 again after the next start.
        if offset > 0 {
            self.files.ensure_dir(state)?;
        }
        let staged = if state.partition_dir.exists {
            self.files
                .stage_for_mutation(state, &EpochCache::default(), |update| {
                    update.recovery_cap = Some(offset);
                    update.log_start = Some(offset);
                    update.reset_at = Some(offset);
                })?
        } else {
            None
        };
        self.files.dir.durable_offsets.lower(self.files.id, offset);
        let is_in_wal = self.files.dir.wal.counts(state.wal_seq);
        let records = Box::new(self.files.truncated(state, 0));
        let (dropped, removed) = state.start_over(offset);
        self.files.dir.release(dropped);
        let snapshots = std::mem::take(&mut state.snapshots.offsets);
        let rest = if state.partition_dir.exists {
            state.is_cut_pending = true;
            RemainingWork::Cut(FileCut {
                records,
                removed,
                snapshots,
                shortened: None,
                copy: None,
            })
        } else {
            RemainingWork::Nothing
        };
        Ok(MutationStep {
            staged,
            is_in_wal,
            rest,
            outcome: offset,
        })
    }

    /// Where the last batch wholly below `offset` ends, and the new log end. That is `offset`, or the start of the
    /// batch that contains it. Compaction may have left a gap between the two.
    pub(super) fn position_of(
        &self,
        state: &mut LogState,
        offset: Offset,
    ) -> Result<(LogPosition, Offset), LogError> {
        let from = state
            .segment_start(offset)
            .max(self.files.replay().walk_start_before(state, offset)?);
        let (mut end, mut log_end) = (LogPosition::start_of(from), offset);
        let to = state.offsets.end.min(offset + 1);
        self.files.replay().walk(
            state,
            from,
            to,
            |_, segment_base, position, header: &BatchHeader, _| {
                if header.last_offset() < offset {
                    end = LogPosition {
                        offset: header.next_offset(),
                        segment_base,
                        position: position + header.total_len() as u64,
                    };
                } else {
                    log_end = log_end.min(header.base_offset);
                }
            },
        )?;
        Ok((end, log_end))
    }

    /// The index, up to `end`, of the segment that will end there.
    fn index_up_to(&self, state: &mut LogState, end: LogPosition) -> Result<Box<ActiveIndex>, LogError> {
        let base = end.segment_base;
        if end.position == 0 {
            return Ok(Box::new(ActiveIndex::new(base)));
        }
        let mut index = match state.segment_index(base) {
            Some(index) if index.can_truncate(end.offset) => index.clone(),
            Some(index) => self.files.reload_index(base, index)?.unwrap_or_else(|| {
                tracing::warn!(partition = %self.files.id, segment = base, "rebuilding a damaged index");
                ActiveIndex::new(base)
            }),
            None => {
                let limit = OffsetEntry {
                    offset: end.offset,
                    position: end.position,
                };
                self.files.load_index(base, limit)
            }
        };
        index.truncate(end.offset);
        index.release();
        // Batches after the last entry may have the latest timestamp.
        let from = index.last().map_or(base, |entry| entry.offset);
        let interval = u64::from(state.config.index_interval_bytes);
        self.files
            .replay()
            .walk(state, from, end.offset, |_, _, position, header, _| {
                let len = header.total_len() as u64;
                index.record(
                    header.last_offset(),
                    position,
                    len,
                    header.max_timestamp,
                    interval,
                );
            })?;
        Ok(Box::new(index))
    }

    /// The file to cut, or `None` if only bytes in memory are dropped.
    fn file_to_cut(
        &self,
        state: &mut LogState,
        end: LogPosition,
    ) -> Result<Option<Arc<dyn StorageFile>>, LogError> {
        if end.offset >= state.offsets.written.offset {
            return Ok(None);
        }
        let last = state
            .segments
            .iter_mut()
            .find(|s| s.base_offset == end.segment_base);
        last.map(|segment| self.files.segment_file(segment)).transpose()
    }

    /// Removes snapshots of producer states after `offset`.
    fn remove_snapshots(&self, state: &mut LogState, offset: Offset) -> Result<(), LogError> {
        for snapshot in state
            .snapshots
            .offsets
            .iter()
            .filter(|snapshot| **snapshot > offset)
        {
            self.files.remove(&snapshot_path(&self.files.path, *snapshot))?;
        }
        state.snapshots.offsets.retain(|snapshot| *snapshot <= offset);
        state.snapshots.unwritten.retain(|base, _| *base <= offset);
        state.recent_producers.truncate(offset);
        Ok(())
    }
}

impl LogState {
    /// Ends the log at `end`, whose segment gets this `index`. Returns the number of dropped bytes that had not been
    /// written, and the dropped segments that have files.
    fn cut_to(&mut self, end: LogPosition, index: Box<ActiveIndex>) -> (usize, Vec<Segment>) {
        let dropped = self.drop_unwritten(end.offset);
        let keep = self
            .segments
            .partition_point(|segment| segment.base_offset <= end.segment_base);
        let removed = self.segments.split_off(keep);
        self.forget_unsynced(&removed);
        let last = self.segments.last_mut();
        if let Some(last) = last.filter(|segment| segment.base_offset == end.segment_base) {
            last.size = end.position;
            last.aborted.truncate(end.offset);
            last.index = Some(index);
            if end.position == 0 {
                last.first_timestamp = None;
            }
        }
        if end.offset < self.offsets.durable.offset {
            self.offsets.durable = end;
        }
        if end.offset < self.offsets.written.offset {
            self.offsets.written = end;
        }
        self.offsets.entered = self.offsets.entered.min(end.offset);
        self.offsets.end = end.offset;
        self.after_truncation();
        (dropped, removed)
    }

    /// Empties the log, which then begins and ends at `offset`. Returns the same as [`cut_to`](Self::cut_to).
    fn start_over(&mut self, offset: Offset) -> (usize, Vec<Segment>) {
        let dropped = self.drop_unwritten(-1);
        let removed = std::mem::take(&mut self.segments);
        self.unsynced.clear();
        self.epochs.clear();
        self.producers = Producers::default();
        self.recent_producers.clear();
        self.snapshots.unwritten.clear();
        self.snapshots.bytes_since = 0;
        self.offsets.start = offset;
        self.end_at(LogPosition::start_of(offset));
        self.after_truncation();
        self.assert_order();
        (dropped, removed)
    }

    fn after_truncation(&mut self) {
        // A requested log start past the new end is dropped, since other records will get those offsets.
        let end = self.offsets.end;
        self.queued.start = self.queued.start.filter(|start| *start <= end);
        self.loans.limit = self.loans.limit.min(end);
        self.generation += 1;
        self.cleaned = self.cleaned.up_to(self.offsets.end);
        self.reads.hints.clear();
        self.checkpoint_dirty = true;
    }

    /// Removes everything from `end` on from memory. Returns how many bytes of it had not been written.
    fn drop_unwritten(&mut self, end: Offset) -> usize {
        let written = self.offsets.written.offset;
        let waiting = |tail: &crate::tail::Tail| -> usize {
            tail.from(written).map(crate::tail::TailBatches::len).sum()
        };
        let before = waiting(&self.tail);
        self.tail.truncate(end.max(0));
        let dropped = before - waiting(&self.tail);
        // Segments that were never written exist only in memory.
        while let Some((base, _)) = self.rolls.back().filter(|(base, _)| *base >= end) {
            let base = *base;
            self.segments.retain(|segment| segment.base_offset != base);
            self.rolls.pop_back();
        }
        dropped
    }

    /// Excludes the files of removed segments from the next flush.
    pub(super) fn forget_unsynced(&mut self, removed: &[Segment]) {
        let files = removed.iter().filter_map(|segment| segment.file.as_ref());
        for file in files {
            self.unsynced.forget(file);
        }
    }

    fn segment_start(&self, offset: Offset) -> Offset {
        let segment = self.segment_at(offset).and_then(|at| self.segments.get(at));
        segment.map_or(self.log_start_of_segments(), |segment| segment.base_offset)
    }
}
