//! A cluster whose brokers copy replicas at the default rate, report their disks, and free space a minute late.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_types::{BrokerId, Mono, TopicId, TopicIdPartition};

use crate::balancer::{Balancer, BalancerMove};
use crate::commands::{BrokerChange, Command};
use crate::features::BALANCER_LEVEL;
use crate::image::PartitionState;
use crate::liveness::replica_is_live;
use crate::testing::{TestBroker, World};

pub(super) const GIB: u64 = 1 << 30;
pub(super) const CAPACITY: u64 = 1000 * GIB;
pub(super) const RATE: u64 = 50 << 20;
const TICK_SECONDS: u64 = 10;

pub(super) struct Cluster {
    pub(super) world: World,
    pub(super) balancer: Balancer,
    pub(super) sizes: BTreeMap<TopicIdPartition, u64>,
    /// Bytes of other files on each broker's disk.
    pub(super) other_bytes: BTreeMap<i32, u64>,
    pub(super) rate: u64,
    /// Whether a follower can copy from a leader.
    pub(super) can_copy: fn(i32, i32) -> bool,
    /// Changes each report. The broker sends none if this returns false.
    pub(super) tamper: fn(&mut v1::ReportLoadRequest, Mono) -> bool,
    pub(super) started: Vec<BalancerMove>,
    stored: BTreeMap<(BrokerId, TopicIdPartition), u64>,
    /// Removed replicas, and when their space is free.
    trash: Vec<(BrokerId, u64, Mono)>,
    ticks: u64,
}

impl Cluster {
    /// Broker n is in the rack with the nth letter. A space is no rack.
    pub(super) fn new(mode: &str, racks: &str) -> Cluster {
        let broker = |(id, rack): (i32, char)| TestBroker::active(id).rack(rack.to_string().trim());
        let brokers: Vec<TestBroker> = (0..).zip(racks.chars()).map(broker).collect();
        let mut world = World::new(&brokers).at_level(BALANCER_LEVEL);
        world
            .settings
            .static_configs
            .insert("strom.balancer.mode".into(), mode.into());
        Cluster {
            balancer: Balancer::new(world.settings.static_configs.clone(), world.now),
            world,
            sizes: BTreeMap::new(),
            other_bytes: BTreeMap::new(),
            rate: RATE,
            can_copy: |_, _| true,
            tamper: |_, _| true,
            started: Vec::new(),
            stored: BTreeMap::new(),
            trash: Vec::new(),
            ticks: 0,
        }
    }

    /// Creates a topic with a minimum ISR of 2. `of` returns the replicas and the size of a partition.
    pub(super) fn create(
        &mut self,
        name: &str,
        partitions: i32,
        of: impl FnMut(i32) -> (Vec<i32>, u64),
    ) -> TopicId {
        let all: Vec<(Vec<i32>, u64)> = (0..partitions).map(of).collect();
        let replicas: Vec<&[i32]> = all.iter().map(|(replicas, _)| replicas.as_slice()).collect();
        let id = self
            .world
            .create(name, &replicas, &[("min.insync.replicas", "2")]);
        let keys = (0..).map(|partition| TopicIdPartition::new(id, partition));
        self.sizes.extend(keys.zip(all.iter().map(|(_, bytes)| *bytes)));
        id
    }

    /// A topic whose partitions have three consecutive ones of the first `brokers`.
    pub(super) fn fill(&mut self, brokers: i32, partitions: i32, bytes: u64) -> TopicId {
        self.create("t", partitions, |n| {
            ((n..n + 3).map(|id| id % brokers).collect(), bytes)
        })
    }

    pub(super) fn set_up(&mut self, id: i32, is_up: bool) {
        let change = BrokerChange {
            fenced: !is_up,
            ..BrokerChange::fence(BrokerId(id), self.world.epoch(id))
        };
        self.world.run(Command::ChangeBroker(change)).unwrap();
    }

    pub(super) fn replace_controller(&mut self) {
        self.balancer = Balancer::new(self.world.settings.static_configs.clone(), self.world.now);
    }

    /// An empty list cancels.
    pub(super) fn reassign(&mut self, key: TopicIdPartition, replicas: &[i32]) {
        let wanted = v1::PartitionReassignment {
            topic: self.world.image.topic(key.topic_id).unwrap().name.to_string(),
            partition: key.partition,
            replicas: replicas.to_vec(),
            cancel: replicas.is_empty(),
        };
        let request = v1::AlterPartitionReassignmentsRequest {
            partitions: vec![wanted],
            keep_replication_factor: false,
        };
        self.world
            .run(Command::AlterPartitionReassignments(request))
            .unwrap();
    }

    pub(super) fn run(&mut self, minutes: u64) {
        (0..minutes * 60 / TICK_SECONDS).for_each(|_| self.tick());
    }

    /// Ends the limits for recent moves and unstable brokers.
    pub(super) fn skip_a_day(&mut self) {
        self.world.now = self.world.now + Duration::from_hours(24);
    }

    fn tick(&mut self) {
        let moves = self.step();
        self.started.extend(moves.iter().cloned());
        if !moves.is_empty() {
            self.world.run(Command::Balance(moves)).unwrap();
        } else if let Some(record) = self.balancer.updated_record(&self.world.image) {
            self.world.run(Command::UpdateMoves(record)).unwrap();
        }
    }

    /// Returns the moves that the balancer wants to start.
    pub(super) fn step(&mut self) -> Vec<BalancerMove> {
        self.world.now = self.world.now + Duration::from_secs(TICK_SECONDS);
        self.replicate();
        if self.ticks.is_multiple_of(30 / TICK_SECONDS) {
            self.report();
        }
        self.ticks += 1;
        self.balancer.step(&self.world.image, self.world.now)
    }

