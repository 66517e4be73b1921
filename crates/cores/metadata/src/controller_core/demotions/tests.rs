//! Tests of the decision to demote a broker, and of its effect on partitions.

use strom_types::TopicId;

use super::*;
use crate::commands::{BrokerChange, Command, Reply};
use crate::liveness::brokers_to_hold;
use crate::testing::{TestBroker, World};

const MIN_ISR: &[(&str, &str)] = &[("min.insync.replicas", "2")];

/// Brokers that send heartbeats to a controller.
struct Cluster {
    world: World,
    demotions: Demotions,
    orders: TopicId,
    /// What the brokers report as applied.
    applied: MetadataOffset,
    /// The brokers whose grants are late.
    far: Vec<i32>,
}

impl Cluster {
    /// Brokers 1 to 3 each lead a partition of `orders`.
    fn new(brokers: &[i32]) -> Self {
        Cluster::from_world(World::with_active(brokers))
    }

    fn from_world(world: World) -> Self {
        let mut world = world.at_level(LINKS_LEVEL);
        let orders = world.create("orders", &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]], MIN_ISR);
        Cluster {
            demotions: Demotions::new(DemotionTimes::default(), &world.image, world.now),
            world,
            orders,
            applied: MetadataOffset(0),
            far: Vec::new(),
        }
    }

    /// The first broker of each pair gets no answers from the second for this time. Returns the demoted brokers.
    fn run(&mut self, seconds: u64, silent: &[(i32, i32)]) -> Vec<i32> {
        for broker in self.world.image.clone().brokers() {
            let own = silent.iter().filter(|(by, _)| *by == broker.id.get());
            let bad_link = |(_, about): &(i32, i32)| v1::BadLink {
                broker_id: *about,
                broker_epoch: self.world.epoch(*about).get(),
                is_silent: true,
            };
            let heartbeat = v1::BrokerHeartbeatRequest {
                broker_id: broker.id.get(),
                bad_links: own.map(bad_link).collect(),
                metadata_offset: self.applied.get(),
                are_grants_late: self.far.contains(&broker.id.get()),
                ..Default::default()
            };
            self.demotions.report(&heartbeat, usize::MAX, self.world.now);
        }
        for _ in 0..seconds * 10 {
            self.world.now = self.world.now + Duration::from_millis(100);
            for demotion in self.demotions.take_due(&self.world.image, self.world.now) {
                self.world.run(Command::DemoteBroker(demotion)).unwrap();
            }
        }
        let demoted = self.world.image.brokers().filter(|broker| broker.demoted);
        demoted.map(|broker| broker.id.get()).collect()
    }

    fn set_fenced(&mut self, id: i32, fenced: bool) {
        let change = BrokerChange {
            fenced,
            ..BrokerChange::fence(BrokerId(id), self.world.epoch(id))
        };
        self.world.run(Command::ChangeBroker(change)).unwrap();
    }

    /// The leader proposes this ISR. Returns whether it is accepted.
    fn alter(&mut self, partition: i32, isr: &[i32]) -> bool {
        let state = self.world.partition(self.orders, partition);
        let member = |id: &i32| v1::IsrMember {
            broker_id: *id,
            broker_epoch: self.world.epoch(*id).get(),
        };
        let leader = member(&state.leader.unwrap().get());
        let request = v1::AlterPartitionRequest {
            broker_id: leader.broker_id,
            broker_epoch: leader.broker_epoch,
            partitions: vec![v1::AlterPartition {
                topic_id: strom_proto::convert::topic_id_bytes(self.orders),
                partition,
                leader_epoch: state.leader_epoch.get(),
                partition_epoch: state.partition_epoch.get(),
                new_isr: isr.iter().map(member).collect(),
                ..Default::default()
            }],
        };
        let reply = self.world.run(Command::AlterPartition(request));
        matches!(reply, Ok(Reply::AlterPartition(reply)) if reply.results[0].error == 0)
    }

    fn state(&self, partition: i32) -> (i32, Vec<i32>, Vec<i32>) {
        self.world.state(self.orders, partition)
    }
}

