//! Partitions without a leader or with missing replicas. They are symptoms if one of their brokers has a problem.

mod settings;
mod suspects;

use std::collections::{BTreeMap, BTreeSet};

use strom_proto::v1::node_problem::Kind;
use strom_types::{TopicPartition, quantity};

use self::settings::{explain_min_isr, explain_missing_leaders};
use self::suspects::{Suspect, deserted_leaders, suspects};
use super::catch_up::CatchUp;
use super::restarts::{RESTART_MS_MAX, was_just_stopped};
use crate::facts::{Facts, PartitionFacts};
use crate::finding::FindingKind::{
    NearlyFullDisk, NoLeader, NoQuorum, OutdatedLeader, ReplicasOutOfSync, Restarting, UnreachableAddress,
};
use crate::finding::Severity::{Failure, Notice, Warning};
use crate::finding::{Finding, Subject};
use crate::text::{duration, listed, listed_partitions, sentence, verb};

/// A broker that has started this recently is expected to have replicas that are out of sync.
pub(super) const CATCH_UP_MS_MAX: u64 = 600_000;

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
    let mut by_suspect: BTreeMap<Suspect, Shortages<'_>> = BTreeMap::new();
    let deserted = deserted_leaders(facts, findings);
    for (key, partition) in &facts.partitions {
        for suspect in suspects(facts, (key, partition), findings, &deserted) {
            let shortages = by_suspect.entry(suspect).or_default();
            shortages.entry(Shortage::of(partition)).or_default().push(key);
        }
    }
    let mut blocked: BTreeMap<usize, BTreeSet<&TopicPartition>> = BTreeMap::new();
    for (Suspect { broker, finding }, shortages) in by_suspect {
        let position = finding.unwrap_or_else(|| {
            findings.push(match broker.and_then(|id| deserted.get_key_value(&id)) {
                Some((leader, followers)) => deserted_leader(facts, *leader, followers),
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

fn deserted_leader(facts: &Facts, id: i32, followers: &BTreeSet<i32>) -> Finding {
    let ages = followers
        .iter()
        .filter_map(|follower| CatchUp::new(facts, *follower).lasted_ms());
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
        .since(ages.max())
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
    let catch_up = CatchUp::new(facts, id);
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
            .advice("If their number does not fall, check the broker's log, disk and network.")
            .since(catch_up.lasted_ms()),
    };
    finding.evidence.extend(catch_up.evidence());
    finding
}
