//! Brokers that are down, and why.

use strom_proto::v1::cluster_event::Kind;
use strom_proto::v1::node_description::State;
use strom_proto::v1::{NodeDescription, NodeStatus};

use super::disks;
use super::restarts::{RESTART_MS_MAX, restart_loop, was_just_stopped};
use super::witnesses::{LostNode, MISSED_REPORT_MS};
use crate::facts::Facts;
use crate::finding::FindingKind::{BrokerDown, HangingBroker, Restarting};
use crate::finding::Severity::{Failure, Notice};
use crate::finding::{Finding, Subject};
use crate::text::duration;

/// The first finding of a broker is the one that explains its missing replicas.
pub(super) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    for (&id, broker) in &facts.brokers {
        let report = facts.broker_status(id);
        let failed = disks::failed_directories(facts, id, broker);
        let looping = report.and_then(|(node, status)| {
            restart_loop(&format!("Broker {id}"), Subject::Broker { id }, node, status)
        });
        let mut own = Vec::from_iter(failed.into_iter().chain(looping));
        if broker.is_up {
            own.extend(disks::strained_disks(facts, id, broker));
        } else if let Some(first) = own.iter_mut().find(|one| !one.is_event) {
            first.severity = Failure;
            first.symptoms.push(format!("Broker {id} is down."));
        } else {
            own.push(down(facts, id, report));
        }
        findings.extend(
            own.into_iter()
                .map(|finding| finding.command(format!("strom broker describe {id}"))),
        );
    }
}

/// For a broker that has not reported to the active controller. Its last event is its shutdown or its fencing.
fn absent_ms(facts: &Facts, id: i32) -> u64 {
    let events = facts.nodes.events.iter();
    let own = events.filter(|event| event.kind() == Kind::Node && event.broker_id == Some(id));
    let last_ms = own.map(|event| event.ms_ago).min().unwrap_or(0);
    last_ms.max(facts.nodes.observed_ms)
}

fn down(facts: &Facts, id: i32, report: Option<(&NodeDescription, &NodeStatus)>) -> Finding {
    let finding = |severity, kind, problem: &str| {
        Finding::new(
            severity,
            kind,
            Subject::Broker { id },
            format!("Broker {id} {problem}"),
        )
    };
    let start = format!(
        "Start it again, and its replicas catch up. If it was removed permanently, run `strom broker drain {id}` and `strom broker forget {id}`."
    );
    let Some((node, status)) = report else {
        // A new active controller does not know how the broker has ended.
        let absent_ms = absent_ms(facts, id);
        let down = match absent_ms {
            _ if facts.nodes.nodes.is_empty() => finding(Failure, BrokerDown, "is down"),
            ..RESTART_MS_MAX => finding(Notice, Restarting, "is down or cut off, and may be restarting"),
            _ => finding(Failure, BrokerDown, "is down, or is cut off from the network"),
        };
        return down
            .evidence("The controllers get no heartbeats from it. The reason is unknown.")
            .advice(start)
            .since((!facts.nodes.nodes.is_empty()).then_some(absent_ms));
    };
    let (age_ms, ago) = (node.reported_ms_ago, duration(node.reported_ms_ago));
    let down = match node.state() {
        State::Crashed => {
            let lost = LostNode {
                name: &format!("Broker {id}"),
                subject: Subject::Broker { id },
                node,
                status,
            };
            lost.finding(facts, Failure, BrokerDown, &start)
        }
        _ if was_just_stopped(node) => finding(Notice, Restarting, "was stopped, and may be restarting")
            .evidence(format!("It began to shut down {ago} ago."))
            .advice("Wait until it is back and in sync before you stop another broker."),
        State::Stopped => finding(Failure, BrokerDown, "is down, because it was stopped")
            .evidence(format!("It began to shut down {ago} ago."))
            .advice(start),
        State::Running if age_ms < MISSED_REPORT_MS && status.uptime_ms < RESTART_MS_MAX => {
            return finding(Notice, Restarting, "is starting")
                .evidence(format!(
                    "It has been running for {}, and is still fenced.",
                    duration(status.uptime_ms)
                ))
                .advice("Wait until it is in sync before you stop another broker.")
                .since(status.uptime_ms);
        }
        State::Running if age_ms < MISSED_REPORT_MS => {
            return finding(Failure, BrokerDown, "is fenced, although its process runs")
                .evidence("It reports to the controller, but gets no lease. The reason is unknown.")
                .advice("Read its log.");
        }
        State::Running | State::Silent => finding(
            Failure,
            HangingBroker,
            "hangs, or is cut off from the network",
        )
        .evidence(format!(
            "Its reports stopped {ago} ago, but it did not close its connection."
        ))
        .advice("Check its machine and its network. If the process is frozen, kill it and start it again."),
    };
    down.since(age_ms)
}
