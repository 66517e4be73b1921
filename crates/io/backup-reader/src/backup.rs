//! The backup of one cluster.

use std::sync::Arc;
use std::time::Duration;

use strom_metadata::Image;
use strom_object_store::ObjectStore;
use strom_remote_log::PartitionFolder;
use strom_remote_log::backup::{BackupFolder, BackupObjectId, MetadataCopy, RestorePoint, RestorePointId};
use strom_types::{MetadataOffset, TopicIdPartition, WallMs};

use crate::error::BackupError;
use crate::timeline::Timeline;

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

    /// All restore points.
    pub async fn timeline(&self) -> Result<Timeline, BackupError> {
        let mut points = Vec::new();
        let mut listing = self.store.list(&self.folder.points());
        while let Some(page) = listing.next_page().await? {
            let ids = page
                .iter()
                .filter_map(|object| match self.folder.parse(&object.name) {
                    Some(BackupObjectId::RestorePoint(id)) => Some(id),
                    _ => None,
                });
            points.extend(ids);
        }
        points.sort_unstable();
        let interval = self.interval(&points).await?;
        Ok(Timeline::new(points, interval))
    }

    /// The interval at the newest restore point that can be read. A damaged one must not hide all others.
    async fn interval(&self, points: &[RestorePointId]) -> Result<Duration, BackupError> {
        let mut outcome = Ok(Duration::ZERO);
        for id in points.iter().rev() {
            outcome = self.restore_point(*id).await.map(|point| point.interval);
            if !outcome.as_ref().is_err_and(BackupError::is_damage) {
                break;
            }
        }
        outcome
    }

    /// Fails with [`BackupError::InUse`] if there are restore points. For a cluster that has not written any.
    pub async fn check_unused(&self) -> Result<(), BackupError> {
        let mut listing = self.store.list(&self.folder.points());
        while let Some(page) = listing.next_page().await? {
            if !page.is_empty() {
                let cluster_id = self.cluster_id.to_string();
                return Err(BackupError::InUse { cluster_id });
            }
        }
        Ok(())
    }

    /// The restore point that holds at this time. `None` = the newest one.
    pub async fn find(&self, time: Option<WallMs>) -> Result<RestorePoint, BackupError> {
        let id = self.timeline().await?.find(time)?;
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

    pub(crate) fn partition_folder(&self, partition: TopicIdPartition) -> PartitionFolder {
        PartitionFolder::new(&self.cluster_id, partition)
    }
}
