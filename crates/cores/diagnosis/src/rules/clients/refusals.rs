//! Requests that the gateways refuse or throttle because of a login, an ACL, a quota or a topic's config.

use strom_proto::v1::client_problem::{Kind, Setting};
use strom_proto::v1::{AclDecision, AclRule, ClientProblem, QuotaSetting};

use super::reports::{ProblemReport, REPEATS_MIN, SharedProblem, merge};
use crate::finding::FindingKind::{
    FailedLogin, InvalidRecord, MissingAcl, Quota, RecordTooLarge, UnknownTopic,
};
use crate::finding::Severity::{Notice, Warning};
use crate::finding::{Finding, Subject};
use crate::text::{last_argument, listed, quoted, sentence};

/// Applications ask for their topics while they create them.
const UNKNOWN_TOPIC_MS_MIN: u64 = 10_000;
/// The principal of all clients that do not authenticate.
const ANONYMOUS: &str = "User:ANONYMOUS";
const LIST_ACLS: &str = "strom acl list";

pub(super) fn findings(reports: Vec<ProblemReport<'_>>) -> impl Iterator<Item = Finding> {
    merge(reports, cause_of).filter_map(|shared| finding_of(&shared))
}

/// Problems with the same value need the same repair.
fn cause_of(problem: &ClientProblem) -> (Kind, &str, Vec<Option<&String>>) {
    let (user, operation, resource) = (&problem.user, &problem.operation, &problem.resource);
    let names = match (problem.kind(), &problem.setting) {
        (_, Some(Setting::Acl(AclDecision { deny: Some(deny), .. }))) => {
            // Each group needs a finding, which explains its lag.
            let group = (problem.resource_type == "GROUP").then_some(resource);
            let prefix = deny.is_prefix.then_some(&deny.resource);
            let rule = [&deny.principal, &deny.host, &deny.operation, &deny.resource].map(Some);
            [&rule[..], &[prefix, group, (user == ANONYMOUS).then_some(user)]].concat()
        }
        (_, Some(Setting::Quota(quota))) => {
            vec![
                Some(user),
                Some(operation),
                quota.user.as_ref(),
                quota.client_id.as_ref(),
            ]
        }
        // Each instance of an application has its own transactional id.
        (Kind::MissingAcl, _) if problem.resource_type == "TRANSACTIONAL_ID" => {
            vec![Some(user), Some(operation)]
        }
        (Kind::MissingAcl | Kind::Quota | Kind::FailedLogin, _) => {
            [user, operation, resource].map(Some).into()
        }
        _ => vec![Some(resource)],
    };
    (kind_of(problem), &problem.resource_type, names)
}

/// The only error codes that count as refusals are those for a missing topic.
fn kind_of(problem: &ClientProblem) -> Kind {
    match problem.kind() {
        Kind::Error => Kind::UnknownTopic,
        kind => kind,
    }
}

