//! New brokers, and what makes balancing wait.

use strom_datadriven::Random;
use strom_types::BrokerId;

use super::cluster::{Cluster, GIB};
use crate::image::PartitionState;

/// Checks that each broker is within a tenth of the mean in replicas, leaders and bytes.
fn assert_even(cluster: &Cluster, brokers: i32) {
    let replicas = |id| cluster.replicas_on(id) as u64;
    let leaders = |id| cluster.count(|state| state.preferred_leader() == Some(BrokerId(id))) as u64;
    for measure in [&replicas as &dyn Fn(i32) -> u64, &leaders, &|id| cluster.used(id)] {
        let all: Vec<u64> = (0..brokers).map(measure).collect();
        let mean = all.iter().sum::<u64>() / all.len() as u64;
        assert!(all.iter().all(|one| one.abs_diff(mean) <= mean / 10), "{all:?}");
    }
}

fn with_an_empty_broker(mode: &str) -> Cluster {
    let mut cluster = Cluster::new(mode, "    ");
    cluster.fill(3, 120, GIB);
    cluster
}

#[test]
fn a_fourth_broker_gets_its_share_and_little_more() {
    for (seed, topics, partitions) in [(1, 1, 240), (2, 24, 10), (3, 100, 3), (4, 6, 12), (5, 10, 50)] {
        let (mut cluster, mut random) = (Cluster::new("full", "    "), Random(seed));
        for topic in 0..topics {
            let mut size = || (1 << (20 + random.below(13))) + random.below(1 << 20);
            let of = |n: i32| ((0..3).map(|k| (topic + n + k) % 3).collect(), size());
            cluster.create(&format!("t{topic}"), partitions, of);
        }
        cluster.run(11);
        while !cluster.balancer.status().rule.is_empty() {
            cluster.run(1);
        }
        cluster.run(2);
        assert_even(&cluster, 4);
        let share = cluster.sizes.values().sum::<u64>() * 3 / 4;
        println!(
            "seed {seed}: {} % of the share",
            cluster.bytes_moved() * 100 / share
        );
        assert!(cluster.bytes_moved() <= share / 5 * 6, "seed {seed}");
        let is_reorder = cluster
            .started
            .iter()
            .map(|one| one.new_replicas().next().is_none());
        assert!(is_reorder.is_sorted(), "leaders change after the last copy");
        let mut copies = cluster
            .started
            .iter()
            .filter(|one| one.new_replicas().next().is_some());
        assert!(copies.all(|one| one.to[0] == one.from[0] || !one.from.contains(&one.to[0])));
        let status = cluster.balancer.status();
        assert_eq!((&*status.rule, status.obstacles.len()), ("", 0));
    }
}

#[test]
fn the_mode_repair_does_not_balance() {
    let mut cluster = with_an_empty_broker("repair");
    cluster.run(60);
    assert_eq!(cluster.started, []);
}

#[test]
fn a_broker_copies_four_replicas_at_a_time() {
    let mut cluster = with_an_empty_broker("full");
    cluster.rate = 1 << 20;
    cluster.run(9);
    let message = "balancing waits another 2 min after the start of the active controller";
    assert_eq!(
        (cluster.message("unsettled"), cluster.started.len()),
        (message, 0)
    );
    cluster.run(5);
    assert_eq!(
        (cluster.replicas_on(3), &*cluster.balancer.status().rule),
        (4, "balance")
    );
}

#[test]
fn leaders_move_without_a_copy() {
    let mut cluster = Cluster::new("full", "   ");
    cluster.create("t", 120, |_| (vec![0, 1, 2], GIB));
    cluster.run(15);
    assert_even(&cluster, 3);
    assert_eq!(
        (
            cluster.started.len(),
            cluster.count(PartitionState::has_preferred_leader)
        ),
        (80, 120)
    );
}

#[test]
fn a_new_controller_finishes_the_work() {
    let mut cluster = with_an_empty_broker("full");
    while cluster.replicas_on(3) < 78 {
        cluster.run(1);
    }
    cluster.replace_controller();
    cluster.run(60);
    assert_even(&cluster, 4);
}

