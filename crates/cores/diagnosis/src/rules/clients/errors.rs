//! Requests that fail or wait: as a symptom of a known cause, or else as a finding with the evidence.

use std::collections::{BTreeMap, BTreeSet};

use strom_proto::v1::ClientProblem;
use strom_proto::v1::client_problem::Kind;
use strom_types::ErrorCode;

use super::advice::{PENDING_DELETION, explanation, refuses_members};
use super::known_causes::{
    find_cause, has_restarted, intended_causes, serving_broker, waits_for_restore_point,
};
use super::reports::{ProblemReport, REPEATS_MIN, SharedProblem, merge};
use crate::facts::Facts;
use crate::finding::FindingKind::{RepeatedError, WaitingRequests};
use crate::finding::Severity::{self, Failure, Notice, Warning};
use crate::finding::{Finding, Subject};
use crate::rules::gateways::gateway_name;
use crate::text::{duration, last_argument, listed, sentence, verb};

/// Elections and the loading of coordinators end sooner, even after a crash.
const PERSISTED_MS_MIN: u64 = 20_000;
/// Shorter errors are not even worth a symptom.
const SYMPTOM_MS_MIN: u64 = 3_000;
const WAITED_MS_MIN: u64 = 15_000;
/// Clients give up after this time by default.
const OUTAGE_MS_MIN: u64 = 30_000;
/// A client with a shorter timeout can cause REQUEST_TIMED_OUT in a healthy cluster.
const TIMEOUT_MS_MIN: u64 = 1_000;
/// A transient error that keeps returning is a notice.
const INTERMITTENT_OCCASIONS_MIN: u64 = 20;
const INTERMITTENT_MS_MIN: u64 = 60_000;
/// A client that still suffers has its next error after its backoff and the wait for the answer.
const BACKOFF_MS_MAX: u64 = 3_000;
const NEXT_ANSWER_MS_MAX: u64 = 7_000;

/// `None` = the requests wait, or were abandoned.
pub(super) fn error_of(problem: &ClientProblem) -> Option<ErrorCode> {
    let code = ErrorCode::try_from(problem.error_code).unwrap_or(ErrorCode::UnknownServerError);
    (problem.kind() == Kind::Error).then_some(code)
}