const CLOSED_PORT_OF_1: &[(i32, i32)] = &[(2, 1), (3, 1)];

#[test]
fn the_broker_with_the_most_bad_links_is_demoted() {
    let demoted = |brokers: &[i32], silent: &[(i32, i32)]| Cluster::new(brokers).run(2, silent);
    assert_eq!(demoted(&[1, 2, 3], CLOSED_PORT_OF_1), [1]);
    assert_eq!(
        demoted(&[1, 2, 3], &[(1, 2), (1, 3)]),
        [1],
        "it blames all others"
    );
    assert_eq!(
        demoted(&[1, 2, 3], &[(3, 2)]),
        [2],
        "it is the one that does not answer"
    );
    assert_eq!(demoted(&[0, 1, 2, 3], &[(0, 1), (1, 0)]), [0], "it leads less");
    assert!(
        demoted(&[1, 2, 3], &[(1, 2), (2, 3), (3, 1)]).is_empty(),
        "too many"
    );
    assert!(
        Cluster::new(&[1, 2, 3]).run(1, CLOSED_PORT_OF_1).is_empty(),
        "too short"
    );
}

#[test]
fn a_demoted_broker_leaves_only_where_others_suffice() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    let alone = cluster.world.create("alone", &[&[1]], &[]);
    let pair = cluster.world.create("pair", &[&[1, 2]], MIN_ISR);
    cluster.run(2, CLOSED_PORT_OF_1);
    assert_eq!(cluster.state(0), (2, vec![2, 3], vec![]));
    assert_eq!(cluster.state(1), (2, vec![2, 3], vec![]));
    assert_eq!(cluster.world.state(alone, 0), (1, vec![1], vec![]));
    assert_eq!(cluster.world.state(pair, 0), (2, vec![1, 2], vec![]));
    assert!(cluster.world.image.level_in_use() < LINKS_LEVEL);

    let new = cluster.world.create("new", &[&[1, 2, 3]], MIN_ISR);
    assert_eq!(cluster.world.state(new, 0), (2, vec![2, 3], vec![]));
}

#[test]
fn a_demoted_broker_is_in_an_isr_only_while_it_is_needed() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    cluster.run(2, CLOSED_PORT_OF_1);
    assert!(!cluster.alter(1, &[2, 3, 1]));
    cluster.set_fenced(3, true);
    assert!(cluster.alter(1, &[2, 1]));
    cluster.set_fenced(3, false);
    assert!(cluster.alter(1, &[2, 1, 3]));
    assert_eq!(cluster.state(1), (2, vec![2, 3], vec![]));
}

#[test]
fn the_elr_takes_over_only_from_a_leader_that_nobody_reaches() {
    for (silent, leader) in [(CLOSED_PORT_OF_1, 2), (&[(2, 1)], 1)] {
        let mut cluster = Cluster::new(&[1, 2, 3]);
        assert!(cluster.alter(0, &[1]));
        assert_eq!(cluster.run(2, silent), [1]);
        assert_eq!(cluster.state(0).0, leader);
    }
}

#[test]
fn the_elr_takes_over_when_a_demoted_leader_becomes_unreachable() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    assert!(cluster.alter(0, &[1]));
    cluster.run(2, &[(2, 1)]);
    assert_eq!(cluster.run(1, CLOSED_PORT_OF_1), [1]);
    assert_eq!(cluster.state(0).0, 2);
}

