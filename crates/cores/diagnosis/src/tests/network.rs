//! Broken and slow links, and the crashes and restarts that look like them.

use strom_proto::v1::link_problem::State::{self, Bypassed, Flapping, Silent, Slow, StalledDisk};
use strom_proto::v1::node_description::State as NodeState;
use strom_proto::v1::{LinkPeer, LinkProblem, NodeProblem, node_problem};
use strom_types::TopicPartition;

use super::{causes, healthy, status};
use crate::{AddressFault, Facts, PartitionFacts, QuorumFacts, diagnose, gateways};

pub(super) const CONTROLLER: usize = 9000;
pub(super) const REFUSED: &str = "Connection refused (os error 111)";

/// Brokers on the machines m0, m1, … in the zones z0 to z2, then a gateway on a machine of its own.
pub(super) fn cluster(brokers: usize) -> Facts {
    let mut facts = healthy();
    let (broker, up) = (facts.nodes.nodes[0].clone(), facts.brokers[&0].clone());
    facts.nodes.nodes.splice(..3, vec![broker; brokers]);
    for id in 0..brokers {
        let own = status(&mut facts, id);
        (own.broker_id, own.machine, own.rack) = (Some(id as i32), format!("m{id}"), format!("z{}", id % 3));
        facts.racks.insert(id as i32, format!("z{}", id % 3));
        facts.brokers.insert(id as i32, up.clone());
    }
    status(&mut facts, brokers).machine = "edge".to_owned();
    facts
}

fn peer(id: usize) -> LinkPeer {
    LinkPeer {
        endpoint: format!("m{id}:9093"),
        broker_id: (id < CONTROLLER).then_some(id as i32),
        controller_id: (id >= CONTROLLER).then_some(id as i32),
    }
}

/// Each node of `from` reports each other node of `to`. Tunnels lead through broker 2.
pub(super) fn report(facts: &mut Facts, from: &[usize], to: &[usize], state: State, error: &str) {
    for &node in from {
        let problems = to.iter().filter(|id| **id != node).map(|&id| LinkProblem {
            state: state.into(),
            peer: Some(peer(id)),
            relay: (state == Bypassed).then(|| peer(2)),
            round_trip_ms: (state == Slow).then_some(800),
            error: error.to_owned(),
            is_refused: error == REFUSED,
            lasted_ms: 12_000,
        });
        status(facts, node).link_problems.extend(problems);
    }
}

fn both_ways(facts: &mut Facts, first: &[usize], second: &[usize], state: State) {
    report(facts, first, second, state, "");
    report(facts, second, first, state, "");
}

fn lose_replica(facts: &mut Facts, broker: usize) {
    let partition = PartitionFacts {
        has_leader: true,
        is_under_min_isr: false,
        missing: vec![broker as i32],
    };
    facts
        .partitions
        .insert(TopicPartition::new("orders", broker as i32), partition);
}

/// The reports of these nodes have ended, and the brokers among them are fenced.
pub(super) fn end_reports(facts: &mut Facts, nodes: &[usize], state: NodeState) {
    for &index in nodes {
        let node = &mut facts.nodes.nodes[index];
        (node.state, node.reported_ms_ago) = (state.into(), 12_000);
        if let Some(broker) = facts.brokers.get_mut(&(index as i32)) {
            broker.is_up = false;
            lose_replica(facts, index);
        }
    }
}

/// Checks that there is one finding, and that its other sentences contain `details`.
#[track_caller]
pub(super) fn assert_finding(facts: &Facts, cause: &str, details: &[&str]) {
    assert_eq!(causes(facts), [cause]);
    let finding = diagnose(facts).remove(0);
    let text = [finding.evidence, finding.symptoms, vec![finding.advice]]
        .concat()
        .join(" ");
    for detail in details {
        assert!(text.contains(detail), "{detail}: {text}");
    }
}

#[test]
fn one_link_has_one_finding_with_its_direction() {
    let mut facts = cluster(3);
    report(&mut facts, &[1], &[0], Bypassed, "timed out");
    let details = [
        "failed for 12 s",
        "from broker 1 to m0:9093 has failed: timed out.",
        "1 path uses a tunnel through broker 2.",
    ];
    assert_finding(
        &facts,
        "Warning: The link from broker 1 to broker 0 is broken",
        &details,
    );
    report(&mut facts, &[0], &[1], Bypassed, "");
    let cause = "Warning: The link between broker 0 and broker 1 is broken";
    assert_finding(&facts, cause, &["2 paths use a tunnel through broker 2."]);
}

#[test]
fn a_link_without_a_tunnel_is_a_failure_until_a_broker_is_demoted() {
    let mut facts = cluster(3);
    both_ways(&mut facts, &[0], &[1], Silent);
    assert_finding(
        &facts,
        "Failure: The link between broker 0 and broker 1 is broken",
        &[],
    );
    facts.nodes.demoted_brokers.push(1);
    lose_replica(&mut facts, 1);
    let cause = "Warning: The link between broker 0 and broker 1 is broken";
    assert_finding(&facts, cause, &["Broker 1 is demoted", "orders-1"]);
}

