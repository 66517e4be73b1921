//! Logs that are being filled from a backup. Their partitions get a replica when the controllers have a leader for them,
//! which has all records.

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_locks::Mutex;
use strom_log::{Log, LogDir, LogError};
use strom_metadata::{Image, PartitionState};
use strom_types::TopicIdPartition;
use tracing::warn;
use uuid::Uuid;

use super::Partitions;

/// Marks an incomplete log as one from a backup, and not from another directory.
const FROM_BACKUP: Uuid = Uuid::nil();

/// The partitions without a replica here, according to the metadata that was applied last. The value is whether this
/// process has filled the log.
#[derive(Default)]
pub(super) struct RestoringLogs(Mutex<BTreeMap<TopicIdPartition, bool>>);

/// The log of a partition that is being restored.
pub struct RestoringLog {
    pub log: Arc<Log>,
    /// All records are there. Only the controllers do not know it.
    pub is_complete: bool,
    /// The leader will read old records in the object store.
    pub is_tiered: bool,
}

impl Partitions {
    /// Returns whether the partition has no replica yet because its log is incomplete. Call this before its log is opened.
    pub(super) fn awaits_restore(&self, key: TopicIdPartition, state: &PartitionState) -> bool {
        let mut restoring = self.restoring.0.lock();
        if state.restoring {
            restoring.entry(key).or_default();
            return true;
        }
        restoring.remove(&key);
        // Another broker was faster, so this one copies the records from there.
        let mut incomplete = self.dirs.online().filter(|dir| is_incomplete(dir, key));
        let deleted = incomplete.try_for_each(|dir| dir.delete_logs(&[key]));
        if let Err(error) = &deleted {
            warn!(partition = %key, %error, "cannot delete an incomplete log of a backup; its replica waits");
            self.unopened.lock().insert(key);
        }
        deleted.is_err()
    }

    /// Deletes the incomplete logs of partitions that this broker no longer has.
    pub(super) fn end_gone_restores(&self, image: &Image) {
        let mut restoring = self.restoring.0.lock();
        let is_gone = |key: &&TopicIdPartition| self.assigned(image, **key).is_none();
        let gone: Vec<_> = restoring.keys().filter(is_gone).copied().collect();
        restoring.retain(|key, _| !gone.contains(key));
        if !gone.is_empty()
            && let Err(error) = self.dirs.delete_logs(&gone)
        {
            warn!(logs = gone.len(), %error, "cannot delete logs");
        }
    }

    /// The partitions of this broker that are being restored, here or on another broker, in ascending order.
    pub fn restoring(&self) -> Vec<TopicIdPartition> {
        self.restoring.0.lock().keys().copied().collect()
    }

    /// Prepares [`restoring_log`](Self::restoring_log) for many partitions, with one write for each log directory.
    pub fn prepare_restoring_logs(&self, image: &Image, keys: &[TopicIdPartition]) -> Result<(), LogError> {
        let restoring = self.restoring.0.lock();
        for dir in self.dirs.online() {
            let is_new_here = |key: &TopicIdPartition| {
                let assigned = self
                    .assigned(image, *key)
                    .and_then(|state| self.assigned_dir(state));
                let is_here = assigned.is_some_and(|assigned| Arc::ptr_eq(assigned, dir));
                is_here && restoring.contains_key(key) && is_unused(dir, *key)
            };
            let new: Vec<TopicIdPartition> = keys.iter().copied().filter(is_new_here).collect();
            dir.begin_futures(&new, FROM_BACKUP)?;
        }
        Ok(())
    }

    /// Opens the log to fill. An earlier attempt is resumed. `None` if the partition is not being restored any more, or if its
    /// log directory is offline. Reads and writes files.
    pub fn restoring_log(
        &self,
        image: &Image,
        key: TopicIdPartition,
    ) -> Result<Option<RestoringLog>, LogError> {
        // Under the lock, so that it is never the log of a replica.
        let restoring = self.restoring.0.lock();
        let dir = self
            .assigned(image, key)
            .and_then(|state| self.assigned_dir(state));
        let (Some(dir), Some(topic), Some(&is_filled)) =
            (dir, image.topic(key.topic_id), restoring.get(&key))
        else {
            return Ok(None);
        };
        let topic_config = self.topic_config(image, key.topic_id);
        let config = self.log_config(image, &topic_config);
        // In a second restore, the log may be what a follower had fetched.
        let is_repeated = image.partition(key).is_some_and(|state| state.awaits_replicas);
        let may_be_partial = is_repeated && !is_filled && !is_incomplete(dir, key);
        // Only metadata with this process's registration shows that no earlier process has reported the log as complete.
        let is_unreported = self.broker_epoch.is_registered_by(image.index)
            && image.partition(key).is_some_and(|state| state.restoring);
        if may_be_partial && !is_unreported {
            return Ok(None);
        }
        if may_be_partial || is_unused(dir, key) {
            dir.begin_future(key, FROM_BACKUP)?;
        }
        if may_be_partial {
            // The new log has none of the damage that may have caused this restore.
            dir.damaged().unmark(key);
            self.context.damaged_logs().forget(key);
        }
        let mut log = dir.log(key, &topic.name, config)?;
        if let Some(error) = log.quarantined() {
            warn!(partition = %key, %error, "the log of a partition that is being restored is damaged and starts over");
            dir.begin_future(key, FROM_BACKUP)?;
            log = dir.log(key, &topic.name, config)?;
        }
        Ok(Some(RestoringLog {
            log,
            is_complete: !is_incomplete(dir, key),
            is_tiered: topic_config.remote_log.is_readable(),
        }))
    }

    /// The logs have all records, durably. From now on, they are the replicas' logs. Writes files.
    pub fn complete_restored_logs(&self, logs: &[Arc<Log>]) -> Result<(), LogError> {
        for log in logs {
            self.restoring
                .0
                .lock()
                .entry(log.id())
                .and_modify(|is_filled| *is_filled = true);
        }
        for dir in self.dirs.all() {
            let is_here = |log: &&Arc<Log>| {
                let home = self.dirs.by_path(log.data_dir());
                home.is_some_and(|home| Arc::ptr_eq(home, dir))
            };
            let keys: Vec<TopicIdPartition> = logs.iter().filter(is_here).map(|log| log.id()).collect();
            dir.end_futures(&keys)?;
        }
        Ok(())
    }
}

/// Whether no restore of the partition has begun in the directory.
fn is_unused(dir: &LogDir, key: TopicIdPartition) -> bool {
    !dir.holds(key) && !is_incomplete(dir, key)
}

fn is_incomplete(dir: &LogDir, key: TopicIdPartition) -> bool {
    dir.future_source(key) == Some(FROM_BACKUP)
}
