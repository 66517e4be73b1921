//! Lost brokers and directories, outages, and what prevents a repair.

use strom_proto::v1;
use strom_types::{BrokerId, TopicIdPartition};
use uuid::Uuid;

use super::cluster::{CAPACITY, Cluster, GIB};
use crate::balancer::BalancerMove;
use crate::commands::{BrokerChange, Command};
use crate::features::SAFE_MODE_LEVEL;
use crate::testing::ids;

fn four_brokers(mode: &str) -> (Cluster, TopicIdPartition) {
    let mut cluster = Cluster::new(mode, "    ");
    let topic = cluster.fill(4, 40, GIB);
    cluster.run(1);
    (cluster, TopicIdPartition::new(topic, 0))
}

#[test]
fn other_brokers_get_the_replicas_of_a_lost_one() {
    let (mut cluster, _) = four_brokers("repair");
    cluster.set_up(3, false);
    cluster.run(14);
    assert_eq!(cluster.started, []);
    assert_eq!(
        cluster.message("broker_down"),
        "broker 3 is down, and counts as lost in 2 min"
    );
    cluster.rate = 1 << 20;
    cluster.run(3);
    let status = cluster.balancer.status();
    assert_eq!(
        (&*status.rule, status.moves_running, status.moves_waiting),
        ("repair", 12, 18)
    );
    assert!((29 * GIB..30 * GIB).contains(&status.bytes_left), "{status:?}");
    assert!(
        (10_000_000..21_000_000).contains(&status.time_left_ms.unwrap()),
        "{status:?}"
    );
    cluster.rate = 50 << 20;
    cluster.run(10);
    assert!(cluster.is_whole());
    assert_eq!((cluster.replicas_on(3), cluster.started.len()), (0, 30));
    assert_eq!(
        (cluster.reasons().len(), &*cluster.balancer.status().rule),
        (0, "")
    );
}

#[test]
fn nothing_moves_while_the_balancer_is_off_or_the_level_is_low() {
    let (mut off, _) = four_brokers("off");
    let (mut old, _) = four_brokers("full");
    old.world = old.world.at_level(8);
    for (cluster, reasons) in [(&mut off, &[][..]), (&mut old, &["feature_level"])] {
        cluster.set_up(3, false);
        cluster.run(60);
        assert_eq!((cluster.started.len(), &cluster.reasons()[..]), (0, reasons));
    }
}

#[test]
fn a_new_controller_waits_again() {
    let (mut cluster, _) = four_brokers("repair");
    cluster.set_up(3, false);
    cluster.run(14);
    cluster.replace_controller();
    cluster.run(14);
    assert_eq!(cluster.started, []);
    cluster.run(10);
    assert!(cluster.is_whole());
}

#[test]
fn offline_directories_and_unregistered_brokers_are_lost_too() {
    let offline = |cluster: &Cluster| BrokerChange {
        fenced: false,
        offline_directories: vec![Uuid::from_u128(3)],
        ..BrokerChange::fence(BrokerId(3), cluster.world.epoch(3))
    };
    for is_unregistered in [false, true] {
        let (mut cluster, _) = four_brokers("repair");
        let command = match is_unregistered {
            true => Command::UnregisterBroker(v1::UnregisterBrokerRequest { broker_id: 3 }),
            false => Command::ChangeBroker(offline(&cluster)),
        };
        cluster.set_up(3, !is_unregistered);
        cluster.run(1);
        cluster.world.run(command).unwrap();
        cluster.run(25);
        assert!(cluster.is_whole() && cluster.replicas_on(3) == 0);
    }
}

#[test]
fn the_most_endangered_partitions_move_first() {
    let mut cluster = Cluster::new("repair", "       ");
    cluster.create("safe", 40, |_| (vec![0, 1, 6], GIB));
    let endangered = cluster.create("single", 20, |_| (vec![0, 6], 2 * GIB));
    cluster.set_up(6, false);
    cluster.run(30);
    let topics: Vec<bool> = cluster
        .started
        .iter()
        .map(|one| one.key.topic_id == endangered)
        .collect();
    assert!(topics.len() == 60 && topics[..12] == [true; 12], "{topics:?}");
}

#[test]
fn a_rolling_restart_moves_nothing() {
    let mut cluster = Cluster::new("full", "      ");
    cluster.fill(6, 60, GIB);
    cluster.run(30);
    for id in 0..6 {
        cluster.set_up(id, false);
        cluster.run(12);
        cluster.set_up(id, true);
        cluster.run(2);
    }
    cluster.run(60);
    assert_eq!((cluster.started.len(), cluster.reasons().len()), (0, 0));
}

