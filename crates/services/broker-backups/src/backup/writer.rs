//! Writes a restore point once all brokers have uploaded their parts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use strom_backup::{
    BackupObjectId, CompositionError, IncrementsId, MetadataCopy, PartReport, RestorePoint, RestorePointHead,
    RestorePointId,
};
use strom_backup_reader::outdated_in_cluster;
use strom_metadata::Image;
use strom_object_store::{Error as StoreError, ObjectStore};
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_types::{BrokerEpoch, BrokerId, MetadataOffset};
use tokio::time::timeout;

use super::Backup;
use super::error::BackupError;

const METADATA_MAX: Duration = Duration::from_secs(30);

impl Backup {
    /// Takes the part of a broker, if this one writes the restore point.
    pub fn collect(&self, part: &v1::RestorePointPart) -> Result<v1::RestorePointPartReply, BackupError> {
        let broker = BrokerId(part.broker_id);
        let registered = (self.inner.images)().broker(broker).map(|broker| broker.epoch);
        if registered != Some(BrokerEpoch(part.broker_epoch)) {
            return Err(BackupError::MetadataBehind);
        }
        let report = PartReport::decode(part).ok_or(BackupError::MalformedPart)?;
        let (mut state, mut damaged) = (self.inner.state.lock(), Vec::new());
        state.damaged.retain(|key, offset| {
            let is_led = report.partitions.contains_key(key);
            damaged.extend(is_led.then(|| v1::DamagedBackupLog {
                topic_id: topic_id_bytes(key.topic_id),
                partition: key.partition,
                offset: *offset,
            }));
            !is_led
        });
        state.parts.add(broker, report);
        drop(state);
        self.inner.part_collected.notify_one();
        Ok(v1::RestorePointPartReply { damaged })
    }

    /// Writes the restore point, with the metadata if that has changed.
    pub(super) async fn write(
        &self,
        taken: &v1::TakenRestorePoint,
        previous: Option<Arc<RestorePoint>>,
    ) -> Result<v1::RestorePointStored, BackupError> {
        let (store, id) = (self.store()?, RestorePointId::from(taken.id.unwrap_or_default()));
        let parts = self.wait_for_parts(id.index, &taken.broker_ids).await;
        let increments = parts.values().flat_map(|part| &part.increments);
        let of_others = increments.filter(|object| object.broker != self.inner.broker.id());
        try_join_all(of_others.map(|object| self.check_exists(*object))).await?;
        let image = self.metadata_at(id.index).await?;
        let head = RestorePointHead {
            id,
            metadata: MetadataOffset(taken.metadata_index),
            interval: Duration::from_millis(u64::try_from(taken.interval_ms).unwrap_or(0)),
            retention: self.retention(),
            first_needed: self
                .inner
                .broker
                .context()
                .backup_needs()
                .read()
                .first_increment(),
            position: image.position(),
            allows_postponing: taken.allows_postponing,
        };
        let existing = image
            .partitions()
            .map(|(key, state)| (key, state.leader.is_some()));
        let mut point = RestorePoint::compose(
            &head,
            existing,
            |key| image.is_backup_disabled(key.topic_id),
            parts,
            previous.as_deref(),
        )?;
        let is_complete = outdated_in_cluster(&point, &image).is_empty();
        point.incomplete_times = point.incomplete_times.followed_by(id.time, is_complete);
        let point = Arc::new(point);
        let (requests, folder) = (store.storage.requests(), store.folder());
        if previous.is_none_or(|previous| previous.metadata != head.metadata) {
            let name = folder.name(BackupObjectId::Metadata(head.metadata));
            put(
                &requests,
                &name,
                MetadataCopy::new(head.metadata, image.to_records()).encode(),
            )
            .await?;
        }
        put(&requests, &folder.name(id.into()), point.encode()).await?;
        store.storage.succeeded();
        self.inner.state.lock().last = Some(point.clone());
        let report = self.checked_report(store, &point, &image).await;
        self.clean_up_if_due(store, point);
        Ok(report)
    }

    /// The controllers decide when to give up.
    async fn wait_for_parts(&self, index: MetadataOffset, brokers: &[i32]) -> BTreeMap<BrokerId, PartReport> {
        loop {
            let parts = self.inner.state.lock().parts.take(index, brokers);
            match parts {
                Some(parts) => return parts,
                None => self.inner.part_collected.notified().await,
            }
        }
    }

    /// Another broker may use another object store, for example during a rolling restart.
    async fn check_exists(&self, object: IncrementsId) -> Result<(), BackupError> {
        let store = self.store()?;
        match store
            .storage
            .requests()
            .size(&store.folder().name(object.into()))
            .await
        {
            Ok(_) => Ok(()),
            Err(StoreError::NotFound { .. }) => Err(CompositionError::OtherStore(object.broker).into()),
            Err(error) => Err(error.into()),
        }
    }

    /// The metadata as of a restore point.
    async fn metadata_at(&self, index: MetadataOffset) -> Result<Arc<Image>, BackupError> {
        let mut images = self.inner.broker.context().restore_point_image();
        let is_wanted = |image: &Option<Arc<Image>>| image.as_ref().is_some_and(|image| image.index == index);
        let found = timeout(METADATA_MAX, images.wait_for(is_wanted)).await;
        let found = found.ok().and_then(Result::ok).and_then(|image| image.clone());
        found.ok_or(BackupError::MetadataBehind)
    }
}

/// Writes an object of any size.
async fn put(store: &ObjectStore, name: &str, content: Vec<u8>) -> Result<(), BackupError> {
    let mut object = store.upload(name);
    object.write(Bytes::from(content)).await?;
    object.finish().await?;
    Ok(())
}
