//! The backup of one cluster.

use std::sync::Arc;

use strom_backup::{BackupFolder, BackupObjectId, MetadataCopy, RestorePoint, RestorePointId};
use strom_metadata::Image;
use strom_object_store::{DeletionReason, ObjectStore};
use strom_remote_log::PartitionFolder;
use strom_types::{MetadataOffset, TopicIdPartition, WallMs};
use uuid::Uuid;

use crate::error::BackupError;
use crate::timeline::{NoRestorePoint, Timeline};

/// The backup of a cluster in an object store. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Backup {
    pub(crate) store: ObjectStore,
    pub(crate) folder: BackupFolder,
    cluster_id: Arc<str>,
}

impl Backup {
    /// Sends nothing, so the backup may not exist.
    pub fn new(store: ObjectStore, cluster_id: &str) -> Self {
        Backup {
            store,
            folder: BackupFolder::new(cluster_id),
            cluster_id: cluster_id.into(),
        }
    }

    /// The cluster that has written the backup.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    pub fn store(&self) -> &ObjectStore {
        &self.store
    }

    /// All restore points.
    pub async fn timeline(&self) -> Result<Timeline, BackupError> {
        let points = self.restore_points().await?;
        let points: Vec<RestorePointId> = points.into_iter().map(|(id, _)| id).collect();
        let newest = self.newest_readable(&points).await?;
        let (interval, earlier, incomplete) = newest
            .map(|point| (point.interval, point.earlier_intervals, point.incomplete_times))
            .unwrap_or_default();
        Ok(Timeline::new(points, interval, earlier, incomplete))
    }

    /// The ids of all restore points in ascending order, each with its modification time by the store's clock.
    pub async fn restore_points(&self) -> Result<Vec<(RestorePointId, WallMs)>, BackupError> {
        let mut points = Vec::new();
        for object in self.store.list_all(&self.folder.points()).await? {
            if let Some(BackupObjectId::RestorePoint(id)) = self.folder.parse(&object.name) {
                points.push((id, object.modified));
            }
        }
        points.sort_unstable_by_key(|(id, _)| *id);
        Ok(points)
    }

    /// The current time by the store's clock, which is the modification time of a new object. `None` if the listing
    /// lacks that object.
    pub async fn store_time(&self, random: Uuid) -> Result<Option<WallMs>, BackupError> {
        let folder = self.folder.clock();
        let name = format!("{folder}/{random}");
        self.store.put(&name, bytes::Bytes::from_static(b"clock")).await?;
        let listed = self.store.list_all(&folder).await;
        // It does no harm if the object stays, for example in a locked bucket.
        let _ = self.store.delete(vec![name.clone()], DeletionReason::Probe).await;
        let own = listed?.into_iter().find(|object| object.name == name);
        Ok(own.map(|object| object.modified))
    }

    /// Deletes objects because an operator has asked for it.
    pub async fn delete_objects(&self, names: Vec<String>) -> Result<(), BackupError> {
        Ok(self.store.delete(names, DeletionReason::Requested).await?)
    }

    /// A damaged restore point must not hide all others.
    async fn newest_readable(&self, points: &[RestorePointId]) -> Result<Option<RestorePoint>, BackupError> {
        let mut outcome = Ok(None);
        for id in points.iter().rev() {
            outcome = self.restore_point(*id).await.map(Some);
            if !outcome.as_ref().is_err_and(BackupError::is_damage) {
                break;
            }
        }
        outcome
    }

    /// Fails with [`BackupError::InUse`] if there are restore points. For a cluster that has not written any.
    pub async fn check_unused(&self) -> Result<(), BackupError> {
        self.check_no_objects(&self.folder.points()).await
    }

    /// The same if there is any object of a backup or a topic. The marker of the store may be the caller's own.
    pub async fn check_empty(&self) -> Result<(), BackupError> {
        self.check_no_objects(self.folder.as_str()).await?;
        self.check_no_objects(&format!("{}/topics", self.cluster_id))
            .await
    }

    async fn check_no_objects(&self, folder: &str) -> Result<(), BackupError> {
        let mut listing = self.store.list(folder);
        while let Some(page) = listing.next_page().await? {
            if !page.is_empty() {
                let cluster_id = self.cluster_id.to_string();
                return Err(BackupError::InUse { cluster_id });
            }
        }
        Ok(())
    }

    /// The restore point that holds at this time, or the newest one, even if partitions had no leader.
    pub async fn last_until(&self, time: Option<WallMs>) -> Result<RestorePoint, BackupError> {
        self.point_at(&self.timeline().await?, time).await
    }

    /// The same in a known timeline. Fails if its listing lacks a restore point that may hold at this time.
    pub async fn point_at(
        &self,
        timeline: &Timeline,
        time: Option<WallMs>,
    ) -> Result<RestorePoint, BackupError> {
        let id = timeline.find(time)?;
        if let Some(next) = timeline.successor(id).filter(|_| time != Some(id.time)) {
            let previous = match self.restore_point(next).await {
                Ok(next) => next.previous.map(|previous| previous.index),
                // A damaged restore point must not hide the one before it.
                Err(error) if error.is_unreadable() => None,
                Err(error) => return Err(error),
            };
            if previous > Some(id.index) {
                let nearest = vec![id.time, next.time];
                return Err(NoRestorePoint { time, nearest }.into());
            }
        }
        self.restore_point(id).await
    }

    pub async fn restore_point(&self, id: RestorePointId) -> Result<RestorePoint, BackupError> {
        let name = self.folder.name(id.into());
        let content = self.store.get(&name, RestorePoint::BYTES_MAX).await?;
        RestorePoint::decode(&content).map_err(|error| BackupError::Format { name, error })
    }

    /// The cluster's metadata at a restore point, as records and as an image.
    pub async fn metadata(&self, index: MetadataOffset) -> Result<(MetadataCopy, Image), BackupError> {
        let name = self.folder.name(BackupObjectId::Metadata(index));
        let content = self.store.get(&name, MetadataCopy::BYTES_MAX).await?;
        let copy = match MetadataCopy::decode(&content) {
            Ok(copy) => copy,
            Err(error) => return Err(BackupError::Format { name, error }),
        };
        match Image::from_records(copy.index, copy.records.iter().cloned()) {
            Ok(image) => Ok((copy, image)),
            Err(error) => Err(BackupError::Metadata { name, error }),
        }
    }

    /// The metadata at the last restore point, for a recovery of the cluster that wrote it. `None` if there is none.
    pub async fn last_metadata(&self) -> Result<Option<Image>, BackupError> {
        let points = Vec::from_iter(self.restore_points().await?.into_iter().map(|(id, _)| id));
        let Some(point) = self.newest_readable(&points).await? else {
            return Ok(None);
        };
        let (copy, _) = self.metadata(point.metadata).await?;
        let (index, records) = copy.into_snapshot(point.id, point.position);
        let name = self.folder.name(BackupObjectId::Metadata(point.metadata));
        Image::from_records(index, records)
            .map(Some)
            .map_err(|error| BackupError::Metadata { name, error })
    }

    pub(crate) fn partition_folder(&self, partition: TopicIdPartition) -> PartitionFolder {
        PartitionFolder::new(&self.cluster_id, partition)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use strom_object_store::{Fault, RequestKind};
    use tokio::time::Instant;

    use super::*;

    #[tokio::test]
    async fn the_time_of_the_store_is_that_of_a_new_object() {
        let root = tempfile::TempDir::new().unwrap();
        let store = ObjectStore::open(&format!("file://{}", root.path().display()), &[]).unwrap();
        let path = root.path().join(format!("c/restore/clock/{}", Uuid::nil()));
        let written = path.clone();
        let behind = store.with_faults(move |_| {
            if let Ok(file) = std::fs::File::options().write(true).open(&written) {
                file.set_modified(std::time::UNIX_EPOCH + Duration::from_secs(100))
                    .unwrap();
            }
            Fault::None
        });
        let time = Backup::new(behind, "c").store_time(Uuid::nil()).await.unwrap();
        assert_eq!(time, Some(WallMs(100_000)));
        assert!(!path.exists());
    }

    #[tokio::test(start_paused = true)]
    async fn many_restore_points_are_listed_in_parallel() {
        // The clock runs backwards, so the order of the names is not that of the ids.
        let id = |index: u32| RestorePointId {
            index: MetadataOffset(index.into()),
            time: WallMs(1_797_861_790_000 - i64::from(index) * 10_000),
            previous_until: None,
        };
        for (count, rounds, requests) in [(999, 1, 1), (8_000, 3, 21)] {
            let store = ObjectStore::in_memory();
            let backup = Backup::new(store.with_faults(|_| Fault::Delayed(Duration::from_secs(1))), "c");
            let ids: Vec<RestorePointId> = (0..count).map(id).collect();
            for id in &ids {
                store
                    .put(&backup.folder.name((*id).into()), Bytes::new())
                    .await
                    .unwrap();
            }
            let start = Instant::now();
            let points = backup.restore_points().await.unwrap();
            assert!(points.into_iter().map(|(id, _)| id).eq(ids));
            assert_eq!(start.elapsed().as_secs(), rounds);
            assert_eq!(store.metrics().requests(RequestKind::List), requests);
        }
    }
}
