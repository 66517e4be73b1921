//! Partitions without a leader or with missing replicas. They are symptoms if one of their brokers has a problem.

use std::collections::{BTreeMap, BTreeSet};

use strom_proto::v1::link_problem::State;
use strom_proto::v1::node_problem::Kind;
use strom_types::{TopicPartition, quantity};

use super::catch_up::CatchUp;
use super::restarts::{RESTART_MS_MAX, was_just_stopped};
use crate::facts::{Facts, PartitionFacts};
use crate::finding::FindingKind::{
    NearlyFullDisk, NoLeader, NoQuorum, OutdatedLeader, ReplicasOutOfSync, Restarting, UnreachableAddress,
};
use crate::finding::Severity::{Failure, Notice, Warning};
use crate::finding::{Finding, Subject};
use crate::text::{duration, listed, listed_partitions, quoted, sentence, topic_order, verb};

/// A broker that has started this recently is expected to have replicas that are out of sync.
pub(super) const CATCH_UP_MS_MAX: u64 = 600_000;
/// The number of topics in one command.
const ALTERED_MAX: usize = 20;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Shortage {
    Leader,
    MinIsr,
    Replica,
}

impl Shortage {
    fn of(partition: &PartitionFacts) -> Self {
        match (partition.has_leader, partition.is_under_min_isr) {
            (false, _) => Shortage::Leader,
            (true, true) => Shortage::MinIsr,
            (true, false) => Shortage::Replica,
        }
    }

    fn describe(self, keys: &[&TopicPartition]) -> String {
        let (count, have) = (quantity(keys.len(), "partition"), verb(keys.len(), "has", "have"));
        let problem = match self {
            Shortage::Leader => "no leader, and cannot be written or read",
            Shortage::MinIsr => {
                "fewer replicas in sync than min.insync.replicas, and cannot be written with acks=all"
            }
            Shortage::Replica => "a replica that is not in sync, but can still be written and read",
        };
        format!(
            "{count} {have} {problem}: {}.",
            listed_partitions(keys.iter().copied())
        )
    }
}

type Shortages<'a> = BTreeMap<Shortage, Vec<&'a TopicPartition>>;

/// Whether the finding is a reason why any replica of this broker may be missing.
pub(super) fn explains_replicas(finding: &Finding, id: i32) -> bool {
    explains_replica(finding, id, None)
}

/// The same for its replica of one partition.
pub(super) fn explains_replica(finding: &Finding, id: i32, key: Option<&TopicPartition>) -> bool {
    let can_explain = !finding.is_event
        && !finding.kind.is_about_setup()
        && ![NearlyFullDisk, UnreachableAddress].contains(&finding.kind);
    finding.kind == NoQuorum || can_explain && finding.is_about_broker(id) && finding.covers(key)
}

/// The brokers that are responsible for a partition's shortage. `None` = no broker is.
///
/// Without a leader, no replica can catch up. So a missing one says nothing about a broker that has no other problem.
/// Neither does it if that broker has a bad link to a leader that has a problem.
fn responsible_brokers(
    facts: &Facts,
    key: &TopicPartition,
    partition: &PartitionFacts,
    findings: &[Finding],
) -> Vec<Option<i32>> {
    let has_problem = |id: i32| {
        findings
            .iter()
            .any(|finding| explains_replica(finding, id, Some(key)))
    };
    let leader = facts.placement_of(key).and_then(|placement| placement.leader);
    let bad_leader = |id| leader.filter(|leader| has_bad_link(facts, id, *leader) && has_problem(*leader));
    let responsible = partition.missing.iter().filter_map(|&id| match has_problem(id) {
        true => Some(id),
        false => partition.has_leader.then(|| bad_leader(id).unwrap_or(id)),
    });
    let mut brokers: Vec<_> = responsible.map(Some).collect();
    if brokers.is_empty() && !partition.has_leader {
        brokers.push(None);
    }
    brokers
}

