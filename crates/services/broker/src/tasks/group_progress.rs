//! Samples the offsets of the groups that this broker coordinates, and returns their recent progress to gateways.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use strom_broker_core::broker::Broker;
use strom_broker_core::end_offsets::{EndOffsets, EndRequest};
use strom_groups::GroupProgress;
use strom_history::{GroupHistory, GroupSample, PartitionSample};
use strom_locks::Mutex;
use strom_metadata::{HEALTH_LEVEL, Image};
use strom_proto::v1;
use strom_proto::v1::broker_group_progress_server::BrokerGroupProgress;
use strom_tasks::Shutdown;
use strom_types::{Offset, TopicPartition};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tonic::{Request, Response, Status};

use crate::exposition::group_progress;

const INTERVAL_MIN: Duration = Duration::from_secs(2);
/// Keeps the share of the processor time constant for large groups.
const INTERVAL_PER_PARTITION: Duration = Duration::from_micros(200);
/// Groups beyond this number of partitions are not sampled.
const PARTITIONS_MAX: usize = 200_000;
/// The partitions of a group are only returned if one has a stall or a delay of this length.
const LATE_MS: u64 = 4_000;

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct GroupSampler {
    broker: Broker,
    ends: EndOffsets,
    history: Arc<Mutex<GroupHistory>>,
    /// Of the last sample. Requests do not wait for the next one to be recorded.
    progress: Arc<Mutex<Arc<Vec<v1::GroupProgress>>>>,
}

impl GroupSampler {
    pub(crate) fn new(broker: Broker, ends: EndOffsets) -> Self {
        GroupSampler {
            broker,
            ends,
            history: Arc::default(),
            progress: Arc::default(),
        }
    }

    pub(crate) async fn run(self, stop: Shutdown) {
        let samples = async {
            loop {
                let is_wanted = self.broker.metadata().peek().feature_level() >= HEALTH_LEVEL;
                let partitions = if is_wanted { self.sample().await } else { 0 };
                sleep(INTERVAL_MIN.max(INTERVAL_PER_PARTITION * partitions)).await;
            }
        };
        tokio::select! {
            () = stop.cancelled() => {}
            () = samples => {}
        }
    }

    /// Returns the number of partitions.
    async fn sample(&self) -> u32 {
        let groups = group_progress(self.broker.coordinators()).await;
        let (image, mut count) = (self.broker.metadata().image(), 0);
        let samples = groups.into_iter().map(|group| sample_of(&image, group));
        let mut samples = Vec::from_iter(samples.take_while(|sample| {
            count += sample.partitions.len();
            count <= PARTITIONS_MAX
        }));
        let ends = self.end_offsets(&samples).await;
        let (sampler, now) = (self.clone(), self.broker.clock().mono());
        let record = move || {
            for partition in samples.iter_mut().flat_map(|sample| &mut sample.partitions) {
                partition.end = ends.get(&partition.key).copied().flatten();
            }
            let mut history = sampler.history.lock();
            history.record(now, samples);
            let progress = Arc::new(history.progress().map(only_if_late).collect());
            *sampler.progress.lock() = progress;
        };
        // It only fails when the runtime stops.
        let _ = spawn_blocking(record).await;
        u32::try_from(count.min(PARTITIONS_MAX)).unwrap_or(u32::MAX)
    }

    /// Asks once for a partition that several groups read.
    async fn end_offsets(&self, samples: &[GroupSample]) -> BTreeMap<TopicPartition, Option<Offset>> {
        let partitions = samples.iter().flat_map(|sample| &sample.partitions);
        let mut ends = BTreeMap::from_iter(partitions.map(|partition| (partition.key.clone(), None)));
        let requests = Vec::from_iter(ends.keys().map(|key| EndRequest {
            topic: &key.topic,
            partition: key.partition,
            read_from: None,
        }));
        let replies = BTreeMap::from_iter(self.ends.fetch(&requests).await);
        for (index, end) in ends.values_mut().enumerate() {
            *end = replies
                .get(&index)
                .filter(|reply| reply.error == 0)
                .map(|reply| reply.offset);
        }
        ends
    }
}

/// Includes the partitions without a committed offset in the group's topics.
fn sample_of(image: &Image, group: GroupProgress) -> GroupSample {
    let mut partitions = Vec::new();
    for committed in group.committed.chunk_by(|a, b| a.0 == b.0) {
        let Some(topic) = committed.first().and_then(|(name, ..)| image.topic_by_name(name)) else {
            continue;
        };
        let offsets = BTreeMap::from_iter(
            committed
                .iter()
                .map(|(_, partition, offset)| (*partition, *offset)),
        );
        partitions.extend(topic.partitions.keys().map(|&partition| PartitionSample {
            key: TopicPartition {
                topic: topic.name.clone(),
                partition,
            },
            committed: offsets.get(&partition).copied().filter(|offset| *offset >= 0),
            end: None,
        }));
    }
    GroupSample {
        id: group.group_id,
        is_share_group: group.is_share_group,
        members: u32::try_from(group.members).unwrap_or(u32::MAX),
        epoch: group.epoch,
        partitions,
    }
}

fn only_if_late(mut group: v1::GroupProgress) -> v1::GroupProgress {
    let is_late = |partition: &v1::PartitionProgress| partition.stalled_ms.max(partition.delay_ms) >= LATE_MS;
    if !group.partitions.iter().any(is_late) {
        group.partitions = Vec::new();
    }
    group
}

#[tonic::async_trait]
impl BrokerGroupProgress for GroupSampler {
    async fn describe_group_progress(
        &self,
        _: Request<v1::DescribeGroupProgressRequest>,
    ) -> Result<Response<v1::DescribeGroupProgressReply>, Status> {
        let progress = self.progress.lock().clone();
        let groups = progress.to_vec();
        Ok(Response::new(v1::DescribeGroupProgressReply { groups }))
    }
}
