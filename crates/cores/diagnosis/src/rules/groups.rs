//! Consumer groups that do not keep up, and why.

mod causes;
mod deletions;
mod departures;
mod losses;
mod stalls;

use std::collections::{BTreeMap, BTreeSet};

use strom_proto::v1::PartitionProgress;
use strom_types::quantity;

use self::causes::{add_under_cause, explains_partition};
use self::departures::departures;
pub(super) use self::losses::add_losses;
use self::stalls::{stuck, unassigned};
use super::transactions::{add_blocked_group, is_at_stable_offset};
use crate::facts::{Facts, GroupFacts};
use crate::finding::FindingKind::{self, DeadLetters, HotPartition, Rebalancing, SlowGroup, StoppedGroup};
use crate::finding::Severity::{self, Notice, Warning};
use crate::finding::{Finding, Subject};
use crate::pace::{Pace, lag_of, rates, runs_of, waited_ms};
use crate::text::{duration, last_argument, listed, rate, sentence};

/// In the last 30 s. Most of them must not be explained by a change of the number of members.
const REBALANCES_MIN: u32 = 5;
/// A partition is hot if it gets this many times as many records as the others do on average.
const HOT_FACTOR: f64 = 3.0;

pub(super) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    // They are collected apart, because only the findings of earlier rules can be their causes.
    let compacted = facts.compacted_dead_letter_topics.iter();
    let mut own = Vec::from_iter(compacted.map(|topic| compacted_dead_letters(topic)));
    // Every group can have a loss, so each searches only its own.
    let mut losses: BTreeMap<String, Vec<Finding>> = BTreeMap::new();
    for loss in findings.extract_if(.., |one| !one.lost_topics.is_empty()) {
        let name = loss.groups.first().cloned().unwrap_or_default();
        losses.entry(name).or_default().push(loss);
    }
    let earlier = findings.len();
    for group in &facts.groups {
        let (pace, of_group) = (group.reading_pace(), own.len());
        let is_blocked = pace != Pace::Stopped && add_blocked_group(facts, group, findings);
        let own_losses = losses.get_mut(&group.progress.group_id).into_iter().flatten();
        let causes = &mut Vec::from_iter(findings.iter_mut().take(earlier).chain(own_losses));
        let (problems, partitions) = reading_problems(facts, group, pace, is_blocked, causes);
        let mut problems = dead_letters(group)
            .into_iter()
            .chain(problems.into_iter().flatten());
        if let Some(mut first) = problems.next() {
            problems.for_each(|effect| first.explain(effect));
            own.extend(add_under_cause(facts, group, &partitions, first, causes));
        }
        own.extend(unassigned(group).and_then(|finding| add_under_cause(facts, group, &[], finding, causes)));
        for finding in own.iter_mut().skip(of_group) {
            // Otherwise its beginning would seem to move with each sample.
            let sampled_ms_ago = group.progress.sampled_ms_ago;
            finding.age_ms = finding.age_ms.map(|age_ms| age_ms.saturating_add(sampled_ms_ago));
        }
    }
    findings.extend(losses.into_values().flatten().chain(own));
}

/// Why the group does not keep up, the cause first, and the partitions that this is about.
fn reading_problems<'a>(
    facts: &Facts,
    group: &'a GroupFacts,
    pace: Pace,
    is_blocked: bool,
    causes: &mut [&mut Finding],
) -> ([Option<Finding>; 2], Vec<&'a PartitionProgress>) {
    match pace {
        Pace::Stopped => ([None, stopped(group)], Vec::new()),
        Pace::Stalled => {
            let mut partitions = group.stuck_partitions();
            partitions.retain(|one| group.progress.lacks_commits || !is_at_stable_offset(facts, one));
            // A partition without a leader must not hide a hang in another one.
            let (explained, others): (Vec<_>, Vec<_>) = partitions
                .into_iter()
                .partition(|one| causes.iter().any(|cause| explains_partition(facts, cause, one)));
            if !others.is_empty()
                && let Some(finding) = stuck(group, &explained)
            {
                // It has a cause, so nothing is left of it.
                add_under_cause(facts, group, &explained, finding, causes);
            }
            let partitions = if others.is_empty() { explained } else { others };
            // The rebalances of a crash loop are only its effect.
            let is_cause = !partitions.is_empty() && !partitions.iter().any(|one| runs_of(one) > 0);
            let rebalancing = rebalancing(group, Warning).filter(|_| is_cause);
            ([rebalancing, stuck(group, &partitions)], partitions)
        }
        Pace::FallsBehind { .. } if !is_blocked => {
            let reading = hot_partition(group).unwrap_or_else(|| slow(group));
            (
                [rebalancing(group, Warning), Some(reading)],
                group.late_partitions(),
            )
        }
        Pace::Unknown | Pace::NoCommits | Pace::Constant => ([rebalancing(group, Notice), None], Vec::new()),
        Pace::FallsBehind { .. } | Pace::KeepsUp | Pace::CatchesUp { .. } => ([None, None], Vec::new()),
    }
}

