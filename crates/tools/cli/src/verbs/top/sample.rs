//! The state of the brokers, topics and groups of a cluster at one point in time.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_diagnosis::{Finding, Pace};
use strom_operations::brokers::{
    BrokerSummary, LogDirs, active_brokers, describe_log_dirs, partition_sizes, summarize_brokers,
};
use strom_operations::examiner::{Examination, Examiner};
use strom_operations::groups::offsets::{GroupOffsets, groups_with_offsets};
use strom_types::Offset;
use tokio::time::Instant;

use crate::kafka::admin::cluster::describe_cluster;
use crate::kafka::admin::log_dirs::LOG_DIRS_TIMEOUT;
use crate::kafka::consume::offsets::Offsets;
use crate::kafka::{KafkaError, TopicPartition, TopicView};

#[derive(Clone, Debug, Default)]
pub(super) struct ClusterSample {
    /// When the end offsets were fetched, relative to the first sample.
    pub(super) at: Duration,
    pub(super) brokers: BTreeMap<i32, BrokerSummary>,
    pub(super) topics: BTreeMap<String, Topic>,
    pub(super) groups: BTreeMap<String, Group>,
    /// The largest lag of a group in each topic that groups read.
    pub(super) lags: BTreeMap<String, i64>,
    pub(super) findings: Vec<Finding>,
    pub(super) paces: BTreeMap<String, Pace>,
}

/// The partitions of a topic by number.
pub(super) type Topic = BTreeMap<i32, Partition>;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Partition {
    pub(super) leader: Option<i32>,
    pub(super) end: Option<Offset>,
    /// The size of the largest replica, since others may lag behind.
    pub(super) bytes: Option<u64>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Group {
    pub(super) state: String,
    /// `None` if the offsets could not be fetched.
    pub(super) lag: Option<i64>,
}

impl ClusterSample {
    pub(super) async fn fetch(examiner: &Examiner, begun: Instant) -> Result<Self, KafkaError> {
        let Examination {
            findings,
            paces,
            client,
            ..
        } = examiner.examine().await;
        let client = &*client;
        let cluster = describe_cluster(client).await?;
        let topics = client.all_topics().await?;
        let active = active_brokers(&cluster);
        let ends = async { (client.available_end_offsets(&topics).await, begun.elapsed()) };
        let ((ends, at), log_dirs, groups) = tokio::join!(
            ends,
            describe_log_dirs(client, &active, LOG_DIRS_TIMEOUT),
            groups_with_offsets(client, &active),
        );
        let groups = groups.unwrap_or_default();
        Ok(ClusterSample {
            at,
            brokers: summarize_brokers(&cluster, &topics, &log_dirs),
            lags: largest_lags(groups.values(), &ends),
            groups: groups
                .into_iter()
                .map(|(id, group)| (id, Group::of(group, &ends)))
                .collect(),
            topics: with_sizes(topics, &ends, &log_dirs),
            findings,
            paces,
        })
    }
}

impl Group {
    fn of(group: GroupOffsets, ends: &Offsets) -> Self {
        Group {
            lag: group.lag(ends),
            state: group.group.state,
        }
    }
}

fn largest_lags<'a>(groups: impl Iterator<Item = &'a GroupOffsets>, ends: &Offsets) -> BTreeMap<String, i64> {
    let mut largest: BTreeMap<String, i64> = BTreeMap::new();
    for (topic, lag) in groups.filter_map(|group| group.lag_by_topic(ends)).flatten() {
        let known = largest.entry(topic.to_string()).or_default();
        *known = lag.max(*known);
    }
    largest
}

fn with_sizes(topics: Vec<TopicView>, ends: &Offsets, log_dirs: &LogDirs) -> BTreeMap<String, Topic> {
    let sizes = partition_sizes(log_dirs);
    let topic = |view: TopicView| {
        let partition = |key: TopicPartition| {
            let leader = view
                .partitions
                .get(&key.partition)
                .map(|partition| partition.leader);
            let known = Partition {
                leader: leader.filter(|id| *id >= 0),
                end: ends.get(&key).copied(),
                bytes: sizes.get(&(&*key.topic, key.partition)).copied(),
            };
            (key.partition, known)
        };
        let partitions = view.keys().map(partition).collect();
        (view.name, partitions)
    };
    topics.into_iter().map(topic).collect()
}
