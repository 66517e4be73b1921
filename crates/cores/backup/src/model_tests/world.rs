//! One run: its time, its clients and its faults, all from one seed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Arguments;
use std::rc::Rc;

use strom_datadriven::Random;
use strom_remote_log::Event;
use strom_types::{LeaderEpoch, MetadataOffset, Offset, WallMs};
use uuid::Uuid;

use super::partition::{Partition, Records};
use super::restore_points::{Broker, Controller, WrittenPoint};
use crate::{IncrementSection, IncrementsId, RestorePointId};

/// The clocks of brokers have their numbers.
pub(super) const CONTROLLER_CLOCK: usize = 3;
pub(super) const STORE_CLOCK: usize = 4;
/// A request takes effect within this many turns, or never. That is less than the delay of the cleanup.
const LATE_TURNS_MAX: u64 = 5;

type Task = Box<dyn FnOnce(&mut World)>;

pub(super) struct World {
    pub(super) rng: Random,
    is_traced: bool,
    pub(super) turn: u64,
    /// By their turns, and then in the order of their creation.
    tasks: BTreeMap<(u64, u64), Task>,
    task_count: u64,
    pub(super) has_load: bool,
    pub(super) has_faults: bool,
    /// Whether this seed has a fault.
    pub(super) faults: BTreeMap<&'static str, bool>,
    pub(super) counts: BTreeMap<&'static str, u64>,
    pub(super) violation: Option<String>,
    /// The only clock that can be wrong, and its error in milliseconds.
    skew: (usize, i64),
    /// Until this turn, this percentage of the requests fails.
    outage: (u64, u64),
    /// The last entry of the metadata, and the last one that is not a restore point.
    pub(super) index: MetadataOffset,
    pub(super) changed_at: MetadataOffset,
    pub(super) controller: Controller,
    pub(super) brokers: Vec<Broker>,
    /// Each is a topic of its own. Deleted ones stay.
    pub(super) partitions: Vec<Partition>,
    pub(super) points: BTreeMap<RestorePointId, (Rc<WrittenPoint>, WallMs)>,
    pub(super) metadata: BTreeSet<MetadataOffset>,
    pub(super) increments: BTreeMap<IncrementsId, Vec<(IncrementSection, Records)>>,
}

impl World {
    pub(super) fn new(seed: u64, is_traced: bool) -> Self {
        let mut world = World {
            rng: Random(seed),
            is_traced,
            turn: 0,
            tasks: BTreeMap::new(),
            task_count: 0,
            has_load: true,
            has_faults: true,
            faults: BTreeMap::new(),
            counts: BTreeMap::new(),
            violation: None,
            skew: (0, 0),
            outage: (0, 0),
            index: MetadataOffset(0),
            changed_at: MetadataOffset(0),
            controller: Controller::new(None, None),
            brokers: Vec::new(),
            partitions: Vec::new(),
            points: BTreeMap::new(),
            metadata: BTreeSet::new(),
            increments: BTreeMap::new(),
        };
        world.skew.0 = world.rng.index(STORE_CLOCK + 1);
        world.brokers = (0..2 + world.rng.index(2)).map(|_| Broker::new(0)).collect();
        (0..4).for_each(|_| world.create_topic());
        world
    }

    pub(super) fn uuid(&mut self) -> Uuid {
        Uuid::from_u64_pair(self.rng.next_u64(), self.rng.next_u64())
    }

    pub(super) fn wall(&self, clock: usize) -> WallMs {
        let error = if clock == self.skew.0 { self.skew.1 } else { 0 };
        WallMs(self.true_time().0 + error)
    }

    pub(super) fn true_time(&self) -> WallMs {
        WallMs(1_700_000_000_000 + i64::try_from(self.turn).unwrap() * 1_000)
    }

    pub(super) fn trace(&self, event: Arguments<'_>) {
        if self.is_traced {
            println!("turn {}, index {}: {event}", self.turn, self.index.get());
        }
    }

    pub(super) fn count(&mut self, name: &'static str) {
        self.trace(format_args!("{name} +1"));
        *self.counts.entry(name).or_default() += 1;
    }