#[test]
fn a_gateway_in_the_process_of_a_broker_is_no_second_witness() {
    let mut facts = cluster(3);
    status(&mut facts, 3).machine = "m0".to_owned();
    report(&mut facts, &[0, 3], &[1], Slow, "");
    assert_finding(&facts, "Warning: The link from broker 0 to broker 1 is slow", &[]);
}

#[test]
fn the_link_of_a_gateway_explains_no_missing_replicas() {
    let mut facts = cluster(3);
    report(&mut facts, &[3], &[1], Bypassed, "");
    lose_replica(&mut facts, 1);
    let link = "Warning: The link from gateway 10.0.0.1:9092 to broker 1 is broken";
    assert_eq!(
        causes(&facts),
        [link, "Warning: The replicas of broker 1 are not in sync"]
    );
}

#[test]
fn a_closed_port_of_a_running_broker_is_named() {
    let mut facts = cluster(3);
    report(&mut facts, &[0, 2, 3], &[1], Silent, REFUSED);
    facts.nodes.demoted_brokers.push(1);
    let details = [REFUSED, "Broker 1 is demoted", "rejects the connections"];
    assert_finding(&facts, "Warning: The links to broker 1 are broken", &details);
}

#[test]
fn an_isolated_broker_keeps_its_finding_and_accuses_no_node() {
    let mut facts = cluster(3);
    report(&mut facts, &[0, 2, 3], &[1], Silent, "timed out");
    report(&mut facts, &[1], &[0, 2], Silent, "timed out");
    end_reports(&mut facts, &[1], NodeState::Silent);
    let cause = "Failure: Broker 1 hangs, or is cut off from the network";
    assert_finding(&facts, cause, &["on 3 paths", "timed out", "orders-1"]);
    report(&mut facts, &[0, 3], &[2], Silent, "timed out");
    end_reports(&mut facts, &[2], NodeState::Silent);
    assert_eq!(causes(&facts), [cause.to_owned(), cause.replace('1', "2")]);
}

#[test]
fn a_machine_explains_its_broker_gateway_and_controller() {
    let mut facts = cluster(6);
    status(&mut facts, 6).machine = "m1".to_owned();
    report(&mut facts, &[0, 2, 3, 4, 5], &[1, CONTROLLER], Silent, "");
    for node in [0, 2, 3, 4, 5] {
        status(&mut facts, node).link_problems[1]
            .peer
            .as_mut()
            .unwrap()
            .endpoint = "m1:9094".to_owned();
    }
    end_reports(&mut facts, &[1, 6], NodeState::Silent);
    let silent = [(9000, Some(12_000))].into();
    facts.quorum = QuorumFacts::Active { voters: 3, silent };
    let details = [
        "Controller 9000 is down",
        "Broker 1 hangs",
        "does not respond",
        "orders-1",
    ];
    assert_finding(
        &facts,
        "Failure: Machine m1 hangs, or is cut off from the network",
        &details,
    );
}

#[test]
fn a_zone_is_named_if_its_brokers_share_the_problem() {
    let mut facts = cluster(6);
    report(&mut facts, &[0, 2, 3, 5, 6], &[1, 4], Silent, "");
    end_reports(&mut facts, &[1, 4], NodeState::Silent);
    let cause = "Failure: Zone z1 hangs, or is cut off from the network";
    assert_finding(&facts, cause, &["Broker 4 hangs", "orders-1", "orders-4"]);

    let mut facts = cluster(6);
    both_ways(&mut facts, &[1, 4], &[0, 3], Slow);
    assert_finding(
        &facts,
        "Warning: The links between zone z0 and zone z1 are slow",
        &[],
    );
    both_ways(&mut facts, &[1, 4], &[2, 5], Slow);
    facts.nodes.demoted_brokers = vec![1, 4];
    let cause = "Warning: The links to and from zone z1 are slow";
    assert_finding(&facts, cause, &["Brokers 1, 4 are demoted"]);
}

#[test]
fn a_slow_broker_is_demoted_and_returns() {
    let mut facts = cluster(6);
    facts.nodes.demoted_brokers.push(1);
    lose_replica(&mut facts, 1);
    assert_finding(
        &facts,
        "Notice: Broker 1 was demoted, and is about to return",
        &["orders-1"],
    );
    both_ways(&mut facts, &[1], &[0, 2, 3, 4, 5], Slow);
    let details = ["up to 800 ms", "Broker 1 is demoted", "orders-1"];
    assert_finding(&facts, "Warning: Broker 1 or its network is slow", &details);
}