/// Replication works through a tunnel.
fn has_bad_link(facts: &Facts, follower: i32, leader: i32) -> bool {
    let status = facts.broker_status(follower).into_iter();
    status.flat_map(|(_, status)| &status.link_problems).any(|link| {
        link.state() != State::Bypassed
            && link
                .peer
                .as_ref()
                .is_some_and(|peer| peer.broker_id == Some(leader))
    })
}

/// A broker leaves the ISR before it is fenced. After its restart, the last report may still be of the former process.
/// A new active controller does not know that a broker was stopped.
fn may_be_restarting(facts: &Facts, id: i32) -> bool {
    match facts.broker_status(id) {
        Some((node, _)) => was_just_stopped(node),
        None => facts.nodes.time_ms.is_some() && facts.nodes.observed_ms < RESTART_MS_MAX,
    }
}

fn recent_uptime_ms(facts: &Facts, id: i32) -> Option<u64> {
    let (_, status) = facts.broker_status(id)?;
    Some(status.uptime_ms).filter(|ms| *ms < CATCH_UP_MS_MAX)
}

/// The leaders that have lost several followers at once, with these followers. They have no other problem, and follow
/// all other leaders.
fn deserted_leaders(facts: &Facts, findings: &[Finding]) -> BTreeMap<i32, BTreeSet<i32>> {
    let mut leaders_of: BTreeMap<i32, BTreeSet<i32>> = BTreeMap::new();
    let mut followed = BTreeSet::new();
    for (key, partition) in &facts.partitions {
        let Some((placement, leader)) = facts.placement_of(key).and_then(|one| Some((one, one.leader?)))
        else {
            continue;
        };
        for id in &partition.missing {
            if !findings.iter().any(|one| explains_replica(one, *id, Some(key))) {
                leaders_of.entry(*id).or_default().insert(leader);
            }
        }
        if partition.missing.len() + 1 < settled(facts, key, placement.replicas.len()) {
            followed.insert(leader);
        }
    }
    let mut deserted: BTreeMap<i32, BTreeSet<i32>> = BTreeMap::new();
    for (id, leaders) in leaders_of {
        let is_expected = recent_uptime_ms(facts, id).is_some() || may_be_restarting(facts, id);
        if let Some(&leader) = leaders.first().filter(|_| leaders.len() == 1 && !is_expected) {
            deserted.entry(leader).or_default().insert(id);
        }
    }
    deserted.retain(|leader, followers| followers.len() > 1 && !followed.contains(leader));
    deserted
}

/// The number of replicas without those that are still being copied.
pub(super) fn settled(facts: &Facts, key: &TopicPartition, replicas: usize) -> usize {
    replicas.saturating_sub(facts.moves.get(key).map_or(0, |one| one.copying.len()))
}

fn outdated_leader(facts: &Facts, id: i32) -> Option<Finding> {
    let (_, status) = facts.broker_status(id).filter(|_| facts.is_up(id))?;
    let cause = format!("Broker {id} has stopped following a leader that lacks committed records");
    let mut finding = Finding::new(Failure, OutdatedLeader, Subject::Broker { id }, cause);
    for problem in &status.problems {
        if problem.kind() == Kind::OutdatedLeader {
            finding.evidence.push(sentence(&problem.detail));
        }
    }
    (!finding.evidence.is_empty()).then(|| {
        finding.advice(
            "The leader may have started from a snapshot of its disk. Keep the followers' disks, which have the records. \
             Stop that leader, and then restart the followers. Start it again once one of them leads.",
        )
    })
}

