//! Plans the drains and the rebalance that operators have requested, and finds out when they are complete.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strom_config::{BalancerConfig, BalancerMode};
use strom_proto::v1;
use strom_replica_planner::{self as planner, Broker};
use strom_types::{BrokerId, Mono, TopicIdPartition, quantity};

use super::moves::{BalancerMove, BalancerRule, Moves, copies};
use super::round::Round;
use super::survey::Survey;
use crate::image::Image;
use crate::placement::is_draining;

/// How long a plan waits for a broker's report, and a rebalance for the test of its links.
const BROKER_PATIENCE: Duration = Duration::from_secs(10);
/// Longer than a restart takes. A copy to a broker that is down for longer gets another target.
const TARGET_DOWN_MAX: Duration = Duration::from_secs(60);
const STUCK_LISTED_MAX: usize = 500;

const NO_LEADER: &str = "has no leader to copy from: all replicas in sync are down";
const NO_BROKER: &str = "all brokers that accept replicas already have one";
const NO_ROOM: &str = "no other broker has reported enough room on its disk";
const TOO_FEW_IN_SYNC: &str = "too few of its other replicas are in sync";
const DAMAGED: &str = "its leader has damaged records that no other replica can supply";

/// A rebalance keeps its plan, so that it ends although sizes change all the time.
struct RebalancePlan {
    /// The brokers that took replicas when the plan was made.
    brokers: Vec<i32>,
    moves: Vec<BalancerMove>,
    remaining: Vec<BalancerMove>,
    /// With larger disks, the plan would copy more replicas.
    lacks_room: bool,
}

impl RebalancePlan {
    fn new(round: &Round<'_>, survey: &mut Survey<'_>, mut brokers: Vec<Broker>) -> Self {
        round.set_mobility(survey, BalancerRule::Rebalance);
        let plan = |brokers: &[Broker]| {
            round.moves_of(
                planner::rebalance(brokers, &survey.partitions).moves,
                BalancerRule::Rebalance,
            )
        };
        let copied = |moves: &[BalancerMove]| moves.iter().flat_map(BalancerMove::new_replicas).count();
        let moves = plan(&brokers);
        for broker in &mut brokers {
            broker.room = u64::MAX;
        }
        let usable = brokers.iter().filter(|broker| broker.takes_replicas);
        RebalancePlan {
            brokers: usable.map(|broker| broker.id).collect(),
            lacks_room: copied(&moves) < copied(&plan(&brokers)),
            remaining: moves.clone(),
            moves,
        }
    }

    /// Empty if the plan has reached its goal. `stuck` is the number of its moves that cannot complete.
    fn failure(&self, image: &Image, stuck: usize) -> String {
        let is_dropped = |planned: &&BalancerMove| {
            image
                .partition(planned.key)
                .is_some_and(|state| match planned.new_replicas().next() {
                    Some(_) => state.target_replicas().all(|id| planned.from.contains(&id)),
                    None => state.replicas == planned.from,
                })
        };
        match stuck + self.moves.iter().filter(is_dropped).count() {
            0 if self.lacks_room => "some brokers have too little room for their share".to_owned(),
            0 => String::new(),
            count => format!("{} could not move", quantity(count, "partition")),
        }
    }
}

/// The work on one version of the requests.
pub(super) struct MoveRequests {
    version: u64,
    since: Mono,
    is_planned: bool,
    stuck: BTreeMap<TopicIdPartition, &'static str>,
    rebalance: Option<RebalancePlan>,
    /// The running reassignments of the rebalance. `None` before this controller's first step.
    rebalancing: Option<BTreeSet<TopicIdPartition>>,
}

impl MoveRequests {
    pub(super) fn new(version: u64, now: Mono) -> Self {
        MoveRequests {
            version,
            since: now,
            is_planned: false,
            stuck: BTreeMap::new(),
            rebalance: None,
            rebalancing: None,
        }
    }

