//! Chooses the brokers of restored partitions, by the sizes in the backup and the free space of the disks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use strom_backup::RestorePoint;
use strom_backup_reader::{Backup, PartitionLog, PartitionLogs};
use strom_grpc_client::Peers;
use strom_metadata::{BrokerImage, ConfigResource, Image, Placement, SizedPartition};
use strom_proto::convert::topic_id_partition;
use strom_proto::v1;
use strom_proto::v1::broker_control_client::BrokerControlClient;
use strom_proto::v1::metadata_record::Record;
use strom_types::{BrokerId, TopicId, TopicIdPartition};
use tokio::time::timeout;

use super::Restores;
use super::sources::RestoreError;

const ANSWER_MAX: Duration = Duration::from_secs(3);

/// The free bytes of the brokers in service that answer.
pub(super) async fn free_space(peers: &Peers, image: &Image) -> BTreeMap<BrokerId, u64> {
    let active = image.brokers().filter(|broker| broker.is_active());
    let answers: Vec<_> = active.map(|broker| free_space_of(peers, broker)).collect();
    join_all(answers).await.into_iter().flatten().collect()
}

async fn free_space_of(peers: &Peers, broker: &BrokerImage) -> Option<(BrokerId, u64)> {
    let mut stub = BrokerControlClient::new(peers.control(broker.id, &broker.endpoint).ok()?);
    let answer = timeout(
        ANSWER_MAX,
        stub.describe_log_dirs(v1::DescribeLogDirsRequest::default()),
    )
    .await;
    let mut directories = answer.ok()?.ok()?.into_inner().directories;
    directories.retain(|directory| directory.error == 0 && !directory.cordoned);
    let usable = directories
        .iter()
        .map(|directory| u64::try_from(directory.usable_bytes).ok());
    Some((broker.id, usable.sum::<Option<u64>>()?))
}

impl Restores {
    /// Replaces the replicas in the records of a cluster's metadata by brokers of this cluster.
    pub(super) async fn place_cluster(
        &self,
        (backup, point): (&Backup, &RestorePoint),
        metadata: &Image,
        left_out: &BTreeSet<TopicId>,
        records: &mut [v1::MetadataRecord],
    ) -> Result<(), RestoreError> {
        let restored = metadata
            .partitions()
            .filter(|(key, _)| !left_out.contains(&key.topic_id));
        let mut sizes: BTreeMap<TopicIdPartition, SizedPartition> = BTreeMap::new();
        for (key, state) in restored {
            let replicas = state.target_replicas().count();
            sizes.insert(key, SizedPartition { bytes: 0, replicas });
        }
        let settings = &self.broker.config().settings;
        let has_tiering = settings.bool("remote.log.storage.system.enable");
        // A log that cannot be found must not hold up the others. Its own restore reports the problem.
        PartitionLogs::find_each(backup, point, sizes.keys().copied().collect(), |log| {
            if let Ok(log) = log
                && let Some(size) = sizes.get_mut(&log.partition)
            {
                size.bytes = local_bytes(&log, has_tiering && is_tiered(metadata, log.partition.topic_id));
            }
        })
        .await?;
        let image = self.broker.metadata().image();
        let free = free_space(&self.peers, &image).await;
        if let Some(silent) = image
            .brokers()
            .find(|broker| broker.is_active() && !free.contains_key(&broker.id))
        {
            let problem = format!("broker {} does not report its free disk space", silent.id);
            return Err(RestoreError::Waiting(problem));
        }
        let partitions: Vec<SizedPartition> = sizes.values().copied().collect();
        let placed = Placement::of(&image)
            .of_empty_cluster()
            .place_by_size(&partitions, &free)?;
        assign(records, &sizes.into_keys().zip(placed).collect());
        Ok(())
    }
}

fn is_tiered(metadata: &Image, topic: TopicId) -> bool {
    let own = metadata.config(&ConfigResource::Topic(topic));
    let value = own.and_then(|own| own.get("remote.storage.enable"));
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// The segments of a tiered topic are copied to the cluster's object store instead.
fn local_bytes(log: &PartitionLog, is_tiered: bool) -> u64 {
    let remote = log
        .segments()
        .filter(|_| is_tiered)
        .map(|(_, segment)| segment.object_len);
    log.bytes().saturating_sub(remote.sum())
}

fn assign(records: &mut [v1::MetadataRecord], placed: &BTreeMap<TopicIdPartition, Vec<BrokerId>>) {
    for record in records {
        let partitions = match &mut record.record {
            Some(Record::Partition(partition)) => std::slice::from_mut(partition),
            Some(Record::Partitions(pack)) => pack.partitions.as_mut_slice(),
            _ => continue,
        };
        for partition in partitions {
            let key = topic_id_partition(&partition.topic_id, partition.partition);
            let Some(replicas) = key.ok().and_then(|key| placed.get(&key)) else {
                continue;
            };
            *partition = v1::PartitionRecord {
                topic_id: partition.topic_id.clone(),
                partition: partition.partition,
                replicas: replicas.iter().map(|id| id.get()).collect(),
                leader: -1,
                leader_epoch: partition.leader_epoch,
                min_isr: partition
                    .min_isr
                    .min(i32::try_from(replicas.len()).unwrap_or(i32::MAX)),
                ..Default::default()
            };
        }
    }
}
