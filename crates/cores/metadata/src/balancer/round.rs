//! What one plan is based on, and the questions that the rules ask about it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strom_config::BalancerConfig;
use strom_replica_planner::{Broker, Mobility, Move, Partition, Plan};
use strom_types::{BrokerId, Mono, TopicIdPartition, TopicPartition, quantity};

use super::moves::{BalancerMove, BalancerRule, Moves};
use super::obstacle::{Obstacle, Reason};
use super::outages::{Outages, is_down};
use super::reports::{REPORT_INTERVALS, Reports};
use super::stalls::Stalls;
use super::survey::Survey;
use crate::features::LINKS_LEVEL;
use crate::image::{Image, PartitionState};

/// Repairs and drains fill a disk to its limit. Other moves stay this many points below it, so that they do not undo each other.
const DISK_MARGIN_PERCENT: u64 = 10;
/// A broker that the others cannot reach is demoted within this time after its start.
const LINK_TEST: Duration = Duration::from_secs(6);

pub(super) struct Round<'a> {
    pub(super) image: &'a Image,
    pub(super) config: &'a BalancerConfig,
    pub(super) reports: &'a Reports,
    pub(super) outages: &'a Outages,
    pub(super) stalls: &'a Stalls,
    pub(super) moves: &'a Moves,
    pub(super) now: Mono,
}

