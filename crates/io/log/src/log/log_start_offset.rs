//! Changes the log start offset and begins leader epochs.

use std::sync::Arc;

use strom_trash::Reason;
use strom_types::{LeaderEpoch, Offset};

use super::Mutation;
use super::epoch_file::StagedEpochFile;
use super::mutate::{MutationStep, RemainingWork};
use super::shared::epoch_journal::EpochStart;
use super::shared::mutations::MutationRequest;
use super::{Log, LogFiles, LogState, Phase};
use crate::error::LogError;
use crate::segment::snapshot_path;
use crate::storage::StorageFile;

/// Number of journal entries after which the epoch file is brought up to date.
const JOURNALED_MAX: usize = 8;

impl Log {
    /// Assigns the epoch in memory if the log has nothing on the disk. Such a log cannot diverge, so memory is enough.
    pub(super) fn assign_epoch_in_memory(&self, epoch: LeaderEpoch) -> Option<Result<Offset, LogError>> {
        let mut state = self.state.lock();
        let is_nowhere =
            matches!(state.phase, Phase::Open) && !state.partition_dir.exists && state.segments.is_empty();
        let assign = || {
            self.files.dir.check_alive()?;
            self.files.record_epoch_start(&mut state, epoch)
        };
        is_nowhere.then(assign)
    }

    /// Records the start of a leader epoch in memory, under the journal's sequence. A closed log stays closed if
    /// possible. Returns the start offset, and the entries that the journal needs for this log.
    pub(crate) fn record_journaled_epoch(
        &self,
        epoch: LeaderEpoch,
        seq: u64,
    ) -> Result<(Offset, Vec<EpochStart>), LogError> {
        self.files.dir.check_alive()?;
        let mut state = self.state.lock();
        let end = state.offsets.end;
        // An earlier attempt may have failed on a full disk.
        state
            .epoch_file
            .journaled
            .retain(|journaled| journaled.epoch != epoch);
        let few = state.epoch_file.journaled.len() < JOURNALED_MAX;
        let mut start = end;
        match &mut state.phase {
            Phase::Closed(entry) if entry.latest_epoch < epoch && few => entry.latest_epoch = epoch,
            _ => {
                self.ensure_open(&mut state)?;
                let was_dirty = state.epoch_file.lacks_epochs;
                start = self.files.record_epoch_start(&mut state, epoch)?;
                // The journal has the entry, so the epoch file can wait, unless it lacks too many.
                state.epoch_file.lacks_epochs = was_dirty || !few;
                state.checkpoint_dirty |= state.epoch_file.lacks_epochs;
            }
        }
        if state.segments.is_empty() && !state.partition_dir.exists {
            return Ok((start, Vec::new()));
        }
        state.epoch_file.journaled.push(EpochStart { epoch, start, seq });
        state.epoch_file.journal_seq = seq;
        Ok((start, state.epoch_file.journaled.clone()))
    }

    /// Called if the journal could not be written. The epoch file is written instead.
    pub(crate) fn journal_failed(&self) {
        self.state.lock().epoch_file.lacks_epochs = true;
    }

    /// Whether the epoch file has everything that the journal has of this log.
    pub(crate) fn is_journal_included(&self) -> bool {
        self.state.lock().epoch_file.journaled.is_empty()
    }

    /// Waits until requested log starts are durable or cancelled by a truncation, and returns the log start. Blocks for
    /// several syncs, so the caller must not hold a lock that other threads need.
    pub fn wait_for_log_start(&self) -> Result<Offset, LogError> {
        self.mutate(Mutation::AdvanceStart(0))
    }