#[test]
fn several_slow_brokers_are_not_taken_for_a_zone() {
    let mut facts = cluster(9);
    both_ways(&mut facts, &[0, 1, 2], &[3, 4, 5, 6, 7, 8], Slow);
    report(&mut facts, &[0, 1, 2], &[0, 1, 2], Slow, "");
    let slow = [0, 1, 2].map(|id| format!("Warning: Broker {id} or its network is slow"));
    assert_eq!(causes(&facts), slow);
}

#[test]
fn a_flapping_link_is_a_warning() {
    let mut facts = cluster(3);
    both_ways(&mut facts, &[0], &[1], Flapping);
    assert_finding(
        &facts,
        "Warning: The link between broker 0 and broker 1 is unstable",
        &["Pings have been interrupted repeatedly"],
    );
}

#[test]
fn flapping_links_to_a_controller_are_no_restart() {
    let mut facts = cluster(3);
    report(&mut facts, &[0, 1, 2, 3], &[CONTROLLER], Flapping, "");
    assert_eq!(
        causes(&facts),
        ["Warning: Controller 9000 or its network is unstable"]
    );
}

#[test]
fn a_stalled_disk_has_one_finding() {
    let mut facts = cluster(3);
    report(&mut facts, &[0, 2, 3], &[1], StalledDisk, "");
    facts.nodes.demoted_brokers.push(1);
    assert_finding(
        &facts,
        "Warning: The disk of broker 1 hangs",
        &["Broker 1 is demoted"],
    );
    status(&mut facts, 1).problems.push(NodeProblem {
        kind: node_problem::Kind::SlowDisk.into(),
        ..NodeProblem::default()
    });
    assert_finding(
        &facts,
        "Warning: The disk of broker 1 is slow",
        &["Broker 1 is demoted"],
    );
}

#[test]
fn a_controller_that_is_cut_off_from_the_brokers_is_named() {
    for (state, lasted_ms) in [(Bypassed, 3_000), (Silent, 120_000)] {
        let mut facts = cluster(3);
        for node in 0..4 {
            report(&mut facts, &[node], &[CONTROLLER], state, "");
            status(&mut facts, node).link_problems[0].lasted_ms = lasted_ms;
        }
        assert_finding(&facts, "Warning: The links to controller 9000 are broken", &[]);
        let silent = [(9000, Some(120_000))].into();
        facts.quorum = QuorumFacts::Active { voters: 3, silent };
        assert_finding(
            &facts,
            "Failure: Controller 9000 is down, or is cut off from the network",
            &[],
        );
    }
}

#[test]
fn a_gateway_that_has_stepped_aside_explains_its_closed_port() {
    let mut facts = cluster(3);
    report(&mut facts, &[3], &[0, 1, 2], Silent, "timed out");
    assert_finding(
        &facts,
        "Failure: The links from gateway 10.0.0.1:9092 are broken",
        &[],
    );
    status(&mut facts, 3).has_stepped_aside = true;
    facts.address_faults.push(AddressFault {
        address: super::GATEWAY.to_owned(),
        ..AddressFault::default()
    });
    let cause = "Warning: Gateway 10.0.0.1:9092 has lost contact with the brokers, and has closed its ports";
    assert_finding(&facts, cause, &["on 3 paths", "timed out"]);
    assert_eq!(gateways(&facts)[0].state, "stepped_aside");
}

#[test]
fn no_node_is_blamed_if_everything_is_slow() {
    for brokers in [3, 6, 200] {
        let (mut facts, all) = (cluster(brokers), Vec::from_iter(0..brokers));
        report(&mut facts, &all, &all[..brokers.min(64)], Slow, "");
        let cause = "Warning: Many links between the nodes are slow";
        assert_finding(&facts, cause, &["because too many links are bad"]);
    }
}

#[test]
fn a_broker_that_was_killed_or_stopped_keeps_its_finding() {
    for state in [NodeState::Crashed, NodeState::Stopped] {
        let mut facts = cluster(3);
        end_reports(&mut facts, &[1], state);
        let before = diagnose(&facts);
        report(&mut facts, &[0, 2, 3], &[1], Silent, REFUSED);
        report(&mut facts, &[1], &[0, 2], Slow, "");
        facts.nodes.demoted_brokers.push(1);
        assert_eq!((diagnose(&facts), before.len()), (before.clone(), 1));
    }
}

#[test]
fn a_rolling_restart_raises_no_warning() {
    for state in [Silent, Slow, Bypassed] {
        let mut facts = cluster(3);
        report(&mut facts, &[0, 2, 3], &[1, CONTROLLER], state, REFUSED);
        report(&mut facts, &[1], &[0, 2], state, "");
        for node in 0..4 {
            for problem in &mut status(&mut facts, node).link_problems {
                problem.round_trip_ms = (state != Silent).then_some(1);
            }
        }
        status(&mut facts, 1).uptime_ms = 2_000;
        assert_eq!(causes(&facts), [""; 0]);
        // This problem has begun long after the start.
        status(&mut facts, 1).uptime_ms = 30_000;
        assert_eq!(causes(&facts).len(), 1);
    }
}