#[test]
fn the_loss_of_a_zone_moves_only_partitions_below_their_minimum() {
    // In the second cluster, the zone has less than a third of the brokers.
    for racks in ["abcabc", "abcabcb"] {
        let mut cluster = Cluster::new("repair", racks);
        cluster.fill(6, 30, GIB);
        let rescued = cluster.create("rescued", 1, |_| (vec![0, 1, 3], GIB));
        [0, 3].into_iter().for_each(|id| cluster.set_up(id, false));
        cluster.run(120);
        assert_eq!(cluster.reasons(), ["large_outage"]);
        assert_eq!(cluster.world.state(rescued, 0).1.len(), 3);
        cluster.set_up(0, true);
        cluster.run(10);
        cluster.set_up(3, true);
        cluster.run(60);
        assert_eq!(cluster.started.len(), 1, "{racks}");
    }
}

#[test]
fn a_broker_that_stays_down_after_its_zone_has_returned_is_replaced() {
    let mut cluster = Cluster::new("repair", "abcabc");
    cluster.fill(6, 30, GIB);
    [0, 3].into_iter().for_each(|id| cluster.set_up(id, false));
    cluster.run(60);
    cluster.set_up(0, true);
    cluster.run(30);
    assert!(cluster.is_whole() && cluster.count(|state| cluster.racks(state) < 3) == 0);
}

#[test]
fn a_partition_without_a_leader_keeps_its_replicas() {
    let mut cluster = Cluster::new("full", "    ");
    let topic = cluster.create("t", 1, |_| (vec![3], GIB));
    cluster.set_up(3, false);
    cluster.run(60);
    let message = "1 partition cannot be repaired, such as t-0: there is no leader to copy from";
    assert_eq!(cluster.message("no_leader"), message);
    assert_eq!(cluster.world.partition(topic, 0).replicas, ids(&[3]));
}

#[test]
fn a_repair_fills_no_disk_beyond_the_limit() {
    let (mut cluster, _) = four_brokers("full");
    cluster.other_bytes = (0..3).map(|id| (id, 765 * GIB + 1)).collect();
    cluster.set_up(3, false);
    cluster.run(120);
    assert_eq!(cluster.started.len(), 12);
    assert!((0..3).all(|id| cluster.used(id) <= CAPACITY / 100 * 80));
    assert!(
        cluster
            .message("no_room")
            .starts_with("18 partitions cannot be repaired")
    );
}

#[test]
fn a_repair_without_another_broker_is_reported() {
    let mut cluster = Cluster::new("repair", "    ");
    cluster.create("t", 1, |_| (vec![0, 1, 2, 3], GIB));
    cluster.set_up(3, false);
    cluster.run(20);
    assert_eq!(cluster.reasons(), ["no_broker"]);
}

#[test]
fn a_lost_target_is_replaced_or_withdrawn() {
    for racks in ["     ", "    "] {
        let mut cluster = Cluster::new("repair", racks);
        let topic = cluster.create("t", 1, |_| (vec![0, 1, 2], GIB));
        let wide = cluster.create("wide", 1, |_| (vec![0, 1, 2], GIB));
        cluster.run(1);
        cluster.reassign(TopicIdPartition::new(topic, 0), &[0, 1, 3]);
        cluster.reassign(TopicIdPartition::new(wide, 0), &[0, 1, 2, 3]);
        cluster.set_up(3, false);
        cluster.run(30);
        let (state, wide) = (
            cluster.world.partition(topic, 0),
            cluster.world.partition(wide, 0),
        );
        assert!(state.replicas.starts_with(&ids(&[0, 1])) && state.isr.len() == 3 && !state.is_reassigning());
        assert_eq!(
            (wide.isr.len(), wide.replicas.len()),
            (racks.len() - 1, racks.len() - 1)
        );
        assert_eq!((cluster.started.len(), cluster.reasons().len()), (2, 0));
    }
}

#[test]
fn a_broker_that_returns_stops_further_moves() {
    let (mut cluster, _) = four_brokers("repair");
    cluster.rate = 1 << 20;
    cluster.set_up(3, false);
    cluster.run(16);
    cluster.set_up(3, true);
    cluster.rate = 50 << 20;
    cluster.run(60);
    assert!(cluster.is_whole());
    assert_eq!((cluster.started.len(), cluster.replicas_on(3)), (12, 18));
}

#[test]
fn a_move_does_not_overwrite_a_manual_reassignment() {
    let (mut cluster, _) = four_brokers("repair");
    cluster.set_up(3, false);
    let moves = std::iter::repeat_with(|| cluster.step())
        .find(|moves| !moves.is_empty())
        .unwrap();
    let key = moves[0].key;
    cluster.reassign(key, &[0, 1]);
    cluster.world.run(Command::Balance(moves)).unwrap();
    let target: Vec<BrokerId> = cluster
        .world
        .partition(key.topic_id, key.partition)
        .target_replicas()
        .collect();
    assert_eq!(target, ids(&[0, 1]));
    assert!(
        cluster.count(|state| state.is_reassigning()) >= 11,
        "the other moves begin"
    );
}

