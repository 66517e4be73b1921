//! Passes events from the threads of the log directories to the partitions.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use strom_locks::RwLock;
use strom_log::{CompletedMutation, LogError, LogListener};
use strom_tasks::Shutdown;
use strom_types::{Offset, TopicIdPartition};
use tokio::sync::Notify;
use tracing::error;

use crate::metrics::Metrics;
use crate::partition::Partition;
use crate::partitions::Partitions;

/// The directories are opened before the partitions exist, so the partitions are attached later.
pub struct LogEvents {
    partitions: RwLock<Option<Arc<Partitions>>>,
    /// Wakes appends that wait for the write queue.
    queue_drained: Arc<Notify>,
    metrics: Metrics,
    /// Triggered when the last log directory has failed.
    shutdown: Shutdown,
    /// Number of directories that have not failed.
    serving: AtomicUsize,
}

/// The listener of one directory.
struct DirEvents {
    events: Arc<LogEvents>,
    dir: PathBuf,
    has_ended: AtomicBool,
}

impl LogEvents {
    pub fn new(queue_drained: Arc<Notify>, metrics: Metrics, shutdown: Shutdown) -> Arc<Self> {
        Arc::new(LogEvents {
            partitions: RwLock::default(),
            queue_drained,
            metrics,
            shutdown,
            serving: AtomicUsize::new(0),
        })
    }

    /// Returns the listener for the directory at `dir`.
    pub fn listener(self: &Arc<Self>, dir: &Path) -> Arc<dyn LogListener> {
        self.serving.fetch_add(1, Ordering::Relaxed);
        Arc::new(DirEvents {
            events: self.clone(),
            dir: dir.to_owned(),
            has_ended: AtomicBool::new(false),
        })
    }

    pub fn attach(&self, partitions: Arc<Partitions>) {
        *self.partitions.write() = Some(partitions);
    }

    /// Breaks the reference cycle between partitions, directories and these events, so that a dropped broker releases
    /// its directories. Waits until no directory thread holds a partition: such a thread would otherwise drop the
    /// directory and wait for itself.
    pub fn detach(&self) {
        let partitions = self.partitions.write().take();
        drop(partitions);
    }

    fn advance(&self, logs: &[(TopicIdPartition, Offset)]) {
        let partitions = self.partitions.read();
        let Some(partitions) = &*partitions else {
            return;
        };
        for (key, _) in logs {
            if let Some(partition) = partitions.get(*key) {
                partition.log_advanced();
            }
        }
    }
}

impl DirEvents {
    /// Returns whether this was the last directory in service.
    fn end(&self) -> bool {
        !self.has_ended.swap(true, Ordering::Relaxed)
            && self.events.serving.fetch_sub(1, Ordering::Relaxed) == 1
    }

    fn has(&self, partition: &Partition) -> bool {
        partition.log().data_dir() == self.dir
    }
}

impl Drop for DirEvents {
    fn drop(&mut self) {
        self.end();
    }
}

impl LogListener for DirEvents {
    fn written(&self, logs: &[(TopicIdPartition, Offset)]) {
        self.events.queue_drained.notify_waiters();
        self.events.advance(logs);
    }

    fn flushed(&self, logs: &[(TopicIdPartition, Offset)]) {
        self.events.metrics.flush_round();
        self.events.advance(logs);
    }

    fn synced(&self, took: Duration) {
        self.events.metrics.synced(took);
    }

    fn stalled(&self, logs: &[TopicIdPartition]) {
        let partitions = self.events.partitions.read();
        let hosted = logs.iter().filter_map(|key| partitions.as_ref()?.get(*key));
        hosted
            .filter(|partition| self.has(partition))
            .for_each(|partition| partition.log_stalled());
    }

    fn mutated(&self, done: &[CompletedMutation]) {
        let partitions = self.events.partitions.read();
        for mutated in done {
            if let Some(partition) = partitions
                .as_ref()
                .and_then(|hosted| hosted.get(mutated.log.id()))
            {
                partition.log_mutated(mutated);
            }
        }
    }

    fn damaged(&self, log: TopicIdPartition, offset: Offset) {
        if let Some(partitions) = &*self.events.partitions.read() {
            partitions.suspect_damage(log, offset);
        }
    }

    fn failed(&self, error: &LogError) {
        let dir = self.dir.display();
        if self.end() {
            error!(%dir, %error, "the last log directory has failed; the broker stops");
            self.events
                .shutdown
                .trigger(format!("log directory failed: {error}"));
        } else {
            error!(%dir, %error, "a log directory has failed; its replicas are offline until the broker restarts");
        }
        // The caller may hold a partition's lock.
        let (partitions, dir) = (self.events.partitions.read().clone(), self.dir.clone());
        let spawned = std::thread::Builder::new()
            .name("log-failed".to_owned())
            .spawn(move || {
                if let Some(partitions) = partitions {
                    partitions.directory_failed(&dir);
                }
            });
        if let Err(error) = spawned {
            error!(%error, "cannot start a thread to take the replicas of a failed log directory out of service");
        }
    }
}