    pub(super) fn count_of(&self, name: &str) -> u64 {
        self.counts.get(name).copied().unwrap_or(0)
    }

    pub(super) fn happens(&mut self, fault: &'static str, per_mille: u64) -> bool {
        if !self.faults.contains_key(fault) {
            let is_chosen = self.rng.chance(60);
            self.faults.insert(fault, is_chosen);
            self.counts.insert(fault, 0);
        }
        let happens = self.has_faults && self.faults[fault] && self.rng.below(1_000) < per_mille;
        if happens {
            self.count(fault);
        }
        happens
    }

    pub(super) fn later(&mut self, turns_max: u64, task: impl FnOnce(&mut World) + 'static) {
        let due = self.turn + self.rng.below(turns_max + 1);
        self.task_count += 1;
        self.tasks.insert((due, self.task_count), Box::new(task));
    }

    pub(super) fn store_fails(&mut self) -> bool {
        self.turn < self.outage.0 && self.rng.chance(self.outage.1)
    }

    /// Returns whether a request to the object store succeeds. Otherwise, it may still take effect.
    pub(super) fn request(&mut self, effect: impl FnOnce(&mut World) + 'static) -> bool {
        let fails = self.store_fails();
        match fails {
            true => self.maybe_late(effect),
            false => effect(self),
        }
        !fails
    }

    pub(super) fn maybe_late(&mut self, effect: impl FnOnce(&mut World) + 'static) {
        if self.rng.chance(50) {
            self.later(LATE_TURNS_MAX, effect);
        }
    }

    /// Returns the highest number of stored objects.
    pub(super) fn run(&mut self, turns: u64) -> Result<usize, String> {
        let mut peak = 0;
        for _ in 0..turns {
            self.turn += 1;
            if self.has_faults {
                self.disturb_topic();
                self.disturb_cluster();
            }
            (0..self.partitions.len()).for_each(|number| self.turn_partition(number));
            self.turn_controller();
            while self.tasks.keys().next().is_some_and(|(due, _)| *due <= self.turn) {
                let (_, task) = self.tasks.pop_first().unwrap();
                task(self);
            }
            self.violation.take().map_or(Ok(()), Err)?;
            // Damage lasts, and the cleanup threatens the oldest restore point first.
            let is_thorough =
                self.is_traced || self.turn.is_multiple_of(if self.has_faults { 3 } else { 15 });
            self.check_points(if is_thorough { usize::MAX } else { 1 })?;
            let of_topics = self
                .partitions
                .iter()
                .map(|one| one.store.objects.len() + one.copies.len());
            let of_backup = self.points.len() + self.metadata.len() + self.increments.len();
            peak = peak.max(of_backup + of_topics.sum::<usize>());
        }
        Ok(peak)
    }

    pub(super) fn heal(&mut self) {
        (self.has_faults, self.skew.1, self.outage) = (false, 0, (0, 0));
    }

    fn commit(&mut self) {
        self.index = MetadataOffset(self.index.get() + 1);
        self.changed_at = self.index;
    }

    fn create_topic(&mut self) {
        let (number, is_compacted) = (self.partitions.len(), self.rng.chance(40));
        self.partitions.push(Partition::new(number, is_compacted));
        self.elect(number);
    }

    pub(super) fn choose_partition(&mut self) -> usize {
        loop {
            let number = self.rng.index(self.partitions.len());
            if self.partitions[number].removed_at.is_none() {
                return number;
            }
        }
    }

    pub(super) fn elect(&mut self, number: usize) {
        let leader = self.rng.index(self.brokers.len());
        self.set_leader(number, Some(leader));
    }

    fn set_leader(&mut self, number: usize, leader: Option<usize>) {
        self.commit();
        let partition = &mut self.partitions[number];
        let epoch = LeaderEpoch(partition.epoch.get() + 1);
        (partition.leader, partition.epoch, partition.remote) = (leader, epoch, None);
        partition.log.begin_epoch(epoch);
        // A tiered log cannot be uploaded again, so it stays with the compaction of one replica.
        if !partition.is_tiered {
            partition.log.swap_replicas();
        }
        let offsets = partition.log.start..partition.log.end;
        self.trace(format_args!(
            "partition {number}: leader {leader:?} in epoch {epoch} has {offsets:?}"
        ));
    }

