//! Creates the topics and settings of a restore point in a new cluster (`strom.restore.from`). One broker passes them to the
//! controllers, part by part.

use std::time::Duration;

use prost::Message;
use strom_backup_reader::{Backup, BackupError, outdated_partitions};
use strom_broker_core::config::restore_time;
use strom_grpc_client::RetrySafety;
use strom_metadata::{Image, RestoreOrigin};
use strom_proto::v1;
use strom_remote_log::backup::RestorePoint;
use strom_types::datetime::rfc3339;
use strom_types::{BrokerId, quantity};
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
                backup.find(restore_time(settings)?).await?
            }
        };
        let (copy, metadata) = backup.metadata(point.metadata).await?;
        if image.restored_cluster().is_none() && !self.allows_missing() {
            check_leaders(&point, &metadata)?;
        }
        let replicas = metadata
            .partitions()
            .map(|(_, state)| state.target_replicas().count());
        let replicas = replicas.max().unwrap_or(0);
        if brokers.len() < replicas {
            return Err(RestoreError::Waiting(format!(
                "the topics have up to {replicas} replicas, and only {} brokers are in service",
                brokers.len()
            )));
        }
        self.create_all(backup, &point, copy.records).await
    }

    /// An earlier restore may have used this cluster id. Its objects have the same topic ids and leader epochs, so they
    /// would be taken for this cluster's own.
    async fn check_own_folder(&self, source: &Backup, image: &Image) -> Result<(), RestoreError> {
        // The controllers explain why the cluster of the backup, or one with topics, cannot be restored.
        let is_new = |own: &&Backup| own.cluster_id() != source.cluster_id() && image.topic_count() == 0;
        let Some(own) = self.sources.own.as_ref().filter(is_new) else {
            return Ok(());
        };
        match own.check_unused().await {
            Err(error @ BackupError::InUse { .. }) if image.restore_point().is_none() => Err(error.into()),
            // A restore does not need the cluster's own object store.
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

/// Fails if partitions had no leader at the restore point.
fn check_leaders(point: &RestorePoint, metadata: &Image) -> Result<(), RestoreError> {
    let outdated = outdated_partitions(point, None);
    let Some(first) = outdated.first() else {
        return Ok(());
    };
    Err(RestoreError::Outdated {
        time: rfc3339(point.id.time.0),
        partitions: quantity(outdated.len(), "partition"),
        example: partition_name(metadata, *first),
    })
}

fn active_brokers(image: &Image) -> Vec<BrokerId> {
    let active = image.brokers().filter(|broker| broker.is_active());
    active.map(|broker| broker.id).collect()
}

/// Divides records into parts of limited size. There is at least one.
fn parts(records: Vec<v1::MetadataRecord>) -> Vec<Vec<v1::MetadataRecord>> {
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
    use strom_proto::v1::metadata_record::Record;
    use strom_remote_log::backup::{PartitionEnd, RestorePointId};
    use strom_types::{MetadataOffset, TopicId, TopicIdPartition, WallMs};

    use super::*;

    #[test]
    fn partitions_without_a_leader_need_permission() {
        for is_outdated in [false, true] {
            let end = PartitionEnd {
                is_outdated,
                ..PartitionEnd::empty(9)
            };
            let point = RestorePoint {
                id: RestorePointId {
                    index: MetadataOffset(5),
                    time: WallMs(1_000),
                    previous_until: None,
                },
                metadata: MetadataOffset(5),
                interval: Duration::from_secs(10),
                partitions: [(TopicIdPartition::new(TopicId::ZERO, 0), end)].into(),
                kept_increments: Vec::new(),
            };
            let checked = check_leaders(&point, &Image::default());
            assert_eq!(matches!(checked, Err(RestoreError::Outdated { .. })), is_outdated);
        }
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
