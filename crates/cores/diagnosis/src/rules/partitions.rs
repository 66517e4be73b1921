//! Partitions without a leader or with missing replicas. They are symptoms if one of their brokers has a problem.

use std::collections::BTreeMap;

use strom_proto::v1::node_problem::Kind;
use strom_types::{TopicPartition, quantity};

use crate::facts::{Facts, PartitionFacts};
use crate::finding::FindingKind::{
    NearlyFullDisk, NoLeader, NoQuorum, OutdatedLeader, ReplicasOutOfSync, Restarting,
};
use crate::finding::Severity::{Failure, Notice, Warning};
use crate::finding::{Finding, Subject};
use crate::text::{duration, listed, sentence, verb};

/// A broker that has started this recently is expected to have replicas that are out of sync.
const CATCH_UP_MS_MAX: u64 = 600_000;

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
        format!("{count} {have} {problem}: {}.", listed(keys))
    }
}

type Shortages<'a> = BTreeMap<Shortage, Vec<&'a TopicPartition>>;

/// Whether the finding is the reason why replicas of this broker are missing.
pub(super) fn explains_replicas(finding: &Finding, id: i32) -> bool {
    finding.kind == NoQuorum || finding.is_about_broker(id) && finding.kind != NearlyFullDisk
}

/// The brokers that are responsible for a partition's shortage. `None` = no broker is.
///
/// Without a leader, no replica can catch up. So a missing one says nothing about a broker that has no other problem.
fn responsible_brokers(partition: &PartitionFacts, findings: &[Finding]) -> Vec<Option<i32>> {
    let has_problem = |id: i32| findings.iter().any(|finding| explains_replicas(finding, id));
    let missing = partition.missing.iter().copied();
    let responsible = missing.filter(|id| partition.has_leader || has_problem(*id));
    let mut brokers: Vec<_> = responsible.map(Some).collect();
    if brokers.is_empty() && !partition.has_leader {
        brokers.push(None);
    }
    brokers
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
    let mut by_broker: BTreeMap<Option<i32>, Shortages<'_>> = BTreeMap::new();
    for (key, partition) in &facts.partitions {
        for broker in responsible_brokers(partition, findings) {
            by_broker
                .entry(broker)
                .or_default()
                .entry(Shortage::of(partition))
                .or_default()
                .push(key);
        }
    }
    for (broker, shortages) in by_broker {
        let explains = |finding: &Finding| broker.is_some_and(|id| explains_replicas(finding, id));
        if !findings.iter().any(explains) {
            findings.push(without_known_cause(facts, broker));
        }
        let position = findings.iter().position(explains).unwrap_or(findings.len() - 1);
        if let Some(cause) = findings.get_mut(position) {
            cause
                .symptoms
                .extend(shortages.iter().map(|(shortage, keys)| shortage.describe(keys)));
            if shortages.keys().any(|shortage| *shortage != Shortage::Replica) {
                cause.severity = Failure;
            }
        }
    }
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
    match facts.broker_status(id).map(|(_, status)| status.uptime_ms) {
        Some(uptime_ms @ ..CATCH_UP_MS_MAX) => finding(Notice, Restarting, "are catching up after its start")
            .evidence(format!("It has been running for {}.", duration(uptime_ms)))
            .advice("Wait until they are in sync before you stop another broker.")
            .since(uptime_ms),
        _ => finding(Warning, ReplicasOutOfSync, "are not in sync")
            .evidence("The broker is up. The reason is unknown.")
            .advice("If their number does not fall, check the broker's log, disk and network."),
    }
}
