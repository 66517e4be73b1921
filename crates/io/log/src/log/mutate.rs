//! A log's steps in a round of mutations. `shared/mutations.rs` has their order and the syncs between them.

use std::sync::Arc;

use strom_locks::Mutex;
use strom_trash::EntryId;
use strom_types::Offset;

use super::append_as_follower::CheckedRecords;
use super::epoch_file::StagedEpochFile;
use super::segment_copy::SegmentCopy;
use super::shared::mutations::MutationRequest;
use super::shared::sync_set::SyncSet;
use super::{Log, LogFiles, LogState, Mutation};
use crate::error::LogError;
use crate::segment::{LogPosition, Segment, SegmentFile, snapshot_path};
use crate::storage::StorageFile;
use crate::trash::DeletedRecords;
use crate::trash::destruction::destroy_tail;

/// A mutation that has taken effect in memory, and what is left to do on the disk.
pub(crate) struct MutationStep {
    pub(super) staged: Option<StagedEpochFile>,
    /// The write-ahead log has bytes that must not be replayed.
    pub(crate) is_in_wal: bool,
    pub(super) rest: RemainingWork,
    /// The result of the mutation.
    pub(super) outcome: Offset,
}

/// What follows once the epoch file is durable.
pub(super) enum RemainingWork {
    Nothing,
    Cut(FileCut),
    AdvanceStart {
        to: Offset,
        /// Files of a segment that has just begun, or becomes the first one.
        rolled: Vec<Arc<dyn StorageFile>>,
    },
    Append(CheckedRecords),
}

/// The last segment that stays, and where it ends.
pub(super) type ShortenedFile = (Arc<dyn StorageFile>, LogPosition);

/// Bytes and files that the log has dropped but that are still on the disk.
pub(super) struct FileCut {
    pub(super) records: Box<DeletedRecords>,
    pub(super) removed: Vec<Segment>,
    pub(super) snapshots: Vec<Offset>,
    pub(super) shortened: Option<ShortenedFile>,
    /// Replaces the shortened file, if that must not change.
    pub(super) copy: Option<SegmentCopy>,
}

impl FileCut {
    /// Creates the entry in the trash, and returns whether it has a copy of the shortened file's end. No lock is held.
    fn begin_entry(&self, files: &LogFiles) -> Option<(EntryId, bool)> {
        let (dir, entry) = (&files.dir, files.dir.trash.begin(&self.records)?);
        let copy = |(file, end): &ShortenedFile| {
            dir.trash
                .copy_tail(entry, &**file, end.position, dir.disk_reserve())
        };
        Some((entry, self.shortened.as_ref().is_some_and(copy)))
    }

    /// The caller holds the `io` lock.
    fn apply(
        &mut self,
        files: &LogFiles,
        state: &Mutex<LogState>,
        entry: Option<(EntryId, bool)>,
        to_sync: &mut SyncSet,
    ) -> Result<(), LogError> {
        // Newest first, so that a crash leaves no hole.
        for segment in self.removed.iter_mut().rev() {
            files.remove_segment(entry.map(|(id, _)| id), segment)?;
        }
        for snapshot in &self.snapshots {
            files.remove(&snapshot_path(&files.path, *snapshot))?;
        }
        if let Some((file, end)) = &self.shortened {
            if let Some((id, true)) = entry {
                files.dir.trash.add_tail(id, end.offset);
            }
            files.remove(&SegmentFile::Seal.path(&files.path, end.segment_base))?;
            let failed = |error| files.io_error("truncate", end.segment_base, error);
            if let Some(copy) = &self.copy {
                copy.replace_segment(files).map_err(failed)?;
                state.lock().use_copy(copy);
            } else {
                destroy_tail(&**file, end.position).map_err(failed)?;
                to_sync.file(file.clone());
            }
        }
        to_sync.dir(&files.path);
        Ok(())
    }
}

impl LogState {
    fn use_copy(&mut self, copy: &SegmentCopy) {
        let segment =
            (self.segments.iter_mut()).rfind(|segment| segment.base_offset == copy.end.segment_base);
        // A file that was closed meanwhile is opened again by its name.
        if let Some(file) = segment.and_then(|segment| segment.file.as_mut()) {
            *file = copy.file.clone();
        }
    }
}

impl MutationStep {
    pub(super) fn done(outcome: Offset) -> Self {
        MutationStep {
            staged: None,
            is_in_wal: false,
            rest: RemainingWork::Nothing,
            outcome,
        }
    }

    /// Files that must be on the disk before the staged epoch file replaces the old one.
    pub(crate) fn files_to_sync(&self) -> impl Iterator<Item = Arc<dyn StorageFile>> {
        let staged = self.staged.as_ref().and_then(|staged| staged.file.as_ref());
        let new = match &self.rest {
            RemainingWork::AdvanceStart { rolled, .. } => rolled.as_slice(),
            RemainingWork::Cut(FileCut { copy: Some(copy), .. }) => std::slice::from_ref(&copy.file),
            _ => &[],
        };
        staged.into_iter().chain(new).cloned()
    }

