//! Gateways that hang or are down, and addresses that the tool cannot reach.

use serde::Serialize;
use strom_proto::v1::client_problem::Kind;
use strom_proto::v1::node_description::State;
use strom_proto::v1::{NodeDescription, NodeStatus};

use super::restarts::{restart_loop, was_just_stopped};
use super::witnesses::{LostNode, is_reporting};
use crate::facts::{AddressFault, Facts};
use crate::finding::FindingKind::{
    CutOffNode, GatewayDown, HangingGateway, Restarting, Unreachable, UnreachableAddress,
};
use crate::finding::Severity::{Failure, Notice, Warning};
use crate::finding::{Finding, Severity, Subject};
use crate::text::{duration, listed, sentence};

/// A gateway whose stream has ended for a shorter time may be connecting again.
const CRASHED_MS_MIN: u64 = 4_000;
/// A gateway that started this recently may have been down when its address was tried.
pub(super) const STARTED_MS_MAX: u64 = 10_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct GatewaySummary {
    /// Its address, or its machine if gateways share their address. If they share both, with its admin port.
    pub name: String,
    pub machine: String,
    pub addresses: Vec<String>,
    /// `up`, `stepped_aside`, `silent`, `crashed` or `stopped`.
    pub state: &'static str,
    pub uptime_ms: u64,
}

/// Empty if the nodes do not report.
pub fn gateways(facts: &Facts) -> Vec<GatewaySummary> {
    let summaries = reports(facts).map(|(node, status)| GatewaySummary {
        name: gateway_name(facts, status),
        machine: status.machine.clone(),
        addresses: status.addresses.clone(),
        state: match state_of(node) {
            State::Running if status.has_stepped_aside => "stepped_aside",
            State::Running => "up",
            State::Silent => "silent",
            State::Crashed => "crashed",
            State::Stopped => "stopped",
        },
        uptime_ms: status.uptime_ms,
    });
    summaries.collect()
}

pub(super) fn reports(facts: &Facts) -> impl Iterator<Item = (&NodeDescription, &NodeStatus)> {
    facts.statuses().filter(|(_, status)| status.broker_id.is_none())
}

fn state_of(node: &NodeDescription) -> State {
    match node.state() {
        State::Crashed if node.reported_ms_ago < CRASHED_MS_MIN => State::Running,
        state => state,
    }
}

pub(super) fn gateway_name(facts: &Facts, status: &NodeStatus) -> String {
    let is_own = |address: &&String| {
        let users = reports(facts).filter(|(_, other)| other.addresses.contains(address));
        users.count() == 1 && !address.starts_with("0.0.0.0:") && !address.starts_with("[::]:")
    };
    if let Some(address) = status.addresses.iter().find(is_own) {
        return address.clone();
    }
    let twins = Vec::from_iter(reports(facts).map(|(_, other)| other).filter(|other| {
        (&other.machine, &other.addresses) == (&status.machine, &status.addresses)
            && other.admin_address != status.admin_address
    }));
    let (machine, admin) = (&status.machine, &status.admin_address);
    match port(admin).filter(|_| !twins.is_empty()) {
        own @ Some(_) if twins.iter().any(|twin| port(&twin.admin_address) == own) => {
            format!("{machine} (admin address {admin})")
        }
        Some(port) => format!("{machine} (admin port {port})"),
        None => machine.clone(),
    }
}

fn port(address: &str) -> Option<&str> {
    address.rsplit_once(':').map(|(_, port)| port)
}