pub(super) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    findings.extend(facts.brokers.keys().filter_map(|id| outdated_leader(facts, *id)));
    // By broker, and by the position of the finding that explains them.
    let mut by_cause: BTreeMap<(Option<i32>, Option<usize>), Shortages<'_>> = BTreeMap::new();
    let deserted = deserted_leaders(facts, findings);
    let suspect = |id: i32| {
        let leader = deserted.iter().find(|(_, followers)| followers.contains(&id));
        leader.map_or(id, |(leader, _)| *leader)
    };
    for (key, partition) in &facts.partitions {
        let responsible = responsible_brokers(facts, key, partition, findings).into_iter();
        for broker in BTreeSet::from_iter(responsible.map(|broker| broker.map(suspect))) {
            let explains =
                |finding: &Finding| broker.is_some_and(|id| explains_replica(finding, id, Some(key)));
            by_cause
                .entry((broker, findings.iter().position(explains)))
                .or_default()
                .entry(Shortage::of(partition))
                .or_default()
                .push(key);
        }
    }
    let mut blocked: BTreeMap<usize, BTreeSet<&TopicPartition>> = BTreeMap::new();
    for ((broker, position), shortages) in by_cause {
        let position = position.unwrap_or_else(|| {
            findings.push(match broker.and_then(|id| deserted.get_key_value(&id)) {
                Some((leader, followers)) => deserted_leader(*leader, followers),
                None => without_known_cause(facts, broker),
            });
            findings.len() - 1
        });
        if let Some(cause) = findings.get_mut(position) {
            cause.makes_unhealthy = true;
            for (shortage, keys) in shortages {
                cause.symptoms.push(shortage.describe(&keys));
                if shortage != Shortage::Replica {
                    cause.severity = Failure;
                    blocked.entry(position).or_default().extend(keys);
                }
            }
        }
    }
    for (position, keys) in blocked {
        // Configs cannot be changed without a quorum.
        if let Some(cause) = findings.get_mut(position).filter(|cause| cause.kind != NoQuorum) {
            explain_missing_leaders(facts, &keys, cause);
            explain_min_isr(facts, &keys, cause);
        }
    }
}

fn topics_in_order<'a>(topics: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    let sorted = BTreeSet::from_iter(topics.into_iter().map(topic_order));
    sorted.into_iter().map(|(_, topic)| topic).collect()
}

/// Names the settings because of which no other replica leads.
fn explain_missing_leaders(facts: &Facts, keys: &BTreeSet<&TopicPartition>, cause: &mut Finding) {
    let (mut single, mut clean) = (Vec::new(), Vec::new());
    for key in keys {
        let settings = facts.inventory.topics.get(&*key.topic);
        match facts
            .placement_of(key)
            .filter(|one| one.leader.is_none())
            .map(|one| one.replicas.as_slice())
        {
            Some([_]) => single.push(&*key.topic),
            Some(replicas)
                if replicas.iter().any(|id| facts.is_up(*id))
                    && settings.is_some_and(|topic| !topic.allows_unclean_elections) =>
            {
                clean.push(&*key.topic);
            }
            _ => {}
        }
    }
    if !single.is_empty() {
        let topics = listed(topics_in_order(single));
        cause.evidence.push(format!(
            "The replication factor of {topics} is 1, so no other broker can lead."
        ));
    }
    if !clean.is_empty() {
        cause.evidence.push(format!(
            "With unclean.leader.election.enable=false, the running replicas of {} do not lead, because they may lack \
             acknowledged records.",
            listed(topics_in_order(clean))
        ));
    }
}

/// Quotes `min.insync.replicas`, and offers for each topic the highest value with which these partitions can be written.
fn explain_min_isr(facts: &Facts, keys: &BTreeSet<&TopicPartition>, cause: &mut Finding) {
    let mut by_value: BTreeMap<usize, Vec<&str>> = BTreeMap::new();
    let mut fewest: BTreeMap<&str, usize> = BTreeMap::new();
    for key in keys {
        if let Some(partition) = facts.partitions.get(*key).filter(|one| one.has_leader)
            && let Some(placement) = facts.placement_of(key)
            && let Some(required) = facts.min_isr.get(&*key.topic)
        {
            by_value.entry(*required).or_default().push(&key.topic);
            let replicas = settled(facts, key, placement.replicas.len());
            let in_sync = replicas.saturating_sub(partition.missing.len()).max(1);
            let of_topic = fewest.entry(&key.topic).or_insert(in_sync);
            *of_topic = in_sync.min(*of_topic);
        }
    }
    for (required, topics) in by_value {
        let topics = listed(topics_in_order(topics));
        cause
            .evidence
            .push(format!("min.insync.replicas is {required} for {topics}."));
    }
    // A command that leaves a single copy is not offered as the next step.
    let (single, several): (BTreeMap<_, _>, BTreeMap<_, _>) =
        fewest.into_iter().partition(|(_, in_sync)| *in_sync == 1);
    if let Some(copies) = several.values().min() {
        let (command, which) = lowering_command(&several);
        cause.advice += &format!(
            " To allow writes meanwhile, lower min.insync.replicas with this command.{which} Acknowledged records may then \
             have only {copies} copies, and are lost if these disks fail. Restore the setting afterwards."
        );
        cause.command = Some(command);
    }
    if !single.is_empty() {
        let (command, which) = lowering_command(&single);
        cause.advice += &format!(
            " As a last resort, `{command}` allows writes again.{which} Acknowledged records then have one copy, and are \
             lost with its disk. Restore the setting afterwards."
        );
    }
}

