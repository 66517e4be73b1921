//! The facts about consumer groups. Only groups that do not keep up cost further requests.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, stream};
use strom_config::CleanupPolicy;
use strom_diagnosis::{Facts, GroupFacts, Owner};
use strom_history::{GroupHistory, GroupSample, PartitionSample};
use strom_kafka_client::admin::groups::streams::STREAMS;
use strom_kafka_client::admin::groups::{GroupView, ListedGroup, SHARE, describe_group};
use strom_kafka_client::admin::share_groups::share_progress;
use strom_kafka_client::consume::offsets::{EARLIEST, LATEST, OffsetSpecs, Offsets};
use strom_kafka_client::{Client, KafkaError, TopicPartition, TopicView};
use strom_proto::v1::{GroupProgress, HealthReport, PartitionProgress};
use strom_types::{GROUP_METADATA_TOPIC, Mono, TRANSACTION_STATE_TOPIC, quantity};

use super::or_gap;
use crate::groups::offsets::fetch_offsets;

/// Each group needs a few requests.
const DESCRIBED_MAX: usize = 200;
const CONCURRENT_REQUESTS: usize = 16;
const STREAMS_COMMIT_INTERVAL_MS: u64 = 30_000;
const CONNECT_COMMIT_INTERVAL_MS: u64 = 60_000;

#[derive(Default)]
pub(super) struct ConsumerFacts {
    groups: Vec<GroupFacts>,
    compacted_dead_letter_topics: Vec<String>,
    start_offsets: Offsets,
    stable_offsets: Offsets,
    gaps: Vec<String>,
}

impl ConsumerFacts {
    pub(super) fn add_to(self, facts: &mut Facts) {
        facts.groups = self.groups;
        facts.compacted_dead_letter_topics = self.compacted_dead_letter_topics;
        facts.start_offsets = self.start_offsets;
        facts.stable_offsets = self.stable_offsets;
        facts.gaps.extend(self.gaps);
    }
}

/// The gaps for the groups that the report lacks.
pub(super) fn missing_groups(report: &HealthReport) -> Vec<String> {
    let silent = report.silent_brokers.iter();
    let mut gaps =
        Vec::from_iter(silent.map(|id| format!("broker {id} did not report the progress of its groups")));
    if report.unsampled_groups > 0 {
        let groups = quantity(report.unsampled_groups, "group");
        gaps.push(format!(
            "the progress of {groups} is unknown, because a broker's groups read too many partitions"
        ));
    }
    gaps
}

/// For servers that do not measure the progress. They do not list the number of members or the epoch either.
pub(super) async fn sample(
    client: &Client,
    groups: Vec<ListedGroup>,
    topics: &[TopicView],
    history: &mut GroupHistory,
    now: Mono,
) -> Result<Vec<GroupProgress>, KafkaError> {
    let groups = fetch_offsets(client, groups.into_iter()).await;
    let committed = groups
        .values()
        .flat_map(|group| group.committed.iter().flat_map(BTreeMap::keys));
    let read = with_leaders(topics, committed.cloned().collect(), LATEST);
    let ends = client.list_offsets(&read, false).await?;
    let known = groups.into_iter().filter(|(_, group)| group.committed.is_some());
    let samples = known.map(|(id, group)| {
        let partitions = group.committed.into_iter().flatten().map(|(key, committed)| {
            let end = ends.get(&key).copied();
            PartitionSample::new(key, Some(committed), end)
        });
        GroupSample {
            id: id.into(),
            is_share_group: group.group.group_type() == SHARE,
            members: u32::from(group.group.has_members().unwrap_or(true)),
            partitions: partitions.collect(),
            ..GroupSample::default()
        }
    });
    history.record(now, samples.collect());
    Ok(history.progress().collect())
}

/// Adds the members, the start offsets and the last stable offsets.
pub(super) async fn complete(
    client: &Client,
    topics: &[TopicView],
    progress: Result<Vec<GroupProgress>, KafkaError>,
) -> ConsumerFacts {
    let mut gaps = Vec::new();
    let (mut described, mut groups) = (Vec::new(), Vec::new());
    let mut lagging = BTreeSet::new();
    for progress in or_gap(progress, &mut gaps) {
        let group = GroupFacts {
            progress,
            ..GroupFacts::default()
        };
        let has_members = group.progress.members > 0 || group.progress.is_share_group;
        if group.needs_details() {
            let waiting = group.progress.partitions.iter().filter(|one| one.stalled_ms > 0);
            let behind = group
                .progress
                .partitions
                .iter()
                .filter(|one| one.committed.is_some() && one.committed < one.end);
            lagging.extend(waiting.chain(behind).map(key_of));
        }
        match has_members && group.needs_details() {
            true => described.push(group.progress),
            false => groups.push(group),
        }
    }
    if described.len() > DESCRIBED_MAX {
        gaps.push(format!(
            "only {DESCRIBED_MAX} of {} groups with lag were checked",
            described.len()
        ));
        described.truncate(DESCRIBED_MAX);
    }
    let described = stream::iter(described).map(|progress| describe(client, progress));
    let (earliest, latest) = (
        with_leaders(topics, lagging.clone(), EARLIEST),
        with_leaders(topics, lagging, LATEST),
    );
    let (described, starts, stables) = tokio::join!(
        described.buffered(CONCURRENT_REQUESTS).collect::<Vec<_>>(),
        client.list_offsets(&earliest, false),
        client.list_offsets(&latest, true),
    );
    groups.extend(
        described
            .into_iter()
            .filter_map(|group| or_gap(group.map(Some), &mut gaps)),
    );
    let lacks_markers = lacks_transactions(topics);
    groups
        .iter_mut()
        .for_each(|group| group.lacks_markers = lacks_markers);
    let start_offsets = or_gap(starts, &mut gaps);
    confirm_losses(client, &mut groups, &start_offsets).await;
    let compacted = compacted_dead_letter_topics(client, topics, &groups).await;
    ConsumerFacts {
        groups,
        compacted_dead_letter_topics: or_gap(compacted, &mut gaps),
        start_offsets,
        stable_offsets: or_gap(stables, &mut gaps),
        gaps,
    }
}

