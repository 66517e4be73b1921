//! Properties of all plans, checked on random clusters.

use std::collections::BTreeSet;

use strom_datadriven::Random;
use strom_types::TopicPartition;

use super::*;
use crate::layout::{Layout, Load};

/// `count` different ids.
fn pick(random: &mut Random, ids: &[i32], count: usize) -> Vec<i32> {
    let mut left = ids.to_vec();
    (0..count.min(ids.len()))
        .map(|_| left.swap_remove(random.index(left.len())))
        .collect()
}

fn broker(id: i32, rack: Option<&str>) -> Broker {
    Broker {
        id,
        rack: rack.map(str::to_owned),
        takes_replicas: true,
        is_last_resort: false,
        room: u64::MAX,
        reserve: 0,
    }
}

fn partition(topic: &str, index: i32, replicas: Vec<i32>, bytes: u64) -> Partition {
    Partition {
        key: TopicPartition::new(topic, index),
        replicas,
        leaving: Vec::new(),
        has_leader: true,
        mobility: Mobility::Free,
        bytes,
    }
}

fn random_cluster(seed: u64) -> (Vec<Broker>, Vec<Partition>) {
    let mut random = Random(seed);
    let racks = random.below(4);
    let brokers: Vec<Broker> = (0..3 + random.below(7))
        .map(|id| Broker {
            takes_replicas: !random.chance(10),
            ..broker(
                id as i32,
                ["a", "b", "c"]
                    .get((id % racks.max(1)) as usize)
                    .copied()
                    .filter(|_| racks > 0),
            )
        })
        .collect();
    let ids: Vec<i32> = brokers.iter().map(|broker| broker.id).collect();
    let mut partitions = Vec::new();
    for topic in 0..1 + random.below(6) {
        let factor = 1 + random.below(3) as usize;
        for index in 0..1 + random.below(20) as i32 {
            let bytes = if random.chance(50) {
                0
            } else {
                random.below(4 << 30)
            };
            partitions.push(Partition {
                has_leader: !random.chance(3),
                ..partition(
                    &format!("t{topic}"),
                    index,
                    pick(&mut random, &ids, factor),
                    bytes,
                )
            });
        }
    }
    (brokers, partitions)
}

fn after(partitions: &[Partition], plan: &Plan) -> Vec<Partition> {
    let moved = |partition: &Partition| plan.moves.iter().find(|planned| planned.key == partition.key);
    let replicas = |partition: &Partition| {
        moved(partition).map_or_else(|| partition.replicas.clone(), |planned| planned.to.clone())
    };
    let each = partitions.iter().map(|partition| Partition {
        replicas: replicas(partition),
        leaving: Vec::new(),
        ..partition.clone()
    });
    each.collect()
}

fn racks_of(brokers: &[Broker], replicas: &[i32]) -> usize {
    let racks: BTreeSet<_> = replicas
        .iter()
        .map(|id| {
            brokers
                .iter()
                .find(|broker| broker.id == *id)
                .and_then(|broker| broker.rack.clone())
        })
        .collect();
    racks.len()
}

/// (fewest, most) replicas, leaderships and bytes of the brokers that take replicas.
fn spread(brokers: &[Broker], partitions: &[Partition]) -> [(u64, u64); 3] {
    let layout = Layout::of(brokers, partitions);
    let of = |load: fn(&Load) -> u64| {
        let all: Vec<u64> = layout.loads.values().map(load).collect();
        (
            all.iter().copied().min().unwrap_or(0),
            all.iter().copied().max().unwrap_or(0),
        )
    };
    [
        of(|load| load.replicas.into()),
        of(|load| load.led.into()),
        of(|load| load.bytes),
    ]
}

