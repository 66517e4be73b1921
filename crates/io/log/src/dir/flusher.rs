//! The flusher syncs all logs that wait for it in one round (group commit), and empties the write-ahead log.

use std::sync::Arc;
use std::time::Instant;

use strom_locks::Mutex;

use super::sync_policy::{SyncMethod, SyncPolicy};
use super::writer::Writer;
use crate::error::LogError;
use crate::log::shared::DirShared;
use crate::log::{FlushTicket, Log};
use crate::partition_dirs::sync_topic;
use crate::storage::Storage;

/// Logs with at least this many bytes only in the write-ahead log are written to their segments before the entries are
/// released. With a larger limit, a sync would find megabytes to write and delay new entries by milliseconds. With a
/// smaller one, each write would cost the disk as much time as an entry.
const UNWRITTEN_BYTES_MAX: u64 = 512 * 1024;

/// The flusher's state between rounds.
pub(crate) struct Flusher {
    dir: Arc<DirShared>,
    policy: Mutex<SyncPolicy>,
    /// Held for a round, so that there is only one sync at a time that clients wait for.
    turn: Mutex<()>,
}

impl Flusher {
    pub(crate) fn new(dir: Arc<DirShared>) -> Self {
        Flusher {
            dir,
            policy: Mutex::default(),
            turn: Mutex::default(),
        }
    }

    /// Runs a round with all logs that wait, unless one is under way.
    pub(crate) fn try_round(&self) -> bool {
        let Some(_turn) = self.turn.try_lock() else {
            return false;
        };
        self.flush(self.dir.queues.flush.try_take());
        true
    }

    /// Syncs logs in page-cache mode one after the other, alongside the other rounds. Gigabytes may be dirty, and no
    /// client waits for them.
    pub(crate) fn late_round(&self, logs: Vec<Arc<Log>>) {
        for log in logs {
            // A clean stop flushes the remaining logs.
            if self.dir.queues.late_flush.is_stopped() || self.dir.failure().is_some() {
                return;
            }
            let Some(ticket) = log.flush_ticket() else {
                continue;
            };
            let root = ticket.sync_dir;
            let tickets = [(log, ticket)];
            if let Err(error) = sync_each(&*self.dir.storage, &self.dir, &tickets, root) {
                self.dir.fail(&error);
                return;
            }
            self.complete(&tickets);
        }
    }

    /// Syncs everything that was written to `logs`, as one group commit.
    pub(crate) fn round(&self, logs: Vec<Arc<Log>>) {
        let _turn = self.turn.lock();
        self.flush(logs);
    }

    /// Moves records from the write-ahead log to the segments if there are many of them, or if there is nothing else to
    /// do (`idle`). Creates a new file for the write-ahead log if it is nearly full.
    pub(crate) fn maintain_wal(&self, writer: &Writer, idle: bool) {
        let wal = &self.dir.wal;
        let crowded = self.dir.is_backlogged();
        if self.dir.failure().is_some() || !(idle || crowded || wal.needs_upkeep()) {
            return;
        }
        let mut grown = wal.write_due(crowded);
        grown.retain(|log| crowded || log.unwritten_bytes() >= UNWRITTEN_BYTES_MAX);
        writer.move_to_segments(&grown);
        let mut kept = Ok(());
        if let Some(release) = wal.release_due(idle) {
            if !self.move_to_segments_and_sync(&release.logs, writer) {
                return wal.keep(&release);
            }
            if self.dir.failure().is_some() {
                return;
            }
            kept = wal.release(&release);
        }
        if kept.is_ok() && !self.dir.is_full() {
            let available = self.dir.storage.available_bytes().unwrap_or(0);
            kept = wal.prepare(available.saturating_sub(self.dir.disk_reserve()));
        }
        match kept {
            Err(error) if error.is_resource_shortage() => {
                tracing::debug!(dir = %self.dir.path.display(), %error, "cannot create another file for the write-ahead log");
            }
            Err(error) => self.dir.fail(&error),
            Ok(()) => {}
        }
    }

