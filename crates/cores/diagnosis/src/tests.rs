//! Adds the facts of an incident to those of a healthy cluster, and checks all findings.

mod absences;
mod client_errors;
mod clients;
mod events;
mod group_restarts;
mod groups;
mod lost_records;
mod network;
mod nodes;
mod order;
mod processes;
mod replicas;
mod risks;
mod setup;
mod unsafe_access;
mod unusable_logs;

use strom_proto::v1::{NodeDescription, NodeStatus};

use crate::{BrokerFacts, Facts, Finding, diagnose};

const GATEWAY: &str = "10.0.0.1:9092";

/// Brokers 0 to 2, then one gateway.
fn healthy() -> Facts {
    let node = |broker_id: Option<i32>| NodeDescription {
        status: Some(NodeStatus {
            broker_id,
            addresses: Vec::from_iter(broker_id.is_none().then(|| GATEWAY.to_owned())),
            uptime_ms: 86_400_000,
            ..NodeStatus::default()
        }),
        ..NodeDescription::default()
    };
    let up = BrokerFacts {
        is_up: true,
        ..BrokerFacts::default()
    };
    let mut facts = Facts {
        brokers: (0..3).map(|id| (id, up.clone())).collect(),
        ..Facts::default()
    };
    facts.nodes.nodes = [Some(0), Some(1), Some(2), None].map(node).into();
    facts
}

fn status(facts: &mut Facts, node: usize) -> &mut NodeStatus {
    facts.nodes.nodes[node].status.as_mut().unwrap()
}

/// The severity and the cause of each finding.
fn causes(facts: &Facts) -> Vec<String> {
    let describe = |finding: Finding| {
        assert!(!finding.advice.is_empty(), "{finding:?}");
        format!("{:?}: {}", finding.severity, finding.cause)
    };
    diagnose(facts).into_iter().map(describe).collect()
}

#[test]
fn a_healthy_cluster_has_no_findings_unless_facts_are_missing() {
    let mut facts = healthy();
    assert_eq!(causes(&facts), [""; 0]);
    facts.gaps.push("no answer".to_owned());
    assert_eq!(causes(&facts), ["Notice: Some checks were not possible"]);
}

#[test]
fn names_stay_one_word_in_commands() {
    assert_eq!(crate::text::last_argument("-a'; rm $x"), r"-- '-a'\''; rm $x'");
}
