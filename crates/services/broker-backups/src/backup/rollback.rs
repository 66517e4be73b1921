//! If the last restore point is missing, the bucket may have returned to a snapshot, so leaders look up their newest objects.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use strom_backup::RestorePointId;
use strom_metadata::SAFE_MODE_LEVEL;
use strom_object_store::Error as StoreError;
use strom_remote_log::{ObjectId, PartitionFolder};
use strom_types::TopicIdPartition;

use super::Backup;
use super::error::BackupError;
use super::held_partition::HeldPartition;

/// Partitions whose objects are looked up at the same time.
const LOOKUPS_MAX: usize = 32;

#[derive(Default)]
pub(super) struct RollbackCheck {
    missing_point: Option<RestorePointId>,
    /// The next attempt at a restore point does not repeat these lookups.
    checked: BTreeSet<TopicIdPartition>,
    lost: BTreeMap<TopicIdPartition, ObjectId>,
}

impl Backup {
    /// Call this if the last restore point is missing.
    pub(super) async fn find_lost_objects(
        &self,
        partitions: &BTreeMap<TopicIdPartition, HeldPartition>,
    ) -> Result<(), BackupError> {
        let stored = self.inner.state.lock().participant.stored();
        // At lower levels, a log that is too large for increments would stop the restore points of all others.
        if stored.is_none() || (self.inner.images)().feature_level() < SAFE_MODE_LEVEL {
            return Ok(());
        }
        let mut unchecked: Vec<&HeldPartition> = partitions.values().collect();
        {
            let check = &mut self.inner.state.lock().rollback;
            if check.missing_point != stored {
                check.missing_point = stored;
                check.checked.clear();
            }
            unchecked.retain(|held| !check.checked.contains(&held.partition.key()));
        }
        for group in unchecked.chunks(LOOKUPS_MAX) {
            let lookups: Vec<_> = group.iter().map(|held| self.look_up_newest(held)).collect();
            try_join_all(lookups).await?;
        }
        Ok(())
    }

    async fn look_up_newest(&self, held: &HeldPartition) -> Result<(), BackupError> {
        let (storage, key) = (&self.store()?.storage, held.partition.key());
        let folder = PartitionFolder::new(&storage.cluster_id, key);
        let newest = held.partition.remote().led(|log| log.newest_objects().to_vec());
        for object in newest.unwrap_or_default() {
            match storage.requests().size(&folder.name(object)).await {
                Ok(_) => {}
                Err(StoreError::NotFound { .. }) => {
                    self.inner.state.lock().rollback.lost.insert(key, object);
                    // The remote log begins its repair with its next manifest. The second request causes one if all
                    // records were uploaded.
                    let context = self.inner.broker.context();
                    context.request_upload(key);
                    context.request_repair(key, held.end.log.end - 1);
                    break;
                }
                Err(error) => return Err(error.into()),
            }
        }
        self.inner.state.lock().rollback.checked.insert(key);
        Ok(())
    }

    pub(super) fn mark_lost_objects(&self, partitions: &mut BTreeMap<TopicIdPartition, HeldPartition>) {
        let state = self.inner.state.lock();
        for (key, object) in &state.rollback.lost {
            if let Some(held) = partitions.get_mut(key) {
                held.lost_object = Some(*object);
            }
        }
    }
}
