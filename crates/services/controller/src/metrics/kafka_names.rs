//! Controller metrics under Kafka's names, in the spelling that dashboards for Strimzi and kafka_exporter use.

use std::fmt;

use strom_metadata::PartitionState;
use strom_raft_node::{QuorumDescription, RaftRole};
use strom_telemetry::MetricValue::{Counter, Gauge};
use strom_telemetry::{MetricRow, MetricValue, SeriesWriter};
use strom_types::{BrokerId, NodeId};

use super::{ClusterNow, QuorumNow};

/// With more partitions than this there are no metrics per partition. A scrape would have tens of megabytes.
const PARTITIONS_MAX: usize = 20_000;

/// Metrics of every controller, as in Kafka.
const CLUSTER_METRICS: &[MetricRow<ClusterNow>] = &[
    (
        "kafka_controller_kafkacontroller_activecontrollercount",
        "1 on the active controller, else 0",
        |now| Gauge(now.is_active().into()),
    ),
    (
        "kafka_controller_kafkacontroller_globaltopiccount",
        "Number of topics",
        |now| count(now.image.topic_count()),
    ),
    (
        "kafka_controller_kafkacontroller_globalpartitioncount",
        "Number of partitions",
        |now| count(now.image.partition_count()),
    ),
    (
        "kafka_controller_kafkacontroller_offlinepartitionscount",
        "Partitions without a leader",
        |now| gauge(now.leaderless),
    ),
    (
        "kafka_controller_kafkacontroller_preferredreplicaimbalancecount",
        "Partitions whose leader is not the preferred leader",
        |now| gauge(now.imbalanced),
    ),
    (
        "kafka_controller_kafkacontroller_activebrokercount",
        "Number of active brokers",
        |now| count(now.image.live_brokers().count()),
    ),
    (
        "kafka_controller_kafkacontroller_fencedbrokercount",
        "Number of fenced brokers",
        |now| {
            let live = now.image.live_brokers().count();
            count(now.image.brokers().count().saturating_sub(live))
        },
    ),
    (
        "kafka_controller_controllerstats_uncleanleaderelections",
        "Number of unclean leader elections",
        |now| Counter(now.unclean_elections),
    ),
    (
        "kafka_server_raftmetrics_current_epoch",
        "Current Raft term of the metadata quorum",
        |now| gauge(now.status.term),
    ),
    (
        "kafka_server_raftmetrics_high_watermark",
        "Index of the last committed entry",
        |now| gauge(now.status.commit),
    ),
    (
        "kafka_server_raftmetrics_current_leader",
        "Id of the quorum's leader, or -1 without a leader",
        |now| node(now.status.leader),
    ),
];

type PartitionFigure = fn(&PartitionState) -> i64;

/// Metrics of kafka_exporter for each partition. Only the active controller exposes them, so that sums count a
/// partition once.
const PARTITION_METRICS: &[(&str, &str, PartitionFigure)] = &[
    (
        "kafka_topic_partition_leader",
        "Id of the partition's leader, or -1 without a leader",
        |state| state.leader.map_or(-1, |leader| leader.get().into()),
    ),
    (
        "kafka_topic_partition_leader_is_preferred",
        "1 if the preferred replica is the leader, else 0",
        |state| i64::from(state.leader.is_some() && state.leader == state.preferred_leader()),
    ),
    ("kafka_topic_partition_replicas", "Number of replicas", |state| {
        members(&state.replicas)
    }),
    (
        "kafka_topic_partition_in_sync_replica",
        "Number of in-sync replicas",
        |state| members(&state.isr),
    ),
    (
        "kafka_topic_partition_under_replicated_partition",
        "1 if the partition is under-replicated, else 0",
        |state| i64::from(state.isr.len() < state.replicas.len()),
    ),
];

pub(super) fn write_cluster(now: &ClusterNow, out: &mut SeriesWriter<'_>) -> fmt::Result {
    out.rows(CLUSTER_METRICS, now)?;
    if !now.is_active() {
        return Ok(());
    }
    let image = &now.image;
    out.gauge(
        "kafka_brokers",
        "Number of active brokers",
        image.live_brokers().count(),
    )?;
    let brokers = image.live_brokers().map(|broker| {
        let address = [("address", broker.endpoint.as_str())];
        (([("id", broker.id.get())], address), 1)
    });
    out.gauges(
        "kafka_broker_info",
        "Active brokers and their internal addresses",
        brokers,
    )?;
    let topics = image
        .topics()
        .map(|topic| ([("topic", &*topic.name)], topic.partitions.len()));
    out.gauges(
        "kafka_topic_partitions",
        "Number of partitions of a topic",
        topics,
    )?;
    if image.partition_count() > PARTITIONS_MAX {
        return Ok(());
    }
    for (name, help, feed) in PARTITION_METRICS {
        let partitions = image.topics().flat_map(|topic| {
            let states = topic.partitions.iter();
            states.map(move |(index, state)| {
                (([("topic", &*topic.name)], [("partition", *index)]), feed(state))
            })
        });
        out.gauges(name, help, partitions)?;
    }
    Ok(())
}

pub(super) fn write_quorum(
    now: &QuorumNow,
    quorum: &QuorumDescription,
    out: &mut SeriesWriter<'_>,
) -> fmt::Result {
    let (state, leads) = match quorum.status.role {
        RaftRole::Leader => ("leader", true),
        RaftRole::Follower => ("follower", false),
        RaftRole::Candidate => ("candidate", false),
    };
    out.gauges(
        "kafka_server_raftmetrics_current_state",
        "Raft role of the controller",
        [([("current_state", state)], 1)],
    )?;
    let vote = quorum.vote.map_or(-1, |vote| i64::from(vote.get()));
    out.gauge(
        "kafka_server_raftmetrics_current_vote",
        "Id of the candidate that received this controller's vote in the current term, or -1",
        vote,
    )?;
    out.gauge(
        "kafka_server_raftmetrics_log_end_offset",
        "Index of the last log entry",
        quorum.log_end,
    )?;
    let rate_if = |applies: bool| if applies { now.entries_rate } else { 0.0 };
    out.gauge(
        "kafka_server_raftmetrics_append_records_rate",
        "Entries per second that the leader appends",
        rate_if(leads),
    )?;
    out.gauge(
        "kafka_server_raftmetrics_fetch_records_rate",
        "Entries per second that a follower receives",
        rate_if(!leads),
    )?;
    out.gauge(
        "kafka_server_raftmetrics_commit_latency_avg",
        "Average time in milliseconds from the proposal of a metadata batch to its application",
        now.commit_millis,
    )
}

fn members(brokers: &[BrokerId]) -> i64 {
    i64::try_from(brokers.len()).unwrap_or(i64::MAX)
}

fn node(id: Option<NodeId>) -> MetricValue {
    Gauge(id.map_or(-1, |id| id.get().into()))
}

fn count(count: usize) -> MetricValue {
    Gauge(i64::try_from(count).unwrap_or(i64::MAX))
}

fn gauge(value: u64) -> MetricValue {
    Gauge(i64::try_from(value).unwrap_or(i64::MAX))
}
