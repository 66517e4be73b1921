//! Incidents of processes, disks and clients.

use strom_proto::v1::node_description::State;
use strom_proto::v1::{CertificateExpiry, ClientProblem, NodeProblem, NodeRun, client_problem, node_problem};
use strom_types::TopicPartition;

use super::{GATEWAY, causes, healthy, status};
use crate::{AddressFault, Facts, PartitionFacts, QuorumFacts, diagnose};

fn without_replica_of_broker_1(has_leader: bool) -> Facts {
    let mut facts = healthy();
    let partition = PartitionFacts {
        has_leader,
        is_under_min_isr: false,
        missing: vec![1],
    };
    facts
        .partitions
        .insert(TopicPartition::new("orders", 0), partition);
    facts
}

pub(super) fn without_broker_1(state: State, seconds: u64, has_leader: bool) -> Facts {
    let mut facts = without_replica_of_broker_1(has_leader);
    facts.brokers.get_mut(&1).unwrap().is_up = false;
    let node = &mut facts.nodes.nodes[1];
    (node.state, node.reported_ms_ago) = (state.into(), seconds * 1000);
    facts
}

fn problem(kind: node_problem::Kind) -> NodeProblem {
    NodeProblem {
        kind: kind.into(),
        path: "/data".to_owned(),
        detail: "input/output error".to_owned(),
        ..NodeProblem::default()
    }
}

#[test]
fn the_way_a_broker_ended_is_the_cause_of_its_missing_replicas() {
    for (state, seconds, has_leader, cause) in [
        (
            State::Crashed,
            1,
            true,
            "Failure: Broker 1 has crashed or was killed, or is cut off from the network",
        ),
        (
            State::Running,
            6,
            true,
            "Failure: Broker 1 hangs, or is cut off from the network",
        ),
        (
            State::Running,
            1,
            true,
            "Failure: Broker 1 is fenced, although its process runs",
        ),
        (
            State::Stopped,
            5,
            true,
            "Notice: Broker 1 was stopped, and may be restarting",
        ),
        (
            State::Stopped,
            5,
            false,
            "Failure: Broker 1 was stopped, and may be restarting",
        ),
        (
            State::Stopped,
            120,
            true,
            "Failure: Broker 1 is down, because it was stopped",
        ),
    ] {
        let facts = without_broker_1(state, seconds, has_leader);
        assert_eq!(causes(&facts), [cause]);
        assert!(diagnose(&facts)[0].symptoms[0].ends_with(": orders-0."));
    }
}

#[test]
fn a_failed_disk_is_the_cause_if_its_broker_has_stopped() {
    let mut facts = without_broker_1(State::Stopped, 5, true);
    status(&mut facts, 1)
        .problems
        .push(problem(node_problem::Kind::FailedDirectory));
    assert_eq!(
        causes(&facts),
        ["Failure: The log directory /data of broker 1 has failed"]
    );
}

#[test]
fn a_stopped_broker_raises_no_warning_before_it_is_fenced() {
    for (seconds, cause) in [
        (
            1,
            "Notice: The replicas of broker 1 are not in sync, and it may be restarting",
        ),
        (120, "Warning: The replicas of broker 1 are not in sync"),
    ] {
        let mut facts = without_broker_1(State::Stopped, seconds, true);
        facts.brokers.get_mut(&1).unwrap().is_up = true;
        assert_eq!(causes(&facts), [cause]);
        // The active controller has stopped together with it.
        facts.nodes.nodes.remove(1);
        (facts.nodes.time_ms, facts.nodes.observed_ms) = (Some(facts.now_ms), seconds * 1000);
        assert_eq!(causes(&facts), [cause]);
    }
}

#[test]
fn replicas_of_a_running_broker_are_behind_for_a_reason() {
    let mut facts = without_replica_of_broker_1(true);
    assert_eq!(
        causes(&facts),
        ["Warning: The replicas of broker 1 are not in sync"]
    );
    status(&mut facts, 1).uptime_ms = 5000;
    assert_eq!(
        causes(&facts),
        ["Notice: The replicas of broker 1 are catching up after its start"]
    );
    status(&mut facts, 1)
        .problems
        .push(problem(node_problem::Kind::FullDisk));
    assert_eq!(causes(&facts), ["Failure: The disk of broker 1 is full"]);
}

#[test]
fn a_follower_that_has_refused_a_truncation_is_not_catching_up() {
    let mut facts = without_replica_of_broker_1(true);
    let follower = status(&mut facts, 1);
    follower.uptime_ms = 5000;
    follower.problems.push(problem(node_problem::Kind::Unknown));
    assert!(causes(&facts)[0].contains("catching up"));
    status(&mut facts, 1).problems.push(NodeProblem {
        detail: "leader 0 lacks committed records of orders-0 from offset 5".to_owned(),
        ..problem(node_problem::Kind::OutdatedLeader)
    });
    assert_eq!(
        causes(&facts),
        ["Failure: Broker 1 has stopped following a leader that lacks committed records"]
    );
    assert!(diagnose(&facts)[0].advice.contains("Stop that leader"));
}

