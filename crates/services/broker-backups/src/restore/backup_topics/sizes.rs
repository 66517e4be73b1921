//! Checks before the restore of a topic that its records exist, and that the disks have room for them.

use std::collections::VecDeque;
use std::time::Duration;

use strom_backup::RestorePoint;
use strom_backup_reader::{Backup, PartitionLogs};
use strom_metadata::{Placement, PlacementError, SizedPartition, TopicImage};
use strom_proto::v1;
use strom_types::TopicIdPartition;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::{BackupTopics, Reply, refuse, unreadable};
use crate::restore::placement::free_space;
use crate::restore::sources::ranges;

/// How long to look at the logs before a topic is created. Later, its partitions wait for missing records instead.
const CHECK_MAX: Duration = Duration::from_secs(10);

/// The bytes of each partition, estimated if it was not reached in time. Fails if objects with records are missing. It
/// reads no records, so it does not find all damage.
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
    let keys: VecDeque<TopicIdPartition> = keys.collect();
    let mut sizes: Vec<LogSize> = keys.iter().map(|key| LogSize::unknown(point, *key)).collect();
    let (sampled, mut refusal) = (Notify::new(), None);
    let found = PartitionLogs::find_each(backup, point, keys, |log| match log {
        Ok(log) if log.missing.is_empty() || allows_missing => {
            let at = usize::try_from(log.partition.partition).ok();
            if let Some(size) = at.and_then(|at| sizes.get_mut(at)) {
                size.bytes = Some(log.bytes());
            }
            if log.bytes() > 0 {
                sampled.notify_one();
            }
        }
        _ if refusal.is_some() || allows_missing => {}
        Ok(log) => {
            sampled.notify_one();
            refusal = Some(refuse(format!(
                "Cannot restore the topic: records are missing in the backup, such as the offsets {} of {}-{}. Try an \
                 earlier time, or restore the other records with --allow-missing (the topic config \
                 strom.restore.allow.missing=true).",
                ranges(&log.missing),
                topic.name,
                log.partition.partition
            )));
        }
        Err(error) => {
            sampled.notify_one();
            refusal = Some(unreadable(&error));
        }
    });
    // An estimate needs at least one partition with records.
    let has_enough = async {
        sleep(CHECK_MAX).await;
        sampled.notified().await;
    };
    let found = tokio::select! {
        found = found => found,
        () = has_enough => Ok(()),
    };
    if !allows_missing {
        found.map_err(|error| unreadable(&error))?;
    }
    refusal.map_or_else(|| Ok(estimate(&sizes)), Err)
}

/// What is known of the size of a partition.
#[derive(Clone, Copy)]
struct LogSize {
    offsets: u64,
    bytes: Option<u64>,
}

impl LogSize {
    fn unknown(point: &RestorePoint, key: TopicIdPartition) -> Self {
        let end = point.partitions.get(&key);
        LogSize {
            offsets: end.map_or(0, |end| end.end.abs_diff(end.log_start)),
            bytes: None,
        }
    }
}

/// A partition of unknown size gets as many bytes per offset as the known ones with records have.
fn estimate(sizes: &[LogSize]) -> Vec<u64> {
    let known = || {
        sizes
            .iter()
            .filter(|size| size.bytes.is_some_and(|bytes| bytes > 0))
    };
    let bytes: u128 = known().filter_map(|size| size.bytes).map(u128::from).sum();
    let offsets: u128 = known().map(|size| u128::from(size.offsets)).sum();
    let estimated = |size: &LogSize| {
        let estimated = bytes.saturating_mul(size.offsets.into()).div_ceil(offsets.max(1));
        size.bytes.unwrap_or(u64::try_from(estimated).unwrap_or(u64::MAX))
    };
    sizes.iter().map(estimated).collect()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_was_not_reached_is_estimated_by_its_offsets() {
        let sizes = [
            (10, Some(500)),
            (30, Some(3_500)),
            (7, Some(0)),
            (200, None),
            (0, None),
        ];
        let sizes = sizes.map(|(offsets, bytes)| LogSize { offsets, bytes });
        assert_eq!(estimate(&sizes), [500, 3_500, 0, 20_000, 0]);
    }
}
