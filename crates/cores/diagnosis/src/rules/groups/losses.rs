//! Records that were deleted or compacted before a group read them: while it is still behind them, and after it has moved on.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use strom_proto::v1::cluster_event::Kind;
use strom_proto::v1::{CompactionLag, GroupProgress, PartitionProgress};
use strom_types::{TopicPartition, quantity};

use super::deletions::{events_before, with_deleters};
use super::finding;
use crate::facts::{Facts, GroupFacts};
use crate::finding::Finding;
use crate::finding::FindingKind::{CompactedRecords, ExpiredRecords, SkippedRecords};
use crate::finding::Severity::Warning;
use crate::pace::{key_of, lag_of, waited_ms};
use crate::text::{duration, last_argument, listed};

/// An event also stands for those that follow it within a minute. The group is only noticed to be behind some time later.
const EVENT_MS_MAX: u64 = 75_000;
/// A group that was behind this recently is likely to be so again.
const RECENT_LAG_MS_MAX: u64 = 30_000;

/// Call this before the rules for clients and groups, whose problems can be symptoms of a loss.
pub(in crate::rules) fn add_losses(facts: &Facts, findings: &mut Vec<Finding>) {
    for group in &facts.groups {
        let (mut expired, mut skipped) = (expired(facts, group), skipped(facts, group));
        // A group that keeps skipping records is behind the log start between two skips.
        if let Some(skipped) = skipped.as_mut().filter(|skipped| !skipped.is_event) {
            let is_same = |one: &mut Finding| {
                one.lost_topics
                    .keys()
                    .all(|topic| skipped.lost_topics.contains_key(topic))
            };
            if let Some(same) = expired.take_if(is_same) {
                skipped.lost_topics.extend(same.lost_topics);
            }
        }
        findings.extend([expired, skipped, compacted(facts, group)].into_iter().flatten());
    }
}

fn expired(facts: &Facts, group: &GroupFacts) -> Option<Finding> {
    let missed = |partition: &PartitionProgress| {
        let key = key_of(partition);
        let records = facts
            .start_offsets
            .get(&key)?
            .saturating_sub(partition.committed?);
        // A last marker of a transaction may be all that was not read.
        (records > 0 && lag_of(partition) != 1).then_some((key, records))
    };
    // A share group skips deleted records by itself.
    let partitions = group.partitions().filter(|_| !group.progress.is_share_group);
    let (keys, records): (Vec<_>, Vec<_>) = partitions.filter_map(missed).unzip();
    let uncommitted = lost_before_first_commit(group);
    if keys.is_empty() && uncommitted.is_empty() {
        return None;
    }
    let cause = format!(
        "Records were deleted before group {} read them",
        group.progress.group_id
    );
    let all = group.partitions().chain(uncommitted.iter().copied());
    let age_ms = all.filter_map(|one| one.expired_ms).max();
    let uncommitted = Vec::from_iter(uncommitted.into_iter().map(key_of));
    let mut finding = finding(group, Warning, ExpiredRecords, cause)
        .since(age_ms.map(|age_ms| age_ms.saturating_add(group.progress.sampled_ms_ago)));
    if let Some(records) = records.into_iter().reduce(i64::saturating_add) {
        let (keys, records) = (listed(&keys), quantity(records, "record"));
        finding.evidence.push(format!(
            "The logs of {keys} start {records} after its committed offsets."
        ));
    }
    if !uncommitted.is_empty() {
        let keys = listed(&uncommitted);
        finding.evidence.push(format!(
            "It has no committed offset in {keys}, and new records there are already gone."
        ));
    }
    let losses = Vec::from_iter(keys.into_iter().chain(uncommitted).map(|key| (key, 0)));
    let mut finding = with_deleters(facts, finding, &losses);
    finding.advice += " Delete the group if it is no longer used.";
    Some(finding)
}

/// Does not depend on the partitions' owners, which are unknown during a rebalance.
fn lost_before_first_commit(group: &GroupFacts) -> Vec<&PartitionProgress> {
    let limit_ms = group.stall_limit_ms();
    let is_lost = |one: &&PartitionProgress| {
        one.committed.is_none() && one.expired_ms.is_some() && waited_ms(one) >= limit_ms
    };
    let partitions = group.progress.partitions.iter();
    partitions
        .filter(|_| !group.progress.is_share_group)
        .filter(is_lost)
        .collect()
}

/// The number of records, and the age of the last skip, by topic and partition.
type Skips<'a> = BTreeMap<(&'a str, i32), (u64, u64)>;