/// No replica is lost or doubled, and only brokers that take replicas get new ones.
fn check_moves(brokers: &[Broker], plan: &Plan) {
    for planned in &plan.moves {
        let to: BTreeSet<i32> = planned.to.iter().copied().collect();
        assert_eq!(to.len(), planned.from.len(), "{planned:?}");
        assert_eq!(to.len(), planned.to.len(), "{planned:?}");
        for id in to.iter().filter(|id| !planned.from.contains(id)) {
            assert!(
                brokers
                    .iter()
                    .any(|broker| broker.id == *id && broker.takes_replicas),
                "{planned:?}"
            );
        }
    }
}

#[test]
fn a_drain_moves_only_the_replicas_of_drained_brokers() {
    for seed in 0..1000 {
        let (mut brokers, mut partitions) = random_cluster(seed);
        let mut random = Random(seed + 1_000_000);
        let ids: Vec<i32> = brokers.iter().map(|broker| broker.id).collect();
        let count = 1 + random.below(2) as usize;
        let leaving = pick(&mut random, &ids, count);
        for broker in brokers.iter_mut().filter(|broker| leaving.contains(&broker.id)) {
            broker.takes_replicas = false;
        }
        for partition in &mut partitions {
            partition.leaving = partition.replicas.clone();
            partition.leaving.retain(|id| leaving.contains(id));
        }
        let plan = drain(&brokers, &partitions);
        check_moves(&brokers, &plan);
        let moved: BTreeSet<&TopicPartition> = plan.moves.iter().map(|planned| &planned.key).collect();
        for partition in &partitions {
            let is_stuck = plan.stuck.get(&partition.key);
            let has_to_go = !partition.leaving.is_empty();
            assert_eq!(
                has_to_go,
                moved.contains(&partition.key) || is_stuck.is_some(),
                "seed {seed}"
            );
            assert!(
                !(is_stuck.is_some() && moved.contains(&partition.key)),
                "seed {seed}"
            );
            let free = brokers
                .iter()
                .filter(|b| b.takes_replicas && !partition.replicas.contains(&b.id));
            let expected = if !has_to_go {
                None
            } else if !partition.has_leader {
                Some(Obstacle::NoLeader)
            } else {
                (free.count() < partition.leaving.len()).then_some(Obstacle::NoBroker)
            };
            assert_eq!(is_stuck.copied(), expected, "seed {seed}");
        }
        for planned in &plan.moves {
            for (old, new) in planned.from.iter().zip(&planned.to) {
                assert_eq!(old != new, leaving.contains(old), "seed {seed}: {planned:?}");
                let free = brokers
                    .iter()
                    .filter(|b| b.takes_replicas && !planned.to.contains(&b.id));
                for other in free.filter(|_| old != new) {
                    let instead = planned.to.iter().map(|id| if id == new { other.id } else { *id });
                    let instead: Vec<i32> = instead.collect();
                    let racks = racks_of(&brokers, &planned.to);
                    assert!(
                        racks_of(&brokers, &instead) <= racks,
                        "seed {seed}: {planned:?}, not {other:?}"
                    );
                }
            }
        }
    }
}

#[test]
fn drained_replicas_are_spread_over_the_other_brokers() {
    let mut brokers: Vec<Broker> = (0..6).map(|id| broker(id, None)).collect();
    let mut partitions: Vec<Partition> = (0..120)
        .map(|n| {
            partition(
                "t",
                n,
                vec![n % 6, (n + 1 + n / 6 % 2) % 6, (n + 3 + n / 6 % 2) % 6],
                1 << 30,
            )
        })
        .collect();
    assert_eq!(spread(&brokers, &partitions)[0], (60, 60));
    brokers[5].takes_replicas = false;
    for partition in &mut partitions {
        partition.leaving = partition.replicas.iter().copied().filter(|id| *id == 5).collect();
    }
    let plan = drain(&brokers, &partitions);
    assert_eq!((plan.moves.len(), plan.stuck.len()), (60, 0));
    let [replicas, leaders, _] = spread(&brokers, &after(&partitions, &plan));
    assert!(
        replicas.1 - replicas.0 <= 2 && leaders.1 - leaders.0 <= 2,
        "{replicas:?} {leaders:?}"
    );
}

