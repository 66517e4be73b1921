//! Housekeeping: writes checkpoints, deletes files, trims the tail cache, and notices when a full disk has space again.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use strom_locks::{Condvar, Mutex};

use super::Inner;
use super::purging::PurgeBackoff;
use crate::error::{LogError, is_out_of_handles};
use crate::format::leader_epoch_checkpoint::{EPOCH_FILE, EPOCH_FILE_BYTES_MAX, LeaderEpochCheckpoint};
use crate::format::log_checkpoint::{CHECKPOINT_FILE, Checkpoint};
use crate::log::shared::DirShared;
use crate::log::{Log, LogCheckpoint};
use crate::storage::{read_file, replace_file};
use crate::trash::destruction::destroy_dir;

/// If fewer bytes than this were appended, a checkpoint can wait longer. Recovery then has little to scan, while the
/// checkpoint's sync of the whole file system delays appends.
const CHECKPOINT_BYTES: u64 = 256 << 20;
const QUIET_INTERVALS: u32 = 6;
const CLOSE_IDLE_FILES_EVERY: Duration = Duration::from_secs(600);
const TICK: Duration = Duration::from_millis(200);

pub(crate) struct Housekeeper {
    dir: Arc<DirShared>,
    state: Mutex<State>,
    changed: Condvar,
    stopping: Condvar,
    /// Held for a checkpoint, because purges write them, too.
    checkpoint_turn: Mutex<()>,
    /// Held for an attempt to complete the purges.
    pub(super) purge_backoff: Mutex<Option<PurgeBackoff>>,
}

#[derive(Default)]
struct State {
    stopped: bool,
    deleted: Vec<PathBuf>,
    /// Damaged logs that are no longer needed.
    released: Vec<PathBuf>,
    /// Directories that could not be removed for lack of a file handle. They are tried again at the next tick.
    again: Vec<PathBuf>,
    /// Stray logs that will be deleted at `strays_due`.
    strays: Vec<PathBuf>,
    strays_due: Option<Instant>,
    /// Stray logs that may still be needed.
    held_strays: Vec<PathBuf>,
    are_strays_paused: bool,
}

impl Housekeeper {
    pub(crate) fn new(dir: Arc<DirShared>, deleted: Vec<PathBuf>, strays: Vec<PathBuf>) -> Self {
        Housekeeper {
            dir,
            state: Mutex::new(State {
                deleted,
                strays,
                ..State::default()
            }),
            changed: Condvar::new(),
            stopping: Condvar::new(),
            checkpoint_turn: Mutex::default(),
            purge_backoff: Mutex::default(),
        }
    }

    /// Deletes a renamed directory in the background.
    pub(crate) fn destroy(&self, path: PathBuf) {
        self.state.lock().deleted.push(path);
        self.changed.notify_one();
    }

    /// Deletes these directories, and earlier strays, after `delay`.
    pub(crate) fn delete_strays_after(&self, delay: Duration, paths: Vec<PathBuf>) {
        let mut state = self.state.lock();
        state.strays_due = Instant::now().checked_add(delay);
        state.strays.extend(paths);
    }

    pub(crate) fn hold_strays(&self, is_held: impl Fn(&PathBuf) -> bool) {
        let state = &mut *self.state.lock();
        state.strays.append(&mut state.held_strays);
        state.held_strays = state.strays.extract_if(.., |path| is_held(path)).collect();
    }

    pub(crate) fn pause_strays(&self, is_paused: bool) {
        self.state.lock().are_strays_paused = is_paused;
    }

    pub(crate) fn stop(&self) {
        self.state.lock().stopped = true;
        self.stopping.notify_one();
        self.changed.notify_one();
    }

    /// Sleeps for a tick, or less if there is something to delete. Returns `false` when stopped.
    fn wait(&self) -> bool {
        let mut state = self.state.lock();
        if !state.stopped && state.deleted.is_empty() {
            state = self.changed.wait_for(state, TICK);
        }
        !state.stopped
    }

    /// Returns `false` when stopped.
    pub(super) fn wait_for_tick(&self) -> bool {
        let mut state = self.state.lock();
        if !state.stopped {
            state = self.stopping.wait_for(state, TICK);
        }
        !state.stopped
    }