fn finding_of(shared: &SharedProblem<'_>) -> Option<Finding> {
    let (finding, noun) = match kind_of(shared.latest) {
        Kind::FailedLogin => (failed_login(shared.latest), "failed login"),
        Kind::MissingAcl => (refused_by_acls(shared), "refused request"),
        Kind::UnknownTopic => (unknown_topic(shared)?, "request"),
        Kind::Quota => (quota(shared), "throttled request"),
        _ => (refused_records(shared), "refused request"),
    };
    let mut finding = shared.with_counts(finding, noun);
    if shared.sum(|one| one.count) < REPEATS_MIN && !matches!(finding.kind, RecordTooLarge | InvalidRecord) {
        finding.severity = Notice;
    }
    // A refused group is the subject of its finding.
    let consumers =
        shared
            .problems()
            .filter_map(|one| match (one.operation.as_str(), one.resource_type.as_str()) {
                ("consumer_byte_rate", _) => Some((one.client_id.clone(), None)),
                ("READ", "TOPIC") => Some((one.client_id.clone(), Some(one.resource.clone()))),
                _ => None,
            });
    finding.consumers.extend(consumers);
    Some(finding)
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

fn refused_by_acls(shared: &SharedProblem<'_>) -> Finding {
    let problem = shared.latest;
    let resources = shared.names(|one| &one.resource);
    let name = resources.first().map_or_else(String::new, |name| (*name).clone());
    let user = Subject::User {
        name: shared
            .names(|one| &one.user)
            .first()
            .map_or_else(String::new, |name| (*name).clone()),
    };
    let (subject, noun, option) = match problem.resource_type.as_str() {
        "TOPIC" => (Subject::Topic { name }, "topic", "topic"),
        "GROUP" => (Subject::Group { name }, "group", "group"),
        "TRANSACTIONAL_ID" => (user, "transactional id", "transactional-id"),
        "DELEGATION_TOKEN" => (user, "token", "delegation-token"),
        _ => (user, "user", "user-principal"),
    };
    let target = format!(
        "the {noun}{} {}",
        if resources.len() > 1 { "s" } else { "" },
        listed(&resources)
    );
    let (clients, apis) = (
        shared.clients_with("gets", "get"),
        listed(shared.names(|one| &one.detail)),
    );
    let decision = match &problem.setting {
        Some(Setting::Acl(decision)) => Some(decision),
        _ => None,
    };
    let shown = match resources.len() {
        2.. => format!("several {noun}s"),
        _ => target.clone(),
    };
    let mut finding = match decision.and_then(|one| Some((one.deny.as_ref()?, one.has_allow))) {
        Some((deny, has_allow)) => denying_acl(subject, deny, has_allow, (noun, option)),
        None => missing_acl(shared, subject, &shown, decision, (noun, option)),
    };
    if problem.user == ANONYMOUS {
        let listener = decision.map(|one| &one.listener).filter(|name| !name.is_empty());
        let place = listener.map_or_else(String::new, |name| format!(" on the listener {name}"));
        finding.cause = format!(
            "Clients that did not authenticate are refused {} on {shown}",
            problem.operation
        );
        finding = finding
            .evidence(format!("They have sent no certificate and no SASL login{place}, so they are {ANONYMOUS}."))
            .advice(
                "Check the client's certificate and key, its security.protocol and SASL settings, and the port that it uses. \
                 Do not allow this access to User:ANONYMOUS: that opens it to everyone who can connect.",
            )
            .command(LIST_ACLS);
    }
    finding.symptom(format!("{clients} errors for {apis} requests for {target}."))
}

fn missing_acl(
    shared: &SharedProblem<'_>,
    subject: Subject,
    target: &str,
    decision: Option<&AclDecision>,
    (noun, option): (&str, &str),
) -> Finding {
    let ClientProblem { user, operation, .. } = shared.latest;
    let resources = shared.names(|one| &one.resource);
    let other = decision.and_then(|one| one.other_allow.as_ref());
    // A new ACL would lift the restriction to certain hosts.
    let is_of_host = other.is_some_and(|rule| rule.principal == *user || rule.principal == "User:*");
    // Clients choose these names, and an ACL would take them for wildcards.
    let has_wildcard = resources.iter().any(|name| *name == "*") || user.ends_with(":*");
    let command = match has_wildcard || is_of_host || resources.is_empty() {
        true => LIST_ACLS.to_owned(),
        false => format!(
            "strom acl add --allow-principal={} --operation={}{}",
            quoted(user),
            quoted(operation),
            String::from_iter(
                resources
                    .iter()
                    .map(|name| format!(" --{option}={}", quoted(name)))
            )
        ),
    };
    let cause = format!("{user} has no ACL for {operation} on {target}");
    let mut finding = Finding::new(Warning, MissingAcl, subject, cause).command(command);
    if decision.is_some() {
        finding =
            finding.evidence("No ALLOW rule applies to this user, operation and host, and no DENY rule.");
    }
    finding
        .evidence
        .extend(other.map(|rule| format!("Another rule allows it: ALLOW {}.", describe_rule(rule, noun))));
    let first = match other {
        Some(_) if is_of_host => "The access is limited to certain hosts, so check where the client runs. ",
        Some(_) => "Another user has this access, so check that the client uses the right credentials. ",
        None => "",
    };
    let next = match (decision.is_some(), operation.as_str()) {
        (false, _) => " An ACL that denies it takes precedence.",
        (true, "DESCRIBE") => {
            " To write or read, it needs further ACLs, which --producer and --consumer add."
        }
        (true, _) => "",
    };
    finding.advice(format!(
        "{first}If the user should have this access, add the ACL.{next}"
    ))
}

fn pattern_type(rule: &AclRule) -> &'static str {
    if rule.is_prefix { "prefixed" } else { "literal" }
}

fn describe_rule(rule: &AclRule, noun: &str) -> String {
    format!(
        "{} {} on the {noun} {} ({}), from the host {}",
        rule.principal,
        rule.operation,
        rule.resource,
        pattern_type(rule),
        rule.host
    )
}

