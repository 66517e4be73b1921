//! Risks that brokers report, with one finding for all brokers.

use std::collections::BTreeSet;

use strom_proto::v1::node_problem::Kind;

use crate::facts::Facts;
use crate::finding::FindingKind::{KeptLogs, MissingProducerState, SharedFileSystem, UnpinnedRestore};
use crate::finding::Severity::{Notice, Warning};
use crate::finding::{Finding, Subject};
use crate::text::sentence;

const EVIDENCE_MAX: usize = 5;

pub(super) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    let mut report = |problem, severity, kind, cause: &str, advice: &str| {
        let mut finding = Finding::new(severity, kind, Subject::Cluster, cause).advice(advice);
        finding.evidence = evidence(facts, problem);
        findings.extend((!finding.evidence.is_empty()).then_some(finding));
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

fn evidence(facts: &Facts, kind: Kind) -> Vec<String> {
    let mut all = Vec::new();
    for (_, status) in facts.statuses() {
        if let Some(id) = status.broker_id.filter(|id| facts.is_up(*id)) {
            let problems = status.problems.iter().filter(|problem| problem.kind() == kind);
            all.extend(problems.map(|problem| sentence(&format!("broker {id}: {}", problem.detail))));
        }
    }
    if all.len() > EVIDENCE_MAX {
        all.truncate(EVIDENCE_MAX);
        all.push("There are more.".to_owned());
    }
    all
}