pub(super) fn add(facts: &Facts, reports: Vec<ProblemReport<'_>>, findings: &mut Vec<Finding>) {
    let earlier = findings.len();
    findings.extend(intended_causes(facts));
    let intended = earlier..findings.len();
    let mut merged: BTreeMap<_, (Severity, Vec<ProblemReport<'_>>)> = BTreeMap::new();
    for shared in merge(reports, |one| (error_of(one), &one.resource_type, &one.resource)) {
        let (problem, severity) = (shared.latest, severity(facts, &shared));
        let cause = shared
            .reports
            .iter()
            .find_map(|report| find_cause(facts, *report, findings));
        let is_symptom = cause.is_some() && shared.max(|one| one.persisted_ms) >= SYMPTOM_MS_MIN;
        let Some(severity) = severity.or(is_symptom.then_some(Notice)) else {
            continue;
        };
        // Each group needs a finding, which explains its lag.
        let group = (cause.is_none() && problem.resource_type == "GROUP").then_some(&problem.resource);
        let key = (cause, error_of(problem), &problem.resource_type, group);
        let (worst, reports) = merged.entry(key).or_insert((severity, Vec::new()));
        *worst = severity.min(*worst);
        reports.extend(shared.reports);
    }
    for ((cause, ..), (severity, reports)) in merged {
        let Some(shared) = SharedProblem::new(reports) else {
            continue;
        };
        let own = cause.is_none().then(|| own_finding(facts, &shared, severity));
        findings.extend(own);
        let index = cause.unwrap_or(findings.len().saturating_sub(1));
        if let Some(finding) = findings.get_mut(index) {
            finding.severity = finding.severity.min(severity);
            finding.symptoms.push(symptom(&shared));
            add_consumers(&shared, finding);
            if intended.contains(&index) {
                finding.age_ms = finding.age_ms.max(Some(shared.age_ms()));
            }
        }
    }
    findings
        .extract_if(intended, |cause| cause.symptoms.is_empty())
        .for_each(drop);
}

/// `None` = it is normal so far.
fn severity(facts: &Facts, shared: &SharedProblem<'_>) -> Option<Severity> {
    if shared.problems().any(|one| is_outage(facts, one)) {
        return Some(Failure);
    }
    let (occasions, waited_ms) = (shared.sum(|one| one.occasions), shared.max(|one| one.waited_ms));
    let is_lasting = match error_of(shared.latest) {
        None => {
            let has_repeated = shared.max(|one| one.occasions) >= REPEATS_MIN;
            waited_ms >= WAITED_MS_MIN || has_repeated && shared.lasted_ms() >= PERSISTED_MS_MIN
        }
        Some(_) if shared.latest.is_transient => shared.max(|one| one.persisted_ms) >= PERSISTED_MS_MIN,
        Some(_) => return shared.severity_of_repeats(),
    };
    // The finding about an outage ends before the gateways forget its errors.
    let has_stopped = shared.latest.last_ms_ago > pause_ms_max(waited_ms)
        || shared.problems().all(|one| has_restarted(facts, one));
    let is_intermittent =
        occasions >= INTERMITTENT_OCCASIONS_MIN && shared.lasted_ms() >= INTERMITTENT_MS_MIN;
    match (is_lasting, has_stopped) {
        (true, false) => Some(Warning),
        _ => (is_lasting || is_intermittent).then_some(Notice),
    }
}

/// The longest time between two reports of a client that still suffers.
fn pause_ms_max(waited_ms: u64) -> u64 {
    BACKOFF_MS_MAX + waited_ms.min(NEXT_ANSWER_MS_MAX)
}

/// Whether the problem shows that a part of the cluster does not work just now.
fn is_outage(facts: &Facts, problem: &ClientProblem) -> bool {
    let lasted_ms = match error_of(problem) {
        None => problem.waited_ms,
        Some(ErrorCode::KafkaStorageError) => problem.persisted_ms,
        Some(ErrorCode::RequestTimedOut) if problem.waited_ms >= TIMEOUT_MS_MIN => problem.persisted_ms,
        Some(_) => 0,
    };
    lasted_ms >= OUTAGE_MS_MIN
        && problem.last_ms_ago <= pause_ms_max(problem.waited_ms)
        && !has_restarted(facts, problem)
        && !waits_for_restore_point(facts, problem)
}

/// Whether the request has failed because its topic does not exist.
pub(super) fn lacks_topic(facts: &Facts, problem: &ClientProblem) -> bool {
    matches!(
        error_of(problem),
        Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId)
    ) && problem.resource_type == "TOPIC"
        && !problem.resource.is_empty()
        && !facts.placement.contains_key(&problem.resource)
}

fn add_consumers(shared: &SharedProblem<'_>, finding: &mut Finding) {
    for problem in shared.problems() {
        if problem.resource_type == "GROUP" {
            finding.groups.insert(problem.resource.clone());
        } else if ["Fetch", "ShareFetch", "ListOffsets"].contains(&problem.operation.as_str()) {
            finding
                .consumers
                .insert((problem.client_id.clone(), Some(problem.resource.clone())));
        }
    }
}

fn noun(problem: &ClientProblem) -> &'static str {
    match problem.resource_type.as_str() {
        "GROUP" => "group",
        "TRANSACTIONAL_ID" => "transactional id",
        _ => "topic",
    }
}

/// Who suffers, from what, and since when.
fn symptom(shared: &SharedProblem<'_>) -> String {
    let resources = shared.names(|one| &one.resource);
    let target = match (resources.len(), noun(shared.latest)) {
        (0, _) => String::new(),
        (count, noun) => format!(" for the {noun}{} {}", verb(count, "", "s"), listed(resources)),
    };
    let requests = match shared.names(|one| &one.operation) {
        apis if apis.is_empty() => "requests".to_owned(),
        apis => format!("{} requests{target}", listed(apis)),
    };
    let suffering = match error_of(shared.latest) {
        Some(error) => format!(
            "{} {} in answer to {requests}",
            shared.clients_with("gets", "get"),
            error.name()
        ),
        None => {
            let longest = duration(shared.max(|one| one.waited_ms));
            format!(
                "{} up to {longest} for answers to {requests}",
                shared.clients_with("waits", "wait")
            )
        }
    };
    format!("{suffering}. This began {} ago.", duration(shared.age_ms()))
}

