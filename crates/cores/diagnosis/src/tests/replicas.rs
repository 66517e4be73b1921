//! Missing replicas and moves: whom they are blamed on, which settings are quoted, and when the cluster is unhealthy.

use strom_proto::v1::link_problem::State::{Bypassed, Silent};
use strom_proto::v1::node_description::State;
use strom_proto::v1::{FollowerLag, NodeProblem, ReplicationThrottle, node_problem};
use strom_types::TopicPartition;

use super::network::{assert_finding, cluster, report};
use super::{causes, healthy, status};
use crate::{AddressFault, Facts, MoveFacts, PartitionFacts, Placement, QuorumFacts, diagnose};

fn lose(facts: &mut Facts, topic: &str, leader: i32, missing: &[i32], min_isr: usize) {
    let placement = Placement {
        leader: Some(leader),
        replicas: vec![0, 1, 2],
    };
    facts.placement.insert(topic.to_owned(), [(0, placement)].into());
    facts.min_isr.insert(topic.to_owned(), min_isr);
    let partition = PartitionFacts {
        has_leader: true,
        is_under_min_isr: 3 - missing.len() < min_isr,
        missing: missing.into(),
    };
    facts.partitions.insert(TopicPartition::new(topic, 0), partition);
}

fn stop(facts: &mut Facts, id: i32) {
    facts.brokers.get_mut(&id).unwrap().is_up = false;
    facts.nodes.nodes[id as usize].state = State::Stopped.into();
}

fn is_healthy(facts: &Facts) -> bool {
    !diagnose(facts).iter().any(|finding| finding.makes_unhealthy)
}

/// Broker 2 lags behind broker 0.
fn lag(facts: &mut Facts, stalled_ms: u64, is_exceeded: bool) {
    let throttle = |key: &str, is_inbound, is_exceeded| ReplicationThrottle {
        key: format!("{key}.replication.throttled.rate"),
        bytes_per_second: 1024,
        is_inbound,
        is_exceeded,
    };
    status(facts, 0).follower_lags = vec![FollowerLag {
        follower: 2,
        partitions: 1,
        offsets: 500,
        stalled_ms,
        lasted_ms: Some(45_000),
    }];
    status(facts, 0).throttles = vec![throttle("leader", false, is_exceeded)];
    status(facts, 1).throttles = vec![throttle("leader", false, true)];
    status(facts, 2).throttles = vec![throttle("follower", true, false)];
}

#[test]
fn everything_that_a_restart_must_wait_for_is_unhealthy() {
    let changes: [fn(&mut Facts); 5] = [
        |facts| stop(facts, 1),
        |facts| lose(facts, "orders", 0, &[1], 2),
        |facts| {
            lose(facts, "orders", 0, &[1], 2);
            status(facts, 1).uptime_ms = 5000;
        },
        |facts| {
            facts.quorum = QuorumFacts::Active {
                voters: 3,
                silent: [(1, Some(5000))].into(),
            }
        },
        |facts| facts.unconfirmed = Some("the active controller is unknown".to_owned()),
    ];
    assert!(is_healthy(&healthy()));
    for change in changes {
        let mut facts = healthy();
        change(&mut facts);
        assert!(
            !is_healthy(&facts) && causes(&facts).len() == 1,
            "{:?}",
            causes(&facts)
        );
    }
}