    fn replicate(&mut self) {
        let (image, now) = (self.world.image.clone(), self.world.now);
        let mut budgets = BTreeMap::new();
        for (key, state) in image.partitions().filter(|(_, state)| state.leader.is_some()) {
            let mut isr = state.isr.clone();
            for id in state
                .replicas
                .iter()
                .filter(|id| replica_is_live(&image, state, **id))
            {
                let stored = self.stored.entry((*id, key)).or_default();
                let budget = budgets.entry(*id).or_insert(self.rate * TICK_SECONDS);
                if state.isr.contains(id) {
                    *stored = self.sizes[&key];
                    continue;
                }
                if !(self.can_copy)(id.get(), state.leader.unwrap().get()) {
                    continue;
                }
                let copied = self.sizes[&key].saturating_sub(*stored).min(*budget);
                (*stored, *budget) = (*stored + copied, *budget - copied);
                isr.extend((*stored >= self.sizes[&key]).then_some(*id));
            }
            if isr != state.isr {
                self.expand_isr(key, state, &isr);
            }
        }
        let image = &self.world.image;
        let is_removed =
            |(id, key): &(BrokerId, _), _: &mut u64| !image.partition(*key).unwrap().replicas.contains(id);
        let removed = self.stored.extract_if(.., is_removed);
        self.trash
            .extend(removed.map(|((id, _), bytes)| (id, bytes, now + Duration::from_secs(60))));
        self.trash.retain(|(_, _, until)| *until > now);
    }

    fn expand_isr(&mut self, key: TopicIdPartition, state: &PartitionState, isr: &[BrokerId]) {
        let leader = state.leader.unwrap().get();
        let member = |id: &BrokerId| v1::IsrMember {
            broker_id: id.get(),
            broker_epoch: self.world.epoch(id.get()).get(),
        };
        let request = v1::AlterPartitionRequest {
            broker_id: leader,
            broker_epoch: self.world.epoch(leader).get(),
            partitions: vec![v1::AlterPartition {
                topic_id: topic_id_bytes(key.topic_id),
                partition: key.partition,
                leader_epoch: state.leader_epoch.get(),
                partition_epoch: state.partition_epoch.get(),
                new_isr: isr.iter().map(member).collect(),
                ..Default::default()
            }],
        };
        self.world.run(Command::AlterPartition(request)).unwrap();
    }

    fn report(&mut self) {
        for broker in self.world.image.brokers().filter(|broker| !broker.fenced) {
            let own = self.stored.iter().filter(|((id, _), _)| *id == broker.id);
            let replicas = own.map(|((_, key), bytes)| v1::ReplicaSize {
                topic_id: topic_id_bytes(key.topic_id),
                partition: key.partition,
                bytes: *bytes,
                is_catching_up: !self.world.image.partition(*key).unwrap().isr.contains(&broker.id),
                is_damaged: false,
            });
            let used_bytes = self.used(broker.id.get());
            let mut report = v1::ReportLoadRequest {
                broker_id: broker.id.get(),
                broker_epoch: broker.epoch.get(),
                directories: vec![v1::DirectoryLoad {
                    index: 0,
                    used_bytes,
                    usable_bytes: CAPACITY.saturating_sub(used_bytes),
                    replicas: replicas.collect(),
                }],
                reassignment_rate: self.rate,
                keeps_strays: false,
            };
            if (self.tamper)(&mut report, self.world.now) {
                self.balancer.report(&report, self.world.now);
            }
        }
    }

    pub(super) fn used(&self, broker: i32) -> u64 {
        let stored = self.stored.iter().map(|((id, _), bytes)| (*id, *bytes));
        let all = stored.chain(self.trash.iter().map(|(id, bytes, _)| (*id, *bytes)));
        let own: u64 = all
            .filter(|(id, _)| id.get() == broker)
            .map(|(_, bytes)| bytes)
            .sum();
        own + self.other_bytes.get(&broker).unwrap_or(&0)
    }

    pub(super) fn count(&self, condition: impl Fn(&PartitionState) -> bool) -> usize {
        self.world
            .image
            .partitions()
            .filter(|(_, state)| condition(state))
            .count()
    }

    pub(super) fn replicas_on(&self, id: i32) -> usize {
        self.count(|state| state.replicas.contains(&BrokerId(id)))
    }

    pub(super) fn is_whole(&self) -> bool {
        self.count(|state| state.isr.len() != 3 || state.replicas.len() != 3) == 0
    }

    pub(super) fn racks(&self, state: &PartitionState) -> usize {
        let racks = state
            .replicas
            .iter()
            .map(|id| &self.world.image.broker(*id).unwrap().rack);
        racks.collect::<BTreeSet<_>>().len()
    }

    pub(super) fn bytes_moved(&self) -> u64 {
        self.started
            .iter()
            .map(|one| one.bytes * one.new_replicas().count() as u64)
            .sum()
    }

    pub(super) fn reasons(&self) -> Vec<&str> {
        let obstacles = self.balancer.status().obstacles.iter();
        obstacles.map(|obstacle| obstacle.reason.as_str()).collect()
    }

    /// The message of the obstacle with this reason.
    pub(super) fn message(&self, reason: &str) -> &str {
        let status = self.balancer.status();
        let found = status.obstacles.iter().find(|obstacle| obstacle.reason == reason);
        &found
            .unwrap_or_else(|| panic!("no {reason} in {status:?}"))
            .message
    }
}
