//! The writer's rounds: what was appended becomes durable through the write-ahead log or goes to its segments.

use std::sync::Arc;
use std::time::{Duration, Instant};

use strom_locks::Mutex;
use strom_types::{Offset, TopicIdPartition};

use super::thread_pool::ThreadPool;
use super::wal_round::WalRound;
use crate::error::LogError;
use crate::log::shared::DirShared;
use crate::log::{Log, WriteResult};

/// How long a measurement of the free disk space is valid.
const SPACE_CHECK_EVERY: Duration = Duration::from_millis(100);
/// Writes that failed for lack of disk space or file handles are tried again after this time.
const RETRY_STALLED_AFTER: Duration = Duration::from_millis(50);
/// Number of bytes written to a segment at a time while other threads may be waiting for the log.
const WRITE_BYTES: usize = 512 * 1024;
/// After a write of this size, the listener is called at once instead of once for all logs.
const TOLD_AT_ONCE_BYTES: usize = 128 * 1024;
/// Another thread is woken only to write at least this much.
const PORTION_BYTES: u64 = 256 * 1024;

/// Free space above twice the reserve at the last check, less what has been written since. Below that, each round measures,
/// because the last result may lack a log that has entered the trash.
#[derive(Clone, Copy)]
struct Space {
    seen_at: Instant,
    room: u64,
}

/// The writer's state between rounds.
pub(crate) struct Writer {
    dir: Arc<DirShared>,
    space: Mutex<Option<Space>>,
    stalled: Mutex<StalledLogs>,
    pool: ThreadPool,
}

/// Logs whose bytes could not be written for lack of disk space or file handles.
#[derive(Default)]
struct StalledLogs {
    logs: Vec<Arc<Log>>,
    /// Whether one of them found the disk full.
    waits_for_space: bool,
    since: Option<Instant>,
}

impl Writer {
    pub(crate) fn new(dir: Arc<DirShared>) -> Self {
        let writers = if dir.config.threads { dir.config.writers } else { 1 };
        Writer {
            pool: ThreadPool::new("log-writer", writers),
            dir,
            space: Mutex::new(None),
            stalled: Mutex::default(),
        }
    }

    /// Makes small appends to `logs` durable with one entry of the write-ahead log. Their segments get the bytes later.
    /// Larger appends are written to the segments now, and the flusher syncs them. Returns how many bytes wait for
    /// that.
    pub(crate) fn round(self: &Arc<Self>, mut logs: Vec<Arc<Log>>) -> Option<usize> {
        let waits_for_space = self.waits_for_space();
        let stalled = self.take_stalled();
        if (logs.is_empty() && stalled.is_empty()) || self.dir.failure().is_some() {
            return None;
        }
        self.check_space(waits_for_space);
        logs.extend(stalled.iter().cloned());
        // Each log's `io` lock can be taken only once.
        logs.sort_by_key(|log| (log.id(), Arc::as_ptr(log)));
        logs.dedup_by(|one, other| Arc::ptr_eq(one, other));
        let (cached, logs): (Vec<_>, Vec<_>) = logs.into_iter().partition(|log| log.dequeue_if_page_cache());
        // These logs are first because they need no sync and would have to wait for that of the others.
        self.write_in_portions(&cached);
        let round = WalRound::of(&logs, !stalled.is_empty());
        if round.has_many_small_beside_large() {
            let (small, large) = round.into_logs();
            // Before the entry, so that the two syncs overlap.
            self.write_in_portions(&large);
            self.dir.queues.flush.wake();
            let for_segments = self.enter_wal(WalRound::of(&small, !stalled.is_empty()));
            return self.write_for_sync(&for_segments);
        }
        let for_segments = self.enter_wal(round);
        self.write_for_sync(&for_segments)
    }

