//! The balancer's three rules: repair, free space and balance. The first one that has moves gets its turn.

use strom_config::BalancerMode;
use strom_replica_planner::{self as planner, Broker, Partition};
use strom_types::{BrokerId, quantity};

use super::full_disks::FullDisks;
use super::moves::{BalancerMove, BalancerRule};
use super::obstacle::{Obstacle, Reason};
use super::round::Round;
use super::survey::Survey;

/// The work that has begun. It continues beyond the threshold that has started it.
#[derive(Default)]
pub(super) struct Rules {
    full_disks: FullDisks,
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
        let awaits_brokers = large_outage.is_some() || !obstacles.is_empty();
        let is_in_flux = large_outage.is_some() || outages.awaits_stable_broker(config, now);
        let mut moves = repair(round, &mut survey, large_outage.is_some(), &mut obstacles);
        obstacles.extend(large_outage);
        let relief = self.full_disks.plan(round, &mut survey, &mut obstacles);
        if moves.is_empty() && !is_in_flux {
            moves = relief;
        }
        let is_idle = moves.is_empty()
            && round
                .moves
                .running_rule()
                .is_none_or(|rule| rule == BalancerRule::Balance);
        // Repairs get any room that becomes free.
        let lacks_room = obstacles.iter().any(|obstacle| obstacle.reason == Reason::NoRoom);
        if config.mode == BalancerMode::Full && is_idle && !awaits_brokers && !lacks_room {
            match round.reason_to_wait() {
                Some(obstacle) => obstacles.push(obstacle),
                None => moves = self.balance(round, &mut survey),
            }
        }
        if config.mode == BalancerMode::Full {
            obstacles.extend(self.full_disks.avoided(round));
        }
        obstacles.extend(round.faulty_brokers());
        (moves, obstacles)
    }

    fn balance(&mut self, round: &Round<'_>, survey: &mut Survey<'_>) -> Vec<BalancerMove> {
        round.set_mobility(survey, BalancerRule::Balance);
        let mut brokers = round.stable_brokers(survey);
        for broker in &mut brokers {
            if self.full_disks.was_full(BrokerId(broker.id)) {
                broker.room = 0;
            }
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
            copies.into_iter().map(BalancerMove::in_old_order).collect()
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
    if !round.outages.any() && !round.stalls.any() {
        return Vec::new();
    }
    survey.prepare(|key, state, partition| {
        if (!only_urgent || state.is_below_min_isr()) && !round.reports.cannot_copy(key, state) {
            let lost = state
                .target_replicas()
                .filter(|id| round.is_lost(key, state, *id));
            partition.leaving.extend(lost.map(BrokerId::get));
        }
    });
    let brokers = survey.brokers(round.config.disk_percent, |id| round.is_unstable(id));
    let mut plan = planner::repair(&brokers, &survey.partitions);
    let mut stuck = round.withdraw_lost_targets(&mut plan, &survey.partitions);
    stuck.retain(|partition| !partition.leaving.is_empty());
    obstacles.extend(describe_stuck(&stuck, &brokers, round.config.disk_percent));
    let mut moves = round.source_changes(&stuck, &plan);
    moves.extend(round.moves_of(plan.moves, BalancerRule::Repair));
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
            "all other brokers have a replica already, or are down, cordoned, full or may have stray logs"
                .to_owned(),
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
