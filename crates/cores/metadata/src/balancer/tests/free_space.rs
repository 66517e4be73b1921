//! Full disks, and reports that are missing or wrong.

use strom_types::BrokerId;

use super::cluster::{CAPACITY, Cluster, GIB};

/// Each broker has 150 GiB of replicas.
fn with_a_disk_at(percent: u64, mode: &str, racks: &str) -> Cluster {
    let mut cluster = Cluster::new(mode, racks);
    cluster.fill(4, 200, GIB);
    cluster
        .other_bytes
        .insert(0, CAPACITY / 100 * percent - 150 * GIB);
    cluster
}

#[test]
fn replicas_leave_a_full_disk_until_it_is_at_seventy_percent() {
    let mut cluster = with_a_disk_at(80, "full", "    ");
    cluster.run(60);
    assert_eq!(cluster.started, []);
    *cluster.other_bytes.get_mut(&0).unwrap() += 10 * GIB;
    cluster.run(60);
    cluster.skip_a_day();
    cluster.run(30);
    assert_eq!(cluster.used(0), 700 * GIB);
    assert_eq!(
        cluster.bytes_moved(),
        110 * GIB,
        "balancing does not bring them back"
    );
    assert!(cluster.is_whole() && cluster.reasons() == ["was_full"]);
    let message = cluster.message("was_full");
    assert!(message.starts_with("broker 0 had a full disk, so balancing avoids it for "));
}

#[test]
fn a_cluster_without_room_moves_nothing() {
    let mut cluster = with_a_disk_at(90, "full", "    ");
    cluster.other_bytes.extend((1..4).map(|id| (id, 560 * GIB)));
    cluster.run(60);
    assert_eq!(cluster.started, []);
    let message = "broker 0 has a disk that is 90 % full, and no other broker can take its replicas and stay below 70 %";
    assert_eq!(cluster.message("disk_full"), message);
}

#[test]
fn no_partition_loses_a_rack_for_space() {
    let mut cluster = Cluster::new("repair", "abcb");
    cluster.fill(3, 30, GIB);
    cluster.other_bytes.insert(0, 850 * GIB);
    cluster.run(60);
    assert_eq!((cluster.started.len(), cluster.reasons()), (0, vec!["disk_full"]));
}

#[test]
fn a_full_disk_waits_for_a_broker_that_restarts() {
    let mut cluster = with_a_disk_at(85, "repair", "     ");
    cluster.set_up(3, false);
    cluster.run(10);
    assert_eq!(cluster.started, []);
    cluster.set_up(3, true);
    cluster.run(1);
    assert_ne!(cluster.started, []);
}

#[test]
fn a_pinned_topic_moves_only_for_a_repair() {
    let mut cluster = Cluster::new("full", "     ");
    let topic = cluster
        .world
        .create("t", &[&[0, 1, 2][..]; 20], &[("strom.balancer.pinned", "true")]);
    let keys: Vec<_> = cluster
        .world
        .image
        .partitions()
        .map(|(key, _)| (key, GIB))
        .collect();
    cluster.sizes.extend(keys);
    cluster.other_bytes.insert(0, 850 * GIB);
    cluster.run(60);
    assert_eq!(cluster.started, []);
    *cluster.other_bytes.get_mut(&0).unwrap() = 790 * GIB;
    cluster.run(5);
    assert!(
        cluster
            .message("disk_full")
            .contains("20 replicas must stay (pinned,")
    );
    cluster.set_up(2, false);
    cluster.run(30);
    assert!(cluster.is_whole() && cluster.world.partition(topic, 0).replicas.contains(&BrokerId(0)));
}

#[test]
fn a_broker_without_a_valid_report_gets_no_replicas() {
    type Tamper = fn(&mut strom_proto::v1::ReportLoadRequest, strom_types::Mono) -> bool;
    let faults: [(Tamper, &str); 5] = [
        (|report, _| report.broker_id != 4, "no_report"),
        (
            |report, _| {
                report.broker_epoch -= i64::from(report.broker_id == 4);
                true
            },
            "no_report",
        ),
        (
            |report, _| {
                report.directories.retain(|_| report.broker_id != 4);
                true
            },
            "wrong_report",
        ),
        (
            |report, _| {
                report.directories[0].used_bytes |= if report.broker_id == 4 { u64::MAX } else { 0 };
                true
            },
            "wrong_report",
        ),
        (
            |report, _| {
                let huge = strom_proto::v1::ReplicaSize {
                    bytes: u64::MAX,
                    ..Default::default()
                };
                report.directories[0]
                    .replicas
                    .extend(vec![huge; if report.broker_id == 4 { 2 } else { 0 }]);
                true
            },
            "wrong_report",
        ),
    ];
    for (tamper, reason) in faults {
        let mut cluster = with_a_disk_at(20, "full", "     ");
        cluster.tamper = tamper;
        cluster.run(60);
        assert!(cluster.message(reason).starts_with("broker 4 "));
        assert_eq!(
            cluster.message("unsettled"),
            "balancing waits for the sizes of broker 4"
        );
        cluster.set_up(3, false);
        cluster.run(60);
        assert!(cluster.is_whole() && cluster.replicas_on(4) == 0);
    }
}