#[test]
fn moves_without_progress_are_reported() {
    let (mut cluster, first) = four_brokers("repair");
    let configs = &mut cluster.world.settings.static_configs;
    configs.insert("strom.balancer.broker.timeout.ms".into(), "3600000".into());
    cluster.replace_controller();
    cluster.rate = 0;
    cluster.reassign(first, &[1, 2, 3]);
    cluster.run(29);
    assert_eq!(cluster.reasons().len(), 0);
    cluster.run(3);
    assert_eq!(cluster.reasons(), ["stalled"]);
    cluster.rate = 1;
    cluster.run(1);
    assert_eq!(cluster.reasons().len(), 0);
}

#[test]
fn brokers_that_are_lost_in_turn_do_not_pass_replicas_back_and_forth() {
    let mut cluster = Cluster::new("repair", "      ");
    cluster.fill(6, 60, GIB / 8);
    let mut moves = Vec::new();
    for id in [4, 5, 4, 5, 4, 5, 4, 5] {
        cluster.set_up(id, false);
        cluster.run(25);
        cluster.set_up(id, true);
        cluster.run(2);
        moves.push(std::mem::take(&mut cluster.started).len());
    }
    assert!(cluster.is_whole() && moves.ends_with(&[0; 3]), "{moves:?}");
}

#[test]
fn an_unstable_broker_gets_replicas_if_no_other_can() {
    let (mut cluster, _) = four_brokers("repair");
    for is_up in [false, true].repeat(4) {
        cluster.set_up(0, is_up);
        cluster.run(1);
    }
    cluster.set_up(3, false);
    cluster.run(25);
    assert!(cluster.is_whole() && cluster.reasons() == ["unstable_broker"]);
}

#[test]
fn moves_begin_even_if_a_plan_takes_longer_than_the_interval() {
    let (mut cluster, _) = four_brokers("repair");
    cluster.set_up(3, false);
    let begins = (0..60).any(|_| {
        cluster.world.now = cluster.world.now + std::time::Duration::from_secs(25);
        !cluster.step().is_empty()
    });
    assert!(begins);
}

#[test]
fn a_broker_that_keeps_stray_logs_gets_no_replicas_and_cannot_free_space() {
    let mut cluster = Cluster::new("repair", "     ");
    cluster.tamper = |report, _| {
        report.keeps_strays = matches!(report.broker_id, 0 | 4);
        true
    };
    cluster.fill(4, 40, GIB);
    cluster.set_up(3, false);
    cluster.run(60);
    assert!(
        cluster
            .started
            .iter()
            .flat_map(BalancerMove::new_replicas)
            .all(|id| matches!(id.get(), 1 | 2))
    );
    assert!(
        cluster
            .message("stray_logs")
            .starts_with("broker 0 keeps stray logs")
    );
    cluster.set_up(3, true);
    cluster.other_bytes.insert(0, 790 * GIB);
    cluster.run(60);
    assert_eq!((cluster.replicas_on(0), cluster.replicas_on(4)), (30, 0));
    assert!(
        cluster
            .message("disk_full")
            .ends_with("it would keep the logs of replicas that move away")
    );
}

#[test]
fn reports_from_before_a_recovery_of_the_controllers_allow_no_moves() {
    let (mut cluster, _) = four_brokers("repair");
    cluster.world.image.index = cluster.world.image.index.in_next_timeline();
    cluster.replace_controller();
    cluster.other_bytes.insert(0, 790 * GIB);
    cluster.run(5);
    cluster.set_up(3, false);
    cluster.run(60);
    assert_eq!(cluster.started, []);
    assert_eq!(
        cluster.message("stray_logs"),
        "broker 0 has not restarted since the recovery of the controllers, so it gets no replicas"
    );
}

#[test]
fn a_replica_that_is_larger_than_the_others_does_not_use_up_their_room() {
    let (mut cluster, _) = four_brokers("repair");
    cluster.create("compacted", 1, |_| (vec![0, 1, 2], 0));
    cluster.tamper = |report, _| {
        let replicas = report.directories[0].replicas.iter_mut();
        for replica in replicas.filter(|replica| replica.bytes == 0 && !replica.is_catching_up) {
            replica.bytes = if report.broker_id == 0 { 900 * GIB } else { 0 };
        }
        true
    };
    cluster.set_up(3, false);
    cluster.run(60);
    assert!(cluster.is_whole() && cluster.replicas_on(3) == 0);
}

#[test]
fn nothing_moves_until_safe_mode_ends() {
    let (mut cluster, _) = four_brokers("repair");
    cluster.world = cluster.world.at_level(SAFE_MODE_LEVEL);
    let switch = |is_on| Command::AlterSafeMode(v1::AlterSafeModeRequest { is_on });
    cluster.world.run(switch(true)).unwrap();
    cluster.set_up(3, false);
    cluster.run(60);
    assert_eq!((cluster.started.len(), cluster.reasons()), (0, vec!["safe_mode"]));
    cluster.world.run(switch(false)).unwrap();
    cluster.run(60);
    assert_eq!(cluster.replicas_on(3), 0);
}