#[test]
fn a_second_rebalance_has_no_moves() {
    for seed in 0..1000 {
        let (brokers, partitions) = random_cluster(seed);
        let plan = rebalance(&brokers, &partitions);
        check_moves(&brokers, &plan);
        for planned in &plan.moves {
            assert!(
                racks_of(&brokers, &planned.to) >= racks_of(&brokers, &planned.from),
                "seed {seed}"
            );
            for broker in brokers.iter().filter(|broker| !broker.takes_replicas) {
                let keeps = planned.from.contains(&broker.id) == planned.to.contains(&broker.id);
                assert!(keeps, "seed {seed}: broker {} is left alone", broker.id);
            }
        }
        let balanced = after(&partitions, &plan);
        let (was, is) = (spread(&brokers, &partitions), spread(&brokers, &balanced));
        if brokers.iter().all(|broker| broker.rack.is_none()) {
            assert!(
                is[0].1 - is[0].0 <= (was[0].1 - was[0].0).max(1),
                "seed {seed}: {was:?} {is:?}"
            );
        }
        let again = rebalance(&brokers, &balanced);
        assert_eq!(again.moves, [], "seed {seed}: {is:?}");
    }
}

#[test]
fn a_new_broker_gets_its_share_with_few_moves() {
    let brokers: Vec<Broker> = (0..4).map(|id| broker(id, None)).collect();
    let topics = ["hot", "cold", "warm"];
    let partitions: Vec<Partition> = topics
        .iter()
        .flat_map(|topic| {
            (0..12).map(|n| partition(topic, n, vec![n % 3, (n + 1) % 3, (n + 2) % 3], 1 << 30))
        })
        .collect();
    let plan = rebalance(&brokers, &partitions);
    let copied = plan.moves.iter().filter(|planned| planned.bytes > 0).count();
    assert_eq!(copied, 27, "a fourth of 108 replicas");
    let balanced = after(&partitions, &plan);
    let [replicas, leaders, bytes] = spread(&brokers, &balanced);
    assert_eq!(
        (replicas, leaders, bytes),
        ((27, 27), (9, 9), (27 << 30, 27 << 30))
    );
    for topic in topics {
        let has = |p: &&Partition| &*p.key.topic == topic && p.replicas.contains(&3);
        assert_eq!(balanced.iter().filter(has).count(), 9, "{topic}");
    }
}

#[test]
fn a_fourth_broker_gets_little_more_than_its_share_of_uneven_partitions() {
    let brokers: Vec<Broker> = (0..4).map(|id| broker(id, None)).collect();
    for (seed, per_topic) in [(1, 1), (2, 10), (3, 2000)] {
        let mut random = Random(seed);
        let partitions: Vec<Partition> = (0..2000)
            .map(|n| {
                let replicas = vec![n % 3, (n + 1) % 3, (n + 2) % 3];
                partition(
                    &format!("t{}", n / per_topic),
                    n,
                    replicas,
                    1 << (20 + random.below(13)),
                )
            })
            .collect();
        let plan = rebalance(&brokers, &partitions);
        let share = partitions
            .iter()
            .map(|partition| partition.bytes * 3)
            .sum::<u64>()
            / 4;
        let copied: u64 = plan.moves.iter().map(|planned| planned.bytes).sum();
        assert!(copied <= share + share / 5, "seed {seed}: {copied} for {share}");
        let [replicas, leaders, bytes] = spread(&brokers, &after(&partitions, &plan));
        assert_eq!((replicas, leaders), ((1500, 1500), (500, 500)), "seed {seed}");
        assert!(bytes.1 - bytes.0 <= share / 10, "seed {seed}: {bytes:?}");
    }
}

