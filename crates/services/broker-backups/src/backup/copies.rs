//! Copies whole compacted logs to the object store, from time to time. Otherwise, ever more increments would be needed to
//! restore them.

use std::collections::HashMap;
use std::sync::Arc;

use strom_broker_core::partition::{CompactionHold, Partition};
use strom_config::TieredStorageConfig;
use strom_locks::Mutex;
use strom_remote_log::PartitionFolder;
use strom_remote_log::backup::{FinishedCopy, FullLogUpload, FullLogUploadId};
use strom_runtime::random_id;
use strom_types::{LeaderEpoch, MetadataOffset, Offset, TopicIdPartition, WallMs};
use tokio::sync::Semaphore;
use tracing::{info, warn};

use super::error::BackupError;
use super::increments::{IncrementsObject, RecordRange};
use super::{Backup, BackupStore};

/// Logs that are copied at the same time.
const COPIES_MAX: usize = 2;

/// A compacted log that is to be copied as it was at a restore point.
pub(super) struct CopyJob {
    pub(super) partition: Arc<Partition>,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) end: Offset,
    pub(super) at: MetadataOffset,
    pub(super) since: WallMs,
    pub(super) compaction: CompactionHold,
}

#[derive(Clone, Copy)]
enum CopyState {
    Running,
    Finished(LeaderEpoch, FinishedCopy),
}

pub(super) struct LogCopies {
    states: Mutex<HashMap<TopicIdPartition, CopyState>>,
    permits: Semaphore,
}

impl Default for LogCopies {
    fn default() -> Self {
        LogCopies {
            states: Mutex::default(),
            permits: Semaphore::new(COPIES_MAX),
        }
    }
}

impl LogCopies {
    /// The last copy that was made in this leader epoch.
    pub(super) fn finished(&self, key: TopicIdPartition, leader_epoch: LeaderEpoch) -> Option<FinishedCopy> {
        match self.states.lock().get(&key) {
            Some(CopyState::Finished(epoch, copy)) if *epoch == leader_epoch => Some(*copy),
            _ => None,
        }
    }

    /// Returns `false` if the log is being copied already.
    fn begin(&self, key: TopicIdPartition) -> bool {
        let mut states = self.states.lock();
        let is_running = matches!(states.get(&key), Some(CopyState::Running));
        if !is_running {
            states.insert(key, CopyState::Running);
        }
        !is_running
    }

    fn end(&self, key: TopicIdPartition, finished: Option<CopyState>) {
        let mut states = self.states.lock();
        match finished {
            Some(finished) => states.insert(key, finished),
            None => states.remove(&key),
        };
    }
}

impl Backup {
    /// Copies the log in the background, unless that has begun already.
    pub(super) fn copy_log(&self, job: CopyJob) {
        let key = job.partition.key();
        let Some(store) = self.inner.store.as_ref().filter(|_| self.inner.copies.begin(key)) else {
            return;
        };
        let this = self.clone();
        store.runtime.spawn(async move {
            let copies = &this.inner.copies;
            let _permit = copies.permits.acquire().await;
            let (topic, partition) = (job.partition.topic().clone(), key.partition);
            let copied = match &this.inner.store {
                Some(store) => this.copy(store, &job).await,
                None => Err(BackupError::NoStore),
            };
            let finished = match copied {
                Ok(copy) => {
                    info!(%topic, partition, bytes = copy.bytes, end = job.end, "copied a compacted log for backups");
                    Some(CopyState::Finished(job.leader_epoch, FinishedCopy { copy, at: job.at }))
                }
                // It is tried again after the next restore point.
                Err(error) => {
                    warn!(%topic, partition, %error, "cannot copy a compacted log for backups");
                    None
                }
            };
            copies.end(key, finished);
            drop(job.compaction);
        });
    }

    async fn copy(&self, store: &BackupStore, job: &CopyJob) -> Result<FullLogUpload, BackupError> {
        let partition = &job.partition;
        let leads = partition
            .led_high_watermark()
            .is_some_and(|(epoch, _)| epoch == job.leader_epoch);
        if !leads {
            return Err(BackupError::LeadershipLost {
                topic: partition.topic().to_string(),
                partition: partition.key().partition,
            });
        }
        let id = FullLogUploadId {
            end_offset: job.end,
            uuid: random_id(),
        };
        let folder = PartitionFolder::new(&store.storage.cluster_id, partition.key());
        let object = IncrementsObject::begin(&store.requests(), &folder.copy_name(id));
        let mut object = object.with_rate_limit(self);
        let log = partition.log();
        let range = RecordRange {
            partition: partition.clone(),
            leader_epoch: job.leader_epoch,
            offsets: log.log_start_offset()..job.end,
            history: log.epoch_entries()?,
        };
        let bytes = object.add(range).await?;
        object.finish().await?;
        Ok(FullLogUpload {
            id,
            bytes,
            made_at: job.since,
        })
    }

    /// Waits as `remote.log.manager.copy.max.bytes.per.second` demands.
    pub(super) async fn wait_for_rate(&self, bytes: u64) {
        let broker = &self.inner.broker;
        let rate = || {
            let image = (self.inner.images)();
            let settings = broker
                .partitions()
                .with_layers(&image, TieredStorageConfig::resolve);
            settings.upload_bytes_per_second as f64
        };
        if let Some(store) = &self.inner.store {
            store.storage.wait_for_rate(bytes, broker.clock(), rate).await;
        }
    }
}
