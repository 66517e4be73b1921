//! Creates the topics and settings of a restore point in a new cluster (`strom.restore.from`). One broker passes them to the
//! controllers, part by part.

use std::collections::BTreeSet;
use std::time::Duration;

use prost::Message;
use strom_backup::RestorePoint;
use strom_backup_reader::{Backup, BackupError, outdated_in_cluster, unfinished_copies};
use strom_broker_core::config::restore_time;
use strom_grpc_client::RetrySafety;
use strom_metadata::{ConfigResource, Image, RestoreOrigin};
use strom_proto::convert::topic_id;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::datetime::rfc3339;
use strom_types::{BrokerId, TopicId, WallMs, quantity};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::sources::RestoreError;
use super::{CALL_TIMEOUT, RETRY_PAUSE, Restores, partition_name};

/// What a problem belongs to, in the health.
pub(super) const CLUSTER: &str = "cluster";
/// Records in one call. The controllers write them to one entry of the metadata log.
const PART_BYTES: usize = 512 << 10;
/// All brokers get partitions that have registered this long before the last one.
const SETTLED_AFTER: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

impl Restores {
    /// Returns once the cluster has everything, or at once if it was not created from a backup.
    pub(super) async fn restore_cluster(&self) {
        if self.broker.config().settings.text("strom.restore.from").is_none() {
            return;
        }
        loop {
            match self.try_restore_cluster().await {
                Ok(()) => return self.progress().solved(CLUSTER),
                Err(error) => {
                    let problem = error.to_string();
                    if self.progress().failed(CLUSTER, problem.clone()) {
                        warn!(%problem, "the topics of the backup cannot be created yet");
                    }
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn try_restore_cluster(&self) -> Result<(), RestoreError> {
        let Some(brokers) = self.wait_for_turn().await else {
            return Ok(());
        };
        let Some(backup) = self.sources.foreign().await? else {
            return Ok(());
        };
        let (image, settings) = (self.broker.metadata().image(), &self.broker.config().settings);
        let point = match image.restored_cluster() {
            // Another broker has begun.
            Some(restored) => self.sources.find(&restored.origin).await?.1,
            None => {
                self.check_own_folder(backup, &image).await?;
                choose_point(backup, restore_time(settings)?, self.allows_missing()).await?
            }
        };
        let (copy, metadata) = backup.metadata(point.metadata).await?;
        if image.restored_cluster().is_none() && !self.allows_missing() {
            check_leaders(&point, &metadata)?;
        }
        let left_out: BTreeSet<TopicId> = unfinished_copies(&metadata).map(|topic| topic.id).collect();
        let replicas = metadata
            .partitions()
            .filter(|(key, _)| !left_out.contains(&key.topic_id))
            .map(|(_, state)| state.target_replicas().count());
        let replicas = replicas.max().unwrap_or(0);
        if brokers.len() < replicas {
            return Err(RestoreError::Waiting(format!(
                "the topics have up to {replicas} replicas, and only {} brokers are in service",
                brokers.len()
            )));
        }
        for topic in unfinished_copies(&metadata) {
            warn!(topic = %topic.name, "a topic is left out, because it was still being restored at the restore point");
        }
        self.create_all(backup, &point, without_topics(copy.records, &left_out))
            .await
    }

    /// An earlier restore may have used this cluster id, even if it never finished. Its objects have the same topic ids
    /// and leader epochs, so they would be taken for this cluster's own.
    async fn check_own_folder(&self, source: &Backup, image: &Image) -> Result<(), RestoreError> {
        // The controllers explain why the cluster of the backup, or one with topics, cannot be restored.
        let is_new = |own: &&Backup| own.cluster_id() != source.cluster_id() && image.topic_count() == 0;
        let Some(own) = self.sources.own.as_ref().filter(is_new) else {
            return Ok(());
        };
        // A restore does not need the cluster's own object store, unless the cluster will write to it.
        let is_written = self.broker.partitions().backup_use(image).is_enabled
            || self
                .broker
                .config()
                .settings
                .bool("remote.log.storage.system.enable");
        match own.check_empty().await {
            Err(_) if image.restore_point().is_some() => Ok(()),
            Err(error) if is_written || matches!(error, BackupError::InUse { .. }) => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Waits until this broker has to create the topics, and returns the brokers in service. `None`: the cluster has them.
    async fn wait_for_turn(&self) -> Option<Vec<BrokerId>> {
        let (mut brokers, mut since) = (Vec::new(), Instant::now());
        loop {
            let image = self.broker.metadata().image();
            if image
                .restored_cluster()
                .is_some_and(|restored| restored.is_complete)
            {
                return None;
            }
            let now = active_brokers(&image);
            if now != brokers {
                (brokers, since) = (now, Instant::now());
            }
            if brokers.first() == Some(&self.broker.id()) && since.elapsed() >= SETTLED_AFTER {
                return Some(brokers);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn create_all(
        &self,
        backup: &Backup,
        point: &RestorePoint,
        records: Vec<v1::MetadataRecord>,
    ) -> Result<(), RestoreError> {
        let origin = RestoreOrigin {
            cluster_id: backup.cluster_id().into(),
            index: point.id.index,
            time: point.id.time,
        };
        info!(
            cluster = backup.cluster_id(),
            time = rfc3339(point.id.time.0),
            "creating the topics and settings of a backup"
        );
        let mut parts = parts(records).into_iter().peekable();
        while let Some(records) = parts.next() {
            let request = v1::RestoreClusterRequest {
                broker_id: self.broker.id().get(),
                broker_epoch: self.broker.epoch().get(),
                origin: Some(origin.to_record()),
                records,
                last: parts.peek().is_none(),
            };
            let call = self.broker.controller().call(
                CALL_TIMEOUT,
                RetrySafety::Idempotent,
                request,
                |mut stub, request| async move { stub.restore_cluster(request).await },
            );
            call.await?;
        }
        info!("the topics and settings of the backup are created; their records follow");
        Ok(())
    }
}

/// Without a `time`, an earlier restore point in which all partitions had a leader is preferred, unless records may be
/// missing.
async fn choose_point(
    backup: &Backup,
    time: Option<WallMs>,
    allows_missing: bool,
) -> Result<RestorePoint, BackupError> {
    let last = backup.last_until(time).await?;
    if time.is_some() || allows_missing {
        return Ok(last);
    }
    let newest = last.id;
    let point = backup.prefer_complete(last, None).await?;
    if point.id != newest {
        warn!(
            time = rfc3339(point.id.time.0),
            newest = rfc3339(newest.time.0),
            "using an earlier restore point, because partitions had no leader at the newest one"
        );
    }
    Ok(point)
}

/// Fails if partitions had no leader at the restore point.
fn check_leaders(point: &RestorePoint, metadata: &Image) -> Result<(), RestoreError> {
    let outdated = outdated_in_cluster(point, metadata);
    let Some(first) = outdated.first() else {
        return Ok(());
    };
    Err(RestoreError::Outdated {
        time: rfc3339(point.id.time.0),
        partitions: quantity(outdated.len(), "partition"),
        example: partition_name(metadata, *first),
    })
}

/// Removes the records from which the controllers would create these topics.
fn without_topics(
    mut records: Vec<v1::MetadataRecord>,
    topics: &BTreeSet<TopicId>,
) -> Vec<v1::MetadataRecord> {
    records.retain(|record| topic_of(record).is_none_or(|id| !topics.contains(&id)));
    records
}

fn topic_of(record: &v1::MetadataRecord) -> Option<TopicId> {
    match record.record.as_ref()? {
        Record::Topic(topic) => topic_id(&topic.topic_id).ok(),
        Record::Partition(partition) => topic_id(&partition.topic_id).ok(),
        // In a snapshot, each pack has the partitions of one topic.
        Record::Partitions(pack) => topic_id(&pack.partitions.first()?.topic_id).ok(),
        Record::TopicRestore(restore) => topic_id(&restore.topic_id).ok(),
        Record::Config(_) => match config_resource(record)? {
            ConfigResource::Topic(id) => Some(id),
            _ => None,
        },
        _ => None,
    }
}

fn active_brokers(image: &Image) -> Vec<BrokerId> {
    let active = image.brokers().filter(|broker| broker.is_active());
    active.map(|broker| broker.id).collect()
}

fn config_resource(record: &v1::MetadataRecord) -> Option<ConfigResource> {
    let Some(Record::Config(config)) = &record.record else {
        return None;
    };
    ConfigResource::from_record(config.resource_type, &config.resource_name).ok()
}

/// Divides records into parts of limited size. There is at least one. The defaults of all brokers come first.
fn parts(mut records: Vec<v1::MetadataRecord>) -> Vec<Vec<v1::MetadataRecord>> {
    records.sort_by_cached_key(|record| config_resource(record) != Some(ConfigResource::BrokerDefault));
    let mut parts = vec![Vec::new()];
    let mut bytes = 0;
    for record in records {
        let len = record.encoded_len();
        if bytes > 0 && bytes + len > PART_BYTES {
            parts.push(Vec::new());
            bytes = 0;
        }
        bytes += len;
        if let Some(part) = parts.last_mut() {
            part.push(record);
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    use strom_backup::{BackupFolder, BackupObjectId, MetadataCopy, PartitionEnd, RestorePointId};
    use strom_object_store::ObjectStore;
    use strom_proto::convert::topic_id_bytes;
    use strom_types::{MetadataOffset, TopicIdPartition, WallMs};
    use uuid::Uuid;

    use super::*;

    const TOPIC: TopicId = TopicId(Uuid::from_u128(7));
    const OTHER: TopicId = TopicId(Uuid::from_u128(8));

    /// A topic with one partition that has no leader. With `source`, it is being restored from that topic.
    fn metadata(source: Option<TopicId>, backup_disable: bool) -> Image {
        let topic = Record::Topic(v1::TopicRecord {
            topic_id: topic_id_bytes(TOPIC),
            name: "orders".into(),
            ..Default::default()
        });
        let mut partition = v1::PartitionRecord {
            topic_id: topic_id_bytes(TOPIC),
            replicas: vec![1],
            leader: -1,
            min_isr: 1,
            ..Default::default()
        };
        match source {
            Some(_) => partition.set_recovery_state(v1::RecoveryState::Restoring),
            None => partition.isr = vec![1],
        }
        let resource = ConfigResource::Topic(TOPIC);
        let config = Record::Config(v1::ConfigRecord {
            resource_type: resource.resource_type().into(),
            resource_name: resource.name(),
            key: "strom.backup.disable".into(),
            value: Some(backup_disable.to_string()),
        });
        let restore = source.map(|source| {
            Record::TopicRestore(v1::TopicRestoreRecord {
                topic_id: topic_id_bytes(TOPIC),
                origin: Some(v1::RestoreOrigin {
                    cluster_id: "c".into(),
                    ..Default::default()
                }),
                source_topic_id: topic_id_bytes(source),
                allow_missing: false,
            })
        });
        let records = [topic, Record::Partition(partition), config]
            .into_iter()
            .chain(restore);
        let records = records.map(|record| v1::MetadataRecord { record: Some(record) });
        Image::from_records(MetadataOffset(5), records).unwrap()
    }

    fn point(index: u32, is_outdated: bool) -> RestorePoint {
        let end = PartitionEnd {
            is_outdated,
            ..PartitionEnd::empty(9)
        };
        RestorePoint {
            position: None,
            id: RestorePointId {
                index: MetadataOffset(index.into()),
                time: WallMs(i64::from(index) * 1_000),
                previous_until: None,
            },
            metadata: MetadataOffset(5),
            interval: Duration::from_secs(10),
            partitions: [(TopicIdPartition::new(TOPIC, 0), end)].into(),
            kept_increments: Vec::new(),
        }
    }

    #[tokio::test]
    async fn only_a_restore_that_must_be_complete_and_has_no_time_goes_back() {
        let (complete, last) = (point(5, false), point(6, true));
        let (store, folder) = (ObjectStore::in_memory(), BackupFolder::new("c"));
        for point in [&complete, &last] {
            store
                .put(&folder.name(point.id.into()), point.encode().into())
                .await
                .unwrap();
        }
        let copy = MetadataCopy {
            index: last.metadata,
            records: metadata(None, false).to_records().collect(),
        };
        let name = folder.name(BackupObjectId::Metadata(copy.index));
        store.put(&name, copy.encode().into()).await.unwrap();
        let backup = Backup::new(store, "c");
        for (time, allows_missing, expected) in [
            (None, false, &complete),
            (None, true, &last),
            (Some(last.id.time), false, &last),
        ] {
            let chosen = choose_point(&backup, time, allows_missing).await;
            assert_eq!(chosen.unwrap().id, expected.id);
        }
    }

    #[test]
    fn the_defaults_of_the_brokers_are_sent_first() {
        let mut records: Vec<v1::MetadataRecord> = metadata(None, false).to_records().collect();
        let record = Some(Record::Config(v1::ConfigRecord {
            resource_type: v1::ConfigResourceType::Broker.into(),
            key: "log.cleanup.policy".into(),
            ..Default::default()
        }));
        records.push(v1::MetadataRecord { record });
        let sent = parts(records.clone()).concat();
        records.rotate_right(1);
        assert_eq!(sent, records);
    }

    #[test]
    fn partitions_without_a_leader_need_permission_if_their_records_are_restored() {
        for (is_outdated, metadata, is_refused) in [
            (false, metadata(None, false), false),
            (true, metadata(None, false), true),
            (true, metadata(None, true), false),
            (true, metadata(Some(OTHER), false), false),
            // The whole cluster was being restored.
            (true, metadata(Some(TOPIC), false), true),
        ] {
            let checked = check_leaders(&point(5, is_outdated), &metadata);
            assert_eq!(matches!(checked, Err(RestoreError::Outdated { .. })), is_refused);
        }
    }

    #[test]
    fn nothing_is_left_of_an_unfinished_copy() {
        let metadata = metadata(Some(OTHER), false);
        let all: Vec<v1::MetadataRecord> = metadata.to_records().collect();
        assert_eq!(without_topics(all.clone(), &BTreeSet::from([OTHER])), all);
        let unfinished: BTreeSet<TopicId> = unfinished_copies(&metadata).map(|topic| topic.id).collect();
        let empty: Vec<v1::MetadataRecord> = Image::empty().to_records().collect();
        assert_eq!(without_topics(all, &unfinished), empty);
    }

    #[test]
    fn large_metadata_is_sent_in_parts() {
        let record = |size: usize| v1::MetadataRecord {
            record: Some(Record::Topic(v1::TopicRecord {
                name: "t".repeat(size),
                ..Default::default()
            })),
        };
        assert_eq!(parts(Vec::new()), [vec![]]);
        let sizes = [10, PART_BYTES, 20, 30];
        let parts = parts(sizes.map(record).to_vec());
        let counts: Vec<usize> = parts.iter().map(Vec::len).collect();
        assert_eq!(counts, [1, 1, 2]);
        assert_eq!(parts.concat(), sizes.map(record));
    }
}