#[test]
fn replicas_that_wait_for_a_leader_are_no_cause() {
    let with_empty_isr = |mut facts: Facts| {
        for partition in facts.partitions.values_mut() {
            partition.missing = vec![0, 1];
        }
        status(&mut facts, 0).uptime_ms = 5000;
        causes(&facts)
    };
    assert_eq!(
        with_empty_isr(without_broker_1(State::Crashed, 1, false)),
        ["Failure: Broker 1 has crashed or was killed, or is cut off from the network"]
    );
    assert_eq!(
        with_empty_isr(without_replica_of_broker_1(false)),
        ["Failure: Partitions have no leader"]
    );
}

#[test]
fn restarts_are_a_loop_until_the_broker_outlasts_them() {
    let runs = |seconds: &[u64], has_crashed, uptime_s: u64| {
        let mut facts = healthy();
        let run = |seconds: &u64| NodeRun {
            uptime_ms: seconds * 1000,
            has_crashed,
        };
        facts.nodes.nodes[0].earlier_runs = seconds.iter().map(run).collect();
        status(&mut facts, 0).uptime_ms = uptime_s * 1000;
        causes(&facts)
    };
    assert_eq!(
        runs(&[9999, 5, 40], false, 70),
        ["Warning: Broker 0 restarts again and again"]
    );
    assert_eq!(runs(&[9999, 300, 300], true, 70).len(), 1);
    for quiet in [
        runs(&[9999, 5], true, 1),
        runs(&[9999, 5, 40], true, 81),
        runs(&[9999, 300, 300], false, 1),
    ] {
        assert_eq!(quiet, [""; 0]);
    }
}

#[test]
fn a_planned_stop_after_a_long_run_ends_a_restart_loop() {
    let is_loop = |state, uptime_ms| {
        let mut facts = healthy();
        let run = NodeRun {
            uptime_ms: 780_000,
            has_crashed: true,
        };
        facts.nodes.nodes[0].earlier_runs = vec![run; 3];
        facts.nodes.nodes[0].set_state(state);
        status(&mut facts, 0).uptime_ms = uptime_ms;
        causes(&facts).concat().contains("restarts again and again")
    };
    assert!(!is_loop(State::Stopped, 300_000));
    assert!(is_loop(State::Stopped, 60_000));
    assert!(is_loop(State::Crashed, 300_000));
}

#[test]
fn failures_of_a_broker_that_runs_again_are_events() {
    let mut facts = healthy();
    let run = NodeRun {
        uptime_ms: 100_000,
        has_crashed: true,
    };
    facts.nodes.nodes[0].earlier_runs = vec![run; 3];
    for (uptime_ms, is_event) in [(30_000, false), (31_000, true)] {
        status(&mut facts, 0).uptime_ms = uptime_ms;
        assert_eq!(crate::diagnose(&facts)[0].is_event, is_event);
    }
    for (reason, is_event) in [("no_report", false), ("unstable_broker", true)] {
        let mut facts = healthy();
        facts.balancer.push(crate::BalancerObstacle {
            reason: reason.to_owned(),
            broker: Some(0),
            message: String::new(),
        });
        assert_eq!(crate::diagnose(&facts)[0].is_event, is_event);
    }
}

#[test]
fn an_admin_port_says_why_the_cluster_cannot_be_reached() {
    let mut facts = Facts {
        unreachable: Some("connection refused".to_owned()),
        ..Facts::default()
    };
    let process = |address: &str, not_ready: &[&str]| crate::ProcessFacts {
        address: address.to_owned(),
        not_ready: not_ready.iter().map(|reason| (*reason).to_owned()).collect(),
        ..Default::default()
    };
    facts.admin_ports.push(process("a:1", &[]));
    assert_eq!(
        causes(&facts),
        ["Failure: The cluster cannot be reached from this machine"]
    );
    facts.admin_ports.push(process("b:1", &["no answer from c:2"]));
    assert_eq!(
        causes(&facts),
        [
            "Failure: The cluster cannot be reached, and the node at b:1 is not ready (no answer from c:2)",
            "Warning: The node at b:1 is not ready"
        ]
    );
    assert_eq!(diagnose(&facts)[1].evidence, ["No answer from c:2."]);
}

#[test]
fn a_gateway_has_one_finding_with_its_addresses() {
    for (state, hangs, cause) in [
        (
            State::Running,
            true,
            "Failure: Gateway 10.0.0.1:9092 does not respond",
        ),
        (
            State::Crashed,
            false,
            "Warning: Gateway 10.0.0.1:9092 has crashed or was killed, or is cut off from the network",
        ),
        (
            State::Stopped,
            false,
            "Notice: Gateway 10.0.0.1:9092 was stopped, and may be restarting",
        ),
    ] {
        let mut facts = healthy();
        facts.nodes.nodes[3].state = state.into();
        let fault = |(address, broker): (&str, _)| AddressFault {
            address: address.to_owned(),
            broker,
            hangs,
            ..AddressFault::default()
        };
        facts.address_faults = [(GATEWAY, None), ("10.0.0.1:9093", Some(0))].map(fault).into();
        assert_eq!(causes(&facts), [cause]);
        assert_eq!(diagnose(&facts)[0].addresses.len(), 2);
    }
}

