//! The balancer's three rules: repair, free space and balance. The first one that has moves gets its turn.

use std::collections::BTreeMap;

use strom_config::{BalancerConfig, BalancerMode};
use strom_planner::{self as planner, Broker, FullDisk, Mobility, Move, Partition, Plan};
use strom_types::{BrokerId, Mono, TopicIdPartition, TopicPartition, quantity};

use super::moves::{BalancerMove, BalancerRule, Moves};
use super::obstacle::{Obstacle, Reason};
use super::outages::{Location, Outages};
use super::reports::{REPORT_INTERVALS, Reports};
use super::survey::Survey;
use crate::image::{Image, PartitionState};

/// Only repairs fill a disk to its limit. Other moves stay this many points below it, so that they do not undo each other.
const DISK_MARGIN_PERCENT: u64 = 10;

/// What a plan is based on.
pub(super) struct Round<'a> {
    pub(super) image: &'a Image,
    pub(super) config: &'a BalancerConfig,
    pub(super) reports: &'a Reports,
    pub(super) outages: &'a Outages,
    pub(super) moves: &'a Moves,
    pub(super) now: Mono,
}

/// The work that has begun. It continues beyond the threshold that has started it.
#[derive(Default)]
pub(super) struct Rules {
    /// With the bytes of other files when they became full. Later values include replicas that are being deleted.
    full_disks: BTreeMap<Location, i128>,
    /// `None` before the first plan.
    is_balancing: Option<bool>,
}

impl Rules {
    pub(super) fn plan(&mut self, round: &Round<'_>) -> (Vec<BalancerMove>, Vec<Obstacle>) {
        let Round {
            image,
            config,
            outages,
            now,
            ..
        } = *round;
        // The previous controller may have been balancing.
        let is_moving = || image.partitions().any(|(_, state)| state.is_reassigning());
        self.is_balancing.get_or_insert_with(is_moving);
        let mut survey = Survey::of(image, round.reports);
        let mut obstacles = outages.awaited(image, config, now);
        let large_outage = outages.large(image, config, now);
        let is_in_flux = !obstacles.is_empty() || large_outage.is_some();
        let mut moves = repair(round, &mut survey, large_outage.is_some(), &mut obstacles);
        obstacles.extend(large_outage);
        if moves.is_empty() && !is_in_flux {
            moves = self.free_space(round, &mut survey, &mut obstacles);
        }
        let is_idle = moves.is_empty()
            && round
                .moves
                .running_rule()
                .is_none_or(|rule| rule == BalancerRule::Balance);
        if config.mode == BalancerMode::Full && is_idle && !outages.any() {
            match round.reason_to_wait() {
                Some(obstacle) => obstacles.push(obstacle),
                None => moves = self.balance(round, &mut survey),
            }
        }
        obstacles.extend(round.faulty_brokers());
        (moves, obstacles)
    }

    fn free_space(
        &mut self,
        round: &Round<'_>,
        survey: &mut Survey<'_>,
        obstacles: &mut Vec<Obstacle>,
    ) -> Vec<BalancerMove> {
        let (limit, goal) = (round.config.disk_percent, round.disk_goal());
        let (mut disks, mut critical) = (Vec::new(), BTreeMap::new());
        let were_full = std::mem::take(&mut self.full_disks);
        for (at, disk, contents) in survey.disks() {
            let other_bytes = disk
                .other_bytes()
                .min(were_full.get(&at).copied().unwrap_or(i128::MAX));
            let usage = other_bytes + contents.bytes;
            let is_critical = usage > disk.bytes_at(limit);
            if is_critical {
                critical.insert(at.0, usage * 100 / i128::from(disk.capacity.max(1)));
            }
            if let Ok(excess @ 1..) = u64::try_from(usage - disk.bytes_at(goal))
                && (is_critical || were_full.contains_key(&at))
            {
                let (broker, partitions) = (at.0.get(), contents.partitions.clone());
                disks.push(FullDisk {
                    broker,
                    excess,
                    partitions,
                });
                self.full_disks.insert(at, other_bytes);
            }
        }
        if disks.is_empty() {
            return Vec::new();
        }
        round.set_mobility(survey, BalancerRule::FreeSpace);
        let plan = planner::free_space(&survey.brokers(goal), &survey.partitions, &disks);
        for (id, percent) in critical {
            let leaves = |planned: &Move| planned.from.contains(&id.get()) && !planned.to.contains(&id.get());
            if !plan.moves.iter().any(leaves) {
                let predicate = format!(
                    "has a disk that is {percent} % full, and no other broker can take its replicas and stay below {goal} %"
                );
                obstacles.push(Obstacle::of_broker(Reason::DiskFull, id, &predicate));
            }
        }
        round.moves_of(plan.moves, BalancerRule::FreeSpace)
    }

