//! The finding for a cause of bad links: what was measured, what Strom has done, and what to do next.

use std::collections::BTreeSet;

use strom_proto::v1::link_problem::State;
use strom_types::quantity;

use super::causes::{Cause, Scope};
use super::links::{BadLink, Node, label_of_peer};
use crate::facts::Facts;
use crate::finding::FindingKind::{
    BadMachine, BadNetwork, BadZone, BrokenLink, CutOffNode, SlowDisk, SlowLink, SlowNode,
};
use crate::finding::Severity::{Failure, Notice, Warning};
use crate::finding::{Finding, FindingKind, Subject};
use crate::rules::disks::CHECK_DISK;
use crate::text::{capitalized, duration, listed, sentence, verb};

pub(in crate::rules) const CHECK_MACHINE: &str =
    "Check that the machine runs, and check its network interface, routes and firewall rules.";
pub(in crate::rules) const CHECK_ZONE: &str =
    "Check the network between the zones, and the status page of your provider.";

/// `brokers` are those whose missing replicas the cause explains.
pub(super) fn describe(facts: &Facts, cause: &Cause<'_>, brokers: BTreeSet<i32>) -> Finding {
    let all_demoted = BTreeSet::from_iter(facts.nodes.demoted_brokers.iter().copied());
    let is_serving = |node: &Node<'_>| {
        let is_leading = |id| facts.is_up(id) && !all_demoted.contains(&id);
        node.broker()
            .map_or(node.is_gateway() && !node.has_stepped_aside, is_leading)
    };
    let loses_requests = |link: &BadLink<'_>| {
        link.problem.state() == State::Silent && is_serving(link.from) && is_serving(link.to)
    };
    let (severity, caveat) = if cause.links.iter().all(BadLink::may_be_outdated) {
        (Notice, ", unless it has just restarted")
    } else if cause.links.iter().any(loses_requests) {
        (Failure, "")
    } else {
        (Warning, "")
    };
    let subject = match (cause.scope, cause.members.first()) {
        (Scope::Disk(_) | Scope::Link(_) | Scope::Node(_), Some(node)) => node.subject(),
        _ => Subject::Cluster,
    };
    let command = match subject {
        Subject::Broker { id } => format!("strom broker describe {id}"),
        _ => "strom cluster doctor".to_owned(),
    };
    let (kind, title) = title(cause);
    let lasted_ms = cause
        .links
        .iter()
        .map(|link| link.lasted_ms)
        .max()
        .unwrap_or_default();
    let mut finding = Finding::new(severity, kind, subject, title + caveat);
    match cause.scope {
        Scope::Disk(_) => finding.evidence.push(format!(
            "Its replies to pings have reported a hanging disk for {}.",
            duration(lasted_ms)
        )),
        _ => finding.evidence.extend(measurements(cause, lasted_ms)),
    }
    let demoted = Vec::from_iter(brokers.intersection(&all_demoted).copied());
    finding.evidence.extend(reactions(facts, cause, &demoted));
    // Clients do not notice a tunnel, so it does not explain their problems.
    finding.age_ms = (count(cause, State::Bypassed) < cause.links.len()).then_some(lasted_ms);
    finding.brokers = brokers;
    finding.advice(advice(cause)).command(command)
}

fn count(cause: &Cause<'_>, state: State) -> usize {
    cause
        .links
        .iter()
        .filter(|link| link.problem.state() == state)
        .count()
}

fn is_slow(cause: &Cause<'_>) -> bool {
    2 * (count(cause, State::Slow) + count(cause, State::Flapping)) > cause.links.len()
}

/// The state of most links, and what has happened to their pings.
fn condition(cause: &Cause<'_>) -> (&'static str, &'static str) {
    match is_slow(cause) {
        true if count(cause, State::Flapping) > count(cause, State::Slow) => {
            ("unstable", "been interrupted repeatedly")
        }
        true => ("slow", "been late"),
        false => ("broken", "failed"),
    }
}

fn title(cause: &Cause<'_>) -> (FindingKind, String) {
    let link_kind = if is_slow(cause) { SlowLink } else { BrokenLink };
    let (state, _) = condition(cause);
    match cause.scope {
        Scope::Disk(node) => (SlowDisk, format!("The disk of {} hangs", node.label)),
        Scope::Link([first, second]) => {
            let sends = |node| cause.links.iter().any(|link| link.from == node);
            let ends = match (sends(first), sends(second)) {
                (true, true) => format!("between {} and {}", first.label, second.label),
                (true, false) => format!("from {} to {}", first.label, second.label),
                (false, _) => format!("from {} to {}", second.label, first.label),
            };
            (link_kind, format!("The link {ends} is {state}"))
        }
        Scope::Node(node) if is_slow(cause) => (
            SlowNode,
            capitalized(&format!("{} or its network is {state}", node.label)),
        ),
        Scope::Node(node) => (CutOffNode, shared_title(cause, &node.label.to_string(), state)),
        Scope::Machine(name) => (BadMachine, shared_title(cause, &format!("machine {name}"), state)),
        Scope::Zone(name) => (BadZone, shared_title(cause, &format!("zone {name}"), state)),
        Scope::Network => (BadNetwork, format!("Many links between the nodes are {state}")),
    }
}

