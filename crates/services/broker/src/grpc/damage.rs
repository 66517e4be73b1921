//! Takes the damaged records that any other replica has, and skips the rest.
//!
//! Only the leader changes its log. Followers that have stopped at the damage continue. Those with the same damage find
//! that the leader can serve these offsets again, and copy its log.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use strom_broker_core::broker::Broker;
use strom_broker_core::partition::Partition;
use strom_grpc_client::Peers;
use strom_log::{LogError, SkipError, SkipPlan, skip_damage};
use strom_metadata::{Image, SAFE_MODE_LEVEL};
use strom_proto::convert::{partition_key, service_error, topic_id_partition};
use strom_proto::status::to_status;
use strom_proto::v1;
use strom_proto::v1::broker_control_client::BrokerControlClient;
use strom_records::Batch;
use strom_tasks::join;
use strom_types::{BrokerId, ErrorCode, Offset};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;
use tracing::warn;

/// The other replica reads a whole segment.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// A segment that was active must first be synced, and released by the write-ahead log.
const BUSY_MAX: Duration = Duration::from_secs(20);
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// The batches of other replicas are held in memory.
const COPY_BYTES_MAX: usize = 64 << 20;

#[derive(Debug, thiserror::Error)]
pub(super) enum SkipRefusal {
    #[error("This broker does not lead the partition.")]
    NotLeader,
    #[error("Skipping damage needs feature level 10 of strom.version.")]
    FeatureLevel,
    #[error("The damaged offsets have changed since they were shown. Run the command again.")]
    Changed,
    #[error("Broker {0} may have the records: {1}.")]
    MayHaveCopy(BrokerId, String),
    #[error("Cannot read the damaged segment: {0}.")]
    Read(#[from] LogError),
    #[error("Cannot rewrite the damaged segment: {0}.")]
    Rewrite(#[from] SkipError),
}

impl SkipRefusal {
    pub(super) fn status(&self) -> Status {
        let code = match self {
            SkipRefusal::NotLeader => ErrorCode::NotLeaderOrFollower,
            _ => ErrorCode::InvalidRequest,
        };
        to_status(&service_error(code, self.to_string()))
    }
}

fn replica(broker: &Broker, key: Option<&v1::PartitionKey>) -> Option<Arc<Partition>> {
    let key = key?;
    broker
        .partitions()
        .get(topic_id_partition(&key.topic_id, key.partition).ok()?)
}

fn damaged_offsets(offsets: &Range<Offset>) -> v1::DamagedOffsets {
    v1::DamagedOffsets {
        start: offsets.start,
        end: offsets.end,
    }
}

/// Returns the offsets of the first damaged segment that no replica has, and skips them if the request confirms exactly
/// these. If there are none, the segment is repaired without a confirmation.
pub(super) async fn skip(
    broker: &Broker,
    peers: &Peers,
    request: &v1::SkipDamageRequest,
) -> Result<Vec<v1::DamagedOffsets>, SkipRefusal> {
    let image = broker.metadata().image();
    if image.feature_level() < SAFE_MODE_LEVEL {
        return Err(SkipRefusal::FeatureLevel);
    }
    let partition = replica(broker, request.key.as_ref()).ok_or(SkipRefusal::NotLeader)?;
    partition
        .admit_read(None, None)
        .map_err(|_| SkipRefusal::NotLeader)?;
    let (key, log) = (partition.key(), partition.log());
    let known = broker
        .context()
        .damaged_logs()
        .unrepaired()
        .remove(&key)
        .unwrap_or_default();
    let first = known.iter().map(|offsets| offsets.start).min();
    let ranges = match first {
        Some(offset) => join(spawn_blocking(move || log.repair().find_exact_damage(offset))).await?,
        None => Vec::new(),
    };
    let is_dry_run = request.confirmed.is_empty();
    if ranges.is_empty() {
        return is_dry_run.then(Vec::new).ok_or(SkipRefusal::Changed);
    }
    let damaged = Vec::from_iter(ranges.iter().map(|range| damaged_offsets(&range.offsets)));
    let mut copies = Vec::new();
    let state = image.partition(key).ok_or(SkipRefusal::NotLeader)?;
    let others = Vec::from_iter(state.replicas.iter().copied().filter(|id| *id != broker.id()));
    for other in others {
        let question = v1::ConfirmLossRequest {
            cluster_id: image.cluster_id().to_owned(),
            broker_id: other.get(),
            key: Some(partition_key(key)),
            ranges: damaged.clone(),
        };
        let confirmed = call_replica(&image, peers, question).await;
        let reply = confirmed.map_err(|reason| SkipRefusal::MayHaveCopy(other, reason))?;
        copies.push(reply.records);
    }
    let log = partition.log();
    let plan = join(spawn_blocking(move || SkipPlan::new(&log, ranges, copies))).await;
    let lost = Vec::from_iter(plan.lost().iter().map(damaged_offsets));
    if request.confirmed == lost {
        rewrite(broker, &partition, &Arc::new(plan)).await?;
    } else if !is_dry_run {
        return Err(SkipRefusal::Changed);
    }
    Ok(lost)
}

async fn call_replica(
    image: &Image,
    peers: &Peers,
    request: v1::ConfirmLossRequest,
) -> Result<v1::ConfirmLossReply, String> {
    let other = image
        .broker(BrokerId(request.broker_id))
        .filter(|other| !other.fenced);
    let other = other.ok_or("it is down. Start it, or reassign the partition without it")?;
    let transport = peers
        .control(other.id, &other.endpoint)
        .map_err(|error| error.to_string())?;
    let mut client = BrokerControlClient::new(transport).max_decoding_message_size(2 * COPY_BYTES_MAX);
    match timeout(CALL_TIMEOUT, client.confirm_loss(request)).await {
        Ok(Ok(reply)) => Ok(reply.into_inner()),
        Ok(Err(status)) => Err(status.message().to_owned()),
        Err(_) => Err("it does not answer".to_owned()),
    }
}

async fn rewrite(
    broker: &Broker,
    partition: &Arc<Partition>,
    plan: &Arc<SkipPlan>,
) -> Result<(), SkipRefusal> {
    let deadline = Instant::now() + BUSY_MAX;
    loop {
        partition
            .admit_read(None, None)
            .map_err(|_| SkipRefusal::NotLeader)?;
        let (context, partition, plan) = (broker.context().clone(), partition.clone(), plan.clone());
        // It continues if the caller is gone, so it logs the loss itself.
        let attempt = move || -> Result<(), SkipError> {
            skip_damage(&partition.log(), &plan)?;
            let offsets = plan.lost();
            warn!(topic = %partition.topic(), partition = partition.key().partition, ?offsets, "skipped damaged records");
            let count: u64 = offsets.iter().map(|range| range.end.abs_diff(range.start)).sum();
            if count > 0 {
                context
                    .history()
                    .record_skipped_damage((partition.topic(), partition.key().partition), count);
            }
            Ok(())
        };
        match join(spawn_blocking(attempt)).await {
            Err(SkipError::Busy) if Instant::now() < deadline => sleep(RETRY_AFTER).await,
            outcome => return outcome.map_err(SkipRefusal::Rewrite),
        }
    }
}

/// Reads what the replica and its earlier logs have of the records. The error says why this broker may have more.
pub(super) fn confirm_loss(
    broker: &Broker,
    request: &v1::ConfirmLossRequest,
) -> Result<v1::ConfirmLossReply, String> {
    if request.broker_id != broker.id().get() || request.cluster_id != broker.metadata().peek().cluster_id() {
        return Err("another broker has its address".to_owned());
    }
    let partition = replica(broker, request.key.as_ref()).ok_or("its replica is offline")?;
    let (log, mut records) = (partition.log(), Vec::new());
    let mut collect = |batch: &Batch| {
        records.extend_from_slice(&batch.bytes);
        records.len() <= COPY_BYTES_MAX
    };
    for &v1::DamagedOffsets { start, end } in &request.ranges {
        let visited = log.repair().visit_intact(&(start..end), &mut collect);
        visited.map_err(|error| error.to_string())?;
        for dir in broker.dirs().online() {
            let set_aside = dir.damaged().set_aside_logs();
            for old in set_aside.iter().filter(|old| old.id == partition.key()) {
                let visited = dir.damaged().visit_intact(old, &(start..end), &mut collect);
                visited.map_err(|error| error.to_string())?;
            }
        }
        // A follower replaces its log only if it knows of its own damage.
        broker.context().damaged_logs().suspect(partition.key(), start);
    }
    if records.len() > COPY_BYTES_MAX {
        return Err(
            "it has over 64 MiB of them. Make it the leader, or reassign the partition without it".to_owned(),
        );
    }
    Ok(v1::ConfirmLossReply {
        records: records.into(),
    })
}
