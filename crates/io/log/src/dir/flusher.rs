//! The flusher syncs all logs that wait for it in one round (group commit). Rounds that no client waits for run beside
//! the others.

use std::sync::Arc;

use strom_locks::Mutex;

use super::syncer::Syncer;
use super::writer::Writer;
use crate::config::SyncMode;
use crate::log::shared::DirShared;
use crate::log::{FlushTicket, Log};

/// Concurrent syncs that clients wait for. Disks take about as long for this many as for one.
const AWAITED_SYNCS_MAX: usize = 64;
/// Concurrent syncs that empty the write-ahead log. They leave room in the disk's queue for the others.
const BACKGROUND_SYNCS_MAX: usize = 16;

/// The flusher's state between rounds.
pub(crate) struct Flusher {
    dir: Arc<DirShared>,
    awaited: Syncer,
    background: Syncer,
    late: Syncer,
    /// Held for a round that clients wait for, so that there is only one at a time.
    turn: Mutex<()>,
}

impl Flusher {
    pub(crate) fn new(dir: Arc<DirShared>) -> Self {
        let mode = dir.config.sync_mode;
        Flusher {
            awaited: Syncer::new(dir.clone(), mode, AWAITED_SYNCS_MAX),
            background: Syncer::new(dir.clone(), mode, BACKGROUND_SYNCS_MAX),
            late: Syncer::new(dir.clone(), SyncMode::EachFile, 1),
            dir,
            turn: Mutex::default(),
        }
    }

    /// Runs a round with all logs that wait, unless one is under way.
    pub(crate) fn try_round(&self) -> bool {
        let Some(_turn) = self.turn.try_lock() else {
            return false;
        };
        self.flush_awaited(self.dir.queues.flush.try_take());
        true
    }

    /// Syncs everything that was written to `logs`, as one group commit.
    pub(crate) fn round(&self, logs: Vec<Arc<Log>>) {
        let _turn = self.turn.lock();
        self.flush_awaited(logs);
    }

    /// Syncs logs in page-cache mode one after the other, alongside the other rounds. Gigabytes may be dirty, and no
    /// client waits for them.
    pub(crate) fn late_round(&self, logs: Vec<Arc<Log>>) {
        for log in logs {
            // A clean stop flushes the remaining logs.
            if self.dir.queues.late_flush.is_stopped() || self.dir.failure().is_some() {
                return;
            }
            self.flush_beside(&self.late, vec![log]);
        }
    }

    /// Writes bytes to the segments of `logs` that only the write-ahead log has, and syncs them. Returns `false` if
    /// some could not be written. Works in portions, since each log keeps its file open until the sync.
    pub(crate) fn move_to_segments_and_sync(&self, logs: &[Arc<Log>], writer: &Writer) -> bool {
        logs.chunks(self.dir.open_files.portion()).all(|logs| {
            let written = writer.move_to_segments(logs);
            self.flush_beside(&self.background, logs.to_vec());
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

    /// The caller has the turn.
    fn flush_awaited(&self, logs: Vec<Arc<Log>>) {
        let Some(tickets) = self.begin(logs) else {
            return;
        };
        match self.awaited.sync(&tickets, self.dir.take_root_dirty()) {
            Ok(took) => {
                self.dir.listener.synced(took);
                self.complete(&tickets);
            }
            Err(error) => self.dir.fail(&error),
        }
    }

    /// Flushes without the turn. Another round may be syncing the name of a new log's directory, so this one cannot
    /// rely on that.
    fn flush_beside(&self, syncer: &Syncer, logs: Vec<Arc<Log>>) {
        let Some(tickets) = self.begin(logs) else {
            return;
        };
        let root = tickets.iter().any(|(_, ticket)| ticket.sync_dir);
        match syncer.sync(&tickets, root) {
            Ok(_) => self.complete(&tickets),
            Err(error) => self.dir.fail(&error),
        }
    }

    /// `None` if there is nothing to sync, or the directory has failed.
    fn begin(&self, logs: Vec<Arc<Log>>) -> Option<Vec<(Arc<Log>, FlushTicket)>> {
        let tickets: Vec<_> = logs
            .into_iter()
            .filter_map(|log| log.flush_ticket().map(|ticket| (log, ticket)))
            .collect();
        (!tickets.is_empty() && self.dir.failure().is_none()).then_some(tickets)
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