#[test]
fn brokers_that_report_a_full_disk_in_turn_cause_no_loop() {
    let mut cluster = with_a_disk_at(20, "full", "    ");
    cluster.tamper = |report, now| {
        if now.0 / 1_800_000_000_000 % 4 == u64::from(report.broker_id.unsigned_abs()) {
            (
                report.directories[0].used_bytes,
                report.directories[0].usable_bytes,
            ) = (950 * GIB, 50 * GIB);
        }
        true
    };
    cluster.run(8 * 60);
    assert!(
        cluster.bytes_moved() <= (3 + 1) * 200 * GIB,
        "each replica once for space, and each partition once for balance"
    );
    assert!(cluster.is_whole());
}

#[test]
fn a_broker_that_fails_all_the_time_does_not_hold_up_a_full_disk() {
    let mut cluster = with_a_disk_at(20, "repair", "      ");
    for _ in 0..4 {
        cluster.set_up(3, true);
        cluster.run(1);
        cluster.set_up(3, false);
        cluster.run(1);
    }
    cluster.other_bytes.insert(0, 660 * GIB);
    cluster.run(5);
    assert!(cluster.reasons().contains(&"broker_down") && !cluster.started.is_empty());
}

#[test]
fn a_full_disk_is_reported_while_a_broker_is_down() {
    let mut cluster = with_a_disk_at(90, "repair", "    ");
    cluster.other_bytes.extend((1..4).map(|id| (id, 560 * GIB)));
    cluster.set_up(3, false);
    cluster.run(5);
    assert_eq!(cluster.reasons(), ["broker_down", "disk_full"]);
}

#[test]
fn other_files_that_fill_a_disk_are_named() {
    let mut cluster = with_a_disk_at(90, "repair", "    ");
    cluster.run(60);
    assert_eq!((cluster.replicas_on(0), cluster.reasons().len()), (0, 0));
    cluster.other_bytes.insert(0, 950 * GIB);
    cluster.run(5);
    assert_eq!(
        cluster.message("disk_full"),
        "broker 0 has a disk that is 95 % full, and files other than replicas take 95 %"
    );
}

#[test]
fn usage_that_swings_every_day_moves_replicas_once() {
    let mut cluster = with_a_disk_at(82, "full", "    ");
    for _ in 0..3 {
        for other_bytes in [670, 500] {
            cluster.other_bytes.insert(0, other_bytes * GIB);
            cluster.run(45);
            cluster.skip_a_day();
        }
    }
    assert_eq!(cluster.bytes_moved(), 120 * GIB);
    (0..6).for_each(|_| cluster.skip_a_day());
    cluster.run(60);
    assert_eq!(
        cluster.replicas_on(0),
        150,
        "after a week, the broker gets its share again"
    );
}

#[test]
fn a_growing_partition_leaves_the_disks_of_its_replicas_in_turn() {
    let mut cluster = Cluster::new("repair", "     ");
    let topic = cluster.create("t", 1, |_| (vec![0, 1, 2], 10 * GIB));
    for id in [0, 1] {
        cluster.other_bytes.insert(id, 795 * GIB);
        cluster.run(15);
        assert_eq!(cluster.replicas_on(id), 0);
    }
    cluster.other_bytes = [(3, 795 * GIB)].into();
    cluster.run(15);
    assert!(cluster.world.partition(topic, 0).replicas.contains(&BrokerId(3)));
    assert!(cluster.message("disk_full").contains("1 replica must stay"));
}

#[test]
fn the_move_of_a_partition_without_a_report_has_the_largest_size_of_its_topic() {
    let mut cluster = Cluster::new("repair", "     ");
    cluster.create("t", 2, |_| (vec![0, 1, 2], GIB));
    cluster.tamper = |report, _| {
        report.directories[0]
            .replicas
            .retain(|replica| replica.partition == 0);
        true
    };
    cluster.set_up(2, false);
    cluster.run(30);
    let unreported = cluster.started.iter().find(|one| one.key.partition == 1);
    assert_eq!(unreported.map(|one| one.bytes), Some(GIB));
}
