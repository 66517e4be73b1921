//! Clients whose requests the gateways refuse or throttle.

use std::collections::BTreeMap;

use strom_proto::v1::ClientProblem;
use strom_proto::v1::client_problem::Kind;
use strom_proto::v1::node_description::State;
use strom_types::quantity;

use crate::facts::Facts;
use crate::finding::FindingKind::{
    FailedLogin, InvalidRecord, MissingAcl, Quota, RecordTooLarge, UnknownTopic,
};
use crate::finding::Severity::{Notice, Warning};
use crate::finding::{Finding, Subject};
use crate::text::{duration, last_argument, quoted, sentence};

/// Fewer failed logins or refusals may be a person's mistake.
const REPEATS_MIN: u64 = 3;
/// Applications ask for their topics while they create them.
const UNKNOWN_TOPIC_MS_MIN: u64 = 10_000;

pub(super) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    let running = facts
        .statuses()
        .filter(|(node, _)| node.state() == State::Running);
    let mut merged: BTreeMap<_, ClientProblem> = BTreeMap::new();
    for problem in running.flat_map(|(_, status)| &status.client_problems) {
        let ClientProblem {
            kind,
            user,
            client_id,
            operation,
            resource_type,
            resource,
            ..
        } = problem;
        let add = |known: &mut ClientProblem| {
            known.count = known.count.saturating_add(problem.count);
            known.first_ms_ago = known.first_ms_ago.max(problem.first_ms_ago);
            known.last_ms_ago = known.last_ms_ago.min(problem.last_ms_ago);
        };
        let entry = merged.entry((kind, user, client_id, operation, resource_type, resource));
        entry.and_modify(add).or_insert_with(|| problem.clone());
    }
    findings.extend(merged.values().filter_map(finding_of));
}

fn finding_of(problem: &ClientProblem) -> Option<Finding> {
    let (mut finding, noun) = match problem.kind() {
        Kind::Unknown => return None,
        Kind::FailedLogin => (failed_login(problem), "failed login"),
        Kind::MissingAcl => (missing_acl(problem), "refused request"),
        Kind::UnknownTopic => (unknown_topic(problem)?, "request"),
        Kind::Quota => (quota(problem), "throttled request"),
        Kind::RecordTooLarge | Kind::InvalidRecord => (refused_records(problem), "refused request"),
    };
    let (count, host) = (quantity(problem.count, noun), &problem.host);
    let (first, last) = (duration(problem.first_ms_ago), duration(problem.last_ms_ago));
    finding.evidence.push(format!(
        "{count} in {first}. The last one came from {host}, {last} ago."
    ));
    if problem.count < REPEATS_MIN && !matches!(finding.kind, RecordTooLarge | InvalidRecord) {
        finding.severity = Notice;
    }
    if ["READ", "consumer_byte_rate"].contains(&problem.operation.as_str()) {
        finding.consumer = Some(problem.client_id.clone());
    }
    Some(finding.since(problem.first_ms_ago))
}

fn client(problem: &ClientProblem) -> String {
    match problem.client_id.as_str() {
        "" => format!("A client of {}", problem.user),
        id => format!("Client {id} of {}", problem.user),
    }
}

fn failed_login(ClientProblem { user, detail, .. }: &ClientProblem) -> Finding {
    let cause = match user.as_str() {
        "" => "Logins fail".to_owned(),
        user => format!("Logins of the user {user} fail"),
    };
    Finding::new(Warning, FailedLogin, Subject::User { name: user.clone() }, cause)
        .evidence(sentence(detail))
        .symptom("The client cannot connect.")
        .advice("Check the user name, the password or token, and the SASL mechanism of the client.")
        .command("strom user list")
}

fn missing_acl(problem: &ClientProblem) -> Finding {
    let ClientProblem {
        user,
        operation,
        resource,
        ..
    } = problem;
    let name = resource.clone();
    let (subject, noun, option) = match problem.resource_type.as_str() {
        "TOPIC" => (Subject::Topic { name }, "topic", "topic"),
        "GROUP" => (Subject::Group { name }, "group", "group"),
        "TRANSACTIONAL_ID" => (
            Subject::User { name: user.clone() },
            "transactional id",
            "transactional-id",
        ),
        "DELEGATION_TOKEN" => (Subject::User { name: user.clone() }, "token", "delegation-token"),
        _ => (Subject::User { name: user.clone() }, "user", "user-principal"),
    };
    // Clients choose these names, and an ACL would take them for wildcards.
    let command = match resource == "*" || user.ends_with(":*") {
        true => "strom acl list".to_owned(),
        false => format!(
            "strom acl add --allow-principal={} --operation={} --{option}={}",
            quoted(user),
            quoted(operation),
            quoted(resource)
        ),
    };
    Finding::new(
        Warning,
        MissingAcl,
        subject,
        format!("{user} has no ACL for {operation} on the {noun} {resource}"),
    )
    .symptom(format!(
        "{} gets errors for its {} requests.",
        client(problem),
        problem.detail
    ))
    .advice("If the user should have this access, add the ACL. An ACL that denies it takes precedence.")
    .command(command)
}

/// A notice, because consumers may wait for a topic on purpose.
fn unknown_topic(problem: &ClientProblem) -> Option<Finding> {
    let cause = format!(
        "The topic {} does not exist, but a client keeps asking for it",
        problem.resource
    );
    let finding = Finding::new(Notice, UnknownTopic, Subject::Cluster, cause)
        .symptom(format!("{} cannot write or read it.", client(problem)))
        .advice("Correct the name in the client, or create or restore the topic.")
        .command("strom topic list");
    let lasted_ms = problem.first_ms_ago.saturating_sub(problem.last_ms_ago);
    (problem.count >= REPEATS_MIN && lasted_ms >= UNKNOWN_TOPIC_MS_MIN).then_some(finding)
}

fn quota(problem: &ClientProblem) -> Finding {
    let cause = format!(
        "{} is throttled by the quota {}",
        client(problem),
        problem.operation
    );
    Finding::new(
        Warning,
        Quota,
        Subject::User {
            name: problem.user.clone(),
        },
        cause,
    )
    .symptom("Its requests are delayed until it is below the quota.")
    .advice("If the client needs more, raise the quota with `strom quota alter`.")
    .command("strom quota describe")
}

fn refused_records(problem: &ClientProblem) -> Finding {
    let topic = &problem.resource;
    let (kind, records, advice) = match problem.kind() {
        Kind::RecordTooLarge => (
            RecordTooLarge,
            "too large",
            "Send smaller records or batches, compress them, or raise the topic's max.message.bytes.",
        ),
        _ => (
            InvalidRecord,
            "invalid",
            "Correct the producer, or the topic config that it violates.",
        ),
    };
    Finding::new(
        Warning,
        kind,
        Subject::Topic { name: topic.clone() },
        format!("The topic {topic} refuses records that are {records}"),
    )
    .evidence(sentence(&problem.detail))
    .symptom(format!(
        "{} gets errors, and these batches are not stored.",
        client(problem)
    ))
    .advice(advice)
    .command(format!("strom topic describe {}", last_argument(topic)))
}