#[test]
fn a_whole_rack_is_demoted_even_if_it_has_half_of_the_brokers() {
    let brokers = ["a", "a", "a", "b", "b", "c"].into_iter().zip(1..);
    let brokers: Vec<_> = brokers
        .map(|(rack, id)| TestBroker::active(id).rack(rack))
        .collect();
    let mut cluster = Cluster::from_world(World::new(&brokers));
    let links = (1..=3).flat_map(|a| (4..=6).flat_map(move |b| [(a, b), (b, a)]));
    assert_eq!(cluster.run(2, &links.collect::<Vec<_>>()), [1, 2, 3]);
    assert_eq!(cluster.run(9, &[]), [1, 2, 3]);
    assert!(cluster.run(2, &[]).is_empty());
}

#[test]
fn each_relapse_doubles_the_duration_up_to_a_minute() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    for seconds in [10, 20, 40, 60, 60] {
        assert_eq!(cluster.run(2, CLOSED_PORT_OF_1), [1]);
        assert_eq!(cluster.run(seconds - 1, &[]), [1], "{seconds}");
        assert!(cluster.run(1, &[]).is_empty(), "{seconds}");
    }
    cluster.run(600, &[]);
    cluster.run(2, CLOSED_PORT_OF_1);
    assert!(cluster.run(10, &[]).is_empty());
}

#[test]
fn a_broker_that_works_again_makes_room_for_one_that_does_not() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    cluster.run(2, CLOSED_PORT_OF_1);
    assert_eq!(cluster.run(2, &[(1, 2), (3, 2)]), [2]);
    cluster.set_fenced(1, true);
    cluster.set_fenced(3, true);
    assert!(cluster.run(1, &[]).is_empty(), "it is the last one");
}

#[test]
fn reports_about_an_outage_that_is_over_demote_nobody() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    cluster.set_fenced(1, true);
    assert!(cluster.run(9, &[(1, 2), (2, 1), (3, 1)]).is_empty());
    cluster.set_fenced(1, false);
    assert!(cluster.run(4, &[(1, 2)]).is_empty());
    assert_eq!(cluster.run(2, CLOSED_PORT_OF_1), [1]);
}

#[test]
fn the_side_that_is_far_from_the_controller_is_demoted() {
    for far in [1, 2] {
        let mut cluster = Cluster::new(&[1, 2, 3]);
        cluster.set_fenced(3, true);
        cluster.far = vec![far];
        assert_eq!(cluster.run(3, &[(1, 2), (2, 1)]), [far]);
    }
    let mut cluster = Cluster::new(&[1, 2, 3]);
    cluster.far = vec![1, 2];
    assert!(cluster.run(2, &[]).is_empty(), "their links work");
    assert_eq!(
        cluster.run(2, &[(1, 3), (3, 1), (2, 3), (3, 2)]),
        [3],
        "they are too many"
    );
}

#[test]
fn a_broker_is_demoted_only_once_it_knows_that_leases_are_short() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    let before = World::with_active(&[1, 2, 3]).at_level(LINKS_LEVEL - 1);
    cluster.demotions = Demotions::new(DemotionTimes::default(), &before.image, cluster.world.now);
    assert!(cluster.run(9, CLOSED_PORT_OF_1).is_empty());
    cluster.applied = cluster.world.image.index;
    assert_eq!(cluster.run(1, CLOSED_PORT_OF_1), [1]);
}

#[test]
fn a_restore_point_waits_for_a_demoted_broker_only_if_it_leads() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    cluster.run(2, CLOSED_PORT_OF_1);
    assert_eq!(brokers_to_hold(&cluster.world.image), [2, 3].map(BrokerId));
    cluster.world.create("alone", &[&[1]], &[]);
    assert_eq!(brokers_to_hold(&cluster.world.image), [1, 2, 3].map(BrokerId));
}

#[test]
fn a_broker_that_shuts_down_is_not_demoted() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    let change = BrokerChange {
        fenced: false,
        in_controlled_shutdown: true,
        ..BrokerChange::fence(BrokerId(1), cluster.world.epoch(1))
    };
    cluster.world.run(Command::ChangeBroker(change)).unwrap();
    assert!(cluster.run(9, CLOSED_PORT_OF_1).is_empty());
}
