//! Closes a directory: cleanly, with the clean-shutdown marker, or by dropping it, which is like a crash.

use strom_types::BrokerEpoch;

use super::{LogDir, meta};
use crate::config::LogConfig;
use crate::error::LogError;

impl LogDir {
    /// Stops cleanly and releases the directory's lock. Writes and flushes everything that waits, then a checkpoint,
    /// and last of all the clean-shutdown marker with the broker's epoch. If the disk is full or the directory has
    /// failed, there is no marker and the next start runs a recovery. A second call does nothing. From here on, logs
    /// refuse changes.
    pub fn close(&self, epoch: BrokerEpoch) -> Result<(), LogError> {
        let recovered = self.recover_unopened();
        if !self.shared.begin_closing() {
            return Ok(());
        }
        self.stop_threads();
        let closed = recovered.and_then(|()| self.finish(epoch));
        self.shared.watchdog.stop();
        self.lock.lock().take();
        closed
    }

    fn finish(&self, epoch: BrokerEpoch) -> Result<(), LogError> {
        // With a hung disk, the rest would block forever.
        if let Some(error) = self.failure() {
            return Err(error);
        }
        // Waits for mutations on their callers' threads. Later ones are refused.
        let _turn = self.shared.mutation_lock.lock();
        self.inner.write_and_flush_rest(&self.shared);
        if let Some(error) = self.failure() {
            return Err(error);
        }
        if self.inner.writer.is_stalled() {
            return Err(LogError::DirFailed {
                path: self.shared.path.clone(),
                reason: "pending appends could not be written for lack of disk space or file handles"
                    .to_owned(),
            });
        }
        let seq = self.inner.checkpoint(&self.shared, true)?;
        self.shared.wal.discard()?;
        self.shared
            .deleted_segments
            .remove_due(&*self.shared.storage, true);
        self.shared.trash.store_uptime(0);
        self.write_oldest_segments(seq);
        meta::write_clean_marker(&*self.shared.storage, &self.shared.path, epoch, seq)
    }

    /// A clean stop may record only logs that have been recovered. After a crash, the remaining ones are recovered
    /// here.
    fn recover_unopened(&self) -> Result<(), LogError> {
        if self.clean_epoch.is_some() {
            return Ok(());
        }
        for (id, topic) in self.partitions() {
            if self.get(id).is_none() {
                self.log(id, topic.as_deref().unwrap_or_default(), LogConfig::default())?;
            }
        }
        Ok(())
    }

    fn stop_threads(&self) {
        self.inner.housekeeper.stop();
        self.shared.trash.stop();
        self.shared.queues.write.stop();
        self.shared.queues.flush.stop();
        self.shared.queues.late_flush.stop();
        self.shared.queues.wal_upkeep.stop();
        self.shared.queues.mutations.stop();
        self.shared.queues.epoch_starts.stop();
        let mut threads = self.threads.lock();
        for thread in threads.drain(..) {
            self.shared.join(thread);
        }
    }
}

impl Drop for LogDir {
    fn drop(&mut self) {
        self.shared.begin_closing();
        self.stop_threads();
        self.shared.watchdog.stop();
        // There is a reference cycle: logs hold `shared`, and its queues hold logs.
        self.inner.logs.write().clear();
        drop(self.shared.queues.write.try_take());
        drop(self.shared.queues.flush.try_take());
        drop(self.shared.queues.late_flush.try_take());
        self.shared.queues.mutations.clear();
        self.shared.queues.epoch_starts.clear();
    }
}