    /// Returns whether the requests have changed.
    pub(super) fn follow(&mut self, image: &Image, moves: &Moves, now: Mono) -> bool {
        // The previous controller may have begun any reassignment.
        let mut own = self
            .rebalancing
            .take()
            .unwrap_or_else(|| image.partitions().map(|(key, _)| key).collect());
        own.extend(moves.started_by(BalancerRule::Rebalance));
        own.retain(|key| {
            image.moves.is_rebalancing
                && !image.is_pinned(key.topic_id)
                && image.partition(*key).is_some_and(|state| state.is_reassigning())
        });
        let has_changed = self.version != image.moves.version;
        if has_changed {
            *self = MoveRequests::new(image.moves.version, now);
        }
        self.rebalancing = Some(own);
        has_changed
    }

    /// `automatic` are the moves of the balancer's rules.
    pub(super) fn plan(&mut self, round: &Round<'_>, automatic: &[BalancerMove]) -> Vec<BalancerMove> {
        let Round { image, now, .. } = *round;
        let is_new = now.since(self.since) < BROKER_PATIENCE;
        let is_report_due = |id| {
            round.reports.check(id).is_none()
                && (is_new || round.outages.unchanged_for(id, now) < BROKER_PATIENCE)
        };
        self.is_planned = !image
            .brokers()
            .any(|broker| broker.is_active() && is_report_due(broker.id));
        if !self.is_planned || !image.has_move_requests() {
            return Vec::new();
        }
        let config = BalancerConfig {
            broker_timeout: round.config.broker_timeout.min(TARGET_DOWN_MAX),
            ..*round.config
        };
        let mut survey = Survey::of(image, round.reports);
        for planned in automatic.iter().filter(|one| one.rule < BalancerRule::Drain) {
            survey.keep_room_for(planned);
        }
        let moves = self.drain(
            &Round {
                config: &config,
                ..*round
            },
            &mut survey,
        );
        let awaits_links = is_new && image.live_brokers().any(|broker| round.is_untested(broker.id));
        if moves.is_empty() && image.moves.is_rebalancing && !awaits_links {
            return self.rebalance(round, &mut survey);
        }
        moves
    }

    /// Replaces the replicas of drained brokers, and the lost targets of all requested moves. As in a repair, pins hold nothing.
    fn drain(&mut self, round: &Round<'_>, survey: &mut Survey<'_>) -> Vec<BalancerMove> {
        let image = round.image;
        let mut drained = BTreeSet::new();
        self.stuck.clear();
        survey.prepare(|key, state, partition| {
            if state.replicas.iter().any(|id| is_draining(image, *id)) {
                drained.insert(key);
            } else if self.rebalancing.as_ref().is_none_or(|own| !own.contains(&key)) {
                return;
            }
            if state.leader.is_none() {
                self.stuck.insert(key, NO_LEADER);
            } else if round.reports.cannot_copy(key, state) {
                self.stuck.insert(key, DAMAGED);
            } else {
                let leaves = |id: &BrokerId| {
                    is_draining(image, *id) || (state.adding.contains(id) && round.is_lost(key, state, *id))
                };
                partition
                    .leaving
                    .extend(state.target_replicas().filter(leaves).map(BrokerId::get));
                let is_copied = partition.leaving.is_empty() && copies(state).next().is_none();
                if is_copied && state.target_replicas().any(|id| round.is_lost(key, state, id)) {
                    self.stuck.insert(key, TOO_FEW_IN_SYNC);
                }
            }
        });
        let mut brokers = survey.brokers(round.config.disk_percent, |id| round.stalls.is_avoided(id));
        for broker in &mut brokers {
            broker.reserve = survey.free_bytes(BrokerId(broker.id)).saturating_sub(broker.room);
            broker.room += broker.reserve;
        }
        let mut plan = planner::drain(&brokers, &survey.partitions);
        for partition in round.withdraw_lost_targets(&mut plan, &survey.partitions) {
            let is_other =
                |broker: &&Broker| broker.takes_replicas && !partition.replicas.contains(&broker.id);
            let has_brokers = brokers.iter().filter(is_other).count() >= partition.leaving.len();
            if let Some((key, _)) = round.partition(&partition.key)
                && !partition.leaving.is_empty()
            {
                self.stuck
                    .insert(key, if has_brokers { NO_ROOM } else { NO_BROKER });
            }
        }
        let mut moves = round.moves_of(plan.moves, BalancerRule::Drain);
        for planned in moves.iter_mut().filter(|planned| !drained.contains(&planned.key)) {
            planned.rule = BalancerRule::Rebalance;
        }
        moves
    }