/// Events also have the skips that earlier coordinators have seen. But their number is limited, and they need Describe on
/// the cluster.
fn skips<'a>(facts: &'a Facts, group: &'a GroupProgress) -> Skips<'a> {
    let mut skips = Skips::new();
    let events = facts.nodes.events.iter();
    for event in events.filter(|event| event.kind() == Kind::SkippedRecords && event.group == group.group_id)
    {
        for (partition, added) in &event.partitions {
            let (records, ms_ago) = skips.entry((&event.topic, *partition)).or_insert((0, u64::MAX));
            (*records, *ms_ago) = (records.saturating_add(*added), event.ms_ago.min(*ms_ago));
        }
    }
    for skip in &group.skips {
        let (records, ms_ago) = skips.entry((&skip.topic, skip.partition)).or_default();
        *records = skip.records.unsigned_abs().max(*records);
        *ms_ago = skip.last_ms_ago.saturating_add(group.sampled_ms_ago);
    }
    skips
}

fn skipped(facts: &Facts, group: &GroupFacts) -> Option<Finding> {
    let mut skips = Vec::from_iter(skips(facts, &group.progress));
    skips.sort_by_key(|(_, (records, ms_ago))| (*ms_ago, Reverse(*records)));
    let ((topic, _), (_, age_ms)) = skips.first()?;
    let records = skips
        .iter()
        .map(|(_, (records, _))| *records)
        .fold(0, u64::saturating_add);
    let places = skips.iter().map(|((topic, partition), (records, ms_ago))| {
        format!("{records} in {topic}-{partition} ({} ago)", duration(*ms_ago))
    });
    let cause = format!(
        "Group {} has skipped records that were deleted before it read them",
        group.progress.group_id
    );
    let finding = finding(group, Warning, SkippedRecords, cause)
        .evidence(format!("Its commits have jumped over up to {}: {}.", quantity(records, "record"), listed(places)))
        .symptom("Its consumers did not get these records. With auto.offset.reset=latest, they have also skipped those that still exist.")
        .command(format!("strom trash list {}", last_argument(topic)));
    let losses = skips
        .iter()
        .map(|((topic, partition), (_, ms_ago))| (TopicPartition::new(topic, *partition), *ms_ago));
    let mut finding = with_deleters(facts, finding, &Vec::from_iter(losses));
    finding.advice += " If the group needs the lost records, look for them in the trash or in a backup.";
    let repeating_ms = group
        .progress
        .skips
        .iter()
        .filter_map(|skip| skip.repeating_ms)
        .max();
    let age_ms = repeating_ms.map_or(*age_ms, |ms| ms.saturating_add(group.progress.sampled_ms_ago));
    Some(finding.event(repeating_ms.is_none()).since(age_ms))
}

/// Nobody knows which records compaction has removed, only that it did so while the group was behind.
fn compacted(facts: &Facts, group: &GroupFacts) -> Option<Finding> {
    let ago = |ms: u64| ms.saturating_add(group.progress.sampled_ms_ago);
    let key = |lag: &CompactionLag| TopicPartition::new(&lag.topic, lag.partition);
    let was_compacted = |lag: &&CompactionLag| {
        events_before(facts, &[Kind::CompactedRecords], &key(lag), ago(lag.last_ms_ago))
            .any(|event| event.ms_ago <= ago(lag.first_ms_ago).saturating_add(EVENT_MS_MAX))
    };
    let lags = Vec::from_iter(group.progress.compaction_lags.iter().filter(was_compacted));
    let latest = lags.iter().min_by_key(|lag| lag.last_ms_ago)?;
    let topics = BTreeMap::from_iter(lags.iter().map(|lag| (lag.topic.clone(), ago(lag.last_ms_ago))));
    let cause = format!(
        "Group {} may have missed records, because the cleanup.policy of {} was changed to compact",
        group.progress.group_id,
        listed(topics.keys())
    );
    let records = lags.iter().map(|lag| lag.records).fold(0, i64::saturating_add);
    let is_present = lags
        .iter()
        .any(|lag| lag.is_compacted && lag.last_ms_ago <= RECENT_LAG_MS_MAX);
    let mut finding = finding(group, Warning, CompactedRecords, cause)
        .evidence(format!(
            "Since the change {} ago, compaction has removed records of {} while the group was up to {} behind.",
            duration(ago(latest.changed_ms_ago)),
            listed(lags.iter().map(|lag| key(lag))),
            quantity(records, "record")
        ))
        .symptom("Its consumers get only the last record of each key, and no error.")
        .advice(
            "If the group needs every record, set min.compaction.lag.ms above its delay, or restore the former cleanup.policy. \
             Check retention.ms and retention.bytes first, because the policy delete applies them at once. Look for the \
             removed records in a backup.",
        )
        .command(format!("strom topic describe {}", last_argument(&latest.topic)))
        .event(!is_present)
        .since(ago(latest.first_ms_ago));
    finding.lost_topics = topics;
    Some(finding)
}