fn own_finding(facts: &Facts, shared: &SharedProblem<'_>, severity: Severity) -> Finding {
    let (problem, error) = (shared.latest, error_of(shared.latest));
    let (target, subject, command) = target(shared, severity);
    let known = match shared.problems().all(|one| waits_for_restore_point(facts, one)) {
        true => Some(PENDING_DELETION),
        false => error.and_then(explanation),
    };
    let why = known.map_or(", and the cause is unknown".to_owned(), |(reason, _)| {
        format!(", because {reason}")
    });
    let (kind, cause) = match error {
        Some(error) => (
            RepeatedError,
            format!("Requests{target} fail with {}{why}", error.name()),
        ),
        None => (
            WaitingRequests,
            format!("Requests{target} are answered late or not at all{why}"),
        ),
    };
    let mut finding = Finding::new(severity, kind, subject, cause);
    finding
        .evidence
        .extend((!problem.detail.is_empty()).then(|| sentence(&problem.detail)));
    finding.command = command;
    finding.refuses_members = error.is_some_and(refuses_members);
    finding.advice = match known {
        Some((_, advice)) => advice.to_owned(),
        None => {
            finding.evidence.extend(route(facts, shared));
            "No known problem of a node explains this. Search the logs of the brokers and gateways in the evidence, and that of the client."
                .to_owned()
        }
    };
    if error.is_some() {
        return shared.with_counts(finding, "error");
    }
    if shared.problems().any(|one| one.kind() == Kind::Abandoned) {
        finding = finding.evidence("Clients have given up waiting, and have disconnected.");
    }
    shared.with_counts(finding.command("strom trace slow"), "late request")
}

/// The words for the resources of the requests, the subject of their finding, and the command that describes it.
fn target(shared: &SharedProblem<'_>, severity: Severity) -> (String, Subject, Option<String>) {
    let (name, noun) = (shared.latest.resource.clone(), noun(shared.latest));
    match (shared.names(|one| &one.resource).len(), noun) {
        (0, _) => (String::new(), Subject::Cluster, None),
        (1, _) => {
            let (target, argument) = (format!(" for the {noun} {name}"), last_argument(&name));
            let (subject, command) = match noun {
                // The group's own warnings would become symptoms of a notice.
                "group" if severity == Notice => {
                    (Subject::Cluster, Some(format!("strom group describe {argument}")))
                }
                "group" => (
                    Subject::Group { name },
                    Some(format!("strom group describe {argument}")),
                ),
                "topic" => (
                    Subject::Topic { name },
                    Some(format!("strom topic describe {argument}")),
                ),
                _ => (Subject::Transaction { name }, None),
            };
            (target, subject, command)
        }
        _ => (format!(" for several {noun}s"), Subject::Cluster, None),
    }
}

/// Where the requests went.
fn route(facts: &Facts, shared: &SharedProblem<'_>) -> Vec<String> {
    let gateways = BTreeSet::from_iter(shared.reports.iter().map(|one| gateway_name(facts, one.gateway)));
    let brokers = BTreeSet::from_iter(shared.problems().filter_map(|one| serving_broker(facts, one)));
    let partitions = shared
        .problems()
        .filter_map(|one| Some(format!("{}-{}", one.resource, one.partition?)));
    let partitions = BTreeSet::from_iter(partitions);
    let to = match brokers.len() {
        0 => String::new(),
        count => format!(" to {} {}", verb(count, "broker", "brokers"), listed(brokers)),
    };
    let through = verb(gateways.len(), "gateway", "gateways");
    let mut evidence = vec![format!(
        "The requests went through the {through} {}{to}.",
        listed(gateways)
    )];
    evidence.extend(
        (!partitions.is_empty()).then(|| format!("Their partitions include {}.", listed(partitions))),
    );
    evidence
}