    fn rebalance(&mut self, round: &Round<'_>, survey: &mut Survey<'_>) -> Vec<BalancerMove> {
        let image = round.image;
        let mut brokers = survey.brokers(round.disk_goal(), |_| false);
        for broker in &mut brokers {
            broker.takes_replicas &= !round.stalls.is_avoided(BrokerId(broker.id));
            // No rule moves these replicas back.
            if round.config.mode == BalancerMode::Off {
                broker.room = broker.room.max(survey.free_bytes(BrokerId(broker.id)) / 2);
            }
        }
        let usable = brokers.iter().filter(|broker| broker.takes_replicas);
        let rooms: BTreeMap<i32, u64> = usable.map(|broker| (broker.id, broker.room)).collect();
        self.rebalance
            .take_if(|plan| !plan.brokers.iter().eq(rooms.keys()));
        let plan = self
            .rebalance
            .get_or_insert_with(|| RebalancePlan::new(round, survey, brokers));
        plan.remaining.retain(|next| {
            let fits = |id: BrokerId| rooms.get(&id.get()).is_some_and(|room| next.bytes < *room);
            let is_open = image.partition(next.key).is_some_and(|state| {
                state.leader.is_some()
                    && state.replicas == next.from
                    && !state.is_reassigning()
                    && !round.reports.cannot_copy(next.key, state)
            });
            is_open && !image.is_pinned(next.key.topic_id) && next.new_replicas().all(fits)
        });
        plan.remaining.clone()
    }

    /// The image's record without the requests that are complete.
    pub(super) fn unfinished(&self, image: &Image) -> v1::MovesRecord {
        let mut record = image.moves().clone();
        let has_replicas = |id: BrokerId| image.partitions().any(|(_, state)| state.replicas.contains(&id));
        record
            .draining
            .retain(|id| is_draining(image, BrokerId(*id)) && has_replicas(BrokerId(*id)));
        let running = || self.rebalancing.iter().flatten();
        if record.is_rebalancing
            && let Some(plan) = &self.rebalance
            && plan.remaining.is_empty()
            && running().all(|key| self.stuck.contains_key(key))
        {
            record.is_rebalancing = false;
            record.rebalance_failure = plan.failure(image, running().count());
        }
        if record.is_rebalancing || record.draining.is_empty() {
            record.is_stuck = false;
        } else if self.is_planned {
            record.is_stuck = image.partitions().all(|(key, state)| {
                self.stuck.contains_key(&key) || !state.replicas.iter().any(|id| is_draining(image, *id))
            });
        }
        record
    }

    pub(super) fn describe(&self, image: &Image, status: &mut v1::DescribeBalancerReply) {
        if self.is_planned {
            status.planned_version = self.version;
            let draining = image.moves.draining.iter();
            status.drains = draining
                .map(|id| self.describe_drain(image, BrokerId(*id)))
                .collect();
        }
    }

    fn describe_drain(&self, image: &Image, id: BrokerId) -> v1::DrainStatus {
        let mut status = v1::DrainStatus {
            broker_id: id.get(),
            ..Default::default()
        };
        for (key, state) in image
            .partitions()
            .filter(|(_, state)| state.replicas.contains(&id))
        {
            match self.stuck.get(&key).zip(image.topic(key.topic_id)) {
                Some((reason, topic)) => {
                    status.stuck += 1;
                    if status.first_stuck.len() < STUCK_LISTED_MAX {
                        status.first_stuck.push(v1::StuckMove {
                            topic: topic.name.to_string(),
                            partition: key.partition,
                            reason: (*reason).to_owned(),
                        });
                    }
                }
                None if state.removing.contains(&id) => status.moving += 1,
                None => status.waiting += 1,
            }
        }
        status
    }
}