/// The command that gives each topic its value, and a sentence if it omits some topics.
fn lowering_command(values: &BTreeMap<&str, usize>) -> (String, String) {
    let mut options: BTreeMap<usize, String> = BTreeMap::new();
    let topics = topics_in_order(values.keys().copied())
        .into_iter()
        .take(ALTERED_MAX);
    for (topic, value) in topics.filter_map(|topic| values.get_key_value(topic)) {
        *options.entry(*value).or_default() += &format!(" --topic={}", quoted(topic));
    }
    let commands = options
        .iter()
        .map(|(value, topics)| format!("strom topic alter{topics} --config min.insync.replicas={value}"));
    let which = match values.len() {
        ..=ALTERED_MAX => String::new(),
        all => format!(" It names {ALTERED_MAX} of the {all} topics."),
    };
    (Vec::from_iter(commands).join(" && "), which)
}

fn deserted_leader(id: i32, followers: &BTreeSet<i32>) -> Finding {
    let cause = format!("The partitions that broker {id} leads have lost their followers");
    Finding::new(Warning, ReplicasOutOfSync, Subject::Broker { id }, cause)
        .evidence(format!(
            "The brokers {} are up, and are in sync with all other leaders. So the cause is probably at broker {id}.",
            listed(followers)
        ))
        .advice(format!(
            "Check the log, disk and network of broker {id}. Keep its disk, which has the only copy of the newest records."
        ))
        .command(format!("strom broker describe {id}"))
}

fn without_known_cause(facts: &Facts, broker: Option<i32>) -> Finding {
    let Some(id) = broker else {
        return Finding::new(Failure, NoLeader, Subject::Cluster, "Partitions have no leader")
            .evidence("Their brokers are up, but no replica is known to have all records.")
            .advice(
                "If their topics are being restored, wait. Otherwise, search the brokers' logs for a missing, old or damaged \
                 directory. Bring back the right one, and restart that broker. Then run `strom topic elect-leader TOPIC --unclean`, \
                 which gives up the records that the new leader lacks.",
            )
            .command("strom cluster health -o json");
    };
    let finding = |severity, kind, problem: &str| {
        Finding::new(
            severity,
            kind,
            Subject::Broker { id },
            format!("The replicas of broker {id} {problem}"),
        )
        .command(format!("strom broker describe {id}"))
    };
    let mut finding = match recent_uptime_ms(facts, id) {
        _ if may_be_restarting(facts, id) => {
            finding(Notice, Restarting, "are not in sync, and it may be restarting")
                .advice("Wait until it is back and in sync before you stop another broker.")
        }
        Some(uptime_ms) => finding(Notice, Restarting, "are catching up after its start")
            .evidence(format!("It has been running for {}.", duration(uptime_ms)))
            .advice("Wait until they are in sync before you stop another broker.")
            .since(uptime_ms),
        None => finding(Warning, ReplicasOutOfSync, "are not in sync")
            .evidence("The broker is up, and it is unknown why they fell behind.")
            .advice("If their number does not fall, check the broker's log, disk and network."),
    };
    finding.evidence.extend(CatchUp::new(facts, id).evidence());
    finding
}