#[test]
fn min_isr_is_quoted_and_lowered_only_as_far_as_needed() {
    let mut facts = healthy();
    stop(&mut facts, 2);
    for topic in ["__consumer_offsets", "orders"] {
        lose(&mut facts, topic, 0, &[2], 3);
    }
    lose(&mut facts, "logs", 0, &[2], 2);
    let finding = diagnose(&facts).remove(0);
    assert!(
        finding.symptoms[0].ends_with(": orders-0, __consumer_offsets-0."),
        "{finding:?}"
    );
    assert_eq!(
        finding.evidence[1],
        "min.insync.replicas is 3 for orders, __consumer_offsets."
    );
    assert!(finding.advice.contains("only 2 copies"));
    let command =
        "strom topic alter --topic=orders --topic=__consumer_offsets --config min.insync.replicas=2";
    assert_eq!(finding.command.unwrap(), command);

    stop(&mut facts, 1);
    lose(&mut facts, "orders", 0, &[1, 2], 3);
    let finding = diagnose(&facts)
        .into_iter()
        .find(|one| one.is_about_broker(2))
        .unwrap();
    assert!(
        finding
            .advice
            .contains("min.insync.replicas=1` allows writes again"),
        "{finding:?}"
    );
    assert!(
        finding
            .advice
            .contains("alter --topic=orders --config min.insync.replicas=1`")
    );
    assert_eq!(
        finding.advice.matches("Restore the setting afterwards.").count(),
        2
    );
    assert_eq!(
        finding.command.unwrap(),
        "strom topic alter --topic=__consumer_offsets --config min.insync.replicas=2"
    );

    facts.partitions.retain(|key, _| &*key.topic == "orders");
    assert!(
        diagnose(&facts)
            .remove(0)
            .command
            .unwrap()
            .starts_with("strom broker describe")
    );
}

#[test]
fn a_leader_that_all_followers_leave_is_the_suspect() {
    let mut facts = healthy();
    lose(&mut facts, "orders", 1, &[0, 2], 2);
    assert_eq!(
        causes(&facts),
        ["Failure: The partitions that broker 1 leads have lost their followers"]
    );
    lose(&mut facts, "logs", 0, &[2], 2);
    assert!(
        causes(&facts)
            .iter()
            .all(|cause| cause.contains("The replicas of"))
    );
}

#[test]
fn missing_replicas_have_the_age_that_their_leader_reports() {
    for missing in [&[2][..], &[1, 2]] {
        let mut facts = healthy();
        lose(&mut facts, "orders", 0, missing, 1);
        lag(&mut facts, 0, false);
        let ages = Vec::from_iter(diagnose(&facts).into_iter().map(|finding| finding.age_ms));
        assert_eq!(ages, [Some(45_000)]);
    }
}

#[test]
fn followers_are_not_blamed_for_a_leader_that_nobody_reaches() {
    let mut facts = cluster(3);
    report(&mut facts, &[0, 2], &[1], Silent, "");
    facts.nodes.demoted_brokers.push(1);
    status(&mut facts, 0).uptime_ms = 20_000;
    lose(&mut facts, "orders", 1, &[0, 2], 2);
    assert_finding(&facts, "Failure: The links to broker 1 are broken", &["orders-0"]);
}

#[test]
fn a_bad_link_explains_the_followers_of_a_leader_with_another_problem() {
    let mut facts = cluster(3);
    status(&mut facts, 1).problems.push(NodeProblem {
        kind: node_problem::Kind::SlowDisk.into(),
        ..Default::default()
    });
    report(&mut facts, &[0, 2], &[1], Silent, "");
    lose(&mut facts, "orders", 1, &[0, 2], 2);
    let findings = diagnose(&facts);
    let with_symptoms = findings
        .iter()
        .filter(|one| one.symptoms.concat().contains("orders-0"));
    let found = Vec::from_iter(with_symptoms.map(|one| one.cause.as_str()));
    assert_eq!(found, ["The links to broker 1 are broken"]);
}

#[test]
fn a_single_link_says_nothing_about_the_other_followers_of_the_leader() {
    let mut facts = cluster(3);
    report(&mut facts, &[2], &[1], Bypassed, "");
    lose(&mut facts, "orders", 1, &[0, 2], 1);
    let found = causes(&facts);
    let own = "Warning: The replicas of broker 0 are not in sync";
    assert!(found.iter().any(|cause| cause == own), "{found:?}");
}

#[test]
fn a_follower_that_reaches_its_leader_through_a_tunnel_keeps_its_own_finding() {
    let mut facts = cluster(4);
    report(&mut facts, &[0, 3], &[1], Bypassed, "");
    lose(&mut facts, "orders", 1, &[0], 2);
    let mut found = causes(&facts);
    found.sort();
    let expected = [
        "Warning: The links to broker 1 are broken",
        "Warning: The replicas of broker 0 are not in sync",
    ];
    assert_eq!(found, expected);
}

