//! Nodes that may have ended or may be cut off, and the order of their findings.

use strom_proto::v1::ClusterEvent;
use strom_proto::v1::cluster_event::Kind;
use strom_proto::v1::link_problem::State::{Flapping, Silent, Slow};
use strom_proto::v1::node_description::State::{Crashed, Stopped};
use strom_proto::v1::{CertificateExpiry, ClientProblem, client_problem};

use super::network::{CONTROLLER, REFUSED, assert_finding, cluster, end_reports, report};
use super::{GATEWAY, causes, status};
use crate::{DirectoryFacts, Facts, FindingKind, QuorumFacts, diagnose};

const UNDECIDED: &str = "Failure: Broker 1 has crashed or was killed, or is cut off from the network";

fn quorum(silent: &[i32]) -> QuorumFacts {
    let silent = silent.iter().map(|id| (*id, None)).collect();
    QuorumFacts::Active { voters: 3, silent }
}

/// Controller 9000 was active until 12 s ago. These brokers have not reported to its successor.
fn after_election(facts: &mut Facts, brokers: &[usize]) {
    end_reports(facts, brokers, Crashed);
    facts.nodes.nodes.retain(|node| node.state() != Crashed);
    (facts.quorum, facts.nodes.observed_ms) = (quorum(&[9000]), 12_000);
}

/// Controller 9000 is a process of its own on the machine of broker 1.
fn report_machine_1(facts: &mut Facts, from: &[usize]) {
    report(facts, from, &[CONTROLLER, 1], Silent, REFUSED);
    for &node in from {
        let peer = status(facts, node).link_problems[0].peer.as_mut();
        peer.unwrap().endpoint = "m1:9094".to_owned();
    }
}

#[test]
fn a_connection_that_ends_proves_a_crash_only_if_its_machine_still_reports() {
    let mut facts = cluster(3);
    report(&mut facts, &[0, 2, 3], &[1], Silent, REFUSED);
    end_reports(&mut facts, &[1], Crashed);
    facts.has_pings = true;
    assert_finding(&facts, UNDECIDED, &["firewall", "end of its log", "orders-1"]);
    status(&mut facts, 3).machine = "m1".to_owned();
    let cause = "Failure: Broker 1 is down, because its process has crashed or was killed";
    assert_finding(&facts, cause, &["Other nodes on its machine still report."]);
}

#[test]
fn a_broker_that_answers_pings_has_not_crashed() {
    let mut facts = cluster(3);
    end_reports(&mut facts, &[1], Crashed);
    assert_finding(&facts, UNDECIDED, &[]);
    facts.has_pings = true;
    let cause = "Failure: Broker 1 runs, but is cut off from the active controller";
    assert_finding(&facts, cause, &["answers the pings", "orders-1"]);
    // The pings have had no time to fail.
    facts.nodes.nodes[1].reported_ms_ago = 5_000;
    assert_finding(&facts, UNDECIDED, &[]);
    // One node may have been paused.
    facts.nodes.nodes[1].reported_ms_ago = 12_000;
    report(&mut facts, &[0, 2], &[1], Silent, REFUSED);
    assert_finding(&facts, UNDECIDED, &[]);
}

#[test]
fn a_flapping_link_to_a_broker_does_not_hide_a_controller_that_is_down() {
    let mut facts = cluster(3);
    report(&mut facts, &[0, 2, 3], &[1], Flapping, "");
    report(&mut facts, &[0, 1, 2, 3], &[CONTROLLER], Silent, REFUSED);
    (facts.quorum, facts.nodes.observed_ms) = (quorum(&[9000]), 600_000);
    facts.has_pings = true;
    let kinds = Vec::from_iter(diagnose(&facts).into_iter().map(|finding| finding.kind));
    assert!(kinds.contains(&FindingKind::ControllerDown), "{kinds:?}");
}

