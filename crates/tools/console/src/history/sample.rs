//! The offsets and sizes of a cluster at one point in time.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use strom_kafka_client::admin::cluster::describe_cluster;
use strom_kafka_client::consume::offsets::Offsets;
use strom_kafka_client::{Client, KafkaError, TopicView};
use strom_operations::brokers::{active_brokers, describe_log_dirs, partition_sizes};
use strom_operations::groups::offsets::{GroupOffsets, groups_with_offsets};
use strom_runtime::Clock;
use strom_types::{Mono, Offset, WallMs};

use super::cross_rack::{CrossRackTotals, GatewayRackBytes};
use crate::gateway_reports::{Gateways, ReportKind};

/// Brokers that take longer to describe their log directories are left out.
const LOG_DIRS_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Debug, Default)]
pub(crate) struct Sample {
    /// When the end offsets were read.
    pub(super) at: Mono,
    pub(super) wall: WallMs,
    pub(super) topics: HashMap<Arc<str>, TopicSample>,
    pub(super) groups: HashMap<Arc<str>, GroupSample>,
    /// By the address of the gateway's admin server. The gateway in this process has none.
    pub(super) gateways: BTreeMap<Option<SocketAddr>, RecordBytes>,
    pub(super) cross_rack: Option<CrossRackTotals>,
    /// Brokers that are fenced, or have replicas but are not listed.
    pub(super) brokers_down: BTreeSet<i32>,
}

#[derive(Debug, Default)]
pub(super) struct TopicSample {
    pub(super) internal: bool,
    /// Ordered by number.
    pub(super) partitions: Vec<PartitionSample>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PartitionSample {
    pub(super) leader: i32,
    pub(super) end: Option<Offset>,
    /// Size of the largest replica, since others may lag behind.
    pub(super) bytes: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct GroupSample {
    pub(super) has_members: bool,
    /// `None` if the committed offsets are unknown.
    pub(super) lag: Option<i64>,
    /// Number of partitions with a committed offset.
    pub(super) partitions: usize,
    /// Sum of the committed offsets.
    pub(super) committed: i64,
}

/// The bytes of records that clients have written and read since the start of a gateway.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
pub(super) struct RecordBytes {
    #[serde(rename = "written_bytes")]
    pub(super) written: u64,
    #[serde(rename = "read_bytes")]
    pub(super) read: u64,
    #[serde(flatten)]
    pub(super) racks: GatewayRackBytes,
}

impl Sample {
    pub(crate) async fn fetch(
        client: &Client,
        gateways: &Gateways,
        clock: &Clock,
    ) -> Result<Self, KafkaError> {
        let cluster = describe_cluster(client).await?;
        let topics = client.all_topics().await?;
        let active = active_brokers(&cluster);
        let ends = async { (client.available_end_offsets(&topics).await, clock.mono()) };
        let ((ends, at), log_dirs, groups, (traffic, cross_rack)) = tokio::join!(
            ends,
            describe_log_dirs(client, &active, LOG_DIRS_TIMEOUT),
            groups_with_offsets(client, &active),
            fetch_traffic(gateways, &active),
        );
        let replicas = topics.iter().flat_map(|topic| topic.partitions.values());
        let mut brokers_down: BTreeSet<i32> = replicas.flat_map(|one| one.replicas.iter().copied()).collect();
        brokers_down.extend(cluster.brokers.iter().map(|broker| broker.broker_id));
        brokers_down.retain(|id| !active.contains(id));
        let sizes = partition_sizes(&log_dirs);
        let topics = topics.iter().map(|topic| {
            let sample = TopicSample::of(topic, &ends, &sizes);
            (topic.name.as_str().into(), sample)
        });
        let groups = groups.unwrap_or_default().into_iter();
        Ok(Sample {
            at,
            wall: clock.wall(),
            topics: topics.collect(),
            groups: groups
                .map(|(id, group)| (id.into(), GroupSample::of(&group, &ends)))
                .collect(),
            gateways: traffic,
            cross_rack,
            brokers_down,
        })
    }
}

async fn fetch_traffic(
    servers: &Gateways,
    brokers: &[i32],
) -> (BTreeMap<Option<SocketAddr>, RecordBytes>, Option<CrossRackTotals>) {
    let reports = servers.fetch::<RecordBytes>(ReportKind::Traffic).await;
    let gateways: BTreeMap<_, _> = reports.unwrap_or_default().into_iter().collect();
    let racks: Vec<_> = gateways
        .iter()
        .map(|(address, bytes)| (*address, bytes.racks))
        .collect();
    let cross_rack = CrossRackTotals::fetch(servers, racks, brokers).await;
    (gateways, cross_rack)
}

impl TopicSample {
    fn of(topic: &TopicView, ends: &Offsets, sizes: &HashMap<(&str, i32), u64>) -> Self {
        let partitions = topic.keys().zip(topic.partitions.values());
        let partitions = partitions.map(|(key, partition)| PartitionSample {
            leader: partition.leader,
            end: ends.get(&key).copied(),
            bytes: sizes.get(&(&*key.topic, key.partition)).copied(),
        });
        TopicSample {
            internal: topic.internal,
            partitions: partitions.collect(),
        }
    }
}

impl GroupSample {
    fn of(group: &GroupOffsets, ends: &Offsets) -> Self {
        let committed = group.committed.as_ref();
        let committed = || committed.into_iter().flat_map(BTreeMap::values);
        GroupSample {
            has_members: !["Empty", "Dead"].contains(&group.group.state.as_str()),
            lag: group.lag(ends),
            partitions: committed().count(),
            committed: committed().fold(0, |sum, &offset| offset.saturating_add(sum)),
        }
    }
}