fn finding(group: &GroupFacts, severity: Severity, kind: FindingKind, cause: String) -> Finding {
    let name = &group.progress.group_id;
    let mut finding = Finding::new(severity, kind, Subject::Group { name: name.clone() }, cause);
    finding.groups.insert(name.clone());
    finding.command(format!("strom group describe {}", last_argument(name)))
}

fn lag(group: &GroupFacts) -> String {
    let topics = BTreeSet::from_iter(
        group
            .partitions()
            .filter(|one| lag_of(one) > 0)
            .map(|one| &one.topic),
    );
    match group.lag() {
        0 => "Records wait in partitions without a committed offset.".to_owned(),
        lag => format!("It is {} behind in {}.", quantity(lag, "record"), listed(topics)),
    }
}

fn longest_wait_ms(group: &GroupFacts) -> u64 {
    group.partitions().map(waited_ms).max().unwrap_or(0)
}

fn dead_letters(group: &GroupFacts) -> Option<Finding> {
    let cause = format!(
        "Share group {} cannot write to its dead-letter topic",
        group.progress.group_id
    );
    let mut finding = finding(group, Warning, DeadLetters, cause)
        .symptom("A partition stops when too many of its records wait.")
        .advice("Create the topic with errors.deadletterqueue.group.enable=true, or correct the group's config. Brokers keep trying.")
        .since(longest_wait_ms(group));
    finding
        .evidence
        .extend(group.dead_letter_failures.iter().map(|failure| sentence(failure)));
    (!finding.evidence.is_empty()).then_some(finding)
}

fn compacted_dead_letters(topic: &str) -> Finding {
    let subject = Subject::Topic {
        name: topic.to_owned(),
    };
    Finding::new(Warning, DeadLetters, subject, format!("Dead-letter topic {topic} is compacted"))
        .symptom("It keeps only the last letter of each key, and refuses letters without a key.")
        .advice("Set its cleanup.policy to delete, together with a retention.ms that keeps the letters that you need.")
}

/// A notice if the group is not known to suffer from it.
fn rebalancing(group: &GroupFacts, severity: Severity) -> Option<Finding> {
    let (name, rebalances) = (&group.progress.group_id, group.progress.rebalances);
    let mut finding = finding(group, severity, Rebalancing, format!("Group {name} rebalances constantly"))
    .evidence(format!(
        "It has rebalanced at least {rebalances} times in 30 s, and has {}.",
        quantity(group.progress.members, "member")
    ))
    .symptom("Its consumers pause during each rebalance.")
    .advice(
        "Unless a deployment is replacing its consumers, find the one that keeps joining and leaving. It may crash, or exceed max.poll.interval.ms.",
    )
    .since(group.progress.rebalancing_ms);
    finding
        .evidence
        .extend(departures(group, group.progress.rebalancing_ms));
    (rebalances >= REBALANCES_MIN && rebalances > 2 * group.progress.member_change).then_some(finding)
}