    /// Returns the logs that have to be written to their segments instead.
    fn enter_wal(&self, round: WalRound<'_>) -> Vec<Arc<Log>> {
        let WalRound {
            turns,
            parts,
            mut for_segments,
            sync_follows,
        } = round;
        if parts.is_empty() {
            return for_segments;
        }
        // The segments are synced in any case. An entry would cost a second sync.
        let entry = if sync_follows {
            None
        } else {
            self.dir.wal.begin(&parts)
        };
        let Some(entry) = entry else {
            for_segments.extend(turns.into_iter().map(|(log, _)| log.clone()));
            return for_segments;
        };
        // Releases the `io` locks. From now on, a truncation takes the entry into account.
        let entered: Vec<_> = turns
            .into_iter()
            .zip(&parts)
            .map(|((log, turn), part)| (log, log.record_wal_entry(&turn, part.end, entry.seq)))
            .collect();
        self.take_room(parts.iter().map(|part| u64::from(part.location.len)).sum());
        let started = Instant::now();
        if let Err(error) = self.dir.wal.finish(&entry) {
            self.dir.fail(&error);
            return for_segments;
        }
        self.dir.listener.synced(started.elapsed());
        let flushed: Vec<_> = entered
            .iter()
            .filter_map(|(log, entered)| Some((log.id(), log.wal_synced(entered)?)))
            .collect();
        if !flushed.is_empty() {
            self.dir.listener.flushed(&flushed);
        }
        // Acknowledgements need not wait for this, since a replay of the write-ahead log records the same offsets.
        self.dir.durable_offsets.write();
        for_segments
    }

    fn write_for_sync(self: &Arc<Self>, logs: &[Arc<Log>]) -> Option<usize> {
        (!logs.is_empty()).then(|| self.write_in_portions(logs))
    }

    /// Writes `logs` from several threads. A log is in one portion, and all are done when this returns. Returns how many
    /// bytes wait for the flusher.
    fn write_in_portions(self: &Arc<Self>, logs: &[Arc<Log>]) -> usize {
        let (mut portions, mut room) = (Vec::<Vec<_>>::new(), 0_u64);
        for log in logs {
            match portions.last_mut().filter(|_| room > 0) {
                Some(portion) => portion.push(log.clone()),
                None => {
                    portions.push(vec![log.clone()]);
                    room = PORTION_BYTES;
                }
            }
            room = room.saturating_sub(log.unwritten_bytes());
        }
        let writer = self.clone();
        let write = move |portion: Vec<_>| writer.write_and_leave_to_flusher(&portion);
        self.pool.run(portions, write).into_iter().sum()
    }

    fn write_and_leave_to_flusher(&self, logs: &[Arc<Log>]) -> usize {
        let mut to_flush = 0;
        self.write(logs, usize::MAX, |log, done| {
            self.take_room(done.bytes as u64);
            if done.flush {
                to_flush += done.bytes;
                log.request_flush();
            }
        });
        // The flusher may have written these logs before, so that there was nothing to write. They still need a sync.
        for log in logs.iter().filter(|log| log.awaits_sync()) {
            log.request_flush();
        }
        to_flush
    }

    /// Writes bytes to the segments of `logs` that only the write-ahead log and the memory have, and starts the
    /// write-back. Returns `false` if some could not be written. The writes are small, since new entries wait for each
    /// of them.
    pub(crate) fn move_to_segments(&self, logs: &[Arc<Log>]) -> bool {
        logs.iter().all(|log| {
            let mut more = true;
            let one = std::slice::from_ref(log);
            while more {
                more = false;
                let written = self.write(one, WRITE_BYTES, |log, done| {
                    more = true;
                    log.start_write_back(done.bytes as u64);
                });
                if !written {
                    return false;
                }
            }
            true
        })
    }

    /// Writes the pending bytes of each log, with one vectored write per log and segment, and reports them to the
    /// listener. Returns `false` if not all could be written. If there was no disk space or file handle, a later round
    /// tries again.
    fn write(&self, logs: &[Arc<Log>], bytes_max: usize, mut note: impl FnMut(&Log, WriteResult)) -> bool {
        let (mut has_written, mut safe): (bool, Vec<(TopicIdPartition, Offset)>) = (false, Vec::new());
        let mut stalled: Vec<TopicIdPartition> = Vec::new();
        for log in logs {
            let done = log.write_pending(&log.lock_io(), bytes_max);
            match done {
                Ok(Some(done)) => {
                    let cache = &self.dir.tail_cache;
                    cache.add(Arc::downgrade(log), done.offset, done.bytes);
                    has_written = true;
                    if done.is_safe {
                        safe.push((log.id(), done.offset));
                        // The acknowledgements for this log do not wait for the next logs.
                        if done.bytes >= TOLD_AT_ONCE_BYTES {
                            self.dir.listener.written(&safe);
                            safe.clear();
                        }
                    }
                    note(log, done);
                }
                Ok(None) | Err(LogError::Deleted(_)) => {}
                Err(error) if error.is_resource_shortage() => {
                    tracing::debug!(partition = %log.id(), %error, "cannot write appended records; they wait in memory");
                    // An earlier segment's part may have been written.
                    log.request_flush();
                    stalled.push(log.id());
                    self.stall(log, error.is_disk_full());
                }
                Err(error) => {
                    self.dir.fail(&error);
                    return false;
                }
            }
        }
        if has_written {
            self.dir.listener.written(&safe);
        }
        if !stalled.is_empty() {
            self.dir.listener.stalled(&stalled);
        }
        stalled.is_empty()
    }

