//! The directory's threads. Each of them repeats its round until it is stopped.

use std::time::{Duration, Instant};

use super::{Inner, LogDir};
use crate::error::LogError;
use crate::log::shared::DirShared;
use crate::log::shared::mutations::MutationQueue;

/// How long a thread waits for work before it does its regular checks.
const IDLE: Duration = Duration::from_millis(50);
/// The longest delay of a flush that no client waits for.
const LATE: Duration = Duration::from_secs(5);
/// After this long without an entry, the write-ahead log is emptied.
const QUIET: Duration = Duration::from_secs(1);
/// The writer flushes up to this many bytes itself. Waking the flusher would take a good part of the time of a small
/// flush, and what arrives meanwhile is collected for the next round. Larger writes overlap with the flush.
const FLUSH_BY_WRITER_BYTES: usize = 256 * 1024;

impl LogDir {
    pub(super) fn spawn_threads(&self) -> Result<(), LogError> {
        let spawn = |name: &str, run: fn(&Inner, &DirShared)| {
            let (inner, shared) = (self.inner.clone(), self.shared.clone());
            let thread = std::thread::Builder::new()
                .name(name.to_owned())
                .spawn(move || run(&inner, &shared));
            thread.map_err(|error| LogError::io("spawn a thread for", &self.shared.path, error))
        };
        let mut threads = self.threads.lock();
        // One thread runs the rounds, because disks are faster with few large writes. What arrives while it waits for
        // the disk becomes the next entry.
        threads.push(spawn("log-writer", |inner, shared| {
            while let Some(logs) = shared.queues.write.take(IDLE, shared.open_files.portion()) {
                if let Some(bytes) = inner.writer.round(logs) {
                    let small = bytes <= FLUSH_BY_WRITER_BYTES;
                    if !(small && inner.flusher.try_round()) {
                        shared.queues.flush.wake();
                    }
                }
                if shared.wal.needs_upkeep() || shared.is_backlogged() {
                    shared.queues.wal_upkeep.wake();
                }
                inner.flusher.close_idle_files_soon();
            }
        })?);
        threads.push(spawn("log-flusher", |inner, shared| {
            while let Some(logs) = shared.queues.flush.take(QUIET, usize::MAX) {
                inner.flusher.round(logs);
            }
        })?);
        threads.push(spawn("log-wal-upkeep", |inner, shared| {
            let (mut seen, mut since) = (0, Instant::now());
            while shared.queues.wal_upkeep.take(QUIET, 0).is_some() {
                let latest = shared.wal.latest();
                if latest != std::mem::replace(&mut seen, latest) {
                    since = Instant::now();
                }
                inner.maintain_wal(shared, since.elapsed() >= QUIET);
            }
        })?);
        threads.push(spawn("log-late-flusher", |inner, shared| {
            while let Some(logs) = shared.queues.late_flush.take(LATE, usize::MAX) {
                inner.flusher.late_round(logs);
            }
        })?);
        threads.push(spawn("log-mutations", |_, shared| {
            run_mutations(shared, &shared.queues.mutations, shared.open_files.portion());
        })?);
        threads.push(spawn("log-epochs", |_, shared| {
            run_mutations(shared, &shared.queues.epoch_starts, usize::MAX);
        })?);
        threads.push(spawn("log-housekeeper", |inner, shared| {
            inner.run_housekeeper(shared);
        })?);
        threads.push(spawn("log-trash", |inner, shared| {
            while inner.housekeeper.wait_for_tick() {
                inner.trash_round(shared);
            }
        })?);
        if self.shared.config.disk_timeout_ms > 0 {
            // A stop does not wait for this thread, because it watches the disk during the stop, too.
            drop(spawn("log-watchdog", |_, shared| shared.watch_disk())?);
        }
        Ok(())
    }
}

fn run_mutations(shared: &DirShared, queue: &MutationQueue, most: usize) {
    while let Some(requests) = queue.take(most) {
        if !shared.mutation_round(queue, requests) {
            queue.pause();
        }
    }
}