    /// Moves a log that was set aside to the trash, in the background.
    pub(super) fn release(&self, path: PathBuf) {
        self.state.lock().released.push(path);
    }

    /// The stray and damaged logs that are no longer needed.
    pub(super) fn take_released(&self, skips_delay: impl Fn(&Path) -> bool) -> Vec<PathBuf> {
        let mut state = self.state.lock();
        let mut released = std::mem::take(&mut state.released);
        if let Some(due) = state.strays_due.filter(|_| !state.are_strays_paused) {
            let is_due = due <= Instant::now();
            released.extend(
                state
                    .strays
                    .extract_if(.., |path| is_due || skips_delay(path.as_path())),
            );
        }
        released
    }

    fn remove_deleted(&self) {
        let deleted = {
            let mut state = self.state.lock();
            let mut deleted = std::mem::take(&mut state.deleted);
            deleted.append(&mut state.again);
            deleted
        };
        for path in deleted {
            match destroy_dir(&*self.dir.storage, &path) {
                Err(error) if is_out_of_handles(&error) => self.state.lock().again.push(path),
                Err(error) => {
                    tracing::warn!(path = %path.display(), %error, "cannot remove a deleted log; the next start will");
                }
                Ok(()) => {}
            }
        }
    }
}

impl Inner {
    pub(super) fn run_housekeeper(&self, shared: &DirShared) {
        let every = Duration::from_millis(shared.config.checkpoint_interval_ms);
        let mut last = Instant::now();
        let mut last_bytes = shared.appended_bytes();
        let mut closed = Instant::now();
        while self.housekeeper.wait() {
            self.run_housekeeping(shared);
            if closed.elapsed() >= CLOSE_IDLE_FILES_EVERY {
                closed = Instant::now();
                // Files are opened again when they are needed.
                shared.open_files.close_idle();
            }
            let bytes = shared.appended_bytes();
            let intervals = if bytes - last_bytes < CHECKPOINT_BYTES {
                QUIET_INTERVALS
            } else {
                1
            };
            if last.elapsed() < every * intervals {
                continue;
            }
            (last, last_bytes) = (Instant::now(), bytes);
            if let Err(error) = self.checkpoint(shared, false) {
                tracing::warn!(dir = %shared.path.display(), %error, "cannot write a log checkpoint");
            }
        }
    }

    pub(super) fn run_housekeeping(&self, shared: &DirShared) {
        self.housekeeper.remove_deleted();
        shared
            .deleted_segments
            .remove_due(&*shared.storage, shared.is_full());
        shared.tail_cache.trim();
        shared.recent_pages.trim();
        for log in shared.queues.flush_deadlines.take_due(Instant::now()) {
            log.flush_by_age();
        }
        if shared.is_full() {
            self.writer.check_space(self.writer.waits_for_space());
        }
    }