#[test]
fn a_move_is_a_finding_only_if_it_makes_no_progress() {
    for (stalled_ms, is_exceeded, expected) in [
        (19_000, true, None),
        (
            20_000,
            true,
            Some("Warning: A throttle keeps the moves to broker 2 from making progress"),
        ),
        (
            20_000,
            false,
            Some("Warning: The moves to broker 2 make no progress"),
        ),
    ] {
        let mut facts = healthy();
        let moving = MoveFacts {
            replicas: 3,
            copying: vec![2],
        };
        facts.moves.insert(TopicPartition::new("orders", 0), moving);
        lag(&mut facts, stalled_ms, is_exceeded);
        assert_eq!(causes(&facts), Vec::from_iter(expected));
        assert!(is_healthy(&facts));
    }
}

#[test]
fn a_throttle_that_holds_back_a_restarted_broker_is_quoted_and_raised_at_both_ends() {
    let mut facts = healthy();
    lose(&mut facts, "orders", 0, &[2], 2);
    status(&mut facts, 2).uptime_ms = 60_000;
    lag(&mut facts, 30_000, true);
    assert_eq!(
        causes(&facts),
        ["Warning: A throttle keeps the replicas of broker 2 from catching up"]
    );
    assert!(!is_healthy(&facts));
    let finding = diagnose(&facts).remove(0);
    assert_eq!(
        finding.evidence[1],
        "leader.replication.throttled.rate=1024 (1.0 KiB/s) delays them on broker 0."
    );
    assert_eq!(
        finding.command.unwrap(),
        "strom config alter --broker 0 --set leader.replication.throttled.rate=52428800 && \
         strom config alter --broker 2 --set follower.replication.throttled.rate=52428800"
    );
}

#[test]
fn raising_the_rate_of_moves_slows_down_no_larger_broker() {
    let mut facts = healthy();
    lag(&mut facts, 30_000, true);
    let moving = MoveFacts {
        replicas: 2,
        copying: vec![2],
    };
    facts.moves.insert(TopicPartition::new("orders", 0), moving);
    for (broker, mib) in [(0, 50), (1, 400), (2, 50)] {
        let throttle = &mut status(&mut facts, broker).throttles[0];
        (throttle.key, throttle.bytes_per_second) = ("strom.reassignment.rate".to_owned(), mib << 20);
    }
    assert_eq!(
        diagnose(&facts).remove(0).command.unwrap(),
        "strom config alter --broker-defaults --set strom.reassignment.rate=419430400"
    );
}

#[test]
fn a_move_is_unhealthy_only_while_it_raises_the_replication_factor() {
    for (replicas, is_ordinary) in [(2, true), (3, false)] {
        let mut facts = healthy();
        lose(&mut facts, "orders", 0, &[], 2);
        facts.partitions.clear();
        let moving = MoveFacts {
            replicas,
            copying: vec![2],
        };
        facts.moves.insert(TopicPartition::new("orders", 0), moving);
        assert_eq!(
            (is_healthy(&facts), causes(&facts).is_empty()),
            (is_ordinary, is_ordinary)
        );
    }
}

#[test]
fn neither_the_rate_of_moves_nor_an_address_explains_a_lagging_follower() {
    let mut facts = healthy();
    lose(&mut facts, "orders", 0, &[2], 2);
    lag(&mut facts, 30_000, true);
    status(&mut facts, 0).throttles[0].key = "strom.reassignment.rate".to_owned();
    facts.address_faults.push(AddressFault {
        broker: Some(2),
        ..AddressFault::default()
    });
    let causes = causes(&facts);
    assert!(
        causes.contains(&"Warning: The replicas of broker 2 are not in sync".to_owned()),
        "{causes:?}"
    );
    assert!(!format!("{:?}", diagnose(&facts)).contains("strom.reassignment.rate"));
}

#[test]
fn a_throttle_is_a_symptom_if_the_broker_has_a_problem() {
    let mut facts = healthy();
    lose(&mut facts, "orders", 0, &[2], 2);
    lag(&mut facts, 30_000, true);
    status(&mut facts, 2).problems.push(NodeProblem {
        kind: node_problem::Kind::SlowDisk.into(),
        ..NodeProblem::default()
    });
    assert_eq!(causes(&facts), ["Warning: The disk of broker 2 is slow"]);
    assert!(!is_healthy(&facts));
}
