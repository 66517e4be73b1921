//! Consumer groups that do not keep up, and why.

use std::collections::BTreeSet;

use strom_proto::v1::PartitionProgress;
use strom_types::quantity;

use super::add_effect;
use super::partitions::explains_replicas;
use super::transactions::{add_blocked_group, is_at_stable_offset};
use crate::facts::{Facts, GroupFacts};
use crate::finding::FindingKind::{
    self, DeadLetters, ExpiredRecords, HangingGateway, HotPartition, MissingAcl, NoQuorum, Rebalancing,
    SlowGroup, StoppedGroup, StuckPartition,
};
use crate::finding::Severity::{self, Notice, Warning};
use crate::finding::{Finding, Subject};
use crate::pace::{Pace, key_of, lag_of, rates};
use crate::text::{duration, last_argument, listed, rate, sentence, verb};

/// In the last 30 s. Most of them must not be explained by a change of the number of members.
const REBALANCES_MIN: u32 = 5;
/// A partition is hot if it gets this many times as many records as the others do on average.
const HOT_FACTOR: f64 = 3.0;
/// A problem of a node explains that of a group if they began within this time.
const COINCIDENCE_MS: u64 = 30_000;
/// Groups recover from the failure of a node within this time.
const RECOVERY_MS: u64 = 120_000;

pub(super) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    let compacted = facts.compacted_dead_letter_topics.iter();
    findings.extend(compacted.map(|topic| compacted_dead_letters(topic)));
    for group in &facts.groups {
        let pace = group.pace();
        let is_blocked = pace != Pace::Stopped && add_blocked_group(facts, group, findings);
        let reading = match pace {
            Pace::Stopped => stopped(group),
            Pace::Stalled => stuck(facts, group),
            _ if is_blocked => None,
            Pace::FallsBehind { .. } => Some(hot_partition(group).unwrap_or_else(|| slow(group))),
            Pace::Unknown | Pace::NoCommits | Pace::KeepsUp | Pace::Constant | Pace::CatchesUp { .. } => None,
        };
        let mut own = [
            dead_letters(group),
            expired(facts, group),
            rebalancing(group),
            reading,
        ]
        .into_iter()
        .flatten();
        if let Some(mut first) = own.next() {
            own.for_each(|effect| first.explain(effect));
            let (is_effect, age_ms) = (![DeadLetters, ExpiredRecords].contains(&first.kind), first.age_ms);
            add_effect(findings, first, |cause| {
                is_effect && disturbs(facts, cause, group, age_ms)
            });
        }
    }
}