impl Round<'_> {
    pub(super) fn disk_goal(&self) -> u64 {
        self.config.disk_percent.saturating_sub(DISK_MARGIN_PERCENT)
    }

    pub(super) fn is_unstable(&self, id: BrokerId) -> bool {
        self.outages.instability(id, self.config, self.now).is_some() || self.stalls.is_avoided(id)
    }

    pub(super) fn has_stray_risk(&self, id: BrokerId) -> bool {
        let broker = self.image.broker(id);
        broker.is_some_and(|broker| self.reports.stray_risk(self.image, broker).is_some())
    }

    /// The brokers for all moves except repairs. The unstable ones take no replicas.
    pub(super) fn stable_brokers(&self, survey: &Survey<'_>) -> Vec<Broker> {
        let mut brokers = survey.brokers(self.disk_goal(), |id| self.is_unstable(id));
        for broker in &mut brokers {
            broker.takes_replicas &= !broker.is_last_resort;
        }
        brokers
    }

    pub(super) fn is_lost(&self, key: TopicIdPartition, state: &PartitionState, id: BrokerId) -> bool {
        self.outages
            .is_lost((id, state.directory_of(id)), self.config, self.now)
            || self.stalls.is_stalled(key, id)
    }

    pub(super) fn partition(&self, name: &TopicPartition) -> Option<(TopicIdPartition, &PartitionState)> {
        let topic = self.image.topic_by_name(&name.topic)?;
        let state = topic.partitions.get(&name.partition)?;
        Some((TopicIdPartition::new(topic.id, name.partition), state))
    }

    /// A reassignment to a lost broker never completes. Without another broker, the replica that it was to replace stays.
    /// Returns the stuck partitions as they are after the plan.
    pub(super) fn withdraw_lost_targets(&self, plan: &mut Plan, partitions: &[Partition]) -> Vec<Partition> {
        let moves = std::mem::take(&mut plan.moves).into_iter();
        let mut moves: BTreeMap<TopicPartition, Move> = moves.map(|one| (one.key.clone(), one)).collect();
        let mut stuck = Vec::new();
        for partition in partitions.iter().filter(|one| plan.stuck.contains_key(&one.key)) {
            let Some((key, state)) = self.partition(&partition.key) else {
                continue;
            };
            let planned = moves.remove(&partition.key).map(|planned| planned.to);
            let mut to = planned.unwrap_or_else(|| partition.replicas.clone());
            if partition.has_leader {
                to = self.without_lost_targets(key, state, &to);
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

    fn without_lost_targets(
        &self,
        key: TopicIdPartition,
        state: &PartitionState,
        target: &[i32],
    ) -> Vec<i32> {
        let mut spare: Vec<BrokerId> = state
            .settled_replicas()
            .filter(|id| !target.contains(&id.get()))
            .collect();
        spare.sort_by_key(|id| state.isr.contains(id));
        let keep = |id: BrokerId| match state.adding.contains(&id) && self.is_lost(key, state, id) {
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

    pub(super) fn set_mobility(&self, survey: &mut Survey<'_>, rule: BalancerRule) {
        survey.prepare(|key, state, partition| {
            let must_stay = self.image.is_pinned(key.topic_id) || self.reports.cannot_copy(key, state);
            let lags = rule == BalancerRule::Balance && state.isr.len() < state.replicas.len();
            partition.mobility = if state.is_reassigning() || must_stay || lags {
                Mobility::Pinned
            } else if rule == BalancerRule::Balance && self.moves.is_recent(key) {
                Mobility::LeaderOnly
            } else {
                Mobility::Free
            };
        });
    }

    pub(super) fn moves_of(&self, moves: Vec<Move>, rule: BalancerRule) -> Vec<BalancerMove> {
        let ids = |brokers: Vec<i32>| brokers.into_iter().map(BrokerId).collect();
        let mut assumed_sizes = BTreeMap::new();
        let convert = |planned: Move| {
            let (key, state) = self.partition(&planned.key)?;
            let topic = self.image.topic(key.topic_id)?;
            let assumed = *assumed_sizes
                .entry(topic.id)
                .or_insert_with(|| self.reports.assumed_size(topic));
            let mut to: Vec<BrokerId> = ids(planned.to);
            let is_reorder = to.iter().all(|id| planned.from.contains(&id.get()));
            let elects_first = match rule >= BalancerRule::Rebalance {
                true => is_reorder,
                false => self.change_source(key, state, &mut to),
            };
            Some(BalancerMove {
                key,
                rule,
                partition_epoch: state.partition_epoch,
                from: ids(planned.from),
                to,
                elects_first,
                bytes: self.reports.known_size(key, state).unwrap_or(assumed),
                is_urgent: state.is_below_min_isr(),
            })
        };
        moves.into_iter().filter_map(convert).collect()
    }

    /// Changes only the leader of partitions that have no planned move, although a replica has stalled.
    pub(super) fn source_changes(&self, stuck: &[Partition], plan: &Plan) -> Vec<BalancerMove> {
        let moved: BTreeSet<&TopicPartition> = plan.moves.iter().map(|one| &one.key).collect();
        let unchanged = stuck
            .iter()
            .filter(|one| !moved.contains(&one.key))
            .map(|one| Move {
                key: one.key.clone(),
                from: one.replicas.clone(),
                to: one.replicas.clone(),
                bytes: 0,
            });
        let mut changes = self.moves_of(unchanged.collect(), BalancerRule::Repair);
        changes.retain(|one| one.elects_first);
        changes
    }

    /// The leader may be the reason why a copy has stalled. Puts another in-sync replica first, and returns whether it did.
    fn change_source(&self, key: TopicIdPartition, state: &PartitionState, to: &mut [BrokerId]) -> bool {
        let is_source = |source: &BrokerId| {
            let may_help = |id: &BrokerId| {
                self.stalls.should_try(key, *id, *source, self.now)
                    && !self.outages.is_in_crash_loop(*id, self.config, self.now)
            };
            state.isr.contains(source)
                && !is_down(self.image, (*source, state.directory_of(*source)))
                && state.replicas.iter().any(may_help)
        };
        let Some(at) = to.iter().position(is_source) else {
            return false;
        };
        to.rotate_left(at);
        true
    }

    /// Set if balancing must wait, although it expects no broker to return.
    pub(super) fn reason_to_wait(&self) -> Option<Obstacle> {
        let wait = |message: String| Obstacle::new(Reason::Unsettled, message);
        let lags = |key, state: &PartitionState| {
            state
                .settled_replicas()
                .any(|id| self.stalls.is_awaited(key, id, self.now))
        };
        let lagging = self
            .image
            .partitions()
            .filter(|(key, state)| lags(*key, state))
            .count();
        let mut active = self.image.brokers().filter(|broker| broker.is_active());
        if let Some(obstacle) = self.outages.unsettled(self.config, self.now) {
            Some(obstacle)
        } else if lagging > 0 {
            Some(wait(format!(
                "balancing waits for replicas of {} to catch up",
                quantity(lagging, "partition")
            )))
        } else if let Some(broker) = self
            .image
            .live_brokers()
            .find(|broker| self.is_untested(broker.id))
        {
            Some(wait(format!(
                "balancing waits until other brokers have tested their links to broker {}",
                broker.id
            )))
        } else {
            let silent = active.find(|broker| self.reports.check(broker.id) != Some(Ok(())))?;
            Some(wait(format!(
                "balancing waits for the sizes of broker {}",
                silent.id
            )))
        }
    }

    /// A broker that nobody can call still copies replicas, and would become the leader of those that exist only once.
    pub(super) fn is_untested(&self, id: BrokerId) -> bool {
        self.image.feature_level() >= LINKS_LEVEL && self.outages.unchanged_for(id, self.now) < LINK_TEST
    }

    /// The brokers that fail often, may have stray logs, or whose reports are missing or wrong.
    pub(super) fn faulty_brokers(&self) -> impl Iterator<Item = Obstacle> {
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
                    let predicate = "does not report its sizes, so it gets no replicas";
                    Some((Reason::NoReport, predicate.to_owned()))
                }
                _ => None,
            };
            let strays = self
                .reports
                .stray_risk(self.image, broker)
                .filter(|_| broker.is_active());
            let strays = strays.map(|risk| (Reason::StrayLogs, format!("{risk}, so it gets no replicas")));
            let faults = report.into_iter().chain(strays);
            faults
                .map(move |(reason, predicate)| Obstacle::of_broker(reason, id, &predicate))
                .chain(self.outages.instability(id, self.config, self.now))
        })
    }
}
