//! Repairs that must end while their fault lasts.

use strom_types::TopicIdPartition;

use super::cluster::{Cluster, GIB};

/// Broker 2 is down, and has a replica of the only partition.
fn with_an_outage(mode: &str, racks: &str, bytes: u64) -> Cluster {
    let mut cluster = Cluster::new(mode, racks);
    cluster.create("t", 1, |_| (vec![0, 1, 2], bytes));
    cluster.set_up(2, false);
    cluster
}

#[test]
fn a_stalled_copy_gets_another_target() {
    let mut cluster = with_an_outage("repair", "     ", GIB);
    cluster.can_copy = |follower, _| follower != 3;
    cluster.run(20);
    assert_eq!(cluster.replicas_on(3), 1);
    cluster.run(20);
    assert!(cluster.is_whole() && cluster.replicas_on(4) == 1);
}

#[test]
fn a_stalled_copy_gets_another_source() {
    let mut cluster = with_an_outage("repair", "    ", GIB);
    cluster.can_copy = |_, leader| leader != 0;
    cluster.run(40);
    assert!(cluster.is_whole());
}

#[test]
fn a_slow_replica_is_replaced_only_if_its_broker_keeps_crashing() {
    for crashes in [false, true] {
        let mut cluster = with_an_outage("repair", "    ", 200 * GIB);
        for _ in 0..12 {
            cluster.set_up(2, true);
            cluster.run(2);
            cluster.set_up(2, !crashes);
            cluster.run(8);
        }
        assert!(cluster.is_whole());
        assert_eq!(cluster.replicas_on(3), usize::from(crashes));
    }
}

#[test]
fn repairs_do_not_wait_for_other_copies() {
    let mut cluster = with_an_outage("repair", "    ", GIB);
    let large = cluster.create("large", 4, |_| (vec![0, 1], 100 * GIB));
    (0..4).for_each(|n| cluster.reassign(TopicIdPartition::new(large, n), &[0, 3]));
    cluster.run(18);
    assert_eq!(cluster.replicas_on(3), 5);
}

#[test]
fn a_replica_that_cannot_be_repaired_does_not_stop_balancing() {
    for is_up in [false, true] {
        let mut cluster = Cluster::new("full", "    ");
        cluster.create("wide", 1, |_| (vec![0, 1, 2, 3], GIB));
        cluster.create("t", 30, |_| (vec![0, 1], GIB));
        cluster.can_copy = |follower, _| follower != 3;
        cluster.set_up(3, false);
        cluster.set_up(3, is_up);
        cluster.run(60);
        assert!(cluster.replicas_on(2) > 10, "{:?}", cluster.balancer.status());
    }
}

#[test]
fn a_partition_without_a_report_counts_like_the_others_of_its_topic() {
    let mut cluster = Cluster::new("repair", "    ");
    cluster.create("t", 2, |n| (vec![0, 1, 2 + n], 450 * GIB));
    cluster.tamper = |report, _| {
        report.directories[0]
            .replicas
            .retain(|replica| replica.partition == 1);
        true
    };
    cluster.set_up(2, false);
    cluster.run(20);
    assert!(cluster.started.is_empty() && cluster.reasons().contains(&"no_room"));
}

#[test]
fn a_stalled_replica_without_another_broker_tries_each_source_once() {
    for is_curable in [true, false] {
        let mut cluster = with_an_outage("repair", "   ", GIB);
        cluster.can_copy = |_, _| false;
        if is_curable {
            cluster.can_copy = |_, leader| leader != 0;
        }
        cluster.set_up(2, true);
        cluster.run(90);
        assert_eq!((cluster.is_whole(), cluster.started.len()), (is_curable, 1));
    }
}
