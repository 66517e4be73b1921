//! Log directories and logs that have failed, and disks that are full or slow.

use std::collections::{BTreeMap, BTreeSet};

use strom_proto::v1::node_problem::Kind;
use strom_proto::v1::{NodeProblem, NodeStatus};
use strom_types::{TopicPartition, human_bytes};

use super::partitions::settled;
use crate::facts::{BrokerFacts, DirectoryFacts, Facts, is_nearly_full};
use crate::finding::FindingKind::{FailedDirectory, FullDisk, NearlyFullDisk, SlowDisk, UnusableLog};
use crate::finding::Severity::{Failure, Notice, Warning};
use crate::finding::{Finding, Subject};
use crate::text::sentence;

pub(super) const CHECK_DISK: &str =
    "Check the disk, its limits for IOPS and throughput, and other processes that use it.";
const MORE_ROOM: &str =
    "Enlarge the disk, reduce retention.ms or retention.bytes, or move replicas to other brokers.";

fn problems(status: Option<&NodeStatus>, kind: Kind) -> impl Iterator<Item = &NodeProblem> {
    let all = status.into_iter().flat_map(|status| &status.problems);
    all.filter(move |problem| problem.kind() == kind)
}

pub(super) fn failed_directories(facts: &Facts, id: i32, broker: &BrokerFacts) -> Vec<Finding> {
    let status = facts.broker_status(id).map(|(_, status)| status);
    let described = broker.directories.iter();
    let mut errors = BTreeMap::from_iter(described.filter_map(|dir| Some((&dir.path, dir.error.as_ref()?))));
    errors.extend(problems(status, Kind::FailedDirectory).map(|problem| (&problem.path, &problem.detail)));
    let finding = |(path, error): (&String, &String)| {
        Finding::new(
            Failure,
            FailedDirectory,
            Subject::Broker { id },
            format!("The log directory {path} of broker {id} has failed"),
        )
        .evidence(sentence(error))
        .advice("Check the disk. Repair or replace it, and restart the broker.")
        .since(facts.problem_age_ms(Some(id), |one| {
            one.kind() == Kind::FailedDirectory && one.path == *path
        }))
    };
    let of_logs = io_errors(facts, id, status).filter(|_| broker.is_up);
    errors.into_iter().map(finding).chain(of_logs).collect()
}

/// Whether all partitions are known to stay readable and writable without this broker.
fn can_stop(facts: &Facts, id: i32) -> bool {
    let mut missing = facts.partitions.values().flat_map(|one| &one.missing);
    let is_needed = facts.placement.iter().any(|(topic, partitions)| {
        let min_isr = facts.inventory.topics.get(topic).and_then(|one| one.min_isr);
        partitions.iter().any(|(index, one)| {
            let key = TopicPartition::new(topic, *index);
            one.replicas.contains(&id) && settled(facts, &key, one.replicas.len()) <= min_isr.unwrap_or(1)
        })
    });
    let is_known = facts.unconfirmed.is_none() && !facts.placement.is_empty();
    is_known && !is_needed && missing.all(|other| *other == id)
}

/// It becomes a failure through its symptoms, if clients depend on these replicas.
fn io_errors(facts: &Facts, id: i32, status: Option<&NodeStatus>) -> Option<Finding> {
    let paths = BTreeSet::from_iter(problems(status, Kind::IoError).map(|problem| problem.path.as_str()));
    let cause = format!(
        "Broker {id} cannot use the files of partitions in {}",
        Vec::from_iter(paths).join(", ")
    );
    let stopping = match can_stop(facts, id) {
        true => "It keeps its leaderships while it runs, so stop it now, and other replicas take over.",
        false => {
            "Keep it running until then, because other replicas may not be able to take over all its partitions."
        }
    };
    let mut finding = Finding::new(Warning, UnusableLog, Subject::Broker { id }, cause)
        .advice(format!(
            "Correct the cause of the error, such as the owner or the permissions of the files, the limit of open files, \
             or the disk. Then restart the broker. {stopping} Stop only one broker at a time."
        ))
        .since(facts.problem_age_ms(Some(id), |one| one.kind() == Kind::IoError));
    let errors = problems(status, Kind::IoError).map(|problem| sentence(&problem.detail));
    finding.evidence.extend(errors);
    // If the report does not list all logs, any partition may be among them.
    finding.partitions = problems(status, Kind::IoError)
        .map(|one| (!one.topic.is_empty()).then(|| TopicPartition::new(&one.topic, one.partition)))
        .collect();
    (!finding.evidence.is_empty()).then_some(finding)
}

pub(super) fn strained_disks(facts: &Facts, id: i32, broker: &BrokerFacts) -> Vec<Finding> {
    let status = facts.broker_status(id).map(|(_, status)| status);
    let age_ms = |kind| facts.problem_age_ms(Some(id), |problem| problem.kind() == kind);
    let finding = |severity, kind, problem: &str| {
        Finding::new(
            severity,
            kind,
            Subject::Broker { id },
            format!("The disk of broker {id} is {problem}"),
        )
    };
    let space = |path: &str, (free, total)| {
        format!("{path} has {} of {} free.", human_bytes(free), human_bytes(total))
    };
    let spaces = BTreeMap::from_iter(
        broker
            .directories
            .iter()
            .filter_map(|dir| Some((dir.path.as_str(), dir.space?))),
    );
    let is_full = |dir: &&DirectoryFacts| {
        dir.space
            .is_some_and(|(free, total)| free <= dir.reserve && total > 0)
    };
    let empty = broker.directories.iter().filter(is_full);
    let reported = problems(status, Kind::FullDisk).map(|problem| problem.path.as_str());
    let full = BTreeMap::from_iter(
        reported
            .chain(empty.map(|dir| dir.path.as_str()))
            .map(|path| (path, spaces.get(path))),
    );
    let mut findings = Vec::from_iter(full.iter().map(|(path, known)| {
        finding(Failure, FullDisk, "full")
            .evidence(known.map_or_else(|| format!("{path} has no room."), |known| space(path, *known)))
            .symptom("The broker rejects writes to this directory.")
            .since(age_ms(Kind::FullDisk))
            .advice(MORE_ROOM)
    }));
    findings.extend(problems(status, Kind::SlowDisk).next().map(|problem| {
        finding(Warning, SlowDisk, "slow")
            .evidence(sentence(&problem.detail))
            .symptom(
                "Producers with acks=all wait for it in all partitions that have a replica on this broker.",
            )
            .advice(CHECK_DISK)
            .since(age_ms(Kind::SlowDisk))
    }));
    let tight = spaces
        .iter()
        .filter(|(path, (free, total))| is_nearly_full(*free, *total) && !full.contains_key(*path));
    findings.extend(tight.map(|(path, known)| {
        finding(Warning, NearlyFullDisk, "nearly full")
            .evidence(space(path, *known))
            .advice(MORE_ROOM)
    }));
    if findings.iter().all(|finding| finding.kind == SlowDisk) {
        findings.extend(problems(status, Kind::EvictedTrash).next().map(|problem| {
            finding(Notice, NearlyFullDisk, "too full to keep deleted records")
                .evidence(sentence(&problem.detail))
                .symptom("This broker can no longer restore these records.")
                .since(age_ms(Kind::EvictedTrash))
                .event(true)
                .advice(MORE_ROOM)
        }));
    }
    findings
}
