//! What a flush syncs of one log, and how far the log is durable afterwards.

use std::sync::Arc;
use std::time::{Duration, Instant};

use smallvec::SmallVec;
use strom_types::Offset;

use super::shared::work_queue::WorkQueue;
use super::{Log, LogFiles, LogState, Phase};
use crate::segment::LogPosition;
use crate::storage::StorageFile;

/// A `flush.ms` of at least this value schedules no flush, because a checkpoint has flushed everything by then.
const FLUSH_MS_MAX: u64 = 300_000;

/// What to sync. Afterwards the log is durable up to `target`.
pub(crate) struct FlushTicket {
    pub(crate) files: SmallVec<Arc<dyn StorageFile>, 1>,
    pub(crate) sync_dir: bool,
    /// Whether to sync the file that names the topic, too.
    pub(crate) sync_metadata: bool,
    target: LogPosition,
    number: u64,
    generation: u64,
}

impl FlushTicket {
    fn begin(state: &mut LogState) -> Option<Self> {
        state.queued.flush = false;
        let has_files = matches!(state.phase, Phase::Open | Phase::Quarantined(_));
        if !has_files || (state.unsynced.is_empty() && state.partition_dir.names.is_synced()) {
            return None;
        }
        state.unflushed_since = None;
        state.flushes += 1;
        let number = state.flushes;
        Some(FlushTicket {
            files: state.unsynced.begin(number),
            sync_dir: state.partition_dir.names.begin(number),
            sync_metadata: state.partition_dir.metadata.begin(number),
            target: state.offsets.written,
            number,
            generation: state.generation,
        })
    }

    fn complete(&self, files: &LogFiles, state: &mut LogState) -> Option<Offset> {
        state.partition_dir.is_durable |= self.sync_dir;
        state.partition_dir.names.done(self.number);
        state.partition_dir.metadata.done(self.number);
        if state.generation != self.generation && matches!(state.phase, Phase::Open) {
            // The next flush syncs the same files and determines how far the log is durable.
            files.queue_flush(state);
            return None;
        }
        state.unsynced.done(self.number);
        if !matches!(state.phase, Phase::Open) {
            return None;
        }
        // The write-ahead log may have made more durable meanwhile.
        if self.target.offset >= state.offsets.durable.offset {
            state.offsets.durable = self.target;
        }
        Some(files.record_durable_offset(state))
    }
}

/// The outcome of closing an idle file.
pub(crate) enum CloseOutcome {
    /// The file is closed. If it was open, the caller drops it after releasing the lock.
    Closed(Option<Arc<dyn StorageFile>>),
    /// The file waits for a sync.
    Unsynced,
    /// Another thread holds the log's lock.
    Busy,
}

impl Log {
    /// Begins a flush. `None` if there is nothing to sync.
    pub(crate) fn flush_ticket(&self) -> Option<FlushTicket> {
        FlushTicket::begin(&mut self.state.lock())
    }

    /// Ends a flush and returns the new durable offset. `None` if the log was truncated meanwhile: its durable offset
    /// then stays as the truncation left it.
    pub(crate) fn flushed(&self, ticket: &FlushTicket) -> Option<Offset> {
        ticket.complete(&self.files, &mut self.state.lock())
    }

    /// Whether the segments have bytes that should be durable but are not covered by any flush.
    pub(crate) fn awaits_sync(&self) -> bool {
        let state = self.state.lock();
        state.lacks_sync() && state.offsets.written.offset > state.offsets.entered
    }

    /// Number of appended bytes that the segments lack.
    pub(crate) fn unwritten_bytes(&self) -> u64 {
        let state = self.state.lock();
        let active = state.segments.last();
        active.map_or(0, |active| {
            if active.base_offset == state.offsets.written.segment_base {
                active.size - state.offsets.written.position
            } else {
                u64::MAX
            }
        })
    }

    /// Like [`queue_flush`](Self::queue_flush), but does not wake the flusher. For the writer, which starts the flush
    /// itself.
    pub(crate) fn request_flush(&self) {
        self.files.enqueue_for_flush(&mut self.state.lock());
    }

    /// Requests a sync of everything written so far, in page-cache mode too.
    pub fn flush_soon(&self) {
        let mut state = self.state.lock();
        self.files.enqueue_for_flush(&mut state);
        self.files.queue_for_flush(&state).notify();
    }

    /// Requests a flush because `flush.ms` has passed.
    pub(crate) fn flush_by_age(&self) {
        let mut state = self.state.lock();
        state.queued.flush_by_age = false;
        if state.offsets.written.offset > state.offsets.durable.offset {
            self.files.enqueue_for_flush(&mut state);
            self.files.dir.queues.late_flush.notify();
        }
    }

    pub(crate) fn path(&self) -> &std::path::Path {
        &self.files.path
    }

    /// Evicts written bytes before `end` from memory. Returns how many.
    pub(crate) fn evict_tail(&self, end: Offset) -> usize {
        let mut state = self.state.lock();
        let end = end.min(state.offsets.written.offset);
        state.tail.evict(end)
    }

    /// Closes a file that has been idle for long. It is opened again when it is needed.
    pub(crate) fn close_file(&self, segment_base: Offset) -> CloseOutcome {
        let Some(mut state) = self.state.try_lock() else {
            return CloseOutcome::Busy;
        };
        let state = &mut *state;
        let Some(segment) = state.segments.iter_mut().find(|s| s.base_offset == segment_base) else {
            return CloseOutcome::Closed(None);
        };
        // A file that waits for a sync stays open, since the next write would only open it again.
        if segment.file.as_ref().is_some_and(|file| state.unsynced.has(file)) {
            return CloseOutcome::Unsynced;
        }
        CloseOutcome::Closed(segment.file.take())
    }