    fn balance(&mut self, round: &Round<'_>, survey: &mut Survey<'_>) -> Vec<BalancerMove> {
        round.set_mobility(survey, BalancerRule::Balance);
        let mut brokers = survey.brokers(round.disk_goal());
        for broker in &mut brokers {
            let instability = round
                .outages
                .instability(BrokerId(broker.id), round.config, round.now);
            broker.takes_replicas &= instability.is_none();
        }
        let plan = match self.is_balancing {
            Some(true) => planner::rebalance(&brokers, &survey.partitions),
            _ => planner::rebalance_if_uneven(&brokers, &survey.partitions),
        };
        let is_copying = round.moves.running_rule().is_some();
        self.is_balancing = Some(is_copying || !plan.moves.is_empty());
        let moves = round.moves_of(plan.moves, BalancerRule::Balance).into_iter();
        let (copies, reorders): (Vec<_>, Vec<_>) = moves.partition(|one| one.new_replicas().next().is_some());
        // Leaders change last, because each plan would choose others until all copies are done.
        if is_copying || !copies.is_empty() {
            copies
        } else {
            reorders
        }
    }
}

/// Replaces lost replicas. The partitions with the smallest ISR come first, and among them those that are quick to copy.
fn repair(
    round: &Round<'_>,
    survey: &mut Survey<'_>,
    only_urgent: bool,
    obstacles: &mut Vec<Obstacle>,
) -> Vec<BalancerMove> {
    if !round.outages.any() {
        return Vec::new();
    }
    survey.prepare(|_, state, partition| {
        if !only_urgent || state.is_below_min_isr() {
            let lost = state.target_replicas().filter(|id| round.is_lost(state, *id));
            partition.leaving.extend(lost.map(BrokerId::get));
        }
    });
    let brokers = survey.brokers(round.config.disk_percent);
    let mut plan = planner::repair(&brokers, &survey.partitions);
    let mut stuck = round.withdraw_lost_targets(&mut plan, &survey.partitions);
    stuck.retain(|partition| !partition.leaving.is_empty());
    obstacles.extend(describe_stuck(&stuck, &brokers, round.config.disk_percent));
    let mut moves = round.moves_of(plan.moves, BalancerRule::Repair);
    let in_sync = |key| round.image.partition(key).map(|state| state.isr.len());
    moves.sort_by_cached_key(|one| (!one.is_urgent, in_sync(one.key), one.bytes));
    moves
}

/// One obstacle for each reason that partitions keep a lost replica.
fn describe_stuck(stuck: &[Partition], brokers: &[Broker], percent: u64) -> Vec<Obstacle> {
    let reason_of = |partition: &Partition| {
        let is_other = |broker: &Broker| broker.takes_replicas && !partition.replicas.contains(&broker.id);
        match partition.has_leader {
            false => Reason::NoLeader,
            true if brokers.iter().any(is_other) => Reason::NoRoom,
            true => Reason::NoBroker,
        }
    };
    let causes = [
        (Reason::NoLeader, "there is no leader to copy from".to_owned()),
        (
            Reason::NoBroker,
            "all other brokers have a replica already, or are down, cordoned or full".to_owned(),
        ),
        (
            Reason::NoRoom,
            format!("no other broker has reported enough room below {percent} %"),
        ),
    ];
    let describe = |(reason, cause)| {
        let mut affected = stuck.iter().filter(|partition| reason_of(partition) == reason);
        let (first, count) = (affected.next()?, quantity(1 + affected.count(), "partition"));
        let message = format!("{count} cannot be repaired, such as {}: {cause}", first.key);
        Some(Obstacle::new(reason, message))
    };
    causes.into_iter().filter_map(describe).collect()
}