    fn stall(&self, log: &Arc<Log>, disk_is_full: bool) {
        if disk_is_full {
            self.dir.record_space(0, 0);
            self.dir.set_full(true);
        } else {
            log.record_handle_shortage();
        }
        let mut stalled = self.stalled.lock();
        stalled.logs.push(log.clone());
        stalled.waits_for_space |= disk_is_full;
        stalled.since.get_or_insert_with(Instant::now);
    }

    /// Returns the stalled logs if it is time to try them again.
    fn take_stalled(&self) -> Vec<Arc<Log>> {
        let mut stalled = self.stalled.lock();
        let is_due = stalled
            .since
            .is_none_or(|since| since.elapsed() >= RETRY_STALLED_AFTER);
        if is_due || !self.dir.config.threads || self.dir.is_closing() {
            std::mem::take(&mut *stalled).logs
        } else {
            Vec::new()
        }
    }

    pub(crate) fn is_stalled(&self) -> bool {
        !self.stalled.lock().logs.is_empty()
    }

    /// Whether a log waits for disk space. The disk then counts as full.
    pub(crate) fn waits_for_space(&self) -> bool {
        self.stalled.lock().waits_for_space
    }

    /// Checks the free space, unless the last check was less than 100 ms ago and found more than has been written
    /// since. While logs are stalled, the disk counts as full.
    pub(crate) fn check_space(&self, stalled: bool) {
        let known = *self.space.lock();
        let fresh = |space: Space| space.seen_at.elapsed() < SPACE_CHECK_EVERY && space.room > 0;
        if !(self.dir.config.threads && known.is_some_and(fresh)) {
            self.measure_space(stalled);
        }
    }

    fn take_room(&self, bytes: u64) {
        if let Some(space) = &mut *self.space.lock() {
            space.room = space.room.saturating_sub(bytes);
        }
    }

    pub(crate) fn measure_space(&self, stalled: bool) {
        // Read first, so that bytes that are appended or written meanwhile count twice rather than not at all.
        let (appended, queued) = (self.dir.appended_bytes(), self.dir.queued_bytes() as u64);
        let disk_reserve = self.dir.disk_reserve();
        let mut available = self.dir.storage.available_bytes();
        let ample = disk_reserve.saturating_mul(2).saturating_add(queued);
        if available.as_ref().is_ok_and(|bytes| *bytes < ample) {
            // A log that has just entered the trash counts as free space only once it is measured.
            self.dir.trash.measure();
            available = self.dir.storage.available_bytes();
        }
        // Bytes that are only in memory will need space, too.
        let reserve = disk_reserve.saturating_add(queued);
        let free = available
            .as_ref()
            .map_or(u64::MAX, |available| available.saturating_sub(queued));
        let limit = if stalled { 0 } else { appended.saturating_add(free) };
        self.dir.record_space(limit, disk_reserve);
        *self.space.lock() = Some(Space {
            seen_at: Instant::now(),
            room: available
                .as_ref()
                .map_or(u64::MAX, |available| available.saturating_sub(ample)),
        });
        match available {
            Ok(available) => self.dir.set_full(stalled || available < reserve),
            Err(error) => {
                tracing::warn!(dir = %self.dir.path.display(), %error, "cannot read the free disk space");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::test_log::{append, opened};

    #[test]
    fn the_writer_requests_a_sync_of_bytes_that_the_flusher_wrote() {
        let (dir, log) = opened();
        append(&log);
        assert!(dir.inner.writer.move_to_segments(std::slice::from_ref(&log)));
        dir.write_round();
        dir.flush_round();
        assert_eq!(log.durable_offset(), 1);
    }
}