    /// Requests a sync of the log's files, so that they can be closed. Does nothing if the log is busy.
    pub(crate) fn try_request_flush(&self) {
        if let Some(mut state) = self.state.try_lock()
            && self.files.enqueue_for_flush(&mut state)
        {
            self.files.queue_for_flush(&state).notify();
        }
    }
}

impl LogFiles {
    /// Call this when more of the log is durable. Returns the durable offset.
    pub(super) fn record_durable_offset(&self, state: &mut LogState) -> Offset {
        let durable = state.offsets.durable.offset;
        self.dir.durable_offsets.record(self.id, durable);
        self.record_first_batch(state);
        state.checkpoint_dirty = true;
        state.assert_order();
        durable
    }

    /// Puts the log into the flusher's queue, unless it is there already.
    pub(crate) fn queue_flush(&self, state: &mut LogState) {
        if self.enqueue_for_flush(state) && state.config.durable {
            self.dir.queues.flush.notify();
        }
    }

    /// Schedules a flush by `flush.ms` after a write in page-cache mode.
    pub(super) fn schedule_flush_by_age(&self, state: &mut LogState) {
        let flush_ms = u64::try_from(state.config.flush_ms).unwrap_or(0);
        if state.config.durable || state.queued.flush_by_age || flush_ms >= FLUSH_MS_MAX {
            return;
        }
        state.queued.flush_by_age = true;
        let due = Instant::now() + Duration::from_millis(flush_ms);
        self.dir
            .queues
            .flush_deadlines
            .add(due, self.id, self.weak.clone());
    }

    fn enqueue_for_flush(&self, state: &mut LogState) -> bool {
        let is_new = !std::mem::replace(&mut state.queued.flush, true);
        let queue = self.queue_for_flush(state);
        if is_new {
            queue.push(&self.weak);
        }
        if state.has_too_many_unflushed() {
            queue.wake();
        }
        is_new
    }

    fn queue_for_flush(&self, state: &LogState) -> &WorkQueue {
        if state.config.durable {
            &self.dir.queues.flush
        } else {
            &self.dir.queues.late_flush
        }
    }
}

#[cfg(test)]
mod tests {
    use strom_types::WallMs;

    use super::CloseOutcome;
    use crate::log::WalCandidate;
    use crate::test_log::{append, open, opened, opened_for_page_cache};
    use crate::{FaultStorage, Mutation};

    #[test]
    fn a_file_stays_open_until_its_flush_by_the_late_flusher() {
        let (dir, log) = opened_for_page_cache();
        append(&log);
        dir.write_round();
        assert_eq!((log.safe_offset(), log.durable_offset()), (1, 0));
        assert!(
            matches!(log.close_file(0), CloseOutcome::Unsynced),
            "each write would open it again"
        );
        log.request_flush();
        assert!(
            log.files.dir.queues.flush.try_take().is_empty(),
            "clients wait for that queue"
        );
        dir.flush_round();
        assert_eq!(log.durable_offset(), 1);
        assert!(matches!(log.close_file(0), CloseOutcome::Closed(Some(_))));
    }

    #[test]
    fn a_flush_includes_what_an_earlier_one_has_yet_to_sync() {
        let disk = FaultStorage::default();
        let (dir, log) = open(&disk, false);
        append(&log);
        dir.write_round();
        let slow = log.flush_ticket().unwrap();
        // The next segment, whose flush is done first.
        log.state.lock().roll(WallMs(1));
        append(&log);
        dir.write_round();
        dir.flush_round();
        assert_eq!(log.durable_offset(), 2);
        for seed in 0..20 {
            let (_dir, log) = open(&disk.after_power_loss(seed), false);
            assert_eq!((log.log_end_offset(), log.quarantined().is_none()), (2, true));
        }
        assert_eq!(log.flushed(&slow), Some(2));
        assert!(log.flush_ticket().is_none(), "everything is synced");
    }

    #[test]
    fn a_flush_is_ignored_after_a_truncation() {
        let (dir, log) = opened();
        for _ in 0..3 {
            append(&log);
        }
        dir.write_round();
        let ticket = log.flush_ticket().unwrap();
        log.mutate(Mutation::TruncateTo(1)).unwrap();
        append(&log);
        append(&log);
        dir.write_round();
        assert_eq!(log.flushed(&ticket), None);
        assert!(log.durable_offset() <= 1);
        dir.flush_round();
        assert_eq!(log.durable_offset(), 3);
    }

    #[test]
    fn after_a_truncation_a_flush_replaces_the_pending_entry() {
        let (dir, log) = opened();
        append(&log);
        dir.write_round();
        dir.flush_round();
        append(&log);
        // An entry of the write-ahead log has begun but is not on the disk yet. Meanwhile its batches were written to
        // the segment.
        let entered = {
            let turn = log.lock_io();
            let WalCandidate::Part(part) = log.wal_candidate(&turn, usize::MAX) else {
                panic!("small enough for an entry");
            };
            let entered = log.record_wal_entry(&turn, part.end, 1);
            log.write_pending(&turn, usize::MAX).unwrap();
            entered
        };
        append(&log);
        log.mutate(Mutation::TruncateTo(2)).unwrap();
        assert_eq!(log.wal_synced(&entered), None);
        dir.flush_round();
        assert_eq!(log.durable_offset(), 2);
    }
}