#[test]
fn a_gateway_that_answers_the_tool_has_not_crashed() {
    let mut facts = cluster(3);
    end_reports(&mut facts, &[3], Crashed);
    let cause = "Warning: Gateway 10.0.0.1:9092 has crashed or was killed, or is cut off from the network";
    assert_finding(&facts, cause, &["firewall"]);
    facts.answering_addresses.push(GATEWAY.to_owned());
    let cause = "Warning: Gateway 10.0.0.1:9092 runs, but is cut off from the active controller";
    assert_finding(&facts, cause, &["answers this tool"]);
}

#[test]
fn a_machine_is_named_if_several_processes_vanish_from_it() {
    let mut facts = cluster(3);
    status(&mut facts, 3).machine = "m1".to_owned();
    end_reports(&mut facts, &[1, 3], Crashed);
    // The gateway may be in the broker's process.
    assert_eq!(causes(&facts)[0], UNDECIDED);
    report_machine_1(&mut facts, &[0, 2]);
    facts.quorum = quorum(&[9000]);
    let details = [REFUSED, "Broker 1 has", "Controller 9000", "Gateway", "orders-1"];
    let cause = "Failure: Machine m1 is down, or is cut off from the network";
    assert_finding(&facts, cause, &details);
}

#[test]
fn a_zone_behind_a_firewall_is_named_unless_it_reports_or_was_stopped() {
    let mut facts = cluster(6);
    end_reports(&mut facts, &[1, 4], Crashed);
    let cause = "Failure: Zone z1 is down, or is cut off from the network";
    assert_finding(&facts, cause, &["Broker 4 has", "orders-1", "orders-4"]);
    status(&mut facts, 6).rack = "z1".to_owned();
    assert_eq!(
        causes(&facts),
        [UNDECIDED.to_owned(), UNDECIDED.replace('1', "4")]
    );

    let mut facts = cluster(6);
    end_reports(&mut facts, &[1], Crashed);
    end_reports(&mut facts, &[4], Stopped);
    assert_eq!(causes(&facts)[0], UNDECIDED);
}

#[test]
fn a_zone_that_is_cut_off_with_the_active_controller_is_named() {
    let mut facts = cluster(6);
    report_machine_1(&mut facts, &[0, 2, 3, 5]);
    after_election(&mut facts, &[1, 4]);
    let cause = "Zone z1 is down, or is cut off from the network";
    let details = ["Broker 1", "Broker 4", "Controller 9000", "orders-4"];
    assert_finding(&facts, &format!("Warning: {cause}"), &details);
    facts.nodes.observed_ms = 120_000;
    assert_finding(&facts, &format!("Failure: {cause}"), &details);
}

#[test]
fn an_election_does_not_turn_a_long_absence_into_a_restart() {
    for (ms_ago, severity) in [(5_000, "Notice"), (100_000, "Notice"), (120_000, "Failure")] {
        let mut facts = cluster(3);
        after_election(&mut facts, &[1]);
        facts.quorum = quorum(&[]);
        facts
            .nodes
            .events
            .extend([ms_ago, 900_000].map(|ms_ago| ClusterEvent {
                kind: Kind::Node.into(),
                broker_id: Some(1),
                ms_ago,
                ..Default::default()
            }));
        let first = diagnose(&facts).remove(0);
        assert_eq!(format!("{:?}", first.severity), severity);
        assert_eq!(first.age_ms, Some(ms_ago.max(12_000)));
    }
}

#[test]
fn the_restart_of_the_machine_with_the_active_controller_is_a_notice() {
    let mut facts = cluster(3);
    report_machine_1(&mut facts, &[0, 2]);
    after_election(&mut facts, &[1]);
    let cause = "Notice: Zone z1 is down, or is cut off from the network";
    assert_finding(&facts, cause, &["may be restarting"]);
}