fn denying_acl(subject: Subject, deny: &AclRule, has_allow: bool, (noun, option): (&str, &str)) -> Finding {
    let target = match deny.resource.as_str() {
        prefix if deny.is_prefix => format!("all {noun}s that begin with {prefix}"),
        "*" => format!("all {noun}s"),
        name => format!("the {noun} {name}"),
    };
    let allow = match has_allow {
        true => "An ALLOW rule also applies, but DENY rules take precedence.",
        false => "No ALLOW rule applies, so the user may need one as well.",
    };
    let cause = format!(
        "An ACL denies {} on {target} to {}",
        deny.operation, deny.principal
    );
    Finding::new(Warning, MissingAcl, subject, cause)
        .evidence(format!("The rule is: DENY {}.", describe_rule(deny, noun)))
        .evidence(allow)
        .advice(
            "Find out why the rule was added. Removing it lifts the ban for all users and resources that it covers, so add \
             narrower DENY rules first if some of them must stay banned.",
        )
        .command(format!(
            "strom acl remove --deny-principal={} --host={} --operation={} --{option}={} --resource-pattern-type={}",
            quoted(&deny.principal),
            quoted(&deny.host),
            quoted(&deny.operation),
            quoted(&deny.resource),
            pattern_type(deny)
        ))
}

/// A notice, because consumers may wait for a topic on purpose.
fn unknown_topic(shared: &SharedProblem<'_>) -> Option<Finding> {
    let cause = format!(
        "The topic {} does not exist, but a client keeps asking for it",
        shared.latest.resource
    );
    let finding = Finding::new(Notice, UnknownTopic, Subject::Cluster, cause)
        .symptom(format!("{} cannot write or read it.", shared.clients().0))
        .advice("Correct the name in the client, or create or restore the topic.")
        .command("strom topic list");
    (shared.sum(|one| one.count) >= REPEATS_MIN && shared.lasted_ms() >= UNKNOWN_TOPIC_MS_MIN)
        .then_some(finding)
}

fn quota(shared: &SharedProblem<'_>) -> Finding {
    let ClientProblem { user, operation, .. } = shared.latest;
    let whose = if user.is_empty() {
        String::new()
    } else {
        format!(" of {user}")
    };
    let cause = format!("Clients{whose} are throttled by the quota {operation}");
    let mut finding =
        Finding::new(Warning, Quota, Subject::User { name: user.clone() }, cause).symptom(format!(
            "{} delayed until the usage is below the quota.",
            shared.clients_with("is", "are")
        ));
    let Some(Setting::Quota(quota)) = &shared.latest.setting else {
        return finding
            .advice("If the client needs more, raise the quota with `strom quota alter`.")
            .command("strom quota describe");
    };
    let (entity, options) = entity_of(quota);
    finding.cause += &format!(" for {entity}");
    let reach = match [quota.user.as_deref(), quota.client_id.as_deref()].contains(&Some("")) {
        true => {
            " This raises it for all clients that use this default. To avoid that, set a quota for this one."
        }
        false => "",
    };
    finding
        .evidence(format!("{operation} is {} for {entity}.", quota.value))
        .advice(format!(
            "If the client needs more, raise the quota with `strom quota alter {options} --set {operation}=NUMBER`.{reach}"
        ))
        .command(format!("strom quota describe {options}"))
}

/// In words, and as options of `strom quota`.
fn entity_of(quota: &QuotaSetting) -> (String, String) {
    let parts = [
        (&quota.user, "user", "user"),
        (&quota.client_id, "client id", "client"),
    ];
    let parts = parts.into_iter().filter_map(|(name, noun, option)| {
        Some(match name.as_deref()? {
            "" => (format!("the default {noun}"), format!("--{option}-defaults")),
            name => (
                format!("the {noun} {name}"),
                format!("--{option}={}", quoted(name)),
            ),
        })
    });
    let (words, options): (Vec<_>, Vec<_>) = parts.unzip();
    (words.join(" with "), options.join(" "))
}

fn refused_records(shared: &SharedProblem<'_>) -> Finding {
    let topic = &shared.latest.resource;
    let (kind, records, advice) = match shared.latest.kind() {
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
    .evidence(sentence(&shared.latest.detail))
    .symptom(format!(
        "{} errors, and these batches are not stored.",
        shared.clients_with("gets", "get")
    ))
    .advice(advice)
    .command(format!("strom topic describe {}", last_argument(topic)))
}