#[test]
fn large_partitions_are_swapped_for_small_ones() {
    let brokers: Vec<Broker> = (0..2).map(|id| broker(id, None)).collect();
    let size = |n: i32| if n % 2 == 0 { 10 << 30 } else { 1 << 20 };
    let partitions: Vec<Partition> = (0..20).map(|n| partition("t", n, vec![n % 2], size(n))).collect();
    let plan = rebalance(&brokers, &partitions);
    let [replicas, _, bytes] = spread(&brokers, &after(&partitions, &plan));
    assert_eq!(replicas, (10, 10));
    assert!(bytes.1 - bytes.0 <= 10 << 30, "{bytes:?}");
    assert_eq!(plan.moves.len(), 10, "five for five");
}

#[test]
fn racks_come_first() {
    let racks = ["a", "a", "b"];
    let brokers: Vec<Broker> = (0..)
        .zip(racks)
        .map(|(id, rack)| broker(id, Some(rack)))
        .collect();
    let partitions: Vec<Partition> = (0..6).map(|n| partition("t", n, vec![0, 1], 0)).collect();
    let balanced = after(&partitions, &rebalance(&brokers, &partitions));
    for partition in &balanced {
        assert_eq!(racks_of(&brokers, &partition.replicas), 2, "{partition:?}");
    }
}

#[test]
fn bytes_are_balanced_between_brokers_with_many_small_replicas() {
    let brokers: Vec<Broker> = (0..4).map(|id| broker(id, None)).collect();
    let size = |n: i32| if n % 4 == 0 { 100 << 20 } else { 50 << 20 };
    let partitions: Vec<Partition> = (0..4000)
        .map(|n| partition("t", n, vec![n % 4], size(n)))
        .collect();
    let [replicas, _, bytes] = spread(&brokers, &after(&partitions, &rebalance(&brokers, &partitions)));
    assert_eq!(replicas, (1000, 1000));
    assert!(bytes.1 - bytes.0 <= 6250 << 20, "{bytes:?}");
}

#[test]
fn no_plan_exceeds_a_brokers_room_or_moves_a_pinned_partition() {
    for seed in 0..500 {
        let (mut brokers, mut partitions) = random_cluster(seed);
        let mut random = Random(seed + 2_000_000);
        brokers
            .iter_mut()
            .for_each(|one| one.room = random.below(3) * random.below(4 << 30));
        for partition in &mut partitions {
            partition.mobility = [Mobility::Free, Mobility::LeaderOnly, Mobility::Pinned][random.index(3)];
        }
        let on_first = (0..partitions.len()).filter(|at| partitions[*at].replicas.contains(&0));
        let disk = FullDisk {
            broker: 0,
            excess: 8 << 30,
            partitions: on_first.collect(),
        };
        let of = |planned: &Move| partitions.iter().find(|one| one.key == planned.key).unwrap();
        let plans = [
            rebalance(&brokers, &partitions),
            free_space(&brokers, &partitions, &[disk]),
        ];
        for planned in plans.iter().flat_map(|plan| &plan.moves) {
            let copies = planned.to.iter().any(|id| !planned.from.contains(id));
            let mobility = of(planned).mobility;
            assert!(
                mobility == Mobility::Free || (mobility == Mobility::LeaderOnly && !copies),
                "seed {seed}"
            );
            assert!(
                racks_of(&brokers, &planned.to) >= racks_of(&brokers, &planned.from),
                "seed {seed}"
            );
        }
        let mut lost = partitions.clone();
        lost.iter_mut()
            .for_each(|one| one.leaving.extend(one.replicas.iter().filter(|id| **id == 0)));
        for plan in plans.iter().chain([&repair(&brokers, &lost)]) {
            for broker in &brokers {
                let gets =
                    |planned: &&Move| planned.to.contains(&broker.id) && !planned.from.contains(&broker.id);
                let sizes: Vec<u64> = plan.moves.iter().filter(gets).map(|one| of(one).bytes).collect();
                assert!(
                    sizes.is_empty() || sizes.iter().sum::<u64>() < broker.room,
                    "seed {seed}"
                );
            }
        }
    }
}