    /// Writes bytes to the segments of `logs` that only the write-ahead log has, and syncs them. Returns `false` if
    /// some could not be written. Works in portions, since each log keeps its file open until the sync.
    pub(crate) fn move_to_segments_and_sync(&self, logs: &[Arc<Log>], writer: &Writer) -> bool {
        logs.chunks(self.dir.open_files.portion()).all(|logs| {
            let written = writer.move_to_segments(logs);
            self.round(logs.to_vec());
            written
        })
    }

    /// If too many files are open, syncs those that wait for it and closes the idle ones.
    pub(crate) fn close_idle_files(&self) {
        if self.dir.open_files.is_near_limit() {
            self.close_synced_files();
            self.late_round(self.dir.queues.late_flush.try_take());
            self.dir.open_files.close_idle();
        }
    }

    /// Like [`close_idle_files`](Self::close_idle_files), for the writer, which all acknowledgements wait for. The late
    /// flusher does everything that can take long.
    pub(crate) fn close_idle_files_soon(&self) {
        if self.dir.open_files.is_near_limit() {
            self.close_synced_files();
            self.dir.queues.late_flush.wake();
        }
    }

    fn close_synced_files(&self) {
        self.dir.open_files.close_idle();
        self.round(self.dir.queues.flush.try_take());
        self.dir.open_files.close_idle();
    }

    fn flush(&self, logs: Vec<Arc<Log>>) {
        let tickets: Vec<(Arc<Log>, FlushTicket)> = logs
            .into_iter()
            .filter_map(|log| log.flush_ticket().map(|ticket| (log, ticket)))
            .collect();
        if tickets.is_empty() || self.dir.failure().is_some() {
            return;
        }
        let root = self.dir.take_root_dirty();
        let syncs: usize = tickets
            .iter()
            .map(|(_, t)| t.files.len() + usize::from(t.sync_dir) + usize::from(t.sync_metadata))
            .sum::<usize>()
            + usize::from(root);
        let method = if self.dir.storage.hides_sync_errors() {
            SyncMethod::EachFile
        } else {
            self.policy.lock().choose(self.dir.config.sync_mode, syncs)
        };
        let started = Instant::now();
        let synced = match method {
            SyncMethod::FileSystem => self
                .dir
                .storage
                .sync_all()
                .map_err(|error| LogError::io("sync", &self.dir.path, error)),
            SyncMethod::EachFile => sync_each(&*self.dir.storage, &self.dir, &tickets, root),
        };
        if let Err(error) = synced {
            self.dir.fail(&error);
            return;
        }
        let took = started.elapsed();
        self.policy.lock().learn(method, syncs, took);
        self.dir.listener.synced(took);
        self.complete(&tickets);
    }

    fn complete(&self, tickets: &[(Arc<Log>, FlushTicket)]) {
        let flushed: Vec<_> = tickets
            .iter()
            .filter_map(|(log, ticket)| log.flushed(ticket).map(|offset| (log.id(), offset)))
            .collect();
        // Written before anything is acknowledged. So if the process is killed, the file covers everything that was
        // acknowledged.
        self.dir.durable_offsets.write();
        if !flushed.is_empty() {
            self.dir.listener.flushed(&flushed);
        }
    }
}

fn sync_each(
    storage: &dyn Storage,
    dir: &DirShared,
    tickets: &[(Arc<Log>, FlushTicket)],
    root: bool,
) -> Result<(), LogError> {
    for (log, ticket) in tickets {
        for file in &ticket.files {
            file.sync_data()
                .map_err(|error| LogError::io("sync", log.path(), error))?;
        }
        if ticket.sync_metadata {
            sync_topic(storage, log.path()).map_err(|error| LogError::io("sync", log.path(), error))?;
        }
        if ticket.sync_dir {
            match storage.sync_dir(log.path()) {
                // The log was deleted meanwhile.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                other => other.map_err(|error| LogError::io("sync", log.path(), error))?,
            }
        }
    }
    if root {
        storage
            .sync_dir(&dir.path)
            .map_err(|error| LogError::io("sync", &dir.path, error))?;
    }
    Ok(())
}