#[test]
fn a_cancelled_move_pauses_balancing_and_is_not_repeated() {
    let mut cluster = with_an_empty_broker("full");
    cluster.rate = 0;
    cluster.run(12);
    let keys: Vec<_> = cluster.started.drain(..).map(|one| one.key).collect();
    keys.iter().for_each(|key| cluster.reassign(*key, &[]));
    cluster.rate = 50 << 20;
    cluster.run(9);
    assert!(cluster.started.is_empty() && cluster.message("unsettled").contains("did not plan"));
    cluster.run(60);
    assert_even(&cluster, 4);
    let mut copies = cluster
        .started
        .iter()
        .filter(|one| one.new_replicas().next().is_some());
    assert!(keys.len() == 4 && !copies.any(|one| keys.contains(&one.key)));
}

#[test]
fn a_broker_that_catches_up_between_its_failures_is_named_and_causes_no_moves() {
    let mut cluster = with_an_empty_broker("full");
    cluster.rate = 100 * GIB;
    for _ in 0..30 {
        cluster.set_up(2, false);
        cluster.run(2);
        cluster.set_up(2, true);
        cluster.run(5);
    }
    assert_eq!(cluster.started, []);
    assert!(
        cluster
            .message("unstable_broker")
            .starts_with("broker 2 has stopped 4 times in ")
    );
}

#[test]
fn a_lost_broker_gets_replicas_after_its_first_return_but_not_after_its_second() {
    let mut cluster = Cluster::new("full", "    ");
    cluster.fill(4, 400, GIB / 8);
    for expected in [300, 0] {
        cluster.set_up(3, false);
        cluster.run(60);
        cluster.set_up(3, true);
        cluster.run(1);
        assert!(
            cluster
                .message("unsettled")
                .ends_with("the return of broker 3, which counted as lost")
        );
        cluster.run(60);
        assert_eq!(cluster.replicas_on(3), expected);
    }
    assert_eq!(cluster.reasons(), ["unstable_broker"]);
}

#[test]
fn partitions_regain_their_racks_after_a_repair() {
    let mut cluster = Cluster::new("full", "abcb");
    cluster.create("t", 40, |n| (vec![0, 1 + n % 2 * 2, 2], GIB));
    cluster.set_up(2, false);
    cluster.run(60);
    assert!(cluster.is_whole() && cluster.count(|state| cluster.racks(state) == 2) == 40);
    cluster.set_up(2, true);
    cluster.run(60);
    assert_eq!(cluster.count(|state| cluster.racks(state) == 3), 40);
}

#[test]
fn a_move_is_cancelled_while_the_leader_cannot_be_copied() {
    let mut cluster = Cluster::new("full", "  ");
    cluster.create("t", 2, |_| (vec![0], 100 * GIB));
    cluster.run(15);
    assert_eq!(cluster.count(PartitionState::is_reassigning), 1);
    cluster.tamper = |report, _| {
        let replicas = report.directories.iter_mut().flat_map(|dir| &mut dir.replicas);
        replicas.for_each(|replica| replica.is_damaged = true);
        true
    };
    cluster.run(2);
    assert_eq!(cluster.count(|state| state.replicas == [BrokerId(0)]), 2);
    cluster.skip_a_day();
    cluster.run(60);
    assert_eq!(cluster.started.len(), 2, "the move and its cancellation");
    cluster.tamper = |_, _| true;
    cluster.run(60);
    assert_eq!((cluster.replicas_on(0), cluster.replicas_on(1)), (1, 1));
}

#[test]
fn leaders_that_are_uneven_only_by_topic_are_spread_once() {
    let mut cluster = Cluster::new("full", "  ");
    cluster.create("a", 12, |_| (vec![0, 1], GIB));
    cluster.create("b", 12, |_| (vec![1, 0], GIB));
    for _ in 0..2 {
        cluster.run(20);
        assert_eq!(cluster.started.len(), 12);
        cluster.skip_a_day();
    }
}