    pub(crate) fn cuts_files(&self) -> bool {
        matches!(self.rest, RemainingWork::Cut(_))
    }

    /// Replaces the old epoch file with the staged one, which is synced.
    pub(crate) fn publish(&mut self, log: &Log, to_sync: &mut SyncSet) -> Result<(), LogError> {
        let Some(staged) = self.staged.take() else {
            return Ok(());
        };
        let _io = log.io.lock();
        let mut state = log.state.lock();
        log.files.check_open(&state)?;
        log.files.publish(&mut state, &staged)?;
        if self.is_in_wal {
            state.wal_seq = 0;
        }
        to_sync.dir(&log.files.path);
        if !state.partition_dir.is_durable {
            to_sync.dir(&log.files.dir.path);
        }
        Ok(())
    }

    /// Cuts the files to the log's new extent. The epoch file is durable.
    pub(crate) fn cut_files(&mut self, log: &Log, to_sync: &mut SyncSet) -> Result<(), LogError> {
        let RemainingWork::Cut(cut) = &mut self.rest else {
            return Ok(());
        };
        let entry = cut.begin_entry(&log.files);
        let _io = log.io.lock();
        log.files.check_open(&log.state.lock())?;
        cut.apply(&log.files, &log.state, entry, to_sync)
    }

    /// Ends the mutation, once everything is durable.
    pub(crate) fn finish(self, log: &Log) -> Result<Offset, LogError> {
        let outcome = self.finish_in_memory(log);
        log.state.lock().epoch_file.is_pending = false;
        outcome
    }

    fn finish_in_memory(self, log: &Log) -> Result<Offset, LogError> {
        match self.rest {
            RemainingWork::Nothing => {}
            RemainingWork::Cut(cut) => {
                let mut state = log.state.lock();
                log.files.check_open(&state)?;
                state.is_cut_pending = false;
                state.loans.end = state.loans.end.min(self.outcome);
                if let Some((file, _)) = &cut.shortened {
                    (state.unsynced).record(cut.copy.as_ref().map_or(file, |copy| &copy.file).clone());
                    log.files.queue_flush(&mut state);
                }
                // The writer has skipped the log until now.
                log.files.queue_write(&mut state);
                drop(state);
                log.files.dir.queues.write.notify();
                // Closing removed files frees their disk space, which takes time. So they are closed after the lock is
                // released.
                drop(cut);
            }
            RemainingWork::AdvanceStart { to, .. } => log.finish_new_start(to)?,
            RemainingWork::Append(records) => return log.finish_append_across_start(records),
        }
        Ok(self.outcome)
    }
}

impl Log {
    /// Requests a mutation. If it needs no disk, it is done at once and its outcome is returned. Otherwise this returns
    /// `None`, and [`crate::LogListener::mutated`] reports the outcome. Until then nothing may be appended, except
    /// while a new log start is pending.
    pub fn begin(&self, mutation: Mutation) -> Option<Result<Offset, LogError>> {
        let log = self.files.weak.upgrade()?;
        let queue = match mutation {
            Mutation::AssignEpoch(epoch) => {
                if let Some(done) = self.assign_epoch_in_memory(epoch) {
                    return Some(done);
                }
                &self.files.dir.queues.epoch_starts
            }
            Mutation::AdvanceStart(to) => {
                self.files.request_log_start(&mut self.state.lock(), to);
                return None;
            }
            _ => &self.files.dir.queues.mutations,
        };
        queue.push(MutationRequest { log, mutation });
        None
    }

    /// Does the mutation on the caller's thread. This blocks for several syncs, so the caller must not hold a lock that
    /// other threads need.
    pub fn mutate(&self, mutation: Mutation) -> Result<Offset, LogError> {
        let log = self
            .files
            .weak
            .upgrade()
            .ok_or(LogError::Deleted(self.files.id))?;
        let mut outcomes = self.files.dir.mutate(&[MutationRequest { log, mutation }]);
        outcomes.pop().unwrap_or(Err(LogError::Deleted(self.files.id)))
    }

    /// Applies the mutation in memory. After an error nothing has changed, and the mutation can be tried again.
    pub(crate) fn begin_step(&self, mutation: &Mutation) -> Result<MutationStep, LogError> {
        match mutation {
            Mutation::TruncateTo(offset) => self.begin_truncation(*offset),
            Mutation::RestartAt(offset) => self.begin_restart(*offset),
            Mutation::AppendAcrossStart { records, by } => self.begin_append_across_start(records, *by),
            Mutation::AdvanceStart(offset) => self.begin_new_start(*offset),
            Mutation::AssignEpoch(_) => Ok(MutationStep::done(self.log_end_offset())),
        }
    }
}
