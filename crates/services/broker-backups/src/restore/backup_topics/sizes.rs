//! Checks before the restore of a topic that its records exist, and that the disks have room for them.

use std::time::Duration;

use strom_backup::RestorePoint;
use strom_backup_reader::{Backup, PartitionLogs};
use strom_metadata::{Placement, PlacementError, SizedPartition, TopicImage};
use strom_proto::v1;
use strom_types::TopicIdPartition;
use tokio::time::timeout;

use super::{BackupTopics, Reply, refuse, unreadable};
use crate::restore::placement::free_space;
use crate::restore::sources::ranges;

/// How long to look at the logs before a topic is created. Later, its partitions wait for missing records instead.
const CHECK_MAX: Duration = Duration::from_secs(10);

/// The bytes of each partition, or 0 if it was not reached in time. Fails if objects with records are missing. It reads
/// no records, so it does not find all damage.
pub(super) async fn log_sizes(
    backup: &Backup,
    point: &RestorePoint,
    topic: &TopicImage,
    allows_missing: bool,
) -> Reply<Vec<u64>> {
    let keys = topic
        .partitions
        .keys()
        .map(|number| TopicIdPartition::new(topic.id, *number));
    let (mut sizes, mut refusal) = (vec![0; topic.partitions.len()], None);
    let found = PartitionLogs::find_each(backup, point, keys.collect(), |log| match log {
        Ok(log) if log.missing.is_empty() || allows_missing => {
            let at = usize::try_from(log.partition.partition).ok();
            if let Some(bytes) = at.and_then(|at| sizes.get_mut(at)) {
                *bytes = log.bytes();
            }
        }
        _ if refusal.is_some() || allows_missing => {}
        Ok(log) => {
            refusal = Some(refuse(format!(
                "Cannot restore the topic: records are missing in the backup, such as the offsets {} of {}-{}. Try an \
                 earlier time, or restore the other records with --allow-missing (the topic config \
                 strom.restore.allow.missing=true).",
                ranges(&log.missing),
                topic.name,
                log.partition.partition
            )));
        }
        Err(error) => refusal = Some(unreadable(&error)),
    });
    let found = timeout(CHECK_MAX, found).await.unwrap_or(Ok(()));
    if !allows_missing {
        found.map_err(|error| unreadable(&error))?;
    }
    refusal.map_or(Ok(sizes), Err)
}

impl BackupTopics {
    /// The replicas of partitions with these sizes. Empty if the controller's usual choice fits, or if it will refuse the
    /// replication factor.
    pub(super) async fn place(
        &self,
        sizes: &[u64],
        replication_factor: i32,
    ) -> Reply<Vec<v1::RestoredReplicas>> {
        let image = self.broker.metadata().image();
        let free = free_space(&self.peers, &image).await;
        let (placement, replicas) = (
            Placement::of(&image),
            usize::try_from(replication_factor).unwrap_or(0),
        );
        let partitions: Vec<_> = sizes
            .iter()
            .map(|&bytes| SizedPartition { bytes, replicas })
            .collect();
        match placement.place_by_size(&partitions, &free) {
            Err(error @ PlacementError::NoRoom { .. }) => Err(refuse(format!(
                "Cannot restore the topic. {error} Free some space, add brokers, or enlarge their disks."
            ))),
            Ok(placed) if placement.place(sizes.len(), replicas).as_ref() != Ok(&placed) => {
                let brokers = placed.iter().map(|ids| ids.iter().map(|id| id.get()).collect());
                Ok(brokers.map(|brokers| v1::RestoredReplicas { brokers }).collect())
            }
            _ => Ok(Vec::new()),
        }
    }
}