#[test]
fn a_repair_replaces_as_many_replicas_as_it_can() {
    let brokers = [broker(0, None), broker(3, None)];
    let partitions = [Partition {
        leaving: vec![1, 2],
        ..partition("t", 0, vec![0, 1, 2], 7)
    }];
    let plan = repair(&brokers, &partitions);
    assert_eq!((&plan.moves[0].to, plan.stuck.len()), (&vec![0, 3, 2], 1));
    assert_eq!(drain(&brokers, &partitions).moves, []);
}

#[test]
fn a_small_imbalance_is_left_alone() {
    let brokers: Vec<Broker> = (0..2).map(|id| broker(id, None)).collect();
    for (on_first, moves) in [(59, 0), (61, 11)] {
        let on = |n: i32| vec![i32::from(n >= on_first)];
        let partitions: Vec<Partition> = (0..100).map(|n| partition("t", n, on(n), 0)).collect();
        assert_eq!(rebalance_if_uneven(&brokers, &partitions).moves.len(), moves);
    }
}

#[test]
fn an_imbalance_that_racks_cause_starts_no_rebalance() {
    let racks = (0..).zip(["a", "a", "b"]);
    let brokers: Vec<Broker> = racks.map(|(id, rack)| broker(id, Some(rack))).collect();
    let on = |n: i32| {
        if n % 3 == 0 {
            vec![2, i32::from(n >= 156)]
        } else {
            vec![i32::from(n >= 156), 2]
        }
    };
    let partitions: Vec<Partition> = (0..300).map(|n| partition("t", n, on(n), 0)).collect();
    assert_ne!(rebalance(&brokers, &partitions).moves, []);
    assert_eq!(rebalance_if_uneven(&brokers, &partitions).moves, []);
}

fn led_of_topic(partitions: &[Partition], topic: &str, id: i32) -> usize {
    let leads = |one: &&Partition| &*one.key.topic == topic && one.replicas[0] == id;
    partitions.iter().filter(leads).count()
}

#[test]
fn a_new_broker_leads_its_share_of_each_topic() {
    let brokers: Vec<Broker> = (0..4).map(|id| broker(id, None)).collect();
    let topics = [("audit", 48), ("clicks", 24), ("invoices", 12), ("payments", 12)];
    for seed in 0..20 {
        let (mut random, mut partitions) = (Random(seed), Vec::new());
        for (topic, count) in topics {
            partitions.extend((0..count).map(|n| partition(topic, n, pick(&mut random, &[0, 1, 2], 3), 0)));
        }
        let balanced = after(&partitions, &rebalance(&brokers, &partitions));
        assert_eq!(spread(&brokers, &balanced)[1], (24, 24), "seed {seed}");
        for (topic, count) in topics {
            let led = [0, 1, 2, 3].map(|id| led_of_topic(&balanced, topic, id));
            let is_even = led.iter().all(|led| led.abs_diff(count as usize / 4) <= 1);
            assert!(is_even, "seed {seed}: {topic} {led:?}");
        }
    }
}

#[test]
fn topics_trade_leaders_if_only_the_totals_are_even() {
    let brokers: Vec<Broker> = (0..3).map(|id| broker(id, None)).collect();
    let topics = [("a", 0), ("b", 1), ("c", 2)];
    let mut partitions = Vec::new();
    for (topic, id) in topics {
        partitions.extend((0..4).map(|n| partition(topic, n, vec![id, (id + 1) % 3], 1)));
    }
    let plan = rebalance(&brokers, &partitions);
    assert!(plan.moves.iter().all(|planned| planned.bytes == 0));
    let balanced = after(&partitions, &plan);
    assert_eq!(
        topics.map(|(topic, id)| led_of_topic(&balanced, topic, id)),
        [2; 3]
    );
}