/// A job that has finished with a topic is no problem.
fn stopped(group: &GroupFacts) -> Option<Finding> {
    let (name, (written, _)) = (&group.progress.group_id, rates(group.partitions()));
    let (age_ms, since) = match (group.progress.empty_ms, group.progress.last_commit_ms_ago) {
        (Some(ms), _) => (ms, format!("Its last member left {} ago.", duration(ms))),
        // A consumer that is stuck may keep committing the same offset.
        (None, Some(ms)) => (
            ms.max(longest_wait_ms(group)),
            format!("It has no members, and its last commit was {} ago.", duration(ms)),
        ),
        (None, None) => (
            longest_wait_ms(group),
            "It has no members, and commits no offsets.".to_owned(),
        ),
    };
    let mut finding = finding(group, Notice, StoppedGroup, format!("Group {name} has no consumers, and its lag grows"))
        .evidence(since)
        .symptom(format!("{} Records are written at {}.", lag(group), rate(written)))
        .advice("Start its consumers. They continue at the committed offsets. Delete the group if it is no longer used.");
    finding.evidence.extend(departures(group, age_ms).take(1));
    (written > 0.0 && group.lag() > 0).then(|| finding.since(age_ms))
}

fn hot_partition(group: &GroupFacts) -> Option<Finding> {
    let late = group.late_partitions();
    let hot = late
        .into_iter()
        .max_by(|a, b| a.write_rate.total_cmp(&b.write_rate))?;
    let all = group.progress.partitions.iter();
    let others =
        Vec::from_iter(all.filter(|other| other.topic == hot.topic && other.partition != hot.partition));
    let usual = rates(others.iter().copied()).0 / others.len() as f64;
    let (name, PartitionProgress { topic, partition, .. }) = (&group.progress.group_id, hot);
    let mut finding = finding(group, Warning, HotPartition, format!("Partition {partition} of {topic} gets far more records than the others"))
        .evidence(format!("It gets {}, and the others get {} each. Many records probably have the same hot key.", rate(hot.write_rate), rate(usual)))
        .symptom(format!("Group {name} reads it at {}, and falls behind. {}", rate(hot.read_rate), lag(group)))
        .advice("Find the key, and spread its records. More consumers do not help, because only one reads a partition.")
        .command(format!("strom consume --partition {partition} --from=-20 -n 20 --json {}", last_argument(topic)));
    finding.age_ms = Some(hot.delay_ms);
    finding.subject = Subject::Topic { name: topic.clone() };
    (!others.is_empty() && !group.progress.is_share_group && hot.write_rate > usual * HOT_FACTOR)
        .then_some(finding)
}

fn slow(group: &GroupFacts) -> Finding {
    let (name, (written, read)) = (&group.progress.group_id, rates(group.partitions()));
    let delays = group
        .late_partitions()
        .into_iter()
        .map(|partition| partition.delay_ms);
    finding(
        group,
        Warning,
        SlowGroup,
        format!("Group {name} reads more slowly than records are written"),
    )
    .evidence(format!(
        "Records are written at {}, and read at {}.",
        rate(written),
        rate(read)
    ))
    .symptom(lag(group))
    .advice(advice_for_slow_group(group))
    .since(delays.max().unwrap_or(0))
}

/// Assignors may spread each topic by itself, so more members are only sure to get work in the largest topic.
fn advice_for_slow_group(group: &GroupFacts) -> String {
    let (mut by_topic, mut by_owner) = (BTreeMap::new(), BTreeMap::new());
    for partition in group.partitions() {
        *by_topic.entry(&partition.topic).or_insert(0u32) += 1;
        *by_owner.entry(group.owner(partition)).or_insert(0u32) += 1;
    }
    let (members, partitions) = (group.progress.members, by_topic.into_values().max().unwrap_or(0));
    let shares_consumer = |one: &&PartitionProgress| by_owner.get(&group.owner(one)) > Some(&1);
    let has_room = members < partitions && group.late_partitions().iter().any(shares_consumer);
    let size = format!(
        "It has {} for {}.",
        quantity(members, "member"),
        quantity(partitions, "partition")
    );
    match members {
        0 => "Make the consumers faster. They choose their partitions themselves, so the group cannot spread the work.".to_owned(),
        _ if has_room || group.progress.is_share_group => format!("Add consumers, or make them faster. {size}"),
        _ => format!("Make the consumers faster, or add partitions. More consumers alone do not help. {size}"),
    }
}