    /// Prepares a new log start, which takes effect once it is durable. With the current log start, this removes the
    /// segments below it.
    pub(super) fn begin_new_start(&self, offset: Offset) -> Result<MutationStep, LogError> {
        let mut rolled = match self.complete_roll(&self.io.lock()) {
            // If the disk is full, the old active segment stays for a while.
            Err(error) if error.is_disk_full() => Vec::new(),
            rolled => rolled?,
        };
        let mut state = self.opened()?;
        let offset = state.queued.start.map_or(offset, |wanted| wanted.max(offset));
        if offset > state.offsets.end {
            state.queued.start = None;
            return Err(self.files.out_of_range(&state, offset));
        }
        let leaves_old = state.queued.start.is_some() && state.has_old_segments();
        if offset <= state.offsets.start && !leaves_old {
            state.queued.start = None;
            return Ok(MutationStep::done(state.offsets.start));
        }
        let offset = offset.max(state.offsets.start);
        let staged = match self.stage_start(&mut state, offset) {
            Err(error) if error.is_disk_full() => {
                self.files.drop_indexes_before(&state, offset);
                self.stage_start(&mut state, offset)
            }
            staged => staged,
        }?;
        rolled.extend(self.files.snapshot_of_first_segment(&state, offset));
        state.queued.start = None;
        Ok(MutationStep {
            staged,
            rest: RemainingWork::AdvanceStart { to: offset, rolled },
            ..MutationStep::done(offset)
        })
    }

    fn stage_start(&self, state: &mut LogState, offset: Offset) -> Result<Option<StagedEpochFile>, LogError> {
        let first = state.segment_at(offset).and_then(|at| state.segments.get(at));
        if let Some(base) = first.map(|segment| segment.base_offset) {
            self.files.write_recovered_snapshot(state, base)?;
        }
        let epochs = state.epochs.clone();
        self.files
            .stage_for_mutation(state, &epochs, |update| update.log_start = Some(offset))
    }

    /// Moves the log start, and removes the segments below it.
    pub(super) fn finish_new_start(&self, offset: Offset) -> Result<(), LogError> {
        let _io = self.io.lock();
        let (records, old) = {
            let mut state = self.opened()?;
            let records = self
                .files
                .deleted(&state, Reason::StartAdvanced, state.offsets.start..offset);
            state.epochs.truncate_from_start(offset);
            state.offsets.start = offset;
            state.checkpoint_dirty = true;
            state.assert_order();
            (records, self.files.take_old_segments(&mut state))
        };
        self.files.dir.trash.begin(&records);
        old.discard(&self.files);
        Ok(())
    }
}

impl LogFiles {
    /// The snapshot that is left of the segments that a new `start` deletes.
    fn snapshot_of_first_segment(&self, state: &LogState, start: Offset) -> Option<Arc<dyn StorageFile>> {
        let first = state
            .segments
            .get(state.segment_at(start).filter(|at| *at > 0)?)?;
        let path = snapshot_path(&self.path, first.base_offset);
        self.dir.storage.open(&path, false).ok()
    }

    fn record_epoch_start(&self, state: &mut LogState, epoch: LeaderEpoch) -> Result<Offset, LogError> {
        let latest = state.epochs.latest();
        if epoch < latest {
            let partition = self.id;
            return Err(LogError::FencedEpoch {
                partition,
                epoch,
                latest,
            });
        }
        let end = state.offsets.end;
        if state.epochs.assign(epoch, end) {
            state.epoch_file.lacks_epochs = true;
            state.checkpoint_dirty = true;
        }
        Ok(state.epochs.start_of(epoch).unwrap_or(end))
    }

    /// Requests a log start at or above `to`, which the caller has decided on while holding this `state` lock. One
    /// pending request covers all that arrive meanwhile: the offset is kept in the state, where a truncation to below
    /// it cancels it.
    pub(super) fn request_log_start(&self, state: &mut LogState, to: Offset) {
        let wanted = state.queued.start.unwrap_or(to).max(to);
        if state.queued.start.replace(wanted).is_none()
            && let Some(log) = self.weak.upgrade()
        {
            let mutation = Mutation::AdvanceStart(0);
            self.dir.queues.mutations.push(MutationRequest { log, mutation });
        }
    }
}
