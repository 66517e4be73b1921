//! Tests of unclean elections that compare the logs.

use strom_types::{BrokerEpoch, PartitionEpoch, TopicIdPartition};

use super::*;
use crate::commands::BrokerChange;
use crate::features::LOG_COMPARISON_LEVEL;
use crate::image::PartitionState;
use crate::testing::{World, ids, log_report};
use crate::unclean_election::{ReportedLogs, describe_election};

const ENABLED: &[(&str, &str)] = &[("unclean.leader.election.enable", "true")];

/// Brokers 1 and 2 are up, but only broker 3 is eligible.
fn leaderless(configs: &[(&str, &str)], edit: impl Fn(&mut PartitionState)) -> Node {
    let mut world = World::with_active(&[1, 2, 3]).at_level(LOG_COMPARISON_LEVEL);
    let topic = world.create("t", &[&[1, 2, 3]], configs);
    for (id, fenced) in [(1, true), (2, true), (3, true), (1, false), (2, false)] {
        let change = BrokerChange {
            fenced,
            ..BrokerChange::fence(BrokerId(id), world.epoch(id))
        };
        world.run(Command::ChangeBroker(change)).unwrap();
    }
    let mut state = world.partition(topic, 0).clone();
    edit(&mut state);
    world
        .image
        .put_partition(TopicIdPartition::new(topic, 0), state)
        .unwrap();
    let mut node = Node {
        core: ControllerCore::new(CoreConfig::default()),
        image: world.image,
    };
    take_over(&mut node);
    node
}

fn take_over(node: &mut Node) {
    node.core
        .became_leader(node.image.clone(), "unused", LOG_COMPARISON_LEVEL, at(0));
    node.commit_all(0);
}

fn request(node: &mut Node, all: bool) {
    let named = v1::TopicPartition {
        topic: "t".into(),
        partition: 0,
    };
    let request = v1::ElectLeadersRequest {
        unclean: true,
        partitions: Vec::from_iter((!all).then_some(named)),
        all,
    };
    node.core
        .enqueue(Command::ElectLeaders(request), RequestId(1))
        .unwrap();
    assert!(node.commit_all(0).is_empty(), "it waits for the reports");
}

fn report(node: &mut Node, id: i32, mut log: v1::LogReport) {
    log.query = Some(node.heartbeat(id, 0, |_| {}).log_queries.remove(0));
    let reply = node.heartbeat(id, 0, |request| request.log_reports = vec![log.clone()]);
    assert!(reply.log_queries.is_empty());
}

fn result(node: &mut Node, ms: u64) -> v1::ElectLeadersResult {
    match node.commit_all(ms).remove(0).reply {
        Ok(Reply::ElectLeaders(mut reply)) => reply.results.remove(0),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_request_elects_the_best_log_and_reports_the_dropped_records() {
    for all in [false, true] {
        let mut node = leaderless(&[], |_| {});
        assert!(node.heartbeat(1, 0, |_| {}).log_queries.is_empty());
        request(&mut node, all);
        report(
            &mut node,
            1,
            v1::LogReport {
                high_watermark: 52,
                ..log_report(0, 60)
            },
        );
        report(&mut node, 2, log_report(1, 50));
        assert_eq!(
            describe_election(&result(&mut node, 0).elected.unwrap()),
            "Broker 2 leads with end offset 50. Records known to be dropped: 10 (2 committed). More may be lost: the log \
             on broker 3 is offline or unreadable."
        );
        assert_eq!(node.leader_of("t"), Some(2));
    }
}

#[test]
fn the_setting_waits_for_all_live_replicas_and_elects_a_disk_that_has_returned() {
    let mut node = leaderless(ENABLED, |state| state.started_empty = ids(&[2]));
    report(&mut node, 1, log_report(0, 5));
    node.commit_all(0);
    assert_eq!(node.leader_of("t"), None);
    report(&mut node, 2, log_report(0, 9));
    node.commit_all(0);
    assert_eq!(node.leader_of("t"), Some(2));
}

#[test]
fn a_new_controller_asks_again_and_a_missing_log_delays_nothing() {
    let mut node = leaderless(ENABLED, |_| {});
    request(&mut node, true);
    report(&mut node, 1, log_report(0, 9));
    assert_eq!(
        topic_code(&node.core.lost_leadership()[0]),
        ErrorCode::NotController
    );
    take_over(&mut node);
    report(&mut node, 1, v1::LogReport::default());
    report(&mut node, 2, log_report(0, 5));
    node.commit_all(0);
    assert_eq!(node.leader_of("t"), Some(2));
}

#[test]
fn a_request_fails_if_a_live_replica_does_not_apply_the_metadata() {
    let mut node = leaderless(&[], |_| {});
    request(&mut node, false);
    report(&mut node, 1, log_report(0, 9));
    let behind = node.heartbeat(2, 0, |request| request.metadata_offset = 200);
    assert!(behind.log_queries.is_empty() && node.commit_all(0).is_empty());
    let error = result(&mut node, 5000).error.unwrap();
    assert!(error.message.starts_with("Broker 2 has not reported"));
}

#[test]
fn an_incomplete_copy_leads_only_if_its_partition_is_named() {
    let mut node = leaderless(ENABLED, |state| state.adding = ids(&[2]));
    for (all, leader) in [(true, None), (false, Some(2))] {
        request(&mut node, all);
        report(&mut node, 1, log_report(-1, 0));
        report(&mut node, 2, log_report(0, 9));
        assert_eq!(result(&mut node, 0).error.is_some(), all);
        assert_eq!(node.leader_of("t"), leader);
    }
}

#[test]
fn reports_from_other_epochs_do_not_count() {
    let image = leaderless(&[], |_| {}).image;
    let (_, state) = image.partitions().next().unwrap();
    let (mut logs, log) = (ReportedLogs::default(), log_report(0, 9));
    logs.add(BrokerId(1), (BrokerEpoch(7), state.partition_epoch), &log);
    logs.add(BrokerId(2), (BrokerEpoch(102), PartitionEpoch(0)), &log);
    assert_eq!(logs.awaited(&image, state), ids(&[1, 2]));
}