#[test]
fn missing_nodes_come_before_problems_of_clients_and_standing_risks() {
    let mut facts = cluster(3);
    let directory = DirectoryFacts {
        space: Some((140, 1000)),
        ..DirectoryFacts::default()
    };
    facts.brokers.get_mut(&0).unwrap().directories.push(directory);
    let gateway = status(&mut facts, 3);
    gateway.certificates.push(CertificateExpiry {
        name: "TLS".to_owned(),
        expires_ms: 86_400_000,
    });
    gateway.client_problems = Vec::from([("alice", 9), ("bob", 1)].map(|(user, count)| ClientProblem {
        kind: client_problem::Kind::FailedLogin.into(),
        user: user.to_owned(),
        count,
        ..ClientProblem::default()
    }));
    after_election(&mut facts, &[1]);
    assert_eq!(
        causes(&facts),
        [
            "Notice: Controller 9000 is down or cut off, and may be restarting",
            "Notice: Broker 1 is down or cut off, and may be restarting",
            "Warning: Logins of the user alice fail",
            "Warning: The certificate of the listener TLS expires soon",
            "Warning: The disk of broker 0 is nearly full",
            "Notice: Logins of the user bob fail",
        ]
    );
}

#[test]
fn a_silent_link_to_a_controller_that_answers_other_nodes_counts_at_once() {
    let mut facts = cluster(3);
    facts.quorum = quorum(&[]);
    report(&mut facts, &[1], &[CONTROLLER], Silent, REFUSED);
    let cause = "Warning: The link from broker 1 to controller 9000 is broken";
    assert_finding(&facts, cause, &[REFUSED]);
    // It may have stopped just now.
    status(&mut facts, 1).link_problems[0].lasted_ms = 1_000;
    assert_eq!(causes(&facts), [""; 0]);
}

#[test]
fn a_controller_that_only_the_quorum_reaches_is_named_at_once() {
    let mut facts = cluster(3);
    report(&mut facts, &[0, 1, 2, 3], &[CONTROLLER], Silent, REFUSED);
    (facts.quorum, facts.nodes.observed_ms) = (quorum(&[9000]), 15_000);
    let cause = "Notice: Controller 9000 is down or cut off, and may be restarting";
    assert_finding(&facts, cause, &[]);
    facts.quorum = quorum(&[]);
    let cause = "Notice: The links to controller 9000 are broken, unless it has just restarted";
    assert_finding(&facts, cause, &[REFUSED, "firewall"]);
}

#[test]
fn old_reports_about_a_controller_that_has_returned_do_not_count() {
    let mut facts = cluster(3);
    facts.quorum = quorum(&[]);
    report(&mut facts, &[1], &[CONTROLLER], Silent, REFUSED);
    facts.nodes.nodes[1].reported_ms_ago = 3_500;
    assert_eq!(causes(&facts), [""; 0]);
    facts.nodes.nodes[1].reported_ms_ago = 1_500;
    report(&mut facts, &[0, 2, 3], &[CONTROLLER], Slow, "");
    for node in [0, 2, 3] {
        status(&mut facts, node).link_problems[0].round_trip_ms = Some(1);
    }
    assert_eq!(causes(&facts), [""; 0]);
}

#[test]
fn a_controller_that_answers_pings_but_not_the_active_one_is_cut_off() {
    let mut facts = cluster(3);
    let silent_for = |ms| QuorumFacts::Active {
        voters: 3,
        silent: [(9000, Some(ms))].into(),
    };
    let missing = ["Notice: Controller 9000 is down or cut off, and may be restarting"];
    facts.quorum = silent_for(12_000);
    assert_eq!(causes(&facts), missing, "there are no pings");
    facts.has_pings = true;
    assert_eq!(
        causes(&facts),
        ["Warning: Controller 9000 runs, but is cut off from the active controller"]
    );
    facts.quorum = silent_for(5_000);
    assert_eq!(causes(&facts), missing, "the pings have had no time to fail");
    facts.quorum = silent_for(12_000);
    report(&mut facts, &[0, 1, 2], &[CONTROLLER], Silent, REFUSED);
    assert_eq!(causes(&facts), missing);
}