#[test]
fn a_lost_quorum_explains_missing_replicas_and_one_controller_may_restart() {
    let mut facts = without_replica_of_broker_1(true);
    facts.quorum = QuorumFacts::NoLeader {
        error: "timed out".to_owned(),
        gateway: Box::default(),
    };
    assert_eq!(
        causes(&facts),
        ["Failure: The controllers have lost their quorum"]
    );
    let silent = [(1, Some(5_000)), (2, Some(500_000))].into();
    let facts = Facts {
        quorum: QuorumFacts::Active { voters: 5, silent },
        ..healthy()
    };
    assert_eq!(
        causes(&facts),
        [
            "Failure: Controller 2 is down, or is cut off from the network",
            "Notice: Controller 1 is down or cut off, and may be restarting"
        ]
    );
}

#[test]
fn the_object_store_explains_missing_restore_points() {
    let mut facts = healthy();
    (
        facts.nodes.restore_point_obstacle,
        facts.nodes.restore_point_age_ms,
    ) = (Some("denied".to_owned()), Some(5_000));
    assert_eq!(causes(&facts), [""; 0]);
    facts.nodes.restore_point_age_ms = Some(120_000);
    assert_eq!(causes(&facts), ["Warning: The backup gets no new restore points"]);
    status(&mut facts, 0)
        .problems
        .push(problem(node_problem::Kind::ObjectStore));
    assert_eq!(causes(&facts), ["Warning: Requests to the object store fail"]);
}

#[test]
fn postponed_partitions_are_reported() {
    let mut facts = healthy();
    facts.nodes.postponed_partitions = Some(strom_proto::v1::PostponedPartitions {
        count: 2,
        example: "orders-0".to_owned(),
    });
    assert_eq!(
        causes(&facts),
        ["Warning: The backup lacks the newest records of 2 partitions"]
    );
}

#[test]
fn a_certificate_is_named_three_weeks_before_its_end() {
    let expiring = |days: i64| {
        let mut facts = healthy();
        status(&mut facts, 3).certificates.push(CertificateExpiry {
            name: "TLS".to_owned(),
            expires_ms: days * 86_400_000,
        });
        causes(&facts)
    };
    assert_eq!(expiring(21), [""; 0]);
    assert_eq!(
        expiring(20),
        ["Warning: The certificate of the listener TLS expires soon"]
    );
    assert_eq!(
        expiring(-1),
        ["Failure: The certificate of the listener TLS has expired"]
    );
}

#[test]
fn gateways_that_share_their_address_and_machine_are_named_by_their_admin_ports() {
    let mut facts = healthy();
    status(&mut facts, 3).machine = "host".to_owned();
    facts.nodes.nodes.push(facts.nodes.nodes[3].clone());
    facts.nodes.nodes[3].state = State::Stopped.into();
    status(&mut facts, 3).admin_address = "10.0.0.1:9700".to_owned();
    assert_eq!(
        causes(&facts),
        ["Notice: Gateway host (admin port 9700) was stopped, and may be restarting"]
    );
    status(&mut facts, 4).admin_address = "10.0.0.2:9700".to_owned();
    assert_eq!(
        causes(&facts),
        ["Notice: Gateway host (admin address 10.0.0.1:9700) was stopped, and may be restarting"]
    );
}

#[test]
fn the_refusals_of_all_gateways_add_up() {
    let mut facts = healthy();
    status(&mut facts, 3).client_problems.push(ClientProblem {
        kind: client_problem::Kind::MissingAcl.into(),
        user: "User:bob".to_owned(),
        operation: "WRITE".to_owned(),
        resource_type: "TOPIC".to_owned(),
        resource: "a b".to_owned(),
        count: 2,
        ..ClientProblem::default()
    });
    assert_eq!(
        causes(&facts),
        ["Notice: User:bob has no ACL for WRITE on the topic a b"]
    );
    facts.nodes.nodes.push(facts.nodes.nodes[3].clone());
    assert_eq!(
        causes(&facts),
        ["Warning: User:bob has no ACL for WRITE on the topic a b"]
    );
    let command = "strom acl add --allow-principal=User:bob --operation=WRITE --topic='a b'";
    assert_eq!(diagnose(&facts)[0].command.as_deref(), Some(command));
}

#[test]
fn an_early_eviction_from_the_trash_is_a_notice_unless_the_disk_is_full() {
    let mut facts = healthy();
    for (kind, cause) in [
        (
            node_problem::Kind::EvictedTrash,
            "Notice: The disk of broker 1 is too full to keep deleted records",
        ),
        (
            node_problem::Kind::FullDisk,
            "Failure: The disk of broker 1 is full",
        ),
    ] {
        status(&mut facts, 1).problems.push(problem(kind));
        assert_eq!(causes(&facts), [cause]);
    }
}
