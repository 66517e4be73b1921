//! Writes a restore point once all brokers have uploaded their parts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use strom_config::Effective;
use strom_locks::Mutex;
use strom_metadata::Image;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_remote_log::backup::{
    BackupObjectId, MetadataCopy, ReportedPartition, RestorePoint, RestorePointHead, decode_report,
};
use strom_types::{BrokerEpoch, BrokerId, MetadataOffset, TopicIdPartition};
use tokio::sync::Notify;
use tokio::time::timeout;

use super::error::BackupError;
use super::part::restore_point_id;
use super::{Backup, BackupStore};

/// The controllers give up a restore point after the same time.
const PARTS_MAX: Duration = Duration::from_secs(600);
const METADATA_MAX: Duration = Duration::from_secs(30);
/// Restore points whose parts are kept. Parts of a new one may arrive before this broker has given up the last one.
const RESTORE_POINTS_MAX: usize = 2;

type Partitions = BTreeMap<TopicIdPartition, ReportedPartition>;

/// The parts of restore points that this broker writes.
#[derive(Default)]
pub(super) struct CollectedParts {
    parts: Mutex<BTreeMap<MetadataOffset, BTreeMap<BrokerId, Partitions>>>,
    added: Notify,
}

impl CollectedParts {
    pub(super) fn add(&self, part: &v1::RestorePointPart, image: &Image) -> Result<(), BackupError> {
        let broker = BrokerId(part.broker_id);
        let registered = image.broker(broker).map(|broker| broker.epoch);
        if registered != Some(BrokerEpoch(part.broker_epoch)) {
            return Err(BackupError::MetadataBehind);
        }
        let partitions = decode_report(part)?;
        let mut parts = self.parts.lock();
        let of_point = parts.entry(MetadataOffset(part.index)).or_default();
        of_point.insert(broker, partitions);
        while parts.len() > RESTORE_POINTS_MAX {
            parts.pop_first();
        }
        drop(parts);
        self.added.notify_one();
        Ok(())
    }

    /// Waits for the parts of all these brokers.
    async fn wait(&self, index: MetadataOffset, brokers: &[i32]) -> Partitions {
        loop {
            if let Some(parts) = self.take(index, brokers) {
                return parts;
            }
            self.added.notified().await;
        }
    }

    fn take(&self, index: MetadataOffset, brokers: &[i32]) -> Option<Partitions> {
        let mut parts = self.parts.lock();
        let of_point = parts.get(&index)?;
        let is_complete = brokers.iter().all(|id| of_point.contains_key(&BrokerId(*id)));
        let of_point = is_complete.then(|| parts.remove(&index))??;
        Some(of_point.into_values().flatten().collect())
    }
}

impl Backup {
    /// Writes the restore point, with the metadata if that has changed.
    pub(super) async fn write(
        &self,
        store: &BackupStore,
        taken: &v1::TakenRestorePoint,
        previous: Option<Arc<RestorePoint>>,
    ) -> Result<(), BackupError> {
        let id = restore_point_id(&taken.id.unwrap_or_default());
        let reported = timeout(PARTS_MAX, self.inner.parts.wait(id.index, &taken.broker_ids)).await;
        let reported = reported.map_err(|_| BackupError::PartsMissing)?;
        let image = self.metadata_at(id.index).await?;
        let head = RestorePointHead {
            id,
            metadata: MetadataOffset(taken.metadata_index),
            interval: Duration::from_millis(u64::try_from(taken.interval_ms).unwrap_or(0)),
            retention: self.retention(),
            now: self.inner.broker.context().expiry_clock().now(),
        };
        let existing = image
            .partitions()
            .map(|(key, state)| (key, state.leader.is_some()));
        let point = RestorePoint::compose(&head, existing, reported, previous.as_deref())?;
        let (requests, folder) = (store.requests(), store.folder());
        if previous.is_none_or(|previous| previous.metadata != head.metadata) {
            let name = folder.name(BackupObjectId::Metadata(head.metadata));
            put(&requests, &name, metadata_copy(&image, head.metadata).encode()).await?;
        }
        put(&requests, &folder.name(id.into()), point.encode()).await?;
        store.storage.succeeded();
        self.inner.state.lock().last = Some(Arc::new(point));
        self.clean_up_later();
        Ok(())
    }

    /// The metadata as of a restore point.
    async fn metadata_at(&self, index: MetadataOffset) -> Result<Arc<Image>, BackupError> {
        let mut images = self.inner.broker.context().restore_point_image();
        let is_wanted = |image: &Option<Arc<Image>>| image.as_ref().is_some_and(|image| image.index == index);
        let found = timeout(METADATA_MAX, images.wait_for(is_wanted)).await;
        let found = found.ok().and_then(Result::ok).and_then(|image| image.clone());
        found.ok_or(BackupError::MetadataBehind)
    }

    /// `strom.backup.retention.ms`.
    pub(super) fn retention(&self) -> Duration {
        let partitions = self.inner.broker.partitions();
        let ms = partitions.with_layers(&(self.inner.images)(), |layers| {
            Effective::broker(layers).int("strom.backup.retention.ms")
        });
        Duration::from_millis(u64::try_from(ms).unwrap_or(0))
    }
}

/// The restored cluster has no restore points of its own yet.
fn metadata_copy(image: &Image, index: MetadataOffset) -> MetadataCopy {
    let records = image.to_records();
    let records = records.filter(|record| !matches!(record.record, Some(Record::RestorePoint(_))));
    MetadataCopy {
        index,
        records: records.collect(),
    }
}

/// Writes an object of any size.
async fn put(
    store: &strom_object_store::ObjectStore,
    name: &str,
    content: Vec<u8>,
) -> Result<(), BackupError> {
    let mut object = store.upload(name);
    object.write(Bytes::from(content)).await?;
    object.finish().await?;
    Ok(())
}
