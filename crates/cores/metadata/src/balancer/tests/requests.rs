//! The drains and rebalances of operators, and the pace of their copies.

use strom_config::ConfigMap;
use strom_proto::v1;
use strom_types::TopicIdPartition;

use super::cluster::{Cluster, GIB, RATE};
use crate::balancer::balancer_config;
use crate::commands::Command;
use crate::features::MOVES_LEVEL;
use crate::image::Image;

fn with_an_empty_broker(mode: &str) -> Cluster {
    let mut cluster = Cluster::new(mode, "    ");
    cluster.world = cluster.world.at_level(MOVES_LEVEL);
    cluster.fill(3, 40, GIB);
    cluster
}

/// Without brokers, this is about a rebalance.
fn request(cluster: &mut Cluster, brokers: &[i32], cancel: bool) {
    let request = v1::AlterMovesRequest {
        brokers: brokers.to_vec(),
        rebalance: brokers.is_empty(),
        throttle: 1000,
        cancel,
    };
    cluster.world.run(Command::AlterMoves(request)).unwrap();
}

/// The rate of a broker that has read a snapshot, and has no key of the balancer in its file.
fn rate(cluster: &Cluster) -> Option<u64> {
    let image = Image::from_records(cluster.world.image.index, cluster.world.image.to_records()).unwrap();
    image.reassignment_rate(&balancer_config(&image, &ConfigMap::new()), RATE)
}

#[test]
fn the_default_rate_applies_while_the_balancer_is_on_unless_a_rate_is_set() {
    let image = Image::empty();
    let rate = |mode: &str, set: Option<u64>| {
        let mut config = balancer_config(
            &image,
            &[("strom.balancer.mode".to_owned(), mode.to_owned())].into(),
        );
        config.rate = set;
        image.reassignment_rate(&config, 400)
    };
    assert_eq!([rate("off", None), rate("repair", None)], [None, Some(400)]);
    assert_eq!([rate("off", Some(7)), rate("full", Some(7))], [Some(7); 2]);
}

#[test]
fn requests_survive_a_failover_in_safe_mode_and_leave_no_throttle() {
    for (brokers, expected) in [(&[0][..], [0, 40, 40, 40]), (&[][..], [30; 4])] {
        let mut cluster = with_an_empty_broker("off");
        let safe_mode = v1::AlterSafeModeRequest { is_on: true };
        cluster.world.run(Command::AlterSafeMode(safe_mode)).unwrap();
        request(&mut cluster, brokers, false);
        cluster.run(2);
        assert_eq!(rate(&cluster), Some(1000));
        cluster.replace_controller();
        cluster.run(30);
        assert_eq!([0, 1, 2, 3].map(|id| cluster.replicas_on(id)), expected);
        assert!(rate(&cluster).is_none() && !cluster.world.image.has_move_requests());
    }
}

#[test]
fn a_drain_moves_pinned_topics_and_has_no_throttle_while_it_waits_for_room() {
    let mut cluster = with_an_empty_broker("off");
    let pinned = cluster
        .world
        .create("pinned", &[&[0]], &[("strom.balancer.pinned", "true")]);
    cluster.sizes.insert(TopicIdPartition::new(pinned, 0), GIB);
    cluster.other_bytes.insert(3, 999 * GIB);
    request(&mut cluster, &[0], false);
    cluster.run(4);
    assert_eq!(cluster.balancer.status().drains[0].stuck, 40);
    assert_eq!(rate(&cluster), None);
    cluster.other_bytes.insert(3, 850 * GIB);
    cluster.run(2);
    assert_eq!(rate(&cluster), Some(1000));
    cluster.run(30);
    assert_eq!(cluster.replicas_on(0), 0);
}

#[test]
fn a_drain_prefers_disks_below_the_limit() {
    let mut cluster = Cluster::new("off", "   ");
    cluster.world = cluster.world.at_level(MOVES_LEVEL);
    cluster.create("t", 4, |_| (vec![0], GIB));
    cluster.other_bytes.insert(1, 850 * GIB);
    request(&mut cluster, &[0], false);
    cluster.run(10);
    assert_eq!(cluster.replicas_on(2), 4);
}