/// For the links that share a node, a machine or a zone.
fn shared_title(cause: &Cause<'_>, name: &str, state: &str) -> String {
    let (scope, links) = (cause.scope, &cause.links);
    if links.iter().all(|link| link.to.is_silent) {
        return capitalized(&format!("{name} hangs, or is cut off from the network"));
    }
    // If all links lead to one other machine or zone, either side may be at fault.
    let outside = links
        .iter()
        .flat_map(BadLink::ends)
        .filter(|node| !scope.contains(node));
    let places = BTreeSet::from_iter(outside.map(|node| match scope {
        Scope::Machine(_) => ("machine", node.machine),
        Scope::Zone(_) => ("zone", node.zone),
        _ => ("", ""),
    }));
    if let Some((level, other)) = places
        .first()
        .filter(|(_, other)| places.len() == 1 && !other.is_empty())
    {
        return format!("The links between {name} and {level} {other} are {state}");
    }
    let has_inbound = links.iter().any(|link| !scope.contains(link.from));
    let direction = match (has_inbound, links.iter().any(|link| !scope.contains(link.to))) {
        (true, false) => "to",
        (false, true) => "from",
        _ => "to and from",
    };
    format!("The links {direction} {name} are {state}")
}

fn measurements(cause: &Cause<'_>, lasted_ms: u64) -> Vec<String> {
    let links = &cause.links;
    let routes = links
        .iter()
        .map(|link| format!("from {} to {}", link.from.label, link.to.label));
    let mut sentences = vec![format!(
        "Pings have {} for {} on {}: {}.",
        condition(cause).1,
        duration(lasted_ms),
        quantity(links.len(), "path"),
        listed(routes)
    )];
    let round_trip_ms = links.iter().filter_map(|link| link.problem.round_trip_ms).max();
    sentences.extend(round_trip_ms.map(|ms| format!("A round trip takes up to {ms} ms.")));
    let failed = links.iter().find(|link| !link.problem.error.is_empty());
    sentences.extend(failed.and_then(|link| {
        Some(sentence(&format!(
            "the last connection from {} to {} has failed: {}",
            link.from.label,
            link.problem.peer.as_ref()?.endpoint,
            link.problem.error
        )))
    }));
    sentences
}

/// What Strom has done. A gateway that has stepped aside has a finding or a symptom of its own.
fn reactions(facts: &Facts, cause: &Cause<'_>, demoted: &[i32]) -> Vec<String> {
    let relays = cause.links.iter().filter_map(|link| link.problem.relay.as_ref());
    let relays = Vec::from_iter(relays.map(label_of_peer));
    let mut sentences = Vec::new();
    if !relays.is_empty() {
        sentences.push(format!(
            "{} {} a tunnel through {}.",
            quantity(relays.len(), "path"),
            verb(relays.len(), "uses", "use"),
            listed(BTreeSet::from_iter(&relays))
        ));
    }
    let is_up = |node: &Node<'_>| node.broker().is_some_and(|id| facts.is_up(id));
    let needs_demotion = |link: &BadLink<'_>| {
        !matches!(link.problem.state(), State::Bypassed | State::Flapping)
            && is_up(link.from)
            && is_up(link.to)
    };
    let up = facts.brokers.values().filter(|broker| broker.is_up).count();
    let is_too_wide = !matches!(cause.scope, Scope::Link(_)) && cause.brokers().count() > up.div_ceil(3);
    if !demoted.is_empty() {
        sentences.push(demotion(demoted));
    } else if is_too_wide && cause.links.iter().any(needs_demotion) {
        sentences.push("No broker is demoted, because too many links are bad.".to_owned());
    }
    sentences
}

pub(super) fn demotion(ids: &[i32]) -> String {
    let (brokers, are, their) = match ids {
        [_] => ("Broker", "is", "its"),
        _ => ("Brokers", "are", "their"),
    };
    format!(
        "{brokers} {} {are} demoted, so other brokers lead {their} partitions where possible.",
        listed(ids)
    )
}

fn advice(cause: &Cause<'_>) -> &'static str {
    match (cause.scope, is_slow(cause)) {
        (Scope::Disk(_), _) => CHECK_DISK,
        (_, false) if cause.links.iter().all(|link| link.problem.is_refused) => {
            "Look for a firewall rule or a network policy that rejects the connections, and check the address."
        }
        (Scope::Link(_), false) => "Check the firewall rules, routes and MTU between the two nodes.",
        (Scope::Link(_), true) => "Check the network between the two nodes for congestion and packet loss.",
        (Scope::Node(_) | Scope::Machine(_), false) => CHECK_MACHINE,
        (Scope::Node(_) | Scope::Machine(_), true) => {
            "Check the machine for CPU throttling, swapping, a saturated network interface and packet loss."
        }
        (Scope::Zone(_), _) => CHECK_ZONE,
        (Scope::Network, false) => {
            "Check the switches, and recent changes of firewall rules and network policies."
        }
        (Scope::Network, true) => {
            "Check the network and the CPUs for overload. Strom needs round trips below 400 ms."
        }
    }
}