/// A user that sees one internal topic is assumed to see the other one, too.
fn lacks_transactions(topics: &[TopicView]) -> bool {
    let exists = |name: &str| topics.iter().any(|topic| topic.name == name);
    exists(GROUP_METADATA_TOPIC) && !exists(TRANSACTION_STATE_TOPIC)
}

async fn compacted_dead_letter_topics(
    client: &Client,
    topics: &[TopicView],
    groups: &[GroupFacts],
) -> Result<Vec<String>, KafkaError> {
    if !groups.iter().any(|group| group.progress.is_share_group) {
        return Ok(Vec::new());
    }
    let names = Vec::from_iter(topics.iter().map(|topic| topic.name.clone()));
    let mut enabled = client
        .topics_config(&names, "errors.deadletterqueue.group.enable")
        .await?;
    enabled.retain(|_, value| value.trim().eq_ignore_ascii_case("true"));
    let names = Vec::from_iter(enabled.into_keys());
    let mut policies = client.topics_config(&names, "cleanup.policy").await?;
    policies.retain(|_, policy| CleanupPolicy::parse(policy).compact);
    Ok(policies.into_keys().collect())
}

fn key_of(partition: &PartitionProgress) -> TopicPartition {
    TopicPartition::new(&partition.topic, partition.partition)
}

/// The committed offsets are older than the start offsets, and Kafka Streams deletes records right after a commit.
async fn confirm_losses(client: &Client, groups: &mut [GroupFacts], starts: &Offsets) {
    let is_lost = |one: &PartitionProgress| {
        one.committed.is_some() && one.committed < starts.get(&key_of(one)).copied()
    };
    let running = groups
        .iter_mut()
        .map(|group| &mut group.progress)
        .filter(|group| group.members > 0 && !group.is_share_group);
    for group in running.filter(|group| group.partitions.iter().any(is_lost)) {
        let committed = client.committed(&group.group_id).await.unwrap_or_default();
        for partition in group.partitions.iter_mut().filter(|partition| is_lost(partition)) {
            partition.committed = committed.get(&key_of(partition)).copied();
            partition.expired_ms = partition.committed.and(partition.expired_ms);
        }
    }
}

pub(super) fn with_leaders(
    topics: &[TopicView],
    keys: BTreeSet<TopicPartition>,
    timestamp: i64,
) -> OffsetSpecs {
    let by_name = BTreeMap::from_iter(topics.iter().map(|topic| (topic.name.as_str(), topic)));
    let has_leader = |key: &TopicPartition| {
        let partition = by_name
            .get(&*key.topic)
            .and_then(|topic| topic.partitions.get(&key.partition));
        partition.is_some_and(|partition| partition.leader >= 0)
    };
    keys.into_iter()
        .filter(has_leader)
        .map(|key| (key, timestamp))
        .collect()
}

async fn describe(client: &Client, mut progress: GroupProgress) -> Result<GroupFacts, KafkaError> {
    let group = describe_group(client, &progress.group_id).await?;
    progress.members = u32::try_from(group.members.len()).unwrap_or(u32::MAX);
    let shares = match progress.is_share_group {
        true => share_progress(client, &progress.group_id).await?,
        false => BTreeMap::new(),
    };
    Ok(GroupFacts {
        is_rebalancing: !group.is_idle() && group.state != "Stable",
        default_commit_interval_ms: match group.assignor.as_str() {
            assignor if assignor == "stream" || group.kind == STREAMS => STREAMS_COMMIT_INTERVAL_MS,
            _ if group.group.starts_with("connect-") => CONNECT_COMMIT_INTERVAL_MS,
            _ => 0,
        },
        owners: (group.is_assigned() && !progress.is_share_group).then(|| owners(&group)),
        dead_letter_failures: shares
            .into_values()
            .filter_map(|share| share.dead_letter_failure)
            .collect(),
        progress,
        ..GroupFacts::default()
    })
}

fn owners(group: &GroupView) -> BTreeMap<TopicPartition, Owner> {
    let owners = group.members.iter().flat_map(|member| {
        let owner = Owner {
            member_id: member.id.clone(),
            client_id: member.client_id.clone(),
            host: member.host.clone(),
        };
        member
            .assignment
            .iter()
            .map(move |key| (key.clone(), owner.clone()))
    });
    owners.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsampled_groups_are_a_gap() {
        let mut report = HealthReport::default();
        assert!(missing_groups(&report).is_empty());
        report.unsampled_groups = 2;
        assert!(missing_groups(&report)[0].starts_with("the progress of 2 groups is unknown"));
    }
}
