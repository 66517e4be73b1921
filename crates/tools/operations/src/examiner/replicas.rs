//! The facts about controllers, brokers and partitions.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use strom_diagnosis::{BrokerFacts, DirectoryFacts, Facts, PartitionFacts, Placement, QuorumFacts};
use strom_kafka_client::admin::configs::Resource;
use strom_kafka_client::{Client, KafkaError, TopicPartition, TopicView};
use strom_kafka_codec::messages::DescribeClusterResponse;
use strom_kafka_codec::messages::describe_log_dirs_response::DescribeLogDirsResult;
use strom_kafka_codec::messages::describe_quorum_response::PartitionData as QuorumState;
use strom_proto::v1::HealthReport;
use strom_types::WallMs;

use super::or_gap;
use crate::brokers::{LogDirs, active_brokers};
use crate::health::{ClusterHealth, ClusterSnapshot, silent_voters};

type Directories = Vec<(i32, Result<Vec<DirectoryFacts>, KafkaError>)>;

const RESERVE: &str = "strom.disk.reserve.bytes";
/// The default reserve is at most this share of a disk.
const DEFAULT_RESERVE_DIVISOR: u64 = 10;
/// The reserve is only fetched for a disk with less than this share free.
const TIGHT_DIVISOR: u64 = 5;

/// A request without an answer means a lost quorum only if the server has answered another one at the same time.
pub(super) fn quorum(
    answer: &Result<QuorumState, KafkaError>,
    report: &Result<Option<HealthReport>, KafkaError>,
    gaps: &mut Vec<String>,
) -> QuorumFacts {
    let reaches_no_controller = report
        .as_ref()
        .is_ok_and(|report| report.iter().all(|report| report.nodes.is_none()));
    if answer.is_ok() && matches!(report, Ok(Some(report)) if report.nodes.is_none()) {
        gaps.push("the active controller did not report the status of the nodes in time".to_owned());
    }
    let no_leader = |error| {
        let gateway = report.iter().flatten().find_map(|report| report.gateway.clone());
        let gateway = Box::new(gateway.unwrap_or_default());
        QuorumFacts::NoLeader { error, gateway }
    };
    match answer {
        Ok(state) if state.leader_id >= 0 => QuorumFacts::Active {
            voters: state.current_voters.len(),
            silent: silent_voters(state)
                .into_iter()
                .map(|id| (id, silent_ms(state, id)))
                .collect(),
        },
        Ok(_) => no_leader("the quorum has no leader".to_owned()),
        Err(error) if error.is_denied() || matches!(error, KafkaError::Unsupported { .. }) => {
            QuorumFacts::Unknown
        }
        Err(error) if reaches_no_controller => no_leader(error.to_string()),
        Err(error) => {
            gaps.push(error.to_string());
            QuorumFacts::Unknown
        }
    }
}

/// By the leader's clock.
fn silent_ms(state: &QuorumState, id: i32) -> Option<u64> {
    let now = state
        .current_voters
        .iter()
        .map(|voter| voter.last_fetch_timestamp)
        .max()?;
    let voter = state.current_voters.iter().find(|voter| voter.replica_id == id)?;
    let heard = Some(voter.last_fetch_timestamp).filter(|heard| *heard > 0)?;
    u64::try_from(now - heard).ok()
}

/// How far the clock of the controller that has described the nodes is ahead at least, or behind if negative.
pub(super) fn controller_ahead_ms(report: &HealthReport, asked: WallMs, answered: WallMs) -> Option<i64> {
    let time_ms = report.nodes.as_ref()?.time_ms?;
    Some(time_ms.saturating_sub(time_ms.max(asked.0).min(answered.0)))
}

/// The leader, and how far its clock is ahead. Without `reported_ms`, that follows from the fetches that arrive several
/// times a second. Kafka's leader stamps them itself, while in Strom 0.4 the gateway does.
pub(super) fn leader_clock(
    state: &QuorumState,
    answered: WallMs,
    reported_ms: Option<i64>,
) -> Option<(i32, i64)> {
    let members = state.current_voters.iter().chain(&state.observers);
    let newest = members.map(|member| member.last_fetch_timestamp).max()?;
    let ahead_ms = reported_ms.unwrap_or_else(|| newest.saturating_sub(answered.0));
    (state.leader_id >= 0 && newest > 0).then_some((state.leader_id, ahead_ms))
}

/// Of the brokers that have answered.
pub(super) fn described_directories(log_dirs: &LogDirs) -> Directories {
    let answered = log_dirs
        .iter()
        .filter_map(|(id, dirs)| Some((*id, dirs.as_ref().ok()?)));
    answered
        .map(|(id, dirs)| (id, Ok(dirs.iter().map(directory).collect())))
        .collect()
}

pub(super) async fn directories(client: &Client, brokers: &[i32]) -> Directories {
    join_all(
        brokers
            .iter()
            .map(|&id| async move { (id, directories_of(client, id).await) }),
    )
    .await
}

fn directory(dir: &DescribeLogDirsResult) -> DirectoryFacts {
    DirectoryFacts {
        path: dir.log_dir.to_string(),
        error: KafkaError::from_code("it is offline", dir.error_code, None).map(|error| error.to_string()),
        space: u64::try_from(dir.usable_bytes)
            .ok()
            .zip(u64::try_from(dir.total_bytes).ok()),
        reserve: 0,
        is_cordoned: dir.is_cordoned,
    }
}