    pub(super) fn delete_records(&mut self, number: usize) {
        let offset = self.partitions[number].log.end - Offset::try_from(self.rng.below(10)).unwrap();
        let partition = &mut self.partitions[number];
        if partition.leader.is_none() {
            return;
        }
        partition.log.start = partition.log.start.max(offset);
        if partition.is_tiered {
            self.report_changes(number);
            self.step(number, Event::RecordsDeleted(offset));
        }
        self.trace(format_args!("partition {number}: DeleteRecords up to {offset}"));
    }

    /// A restore point in which a partition has no leader can get the gaps of a later compaction.
    fn is_outdated(&self, number: usize) -> bool {
        let partition = &self.partitions[number];
        let mut ends = self
            .points
            .values()
            .filter_map(|(written, _)| written.point.partitions.get(&partition.key));
        partition.leader.is_none() || ends.any(|end| end.is_outdated)
    }

    fn disturb_topic(&mut self) {
        let number = self.choose_partition();
        let (settings, is_tiered) = (
            self.partitions[number].settings(),
            self.partitions[number].is_tiered,
        );
        let is_compacted = self.partitions[number].is_compacted;
        // Segments keep the gaps of a compaction even if an unclean election loses the records that caused them.
        let has_gaps = !is_compacted && self.partitions[number].was_compacted;
        let inclusions = if self.partitions[number].left_out_at.is_some() {
            80
        } else {
            10
        };
        if self.happens("DeleteRecords", 40) {
            self.delete_records(number);
        }
        if self.happens("clean elections", 40) {
            self.elect(number);
        } else if !is_tiered && !has_gaps && self.happens("unclean elections", 20) {
            let partition = &mut self.partitions[number];
            std::mem::swap(&mut partition.log, &mut partition.lagging_log);
            self.elect(number);
        } else if self.happens("lost leaders", 10) {
            self.set_leader(number, None);
        } else if self.happens("deleted topics", 5) {
            self.set_leader(number, None);
            self.partitions[number].removed_at = Some(self.index);
            self.create_topic();
        } else if self.happens("topics left out or included", inclusions) {
            let partition = &mut self.partitions[number];
            partition.left_out_at = partition.left_out_at.xor(Some(self.index));
        } else if !is_tiered && !is_compacted && self.happens("changes to compact", 15) {
            self.partitions[number].is_compacted = true;
        } else if is_compacted && !self.is_outdated(number) && self.happens("changes to delete", 15) {
            self.partitions[number].is_compacted = false;
        } else if !is_tiered && !is_compacted && self.happens("changes to tiered", 6) {
            self.partitions[number].is_tiered = true;
        }
        let changed = self.partitions[number].settings();
        if changed != settings {
            self.commit();
            self.trace(format_args!("partition {number}: {changed:?}"));
        }
    }

    fn disturb_cluster(&mut self) {
        if self.happens("broker restarts", 10) {
            let broker = self.rng.index(self.brokers.len());
            self.brokers[broker] = Broker::new(self.turn);
            self.give_up();
            for number in 0..self.partitions.len() {
                if self.partitions[number].leader == Some(broker) {
                    self.elect(number);
                }
            }
        }
        if self.happens("controller failovers", 15) {
            self.controller.fail_over();
        }
        if self.happens("lost connections", 50) {
            self.give_up();
        }
        if self.happens("store outages", 15) {
            self.outage = (self.turn + self.rng.below(50), [10, 30, 100][self.rng.index(3)]);
            self.trace(format_args!(
                "until a turn, a percentage of requests fails: {:?}",
                self.outage
            ));
        }
        if self.happens("clock jumps", 10) {
            self.skew.1 = [-150_000, -3_000, 0, 3_000, 150_000][self.rng.index(5)];
            self.trace(format_args!("a clock and its error: {:?}", self.skew));
        }
    }
}