impl Round<'_> {
    fn disk_goal(&self) -> u64 {
        self.config.disk_percent.saturating_sub(DISK_MARGIN_PERCENT)
    }

    fn is_lost(&self, state: &PartitionState, id: BrokerId) -> bool {
        self.outages
            .is_lost((id, state.directory_of(id)), self.config, self.now)
    }

    fn partition(&self, name: &TopicPartition) -> Option<(TopicIdPartition, &PartitionState)> {
        let topic = self.image.topic_by_name(&name.topic)?;
        let state = topic.partitions.get(&name.partition)?;
        Some((TopicIdPartition::new(topic.id, name.partition), state))
    }

    /// A reassignment to a lost broker never completes. Without another broker, the replica that it was to replace stays.
    /// Returns the stuck partitions as they are after the plan.
    fn withdraw_lost_targets(&self, plan: &mut Plan, partitions: &[Partition]) -> Vec<Partition> {
        let moves = std::mem::take(&mut plan.moves).into_iter();
        let mut moves: BTreeMap<TopicPartition, Move> = moves.map(|one| (one.key.clone(), one)).collect();
        let mut stuck = Vec::new();
        for partition in partitions.iter().filter(|one| plan.stuck.contains_key(&one.key)) {
            let Some((_, state)) = self.partition(&partition.key) else {
                continue;
            };
            let planned = moves.remove(&partition.key).map(|planned| planned.to);
            let mut to = planned.unwrap_or_else(|| partition.replicas.clone());
            if partition.has_leader {
                to = self.without_lost_targets(state, &to);
            }
            let leaving = to.iter().copied().filter(|id| partition.leaving.contains(id));
            stuck.push(Partition {
                leaving: leaving.collect(),
                replicas: to.clone(),
                ..partition.clone()
            });
            if to != partition.replicas {
                let (key, from) = (partition.key.clone(), partition.replicas.clone());
                plan.moves.push(Move {
                    key,
                    from,
                    to,
                    bytes: 0,
                });
            }
        }
        plan.moves.extend(moves.into_values());
        stuck
    }

    fn without_lost_targets(&self, state: &PartitionState, target: &[i32]) -> Vec<i32> {
        let mut spare: Vec<BrokerId> = state
            .settled_replicas()
            .filter(|id| !target.contains(&id.get()))
            .collect();
        spare.sort_by_key(|id| state.isr.contains(id));
        let keep = |id: BrokerId| match state.adding.contains(&id) && self.is_lost(state, id) {
            true => spare.pop(),
            false => Some(id),
        };
        target
            .iter()
            .copied()
            .map(BrokerId)
            .filter_map(keep)
            .map(BrokerId::get)
            .collect()
    }

    fn set_mobility(&self, survey: &mut Survey<'_>, rule: BalancerRule) {
        survey.prepare(|key, state, partition| {
            partition.mobility = if state.is_reassigning() || self.image.is_pinned(key.topic_id) {
                Mobility::Pinned
            } else if self.moves.is_recent(key, rule) {
                Mobility::LeaderOnly
            } else {
                Mobility::Free
            };
        });
    }

    fn moves_of(&self, moves: Vec<Move>, rule: BalancerRule) -> Vec<BalancerMove> {
        let ids = |brokers: Vec<i32>| brokers.into_iter().map(BrokerId).collect();
        let convert = |planned: Move| {
            let (key, state) = self.partition(&planned.key)?;
            Some(BalancerMove {
                key,
                rule,
                partition_epoch: state.partition_epoch,
                from: ids(planned.from),
                to: ids(planned.to),
                bytes: self.reports.partition_size(key, state),
                is_urgent: state.is_below_min_isr(),
            })
        };
        moves.into_iter().filter_map(convert).collect()
    }

    /// Set if balancing must wait, although all replicas are on brokers that run.
    fn reason_to_wait(&self) -> Option<Obstacle> {
        let wait = |message: String| Obstacle::new(Reason::Unsettled, message);
        let lags = |state: &PartitionState| state.settled_replicas().any(|id| !state.isr.contains(&id));
        let lagging = self.image.partitions().filter(|(_, state)| lags(state)).count();
        let mut active = self.image.brokers().filter(|broker| broker.is_active());
        if let Some(obstacle) = self.outages.unsettled(self.config, self.now) {
            Some(obstacle)
        } else if lagging > 0 {
            Some(wait(format!(
                "balancing waits for replicas of {} to catch up",
                quantity(lagging, "partition")
            )))
        } else {
            let silent = active.find(|broker| self.reports.check(broker.id) != Some(Ok(())))?;
            Some(wait(format!(
                "balancing waits for the sizes of broker {}",
                silent.id
            )))
        }
    }

    /// The brokers that fail often, or whose reports are missing or wrong.
    fn faulty_brokers(&self) -> impl Iterator<Item = Obstacle> {
        let patience = self.config.interval.saturating_mul(REPORT_INTERVALS);
        self.image.brokers().flat_map(move |broker| {
            let id = broker.id;
            let is_due = broker.is_active() && self.outages.unchanged_for(id, self.now) > patience;
            let report = match self.reports.check(id) {
                Some(Err(fault)) => Some((
                    Reason::WrongReport,
                    format!("reports {fault}, so it gets no replicas"),
                )),
                None if is_due => {
                    let predicate =
                        "does not report its sizes, so it gets no replicas; check its strom.balancer.mode";
                    Some((Reason::NoReport, predicate.to_owned()))
                }
                _ => None,
            };
            let report = report.map(|(reason, predicate)| Obstacle::of_broker(reason, id, &predicate));
            report
                .into_iter()
                .chain(self.outages.instability(id, self.config, self.now))
        })
    }
}
