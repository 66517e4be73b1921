//! Exchanges the delivery state of a group's partitions with its coordinator. While a call is under way, further reads
//! and writes are collected for the next one.

use std::sync::Arc;
use std::time::Duration;

use strom_config::OffsetReset;
use strom_share_partitions::{LogOffsets, PartitionState};
use strom_tasks::join;
use strom_types::{ErrorCode, LeaderEpoch, Offset};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::{debug, warn};

use super::ShareGroup;
use crate::data::RemoteReads;
use crate::partition::{OffsetLookup, Partition};
use crate::share::led::{LedSharePartition, PartitionOwner};

/// Pause before a failed read is repeated. It doubles with each failure.
const READ_PAUSE: Duration = Duration::from_millis(50);
const READ_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Number of partitions in one call. Each may have 10,000 records in flight, which take up to 25 bytes each.
const PARTITIONS_MAX: usize = 100;
/// Kafka's special timestamps (`ListOffsetsRequest`).
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// Retries as long as the group has a session here and the broker leads the partition. Until then, its fetches wait.
pub(super) async fn read_states(group: Arc<ShareGroup>) {
    let mut pause = READ_PAUSE;
    while let Some(partitions) = group.reads.take(PARTITIONS_MAX) {
        let led: Vec<_> = partitions
            .iter()
            .map(|partition| partition.leadership())
            .collect();
        let begun = group.context().now();
        let replies = group.context().coordinators.read(group.id(), &led).await;
        let mut failed = Vec::new();
        for (partition, reply) in partitions.into_iter().zip(replies) {
            let loaded = match reply {
                Ok(state) => load(&group, &partition, state).await,
                Err(error) => Err(error),
            };
            match loaded {
                Ok(()) => group.context().metrics.loaded(group.context().now().since(begun)),
                Err(ErrorCode::FencedLeaderEpoch | ErrorCode::NotLeaderOrFollower) => partition.close(),
                Err(error) => {
                    debug!(group = %group.id(), %error, "cannot load the state of a share partition yet");
                    failed.push(partition);
                }
            }
        }
        if failed.is_empty() {
            pause = READ_PAUSE;
            continue;
        }
        sleep(pause).await;
        pause = (pause * 2).min(READ_PAUSE_MAX);
        for partition in failed {
            match group.has_sessions() && !partition.is_closed() {
                true => drop(group.reads.push(partition)),
                false => partition.close(),
            }
        }
    }
    group.release_if_unused();
}

/// Passes the stored state to a partition. Reads the log's files if the group begins by time.
async fn load(
    group: &ShareGroup,
    partition: &Arc<LedSharePartition>,
    state: PartitionState,
) -> Result<(), ErrorCode> {
    let (settings, at) = (group.settings(), partition.leadership());
    let replica = partition.replica().clone();
    let start = match state.start_offset {
        Some(_) => replica.unified_log().log_start_offset()?,
        None => {
            let remote_reads = &group.context().limits.remote_reads;
            start_offset(remote_reads, replica, at.epoch, settings.offset_reset).await?
        }
    };
    let log = LogOffsets {
        start,
        end: partition.replica().log().log_end_offset(),
    };
    partition.load(settings.delivery.clone(), &state, log);
    Ok(())
}

/// Where a group begins in a partition that it has not read before.
async fn start_offset(
    remote_reads: &RemoteReads,
    replica: Arc<Partition>,
    epoch: LeaderEpoch,
    reset: OffsetReset,
) -> Result<Offset, ErrorCode> {
    let timestamp = match reset {
        OffsetReset::Latest => LATEST,
        OffsetReset::Earliest => EARLIEST,
        OffsetReset::ByDuration(age) => {
            let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
            replica.clock().wall().0.saturating_sub(age_ms).max(0)
        }
    };
    let lookup = move |timestamp| OffsetLookup {
        timestamp,
        leader_epoch: Some(epoch),
        read_committed: false,
    };
    let remote = remote_reads.look_up(&replica, &lookup(timestamp), None).await?;
    // This may read from disk.
    let listed = spawn_blocking(
        move || match replica.list_offset(lookup(timestamp), remote)?.offset {
            // There are no newer records.
            -1 => Ok(replica.list_offset(lookup(LATEST), None)?.offset),
            offset => Ok(offset),
        },
    );
    join(listed).await
}

pub(super) async fn write_states(group: Arc<ShareGroup>) {
    while let Some(partitions) = group.writes.take(PARTITIONS_MAX) {
        let begun = partitions.into_iter().filter_map(|partition| {
            let state = partition.begin_write()?;
            let at = partition.leadership();
            Some((partition, (at, state)))
        });
        let (partitions, states): (Vec<_>, Vec<_>) = begun.unzip();
        if partitions.is_empty() {
            continue;
        }
        let errors = group.context().coordinators.write(group.id(), &states).await;
        for (partition, error) in partitions.into_iter().zip(errors) {
            if !error.is_none() {
                let partition = partition.key().partition;
                warn!(group = %group.id(), partition, %error, "cannot write the state of a share partition");
            }
            partition.written(error);
        }
    }
    group.release_if_unused();
}