async fn directories_of(client: &Client, broker: i32) -> Result<Vec<DirectoryFacts>, KafkaError> {
    // The empty list asks for the directories without their replicas.
    let described = client.log_dirs_with(broker, Some(Vec::new())).await?;
    let mut dirs = Vec::from_iter(described.iter().map(directory));
    if dirs
        .iter()
        .filter_map(|dir| dir.space)
        .any(|(free, total)| free < total / TIGHT_DIVISOR)
    {
        let configs = client
            .describe_configs(&Resource::broker(broker))
            .await
            .unwrap_or_default();
        let reserve = configs.into_iter().find(|entry| entry.key == RESERVE);
        let divisor = if reserve.as_ref().is_some_and(|entry| entry.is_default) {
            DEFAULT_RESERVE_DIVISOR
        } else {
            1
        };
        let reserve = reserve.and_then(|entry| entry.value?.parse().ok()).unwrap_or(0);
        for dir in &mut dirs {
            dir.reserve = dir.space.map_or(0, |(_, total)| (total / divisor).min(reserve));
        }
    }
    Ok(dirs)
}

/// Adds the facts about brokers and partitions, and returns their numbers.
pub(super) fn add(
    snapshot: &ClusterSnapshot<'_>,
    directories: Directories,
    facts: &mut Facts,
) -> ClusterHealth {
    let health = ClusterHealth::count(snapshot);
    let up = active_brokers(snapshot.cluster);
    let states = up
        .iter()
        .map(|id| (*id, true))
        .chain(health.brokers_down.iter().map(|id| (*id, false)));
    facts.brokers = states
        .map(|(id, is_up)| {
            (
                id,
                BrokerFacts {
                    is_up,
                    directories: Vec::new(),
                },
            )
        })
        .collect();
    for (id, dirs) in directories {
        facts.brokers.entry(id).or_default().directories = or_gap(dirs, &mut facts.gaps);
    }
    facts.unconfirmed = match snapshot.quorum {
        _ if health.brokers == 0 => Some("the cluster has no brokers".to_owned()),
        Err(error) if health.controller.is_none() => {
            Some(format!("the active controller is unknown: {error}"))
        }
        _ => None,
    };
    facts.racks = racks(snapshot.cluster);
    facts.placement = snapshot.topics.iter().map(placement).collect();
    facts.partitions = partitions(snapshot, &up, &health.unhealthy.under_min_isr);
    let min_isr = snapshot.min_isr.iter();
    facts.min_isr = min_isr
        .filter_map(|(topic, value)| Some((topic.clone(), value.parse().ok()?)))
        .collect();
    facts.moves = snapshot.new_replicas.0.clone();
    health
}

fn racks(cluster: &DescribeClusterResponse) -> BTreeMap<i32, String> {
    let brokers = cluster.brokers.iter();
    brokers
        .filter_map(|broker| Some((broker.broker_id, broker.rack.as_ref()?.to_string())))
        .collect()
}

fn placement(topic: &TopicView) -> (String, BTreeMap<i32, Placement>) {
    let partitions = topic.partitions.iter().map(|(&index, partition)| {
        let placement = Placement {
            leader: (partition.leader >= 0).then_some(partition.leader),
            replicas: partition.replicas.clone(),
        };
        (index, placement)
    });
    (topic.name.clone(), partitions.collect())
}

fn partitions(
    snapshot: &ClusterSnapshot<'_>,
    up: &[i32],
    under_min_isr: &[String],
) -> BTreeMap<TopicPartition, PartitionFacts> {
    let (under_min_isr, new) = (BTreeSet::from_iter(under_min_isr), snapshot.new_replicas);
    let mut troubled = BTreeMap::new();
    for topic in snapshot.topics {
        for (&index, partition) in &topic.partitions {
            if partition.leader >= 0 && !new.lacks_replica(topic, index) {
                continue;
            }
            let key = TopicPartition::new(&topic.name, index);
            let is_missing =
                |id: &i32| !partition.isr.contains(id) || !up.contains(id) || partition.offline.contains(id);
            let replicas = partition.replicas.iter().copied();
            let facts = PartitionFacts {
                has_leader: partition.leader >= 0,
                is_under_min_isr: under_min_isr.contains(&key.to_string()),
                missing: replicas
                    .filter(|id| is_missing(id) && !new.contains(&topic.name, index, *id))
                    .collect(),
            };
            troubled.insert(key, facts);
        }
    }
    troubled
}

#[cfg(test)]
mod tests {
    use strom_proto::v1::DescribeNodesReply;

    use super::*;

    #[test]
    fn a_slow_answer_does_not_make_the_controllers_clock_wrong() {
        let ahead_ms = |time_ms| {
            let nodes = Some(DescribeNodesReply {
                time_ms,
                ..DescribeNodesReply::default()
            });
            let report = HealthReport {
                nodes,
                ..HealthReport::default()
            };
            controller_ahead_ms(&report, WallMs(10_000), WallMs(18_000))
        };
        let times = [Some(10_000), Some(78_000), Some(1_000), None];
        assert_eq!(times.map(ahead_ms), [Some(0), Some(60_000), Some(-9_000), None]);
    }
}
