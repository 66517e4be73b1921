//! Compares the sizes in a backup with the free space of the disks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use strom_backup::RestorePoint;
use strom_backup_reader::{Backup, PartitionLog, PartitionLogs};
use strom_grpc_client::Peers;
use strom_metadata::{BrokerImage, ConfigResource, Image, Placement};
use strom_proto::v1;
use strom_proto::v1::broker_control_client::BrokerControlClient;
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
    let mut stub = BrokerControlClient::new(peers.control(&broker.endpoint).ok()?);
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
    /// Fails if the partitions of a restore point do not fit on the disks of this cluster.
    pub(super) async fn check_room(
        &self,
        backup: &Backup,
        point: &RestorePoint,
        metadata: &Image,
        left_out: &BTreeSet<TopicId>,
    ) -> Result<(), RestoreError> {
        let restored = metadata
            .partitions()
            .filter(|(key, _)| !left_out.contains(&key.topic_id));
        let mut sizes: BTreeMap<TopicIdPartition, (u64, usize)> = BTreeMap::new();
        for (key, state) in restored {
            let replicas = state.target_replicas().count();
            sizes.insert(key, (0, replicas));
        }
        let settings = &self.broker.config().settings;
        let has_tiering = settings.bool("remote.log.storage.system.enable");
        // A log that cannot be found must not hold up the others. Its own restore reports the problem.
        PartitionLogs::find_each(backup, point, sizes.keys().copied().collect(), |log| {
            if let Ok(log) = log
                && let Some(size) = sizes.get_mut(&log.partition)
            {
                size.0 = local_bytes(&log, has_tiering && is_tiered(metadata, log.partition.topic_id));
            }
        })
        .await?;
        let image = self.broker.metadata().image();
        let free = free_space(&self.peers, &image).await;
        let partitions: Vec<_> = sizes.values().map(|&size| size.into()).collect();
        Placement::of(&image).place_by_size(&partitions, &free)?;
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
