//! The state of the nodes' processes: their probes, open files, memory and clocks.

use strom_types::{human_bytes, quantity};

use crate::facts::Facts;
use crate::finding::FindingKind::{ClockSkew, DegradedNode, ResourceLimit, UnreadyNode};
use crate::finding::Severity::Warning;
use crate::finding::{Finding, FindingKind, Subject};
use crate::rules::partitions::explains_replicas;
use crate::rules::processes::{NodeProcess, processes};
use crate::rules::restarts::RESTART_MS_MAX;
use crate::text::{capitalized, duration, sentence};

const SHORT_PERCENT: u64 = 75;
const EXHAUSTED_PERCENT: u64 = 95;
/// Each partition and each connection needs a file.
const FILE_LIMIT_MIN: u64 = 4096;
/// Larger than the error from slow replies, from repeated reports and from timestamps in whole seconds.
const SKEW_MS_MAX: u64 = 5_000;

pub(super) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    let processes = processes(facts);
    for process in &processes {
        findings.extend(probes(process, findings));
        findings.extend(files(process));
        findings.extend(memory(process));
    }
    findings.extend(skewed_clocks(facts, &processes));
}

fn of_process(process: &NodeProcess<'_>, kind: FindingKind, problem: &str) -> Finding {
    let unreported = || format!("The node at {}", process.name());
    let title = process.node.as_deref().map_or_else(unreported, capitalized);
    let subject = process.subjects.first().cloned().unwrap_or_default();
    Finding::new(Warning, kind, subject, format!("{title} {problem}")).names([process.name().to_owned()])
}

/// Nodes are not ready during every restart, and most other reasons have a finding with better advice. So a reported
/// state is the last resort. But a user that names an admin port asks for its present state.
fn probes(process: &NodeProcess<'_>, findings: &[Finding]) -> Vec<Finding> {
    let states = [
        (UnreadyNode, "is not ready", &process.not_ready),
        (DegradedNode, "is degraded", &process.degraded),
    ];
    let shown = states.into_iter().filter(|(_, _, state)| {
        let is_shown = |ms| ms >= RESTART_MS_MAX && !findings.iter().any(|one| explains_state(one, process));
        !state.reasons.is_empty() && state.lasted_ms.is_none_or(is_shown)
    });
    Vec::from_iter(shown.map(|(kind, problem, state)| {
        let mut finding = of_process(process, kind, problem)
            .advice("Read the node's log for details.")
            .since(state.lasted_ms);
        finding
            .evidence
            .extend(state.reasons.iter().map(|reason| sentence(reason)));
        finding
    }))
}

fn explains_state(finding: &Finding, process: &NodeProcess<'_>) -> bool {
    use FindingKind as K;
    let is_of_many_nodes = matches!(
        finding.kind,
        K::LostMetadata
            | K::BadNetwork
            | K::BadZone
            | K::BadMachine
            | K::WaitingForBackup
            | K::ObjectStore
            | K::KeptLogs
            | K::NoRestorePoints
            | K::NoLeader
    );
    is_of_many_nodes
        || process.subjects.iter().any(|subject| match subject {
            Subject::Broker { .. } if finding.kind == K::UnusableLog => finding.subject == *subject,
            Subject::Broker { id } => explains_replicas(finding, *id),
            _ => finding.subject == *subject && !finding.is_event && finding.kind.is_about_infrastructure(),
        })
}

fn percent(used: u64, limit: u64) -> u64 {
    used.saturating_mul(100) / limit.max(1)
}

fn files(process: &NodeProcess<'_>) -> Option<Finding> {
    let (open, limit) = process.files?;
    let percent = percent(open, limit);
    (percent >= SHORT_PERCENT || limit < FILE_LIMIT_MIN).then(|| {
        shortage(
            process,
            "file descriptors",
            percent,
            &format!("{open} of at most {limit} files are open"),
        )
        .advice(
            "Raise the limit of open files: LimitNOFILE= of the service, or --ulimit nofile= of a container.",
        )
    })
}

fn memory(process: &NodeProcess<'_>) -> Option<Finding> {
    let (used, limit) = process.memory?;
    let percent = percent(used, limit);
    (percent >= SHORT_PERCENT).then(|| {
        let usage = format!("{} of {} memory is used", human_bytes(used), human_bytes(limit));
        shortage(process, "memory", percent, &usage)
            .advice("Give the node more memory, or fewer partitions and connections.")
    })
}

fn shortage(process: &NodeProcess<'_>, resource: &str, percent: u64, usage: &str) -> Finding {
    let mut finding =
        of_process(process, ResourceLimit, &format!("is short of {resource}")).evidence(sentence(usage));
    finding.fails_doctor = percent >= EXHAUSTED_PERCENT;
    let load = [
        (process.admin_port.and_then(|port| port.partitions), "partition"),
        (process.admin_port.and_then(|port| port.connections), "connection"),
    ];
    let load = Vec::from_iter(
        load.into_iter()
            .filter_map(|(count, noun)| Some(quantity(count?, noun))),
    );
    finding
        .evidence
        .extend((!load.is_empty()).then(|| format!("It has {}.", load.join(" and "))));
    finding
}

/// The clocks that differ from the median. The tool's own clock has a vote, and wins against a single other one.
fn skewed_clocks(facts: &Facts, processes: &[NodeProcess<'_>]) -> Vec<Finding> {
    const OWN: &str = "this machine";
    let mut clocks = Vec::from_iter(processes.iter().filter_map(|process| {
        let title = process.node.as_deref().unwrap_or(process.name());
        Some((title, process.name(), process.ahead_ms?))
    }));
    if clocks.is_empty() && !facts.checks_own_clock {
        return Vec::new();
    }
    let controller = facts
        .controller_clock
        .map(|(id, ms)| (format!("controller {id}"), ms));
    clocks.extend(
        controller
            .iter()
            .map(|(name, ms)| (name.as_str(), name.as_str(), *ms)),
    );
    clocks.push((OWN, OWN, 0));
    clocks.sort_by_key(|(.., ahead_ms)| *ahead_ms);
    let (right_ms, others) = match clocks.get((clocks.len() - 1) / 2) {
        Some((.., median_ms)) if clocks.len() > 2 => (*median_ms, "the others"),
        _ => (0, "the clock of this machine"),
    };
    clocks.retain(|(title, _, ms)| {
        ms.abs_diff(right_ms) > SKEW_MS_MAX && (facts.checks_own_clock || *title != OWN)
    });
    Vec::from_iter(clocks.into_iter().map(|(title, name, ms)| {
        let way = if ms > right_ms { "ahead of" } else { "behind" };
        Finding::new(
            Warning,
            ClockSkew,
            Subject::Cluster,
            format!("The clock of {title} is not synchronized"),
        )
        .names([name.to_owned()])
        .evidence(format!(
            "It is {} {way} {others}.",
            duration(ms.abs_diff(right_ms))
        ))
        .advice(
            "Synchronize the clocks with NTP. Record timestamps, retention and certificates depend on them.",
        )
    }))
}