/// Whether a problem of the cluster or of a client explains why the group does not read. `age_ms` is how long it has not.
fn disturbs(facts: &Facts, cause: &Finding, group: &GroupFacts, age_ms: Option<u64>) -> bool {
    let is_member = |id: &String| {
        group
            .owners
            .iter()
            .flatten()
            .any(|(_, owner)| owner.client_id == *id)
    };
    let is_refused = cause.kind == MissingAcl
        && matches!(&cause.subject, Subject::Group { name } if *name == group.progress.group_id);
    let holds_up = |consumer: &String| cause.severity == Warning && (is_refused || is_member(consumer));
    if cause.consumer.as_ref().is_some_and(holds_up) {
        return true;
    }
    if group.progress.members == 0 {
        return false;
    }
    let is_node = cause.is_about_brokers() || matches!(cause.subject, Subject::Gateway { .. });
    let coincides = |cause_ms: u64| {
        cause_ms < RECOVERY_MS && age_ms.is_none_or(|own| own.abs_diff(cause_ms) < COINCIDENCE_MS)
    };
    let leaderless = group
        .partitions()
        .filter_map(|one| facts.partitions.get(&key_of(one)).filter(|one| !one.has_leader));
    let is_older = age_ms
        .zip(cause.age_ms)
        .is_some_and(|(own, of_cause)| own.saturating_sub(of_cause) >= COINCIDENCE_MS);
    [NoQuorum, HangingGateway].contains(&cause.kind) && !is_older
        || is_node && cause.age_ms.is_some_and(coincides)
        || leaderless
            .flat_map(|partition| &partition.missing)
            .any(|id| explains_replicas(cause, *id))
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

fn dead_letters(group: &GroupFacts) -> Option<Finding> {
    let cause = format!(
        "Share group {} cannot write to its dead-letter topic",
        group.progress.group_id
    );
    let mut finding = finding(group, Warning, DeadLetters, cause)
        .symptom("A partition stops when too many of its records wait.")
        .advice("Create the topic with errors.deadletterqueue.group.enable=true, or correct the group's config. Brokers keep trying.");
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
    let records = quantity(records.into_iter().reduce(i64::saturating_add)?, "record");
    let cause = format!(
        "Records were deleted before group {} read them",
        group.progress.group_id
    );
    let finding = finding(group, Warning, ExpiredRecords, cause)
        .evidence(format!("The logs of {} start {records} after its committed offsets.", listed(keys)))
        .advice("Raise retention.ms or retention.bytes, or make the group faster. Delete the group if it is no longer used.");
    Some(finding)
}

fn rebalancing(group: &GroupFacts) -> Option<Finding> {
    let (name, rebalances) = (&group.progress.group_id, group.progress.rebalances);
    let finding = finding(
        group,
        Warning,
        Rebalancing,
        format!("Group {name} rebalances constantly"),
    )
    .evidence(format!(
        "It has rebalanced at least {rebalances} times in 30 s, and has {}.",
        quantity(group.progress.members, "member")
    ))
    .symptom("Its consumers pause during each rebalance.")
    .advice(
        "Unless a deployment is replacing its consumers, find the one that keeps joining and leaving. It may crash, or exceed max.poll.interval.ms.",
    );
    (rebalances >= REBALANCES_MIN && rebalances > 2 * group.progress.member_change).then_some(finding)
}

/// A job that has finished with a topic is no problem.
fn stopped(group: &GroupFacts) -> Option<Finding> {
    let (name, (written, _)) = (&group.progress.group_id, rates(group.partitions()));
    let since = group
        .progress
        .empty_ms
        .map(|ms| format!("Its last member left {} ago.", duration(ms)));
    let mut finding = finding(group, Notice, StoppedGroup, format!("Group {name} has no consumers, and its lag grows"))
        .evidence(since.unwrap_or_else(|| "It has no members, and commits no offsets.".to_owned()))
        .symptom(format!("{} Records are written at {}.", lag(group), rate(written)))
        .advice("Start its consumers. They continue at the committed offsets. Delete the group if it is no longer used.");
    finding.age_ms = group.progress.empty_ms;
    (written > 0.0 && group.lag() > 0).then_some(finding)
}

fn stuck(facts: &Facts, group: &GroupFacts) -> Option<Finding> {
    let (name, mut stuck) = (&group.progress.group_id, group.stuck_partitions());
    stuck.retain(|partition| !is_at_stable_offset(facts, partition));
    let first = stuck.iter().max_by_key(|partition| partition.stalled_ms)?;
    let waited = format!(
        "Records have waited for {} without a commit in {}.",
        duration(first.stalled_ms),
        listed(stuck.iter().map(|one| key_of(one)))
    );
    if let Some(finding) = stuck_as_a_whole(group, stuck.len(), first.stalled_ms) {
        return Some(
            finding
                .evidence(waited)
                .symptom(lag(group))
                .since(first.stalled_ms),
        );
    }
    let scope = match stuck.as_slice() {
        [only] => format!("partition {} of {}", only.partition, only.topic),
        several => quantity(several.len(), "partition"),
    };
    let mut finding = finding(
        group,
        Warning,
        StuckPartition,
        format!("Group {name} is stuck in {scope}"),
    )
    .evidence(waited);
    let owners = BTreeSet::from_iter(stuck.iter().filter_map(|partition| group.owner(partition)));
    if !owners.is_empty() {
        let owners = owners
            .iter()
            .map(|owner| format!("{} on {}", owner.client_id, owner.host.trim_start_matches('/')));
        finding.evidence.push(format!(
            "The group has assigned {} to {}.",
            verb(stuck.len(), "it", "them"),
            listed(owners)
        ));
    }
    if let Some(offset) = first.committed {
        let (topic, partition) = (first.topic.clone(), first.partition);
        finding.command = Some(format!(
            "strom consume --partition {partition} --from {offset} -n 1 {}",
            last_argument(&topic)
        ));
        finding.subject = Subject::Record {
            topic,
            partition,
            offset,
        };
    }
    let advice = "Read the consumer's log. It may hang, or fail at the same record again and again.";
    Some(finding.symptom(lag(group)).advice(advice).since(first.stalled_ms))
}

fn stuck_as_a_whole(group: &GroupFacts, partitions: usize, stalled_ms: u64) -> Option<Finding> {
    let name = &group.progress.group_id;
    if group.is_rebalancing {
        let finding = finding(
            group,
            Warning,
            Rebalancing,
            format!("Group {name} does not finish its rebalance"),
        );
        return Some(
            finding.advice("The group waits for a consumer that does not poll. Find it, and restart it."),
        );
    }
    let mut written = group.partitions().filter(|partition| partition.write_rate > 0.0);
    let is_whole = partitions > 1 && written.all(|partition| partition.stalled_ms >= stalled_ms / 2);
    let advice = "Check that they run. A killed consumer stays a member until its session times out. They may also hang, or need long for the records of one poll.";
    is_whole.then(|| {
        finding(
            group,
            Warning,
            StuckPartition,
            format!("The consumers of group {name} have stopped committing"),
        )
        .advice(advice)
    })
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
    let (members, partitions) = (group.progress.members, group.partitions().count());
    let has_room =
        group.progress.is_share_group || usize::try_from(members).is_ok_and(|members| members < partitions);
    let advice = match has_room {
        true => format!(
            "Add consumers, or make them faster. It has {} for {}.",
            quantity(members, "member"),
            quantity(partitions, "partition")
        ),
        false => "Make the consumers faster, or add partitions. Each partition already has its own consumer."
            .to_owned(),
    };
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
    .advice(advice)
    .since(delays.max().unwrap_or(0))
}
