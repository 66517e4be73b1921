//! Whether a finding about the cluster or a client explains why a group does not read.

use strom_proto::v1::PartitionProgress;
use strom_types::{GROUP_METADATA_TOPIC, TopicPartition, coordinator_partition};

use super::stalls::stops_as_a_whole;
use crate::facts::{Facts, GroupFacts};
use crate::finding::FindingKind::{
    BadMachine, BadNetwork, BadZone, BrokenLink, BrokerDown, CompactedRecords, CutOffNode, DeadLetters,
    FailedDirectory, FullDisk, HangingBroker, HangingGateway, NoQuorum, RepeatedError, RestartLoop, SlowDisk,
    SlowLink, SlowNode, StuckPartition, UnassignedPartitions, UnusableLog,
};
use crate::finding::Severity::Notice;
use crate::finding::{Finding, Subject};
use crate::pace::{key_of, waited_ms};
use crate::rules::partitions::explains_replica;

/// A problem of a node explains that of a group if they began within this time.
const COINCIDENCE_MS: u64 = 30_000;

/// Makes `effect` a symptom of its cause, and returns it if there is none. `partitions` are those that it is about.
/// `causes` must not have the losses of other groups.
pub(super) fn add_under_cause(
    facts: &Facts,
    group: &GroupFacts,
    partitions: &[&PartitionProgress],
    effect: Finding,
    causes: &mut [&mut Finding],
) -> Option<Finding> {
    if effect.kind == DeadLetters {
        return Some(effect);
    }
    let age_ms = effect.age_ms.unwrap_or(0);
    // A group that commits in other partitions reaches its coordinator.
    let needs_coordinator = effect.kind != StuckPartition || stops_as_a_whole(group, partitions);
    let coordinator = coordinator_of(facts, group).filter(|_| needs_coordinator);
    let is_in_cluster = |cause: &Finding| {
        disturbs_all(cause, age_ms)
            || coordinator
                .as_ref()
                .is_some_and(|key| holds_up(facts, cause, key, age_ms) || refuses_commits(facts, cause, key))
            || partitions.iter().any(|one| explains_partition(facts, cause, one))
    };
    let is_cause = |cause: &Finding| {
        if !cause.lost_topics.is_empty() {
            return is_part_of_loss(cause, &effect, partitions);
        }
        can_be_cause(cause)
            && !is_unrelated_error(cause, &effect)
            && (is_about_consumers(cause, group, partitions)
                || !partitions.is_empty() && is_in_cluster(cause))
    };
    match causes.iter_mut().find(|cause| is_cause(cause)) {
        Some(cause) => {
            cause.explain(effect);
            None
        }
        None => Some(effect),
    }
}

/// A group that loses records is also stopped, stuck or slow. The loss says nothing about other topics.
fn is_part_of_loss(loss: &Finding, effect: &Finding, partitions: &[&PartitionProgress]) -> bool {
    let lacks_records = loss.kind != CompactedRecords && !loss.is_event;
    lacks_records
        && effect.kind != UnassignedPartitions
        && partitions
            .iter()
            .all(|one| loss.lost_topics.contains_key(&one.topic))
}

fn can_be_cause(finding: &Finding) -> bool {
    finding.severity != Notice && !finding.is_event
}

pub(super) fn explains_partition(facts: &Facts, cause: &Finding, partition: &PartitionProgress) -> bool {
    let age_ms = waited_ms(partition).max(partition.delay_ms);
    can_be_cause(cause) && holds_up(facts, cause, &key_of(partition), age_ms)
}

/// An error may come from a stray consumer, or be the effect of a hang. It must not hide the offset and the consumer of
/// a partition that nobody reads.
fn is_unrelated_error(cause: &Finding, effect: &Finding) -> bool {
    cause.kind == RepeatedError
        && [StuckPartition, UnassignedPartitions].contains(&effect.kind)
        && !(cause.refuses_members && began_together(cause, effect.age_ms.unwrap_or(0)))
}

fn began_together(cause: &Finding, age_ms: u64) -> bool {
    cause
        .age_ms
        .is_some_and(|of_cause| of_cause.abs_diff(age_ms) < COINCIDENCE_MS)
}

/// Whether the group's consumers are refused or throttled. Many applications share a default client id, so the topic
/// must match as well.
fn is_about_consumers(cause: &Finding, group: &GroupFacts, partitions: &[&PartitionProgress]) -> bool {
    let is_affected = |topic: &String| match partitions {
        [] => group.progress.partitions.iter().any(|one| one.topic == *topic),
        _ => partitions.iter().any(|one| one.topic == *topic),
    };
    let is_member = |(id, topic): &(String, Option<String>)| {
        let mut owners = group.owners.iter().flatten();
        topic.as_ref().is_none_or(is_affected) && owners.any(|(_, owner)| owner.client_id == *id)
    };
    matches!(&cause.subject, Subject::Group { name } if *name == group.progress.group_id)
        || cause.consumers.iter().any(is_member)
}

/// Any gateway may serve the group.
fn disturbs_all(cause: &Finding, age_ms: u64) -> bool {
    let is_older = cause
        .age_ms
        .is_some_and(|of_cause| age_ms.saturating_sub(of_cause) >= COINCIDENCE_MS);
    [NoQuorum, HangingGateway].contains(&cause.kind) && !is_older
        || matches!(cause.subject, Subject::Gateway { .. }) && delays_requests(cause, age_ms)
}

/// Whether the finding is about the partition's leader, or is the reason why it has none.
fn holds_up(facts: &Facts, cause: &Finding, key: &TopicPartition, age_ms: u64) -> bool {
    if let Some(leaderless) = facts.partitions.get(key).filter(|one| !one.has_leader) {
        return leaderless
            .missing
            .iter()
            .any(|id| explains_replica(cause, *id, Some(key)));
    }
    let placement = facts
        .placement
        .get(&*key.topic)
        .and_then(|topic| topic.get(&key.partition));
    let leader = placement.and_then(|placement| placement.leader);
    leader.is_some_and(|id| cause.is_about_broker(id))
        && cause.covers(Some(key))
        && delays_requests(cause, age_ms)
}

/// Commits are written with `acks=all`.
fn refuses_commits(facts: &Facts, cause: &Finding, coordinator: &TopicPartition) -> bool {
    let partition = facts
        .partitions
        .get(coordinator)
        .filter(|one| one.is_under_min_isr);
    partition.is_some_and(|one| {
        one.missing
            .iter()
            .any(|id| explains_replica(cause, *id, Some(coordinator)))
    })
}

/// Whether the node's problem is one that clients wait for, and began together with that of the group.
fn delays_requests(cause: &Finding, age_ms: u64) -> bool {
    let can_delay = matches!(
        cause.kind,
        BadNetwork
            | BadZone
            | BadMachine
            | CutOffNode
            | SlowNode
            | BrokenLink
            | SlowLink
            | FailedDirectory
            | UnusableLog
            | RestartLoop
            | HangingBroker
            | BrokerDown
            | FullDisk
            | SlowDisk
    );
    can_delay && began_together(cause, age_ms)
}

/// The partition of `__consumer_offsets` that stores the group.
fn coordinator_of(facts: &Facts, group: &GroupFacts) -> Option<TopicPartition> {
    let partitions = i32::try_from(facts.placement.get(GROUP_METADATA_TOPIC)?.len()).ok()?;
    let partition = coordinator_partition(&group.progress.group_id, partitions);
    Some(TopicPartition::new(GROUP_METADATA_TOPIC, partition))
}