pub(super) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    let (mut faults, before) = (Vec::from_iter(&facts.address_faults), findings.len());
    // The tool tries the addresses of all brokers at once, which can exceed the reserve of a gateway.
    let mut problems = reports(facts).flat_map(|(_, status)| &status.client_problems);
    if problems.any(|problem| problem.kind() == Kind::ConnectionLimit) {
        faults.retain(|fault| fault.broker.is_none() || !fault.is_closed);
    }
    // New connections wait in the kernel's queue, but the gateway serves its clients and must not be killed.
    if reports(facts).any(cannot_accept) {
        let is_of_other = |fault: &AddressFault| {
            reports(facts)
                .any(|report| !cannot_accept(report) && gateway_name(facts, report.1) == fault.address)
        };
        faults.retain(|fault| !fault.hangs || is_of_other(fault));
    }
    for (node, status) in reports(facts) {
        let name = gateway_name(facts, status);
        let own = faults
            .iter()
            .position(|fault| fault.broker.is_none() && fault.address == name);
        let fault = own.and_then(|index| faults.get(index).copied());
        if let Some(mut finding) = of_gateway(facts, &name, node, status, fault) {
            finding
                .addresses
                .extend(own.map(|index| faults.remove(index).address.clone()));
            findings.push(finding.command("strom cluster doctor"));
        }
    }
    let (hanging, others): (Vec<_>, Vec<_>) = faults
        .into_iter()
        .partition(|fault| fault.hangs && fault.broker.is_none());
    for fault in hanging {
        // It may be behind a load balancer, or known by another name.
        let silent = findings
            .iter_mut()
            .find(|one| one.kind == HangingGateway && one.addresses.is_empty());
        match silent {
            Some(silent) => {
                silent.severity = Failure;
                silent.evidence.push(no_answer(fault));
                silent.addresses.push(fault.address.clone());
            }
            None => findings.push(Finding {
                addresses: vec![fault.address.clone()],
                ..hanging_gateway(Failure, &fault.address).evidence(no_answer(fault))
            }),
        }
    }
    let is_explained = findings.iter().skip(before).any(|one| one.kind == HangingGateway);
    match (&facts.unreachable, findings.get_mut(before)) {
        (Some(_), _) if is_explained => {}
        (Some(error), _) => findings.push(unreachable(facts, error)),
        (None, _) if others.is_empty() => {}
        (None, Some(gateway)) => {
            gateway.symptoms.push(format!(
                "This machine cannot reach {}.",
                listed(others.iter().map(|fault| &fault.address))
            ));
            gateway
                .addresses
                .extend(others.iter().map(|fault| fault.address.clone()));
        }
        (None, None) => findings.extend(others.into_iter().map(unreachable_address)),
    }
    findings.extend(past_restart_loops(facts));
}

fn past_restart_loops(facts: &Facts) -> impl Iterator<Item = Finding> {
    reports(facts).filter_map(|(node, status)| {
        let name = gateway_name(facts, status);
        let title = format!("Gateway {name}");
        let looping = restart_loop(&title, Subject::Gateway { name }, node, status)?;
        looping.is_event.then(|| looping.command("strom cluster doctor"))
    })
}

fn cannot_accept((node, status): (&NodeDescription, &NodeStatus)) -> bool {
    let mut problems = status.client_problems.iter();
    node.state() == State::Running
        && problems.any(|problem| problem.kind() == Kind::ConnectionLimit && problem.operation.is_empty())
}

fn no_answer(fault: &AddressFault) -> String {
    format!("{} accepts connections, but answers no requests.", fault.address)
}

fn hanging_gateway(severity: Severity, name: &str) -> Finding {
    let subject = Subject::Gateway {
        name: name.to_owned(),
    };
    Finding::new(
        severity,
        HangingGateway,
        subject,
        format!("Gateway {name} does not respond"),
    )
    .symptom("Its clients wait until their requests time out.")
    .advice("Kill it, so that its clients move to other gateways. It has no data. Then check its machine.")
    .command("strom cluster doctor")
}

fn closed_gateway(name: &str) -> Finding {
    let subject = Subject::Gateway {
        name: name.to_owned(),
    };
    let cause = format!("Gateway {name} has lost contact with the brokers, and has closed its ports");
    Finding::new(Warning, CutOffNode, subject, cause)
        .evidence("It still reports to the controller.")
        .symptom("Its clients move to the other gateways.")
        .advice("Check the network between it and the brokers. It opens its ports when it has contact again.")
}

