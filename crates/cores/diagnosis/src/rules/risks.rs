//! Risks that nodes report, with one finding for all nodes.

use std::collections::BTreeSet;

use strom_proto::v1::NodeProblem;
use strom_proto::v1::node_description::State;
use strom_proto::v1::node_problem::Kind;
use strom_types::quantity;

use crate::facts::Facts;
use crate::finding::FindingKind::{
    DamagedBackup, FillingDisk, KeptLogs, MissingProducerState, ResourceLimit, SchemaIdConflict,
    SharedFileSystem, UncompactableBatch, UnpinnedRestore,
};
use crate::finding::Severity::{Notice, Warning};
use crate::finding::{Finding, Subject};
use crate::text::sentence;

const EVIDENCE_MAX: usize = 5;

pub(super) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    add_of_brokers(facts, findings);
    findings.extend(schema_id_conflict(facts));
    findings.extend(producer_memory(facts));
    findings.extend(uncompactable_batches(facts));
}

fn add_of_brokers(facts: &Facts, findings: &mut Vec<Finding>) {
    let mut report = |problem, severity, kind, cause: &str, advice: &str| {
        let mut finding = Finding::new(severity, kind, Subject::Cluster, cause).advice(advice);
        finding.is_event = problem == Kind::ContinuedWithoutProducers;
        findings.extend(if_reported(facts, problem, finding));
    };
    report(
        Kind::KeptLogs,
        Warning,
        KeptLogs,
        "Brokers keep records that topics may lack after a recovery",
        "Read them with `strom log dump`, and save what you need. Then remove the folders.",
    );
    report(
        Kind::MissingProducers,
        Warning,
        MissingProducerState,
        "Replicas lack the state of earlier producers",
        "Check the object store, and the disk of the partition's leader. Another leader may have an intact state.",
    );
    report(
        Kind::ContinuedWithoutProducers,
        Warning,
        MissingProducerState,
        "Replicas have continued without the state of earlier producers",
        "Check the object store, and the disk of the partition's leader. Look for duplicates if such a replica has led.",
    );
    report(
        Kind::FillingDisk,
        Warning,
        FillingDisk,
        "Disks will be full within four hours",
        "Enlarge the disks, or move replicas to other brokers. A lower retention.ms or retention.bytes also frees space, but \
         deletes records.",
    );
    report(
        Kind::DamagedBackup,
        Warning,
        DamagedBackup,
        "The backup has restore points that cannot be restored completely",
        "Run `strom backup verify`, which names the partitions. Find out what deletes or changes objects in the bucket.",
    );
    // A broker's report lasts until its next attempt.
    if facts.nodes.is_restoring == Some(true) {
        report(
            Kind::UnpinnedRestore,
            Warning,
            UnpinnedRestore,
            "The restore point can expire during the restore, if the original cluster still runs",
            "Allow the brokers to write to CLUSTER_ID/restore/pins in the backup, or increase strom.backup.retention.ms \
             in the original cluster.",
        );
    }
    // Brokers on a single machine are usually a developer's.
    let brokers = facts.statuses().filter(|(_, status)| status.broker_id.is_some());
    if BTreeSet::from_iter(brokers.map(|(_, status)| &status.machine)).len() > 1 {
        report(
            Kind::SharedFileSystem,
            Notice,
            SharedFileSystem,
            "Log directories share their file systems with other files",
            "Give each log directory its own file system. Other programs can fill a shared one, and their write errors \
             can take the log directory offline.",
        );
    }
}

/// Completes `finding` with the brokers' reports of the problem.
fn if_reported(facts: &Facts, problem: Kind, mut finding: Finding) -> Option<Finding> {
    finding.age_ms = facts.problem_age_ms(None, |one| one.kind() == problem);
    finding.evidence = evidence(facts, problem);
    (!finding.evidence.is_empty()).then_some(finding)
}

fn producer_memory(facts: &Facts) -> Option<Finding> {
    let cause = "Brokers use much of their memory to remember idempotent producers";
    let finding = Finding::new(Warning, ResourceLimit, Subject::Cluster, cause).advice(
        "Find the applications that keep creating producers, and let them reuse one. Until then, add memory or lower \
         producer.id.expiration.ms. Keep it above the producers' delivery.timeout.ms, or a retry can repeat records.",
    );
    if_reported(facts, Kind::ProducerMemory, finding)
}

fn uncompactable_batches(facts: &Facts) -> Option<Finding> {
    let cause = "Compaction cannot decode some batches, so it keeps their values and all later tombstones";
    let finding = Finding::new(Notice, UncompactableBatch, Subject::Cluster, cause).advice(
        "These batches are damaged, or decompress to more than 48 MiB. If max.message.bytes is above that, lower it. If the \
         values must be erased, stop the producers, copy each key's last value to a new topic, and move the clients. Check \
         the copy before you delete the old topic, because consumers cannot read damaged batches.",
    );
    if_reported(facts, Kind::UncompactableBatch, finding)
}

fn schema_id_conflict(facts: &Facts) -> Option<Finding> {
    let running = facts
        .statuses()
        .filter(|(node, _)| node.state() == State::Running);
    let problems = running.flat_map(|(_, status)| &status.problems);
    let conflicts = problems.filter(|problem| problem.kind() == Kind::SchemaIdConflict);
    let cause = "Schema ids have two different schemas";
    let mut finding = Finding::new(Warning, SchemaIdConflict, Subject::Cluster, cause)
        .names(["schema registry".to_owned()])
        .symptom("Clients that need these ids get an error, and new schemas are refused.")
        .advice(
            "Stop the other registry that writes to the same topic. Find out which schema \
             the records have, and delete the other version permanently. If another registry owns the topic, write a \
             tombstone for that version's key to its topic.",
        );
    finding.evidence.extend(BTreeSet::from_iter(
        conflicts.map(|problem| sentence(&problem.detail)),
    ));
    // Nodes do not report before feature level 9, and older gateways do not report conflicts.
    if let Some(registry) = &facts.inventory.registry
        && registry.conflicting_ids > 0
        && finding.evidence.is_empty()
    {
        let ids = quantity(registry.conflicting_ids, "id");
        finding
            .evidence
            .push(format!("The registry does not serve {ids}."));
        finding
            .evidence
            .extend(registry.conflict_examples.iter().map(|example| sentence(example)));
    }
    (!finding.evidence.is_empty()).then_some(finding)
}

/// Those of the brokers that are up, with their ids.
fn problems(facts: &Facts, kind: Kind) -> impl Iterator<Item = (i32, &NodeProblem)> {
    let brokers = facts
        .statuses()
        .filter_map(|(_, status)| Some((status.broker_id?, status)));
    brokers
        .filter(|(id, _)| facts.is_up(*id))
        .flat_map(|(id, status)| status.problems.iter().map(move |problem| (id, problem)))
        .filter(move |(_, problem)| problem.kind() == kind)
}

fn evidence(facts: &Facts, kind: Kind) -> Vec<String> {
    let mut all = Vec::from_iter(
        problems(facts, kind).map(|(id, one)| sentence(&format!("broker {id}: {}", one.detail))),
    );
    if all.len() > EVIDENCE_MAX {
        all.truncate(EVIDENCE_MAX);
        all.push("There are more.".to_owned());
    }
    all
}