    /// Writes the recovery checkpoint if something has changed, or always if `closing`. Returns its sequence.
    pub(super) fn checkpoint(&self, shared: &DirShared, closing: bool) -> Result<u64, LogError> {
        if let Some(error) = shared.failure() {
            return Err(error.clone());
        }
        let _turn = self.housekeeper.checkpoint_turn.lock();
        let seq = shared.checkpoints.begin();
        // Taken before the logs are written, so that later entries of the write-ahead log are not released.
        let mut release = Some(shared.wal.everything());
        let logs: Vec<_> = self.logs.read().values().cloned().collect();
        let (mut entries, mut staged) = (Vec::new(), Vec::new());
        let (mut is_due, mut is_complete) = (closing, closing || !self.awaits_recovery(shared, &logs));
        for log in logs {
            let taken = match log.checkpoint(closing) {
                Err(error) if !closing => {
                    release = None;
                    tracing::warn!(partition = %log.id(), %error, "cannot checkpoint a log");
                    log.checkpoint_entry()
                }
                taken => taken.inspect(|taken| is_due |= matches!(taken, LogCheckpoint::Taken(_)))?,
            };
            match taken {
                LogCheckpoint::Unchanged => {}
                LogCheckpoint::MutationPending => is_complete = false,
                LogCheckpoint::Taken(done) => {
                    entries.push((log.id(), done.entry));
                    staged.extend(done.epoch_file.map(|epoch_file| (log, epoch_file)));
                }
            }
            self.flusher.close_idle_files();
        }
        let stale = self.checkpoint_stale.swap(true, Ordering::Relaxed);
        if !is_due && !stale {
            self.checkpoint_stale.store(false, Ordering::Relaxed);
            return Ok(seq);
        }
        let emptied = shared.durable_offsets.emptied();
        // Everything that the checkpoint relies on must be on the disk before it.
        shared.sync_all()?;
        shared.durable_offsets.reuse(emptied);
        if let Some(release) = release {
            shared
                .wal
                .release(&release)
                .inspect_err(|error| shared.fail(error))?;
        }
        if !staged.is_empty() {
            for (log, epoch_file) in &staged {
                log.publish_for_checkpoint(epoch_file)?;
            }
            shared.sync_all()?;
            let logs: Vec<_> = staged.into_iter().map(|(log, _)| log).collect();
            shared.prune_journal(&logs);
        }
        self.write_checkpoint(shared, |checkpoint| {
            let on_disk = self.on_disk.lock();
            checkpoint
                .logs
                .extend(entries.into_iter().filter(|(id, _)| on_disk.contains_key(id)));
            if is_complete {
                checkpoint.seq = seq;
            }
        })?;
        if is_complete {
            shared.checkpoints.finish(seq);
        }
        self.checkpoint_stale.store(false, Ordering::Relaxed);
        Ok(seq)
    }

    /// Whether a log that is not `open` may have a change that only its epoch file records. Under a new sequence, the next
    /// process would take that change for a part of the checkpoint, and ignore it.
    fn awaits_recovery(&self, shared: &DirShared, open: &[Arc<Log>]) -> bool {
        let open: HashSet<_> = open.iter().map(|log| log.id()).collect();
        let ids = Vec::from_iter(self.on_disk.lock().keys().copied());
        ids.into_iter().filter(|id| !open.contains(id)).any(|id| {
            let path = shared.path.join(id.to_string()).join(EPOCH_FILE);
            let Ok(bytes) = read_file(&*shared.storage, &path, EPOCH_FILE_BYTES_MAX) else {
                return true;
            };
            let file = bytes.and_then(|bytes| LeaderEpochCheckpoint::decode_for(id, &bytes));
            let start = self.checkpoint.lock().logs.get(&id).map(|entry| entry.log_start);
            file.is_some_and(|file| {
                file.checkpoint_seq >= shared.checkpoints.loaded_seq()
                    && (file.recovery_cap.or(file.reset_at).is_some() || file.log_start > start)
            })
        })
    }

    /// Removes logs from the checkpoint file after their directories were renamed, and makes the renames durable.
    pub(super) fn remove_from_checkpoint(&self, shared: &DirShared) -> Result<(), LogError> {
        shared.sync_renames()?;
        self.write_checkpoint(shared, |_| {})
    }

    /// Applies `change` to the checkpoint in memory, and replaces the file with the result.
    fn write_checkpoint(
        &self,
        shared: &DirShared,
        change: impl FnOnce(&mut Checkpoint),
    ) -> Result<(), LogError> {
        let _turn = self.checkpoint_file.lock();
        let removed = self.removed.lock().clone();
        let bytes = {
            let mut checkpoint = self.checkpoint.lock();
            change(&mut checkpoint);
            checkpoint.encode()
        };
        let path = shared.path.join(CHECKPOINT_FILE);
        replace_file(&*shared.storage, &path, &bytes, true)
            .map_err(|error| LogError::io("write", &path, error))?;
        self.removed.lock().retain(|id| !removed.contains(id));
        Ok(())
    }

    /// Called after the threads have stopped. Afterwards no log waits any more, unless the disk is full or has failed.
    pub(super) fn write_and_flush_rest(&self, shared: &DirShared) {
        self.writer.round(shared.queues.write.try_take());
        drop(shared.queues.flush.try_take());
        drop(shared.queues.late_flush.try_take());
        let logs: Vec<_> = self.logs.read().values().cloned().collect();
        self.flusher.move_to_segments_and_sync(&logs, &self.writer);
    }
}