#[test]
fn a_drain_waits_neither_for_slow_repairs_nor_for_damaged_partitions() {
    for is_damaged in [false, true] {
        let mut cluster = Cluster::new("repair", "     ");
        cluster.world = cluster.world.at_level(MOVES_LEVEL);
        cluster.create("lost", 20, |_| (vec![0, 1, 2], GIB));
        cluster.create("drained", 1, |_| (vec![3], 0));
        cluster.rate = 1;
        if is_damaged {
            cluster.tamper = |report, _| {
                for replica in &mut report.directories[0].replicas {
                    replica.is_damaged = replica.bytes > 0;
                }
                true
            };
        }
        cluster.set_up(2, false);
        cluster.run(17);
        request(&mut cluster, &[3], false);
        cluster.run(3);
        assert!(cluster.started.iter().any(|one| one.from.len() == 1));
        assert_eq!(cluster.balancer.status().moves_waiting == 0, is_damaged);
    }
}

#[test]
fn a_rebalance_records_why_it_is_incomplete() {
    for (mode, cancel, failure) in [
        ("off", false, ""),
        ("off", true, "it was cancelled"),
        (
            "repair",
            false,
            "some brokers have too little room for their share",
        ),
    ] {
        let mut cluster = with_an_empty_broker(mode);
        cluster.other_bytes.insert(3, 850 * GIB);
        request(&mut cluster, &[], false);
        request(&mut cluster, &[], cancel);
        cluster.run(30);
        assert_eq!(cluster.world.image.moves().rebalance_failure, failure);
        assert_eq!(cluster.replicas_on(3) == 30, failure.is_empty());
    }
}

#[test]
fn a_rebalance_does_not_wait_for_a_manual_reassignment() {
    let mut cluster = with_an_empty_broker("off");
    let pinned = cluster
        .world
        .create("pinned", &[&[0]], &[("strom.balancer.pinned", "true")]);
    let key = TopicIdPartition::new(pinned, 0);
    cluster.sizes.insert(key, 0);
    cluster.reassign(key, &[3]);
    cluster.set_up(3, false);
    request(&mut cluster, &[], false);
    cluster.run(10);
    assert!(!cluster.world.image.has_move_requests() && cluster.replicas_on(3) == 1);
}

#[test]
fn a_move_that_cannot_complete_is_stuck() {
    let mut cluster = Cluster::new("off", "   ");
    cluster.world = cluster.world.at_level(MOVES_LEVEL);
    cluster.create("t", 1, |_| (vec![0, 1], GIB));
    cluster.set_up(1, false);
    request(&mut cluster, &[0], false);
    cluster.run(5);
    assert_eq!(cluster.balancer.status().drains[0].stuck, 1);
}

#[test]
fn a_cancelled_drain_starts_no_more_moves() {
    let mut cluster = with_an_empty_broker("off");
    request(&mut cluster, &[0], false);
    cluster.run(1);
    let (started, outdated) = (cluster.started.len(), cluster.world.image.moves().clone());
    request(&mut cluster, &[0], true);
    cluster.world.run(Command::UpdateMoves(outdated)).unwrap();
    cluster.run(10);
    assert_eq!((cluster.started.len(), rate(&cluster)), (started, None));
}

#[test]
fn running_copies_keep_their_rate_when_the_balancer_is_switched_off() {
    let mut cluster = with_an_empty_broker("full");
    cluster.rate = 1;
    cluster.run(12);
    cluster
        .world
        .settings
        .static_configs
        .insert("strom.balancer.mode".into(), "off".into());
    cluster.replace_controller();
    cluster.run(2);
    assert_eq!(rate(&cluster), Some(RATE));
    cluster.rate = RATE;
    cluster.run(5);
    assert_eq!(rate(&cluster), None);
}