fn of_gateway(
    facts: &Facts,
    name: &str,
    node: &NodeDescription,
    status: &NodeStatus,
    fault: Option<&AddressFault>,
) -> Option<Finding> {
    let (title, subject) = (
        format!("Gateway {name}"),
        Subject::Gateway {
            name: name.to_owned(),
        },
    );
    if let Some(looping) = restart_loop(&title, subject.clone(), node, status).filter(|one| !one.is_event) {
        return Some(looping);
    }
    let finding = |severity, kind, problem: &str| {
        Finding::new(severity, kind, subject.clone(), format!("{title} {problem}"))
    };
    let ago = duration(node.reported_ms_ago);
    let silence = format!("Its reports stopped {ago} ago.");
    let state = if fault.is_some() {
        node.state()
    } else {
        state_of(node)
    };
    let finding = match (state, fault) {
        (State::Running | State::Crashed | State::Silent, Some(fault)) if fault.hangs => {
            hanging_gateway(Failure, name).evidence(no_answer(fault))
        }
        (State::Silent, _) => hanging_gateway(Warning, name).evidence(silence),
        (State::Crashed, _) => {
            let lost = LostNode {
                name: &title,
                subject: subject.clone(),
                node,
                status,
            };
            let mut finding = lost.finding(facts, Warning, GatewayDown, "Start it again.");
            if finding.kind == GatewayDown {
                finding = finding.symptom("Its clients move to the other gateways.");
            }
            finding
        }
        _ if was_just_stopped(node) => finding(Notice, Restarting, "was stopped, and may be restarting")
            .evidence(silence)
            .advice("Nothing needs to be done if it was restarted or removed on purpose."),
        (State::Running, Some(_)) if status.uptime_ms < STARTED_MS_MAX => {
            finding(Notice, Restarting, "is starting")
                .evidence(format!("It has been running for {}.", duration(status.uptime_ms)))
                .advice("Nothing needs to be done if it was restarted on purpose.")
        }
        (State::Running, _) if status.has_stepped_aside && status.uptime_ms >= STARTED_MS_MAX => {
            closed_gateway(name)
        }
        (State::Stopped | State::Running, _) => return None,
    };
    Some(finding.since(problem_age_ms(node, status)))
}

/// It is unknown for a gateway that hangs, but still reports.
fn problem_age_ms(node: &NodeDescription, status: &NodeStatus) -> Option<u64> {
    let reported_ms = if !is_reporting(node) {
        0
    } else if status.uptime_ms < STARTED_MS_MAX {
        status.uptime_ms
    } else {
        let links = status.link_problems.iter().filter(|_| status.has_stepped_aside);
        links.map(|link| link.lasted_ms).min()?
    };
    Some(reported_ms.saturating_add(node.reported_ms_ago))
}

fn unreachable(facts: &Facts, error: &str) -> Finding {
    if let Some(port) = facts.admin_ports.iter().find(|port| !port.not_ready.is_empty()) {
        let (address, reasons) = (&port.address, port.not_ready.join("; "));
        let cause =
            format!("The cluster cannot be reached, and the node at {address} is not ready ({reasons})");
        return Finding::new(Failure, Unreachable, Subject::Cluster, cause)
            .evidence(sentence(error))
            .advice(
                "Check that the controllers and the brokers run, and that this node can reach them. A gateway opens its ports \
                 when it has contact again. Also check the address and the login of this tool.",
            )
            .command("strom cluster doctor");
    }
    let cause = "The cluster cannot be reached from this machine";
    Finding::new(Failure, Unreachable, Subject::Cluster, cause)
        .evidence(sentence(error))
        .evidence("Whether other clients can reach it is unknown.")
        .advice(
            "Check that the gateways run, and check the address and the login of this tool. A gateway that has lost its cluster \
             closes its ports. To see why, add `--admin HOST:9644` with its admin port.",
        )
        .command("strom cluster doctor")
}

fn unreachable_address(fault: &AddressFault) -> Finding {
    let whose = fault.broker.map_or_else(
        || "The bootstrap server".to_owned(),
        |id| format!("The address of broker {id},"),
    );
    let comma = if fault.broker.is_some() { "," } else { "" };
    let subject = fault.broker.map_or(Subject::Cluster, |id| Subject::Broker { id });
    let mut finding = Finding::new(
        Warning,
        UnreachableAddress,
        subject,
        format!(
            "{whose} {}{comma} cannot be reached from this machine",
            fault.address
        ),
    );
    finding.addresses.push(fault.address.clone());
    finding
        .evidence(sentence(&fault.error))
        .advice("Check that the server runs, its advertised.listeners, and the network.")
        .command("strom cluster doctor")
}
