//! The moves that wait or run, their pace, and their progress.

use std::collections::{BTreeMap, BTreeSet};

use strom_config::{BalancerConfig, BalancerMode};
use strom_proto::v1;
use strom_types::{BrokerId, Mono, PartitionEpoch, TopicId, TopicIdPartition};

use super::obstacle::{Obstacle, Reason, rounded};
use super::outages::DAY_INTERVALS;
use super::reports::Reports;
use crate::image::{Image, PartitionState};

/// Number of replicas that a broker copies at a time in each [`CopyClass`].
const COPIES_MAX: usize = 4;
/// The same for small replicas that an operator waits for. Their time goes into round trips.
const SMALL_COPIES_MAX: usize = 50;
const SMALL_BYTES_MAX: u64 = 16 << 20;
/// Limits the leader changes of one step.
const STARTS_MAX: usize = 100;
/// Moves are stalled after this many intervals without progress.
const STALL_INTERVALS: u32 = 60;

/// Why a replica moves. The most important rule comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum BalancerRule {
    Repair,
    FreeSpace,
    /// An operator's drain.
    Drain,
    /// An operator's rebalance.
    Rebalance,
    Balance,
}

impl BalancerRule {
    pub fn name(self) -> &'static str {
        match self {
            BalancerRule::Repair => "repair",
            BalancerRule::FreeSpace => "free_space",
            BalancerRule::Drain => "drain",
            BalancerRule::Rebalance => "rebalance",
            BalancerRule::Balance => "balance",
        }
    }

    /// Whether the configuration lets this rule move replicas of the topic.
    pub(crate) fn applies(self, image: &Image, mode: BalancerMode, topic: TopicId) -> bool {
        match self {
            BalancerRule::Repair => mode >= BalancerMode::Repair,
            BalancerRule::FreeSpace => mode >= BalancerMode::Repair && !image.is_pinned(topic),
            BalancerRule::Drain => !image.moves.draining.is_empty(),
            BalancerRule::Rebalance => image.moves.is_rebalancing && !image.is_pinned(topic),
            BalancerRule::Balance => mode == BalancerMode::Full && !image.is_pinned(topic),
        }
    }
}

/// New replicas for a partition, or the same ones in another order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BalancerMove {
    pub key: TopicIdPartition,
    pub rule: BalancerRule,
    /// The move is dropped if the partition has another epoch.
    pub partition_epoch: PartitionEpoch,
    pub from: Vec<BrokerId>,
    pub to: Vec<BrokerId>,
    /// Size of one replica.
    pub bytes: u64,
    /// The partition is below its minimum ISR.
    pub is_urgent: bool,
    /// The first replica of `to` becomes leader at once.
    pub elects_first: bool,
}

impl BalancerMove {
    fn copies_max(&self) -> usize {
        match self.rule {
            BalancerRule::Drain | BalancerRule::Rebalance if self.bytes <= SMALL_BYTES_MAX => {
                SMALL_COPIES_MAX
            }
            _ => COPIES_MAX,
        }
    }

    pub fn new_replicas(&self) -> impl Iterator<Item = BrokerId> + Clone + '_ {
        self.to.iter().copied().filter(|id| !self.from.contains(id))
    }

    /// Keeps the places of the replicas that stay. A new leader would restart the copy of a compacted partition.
    pub(super) fn in_old_order(self) -> Self {
        let mut new: Vec<BrokerId> = self.new_replicas().collect();
        let place = |id: &BrokerId| self.to.contains(id).then_some(*id).or_else(|| new.pop());
        let to = self.from.iter().filter_map(place).collect();
        BalancerMove { to, ..self }
    }
}

/// Copies wait only for others of their class.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum CopyClass {
    BelowMinIsr,
    Repair,
    Other,
}

impl CopyClass {
    fn of(is_urgent: bool, is_repair: bool) -> Self {
        match (is_urgent, is_repair) {
            (true, _) => CopyClass::BelowMinIsr,
            (false, true) => CopyClass::Repair,
            (false, false) => CopyClass::Other,
        }
    }
}

/// The replicas that a reassignment still has to copy.
pub(super) fn copies(state: &PartitionState) -> impl Iterator<Item = BrokerId> + '_ {
    let added = state.target_replicas().filter(|id| state.adding.contains(id));
    added.filter(|id| !state.isr.contains(id))
}

#[derive(Default)]
pub(super) struct Moves {
    /// The rest of the last plan, in its order.
    waiting: Vec<BalancerMove>,
    /// The balancer's own reassignments.
    started: BTreeMap<TopicIdPartition, BalancerMove>,
    /// All partitions that are being reassigned.
    running: BTreeSet<TopicIdPartition>,
    /// When and why brokers have got a replica, except for a repair. Entries expire after a day.
    recent: BTreeMap<(TopicIdPartition, BrokerId), (Mono, BalancerRule)>,
    /// The number of running moves and the bytes that they have copied, and since when these are the same.
    progress: Option<((usize, u64), Mono)>,
}

impl Moves {
    /// Returns whether someone else is reassigning partitions, or has changed a move.
    pub(super) fn follow(&mut self, image: &Image) -> bool {
        let mut is_manual = false;
        self.started.retain(|key, own| {
            let Some(state) = image.partition(*key) else {
                return false;
            };
            let is_unchanged = state.target_replicas().eq(own.to.iter().copied());
            is_manual |= !is_unchanged;
            is_unchanged && state.is_reassigning()
        });
        let running = image.partitions().filter(|(_, state)| state.is_reassigning());
        self.running = running.map(|(key, _)| key).collect();
        is_manual || self.running.len() > self.started.len()
    }

    pub(super) fn replace_waiting(&mut self, planned: Vec<BalancerMove>, config: &BalancerConfig, now: Mono) {
        self.waiting = planned;
        let day = config.interval.saturating_mul(DAY_INTERVALS);
        self.recent.retain(|_, (at, _)| now.since(*at) < day);
    }

    pub(super) fn waiting_rule(&self) -> Option<BalancerRule> {
        self.waiting.first().map(|first| first.rule)
    }

    /// The most important rule with a move in progress.
    pub(super) fn running_rule(&self) -> Option<BalancerRule> {
        self.started.values().map(|own| own.rule).min()
    }

    pub(super) fn started_by(&self, rule: BalancerRule) -> impl Iterator<Item = TopicIdPartition> {
        self.started
            .values()
            .filter(move |own| own.rule == rule)
            .map(|own| own.key)
    }

    /// Whether the partition has moved for space or balance within a day.
    pub(super) fn is_recent(&self, key: TopicIdPartition) -> bool {
        let mut arrivals = self
            .recent
            .range((key, BrokerId(i32::MIN))..=(key, BrokerId(i32::MAX)));
        arrivals.next().is_some()
    }

    /// Whether the replica has come from a full disk within a day.
    pub(super) fn has_come_for_space(&self, key: TopicIdPartition, id: BrokerId) -> bool {
        let arrival = self.recent.get(&(key, id));
        arrival.is_some_and(|(_, rule)| *rule == BalancerRule::FreeSpace)
    }

    /// Returns the moves that undo those of the balancer's own whose copies cannot be completed. No more such moves start.
    pub(super) fn cancel_blocked(&mut self, image: &Image, reports: &Reports) -> Vec<BalancerMove> {
        let blocked = |key| {
            image
                .partition(key)
                .filter(|state| reports.cannot_copy(key, state))
        };
        self.waiting
            .retain(|next| next.new_replicas().next().is_none() || blocked(next.key).is_none());
        let undo = |own: &BalancerMove| {
            let state = blocked(own.key).filter(|state| copies(state).next().is_some())?;
            Some(BalancerMove {
                partition_epoch: state.partition_epoch,
                from: own.to.clone(),
                to: state.settled_replicas().collect(),
                bytes: 0,
                elects_first: false,
                ..own.clone()
            })
        };
        let cancelled: Vec<BalancerMove> = self.started.values().filter_map(undo).collect();
        self.started
            .extend(cancelled.iter().map(|own| (own.key, own.clone())));
        cancelled
    }

    /// Takes the next moves whose brokers can copy another replica. Drops those that are outdated.
    pub(super) fn start(&mut self, image: &Image, mode: BalancerMode, now: Mono) -> Vec<BalancerMove> {
        let mut busy: BTreeMap<(BrokerId, CopyClass), usize> = BTreeMap::new();
        for key in &self.running {
            let Some(state) = image.partition(*key).filter(|state| state.leader.is_some()) else {
                continue;
            };
            let is_repair = match self.started.get(key) {
                Some(own) => own.rule == BalancerRule::Repair,
                // An earlier controller may have begun it.
                None => state.removing.iter().any(|id| !state.isr.contains(id)),
            };
            let class = CopyClass::of(state.is_below_min_isr(), is_repair);
            for id in copies(state) {
                *busy.entry((id, class)).or_default() += 1;
            }
        }
        let mut started = Vec::new();
        self.waiting.retain(|next| {
            let class = CopyClass::of(next.is_urgent, next.rule == BalancerRule::Repair);
            let slots = next.new_replicas().map(|id| (id, class));
            let is_free = |slot| busy.get(&slot).is_none_or(|count| *count < next.copies_max());
            if started.len() >= STARTS_MAX || !slots.clone().all(is_free) {
                return true;
            }
            if let Some(state) = image.partition(next.key)
                && state.leader.is_some()
                && state.target_replicas().eq(next.from.iter().copied())
                && next.rule.applies(image, mode, next.key.topic_id)
            {
                slots.for_each(|slot| *busy.entry(slot).or_default() += 1);
                started.push(BalancerMove {
                    partition_epoch: state.partition_epoch,
                    ..next.clone()
                });
            }
            false
        });
        for own in &started {
            self.progress = None;
            self.started.insert(own.key, own.clone());
            if own.rule != BalancerRule::Repair {
                self.recent
                    .extend(own.new_replicas().map(|id| ((own.key, id), (now, own.rule))));
            }
        }
        started
    }

    pub(super) fn describe(
        &mut self,
        image: &Image,
        reports: &Reports,
        config: &BalancerConfig,
        now: Mono,
    ) -> v1::DescribeBalancerReply {
        let (mut transfers, mut copied) = (Transfers::default(), 0u64);
        // Moves that this step has started are not in the image yet.
        let mut submitted: Vec<&BalancerMove> = self.started.values().collect();
        submitted.retain(|own| !self.running.contains(&own.key));
        for next in self.waiting.iter().chain(submitted.iter().copied()) {
            for id in next.new_replicas() {
                transfers.add(next.from.first().copied(), id, next.bytes);
            }
        }
        for (key, state) in self
            .running
            .iter()
            .filter_map(|key| Some((*key, image.partition(*key)?)))
        {
            for id in copies(state) {
                let here = reports.replica_size(id, key).unwrap_or(0);
                let assumed = self.started.get(&key).map_or(0, |own| own.bytes);
                let size = reports.known_size(key, state).unwrap_or(assumed);
                transfers.add(state.leader, id, size.saturating_sub(here));
                copied = copied.saturating_add(here);
            }
        }
        let running = self.running.len() + submitted.len();
        let rule = self.waiting_rule().into_iter().chain(self.running_rule()).min();
        let stall = self.stall((running, copied), config, now);
        v1::DescribeBalancerReply {
            mode: config.mode.name().to_owned(),
            rule: rule.map_or("", BalancerRule::name).to_owned(),
            moves_running: u32::try_from(running).unwrap_or(u32::MAX),
            moves_waiting: u32::try_from(self.waiting.len()).unwrap_or(u32::MAX),
            bytes_left: transfers.received.values().copied().fold(0, u64::saturating_add),
            time_left_ms: transfers.time_ms(reports),
            obstacles: stall.iter().map(Obstacle::to_proto).collect(),
            ..Default::default()
        }
    }

    fn stall(&mut self, progress: (usize, u64), config: &BalancerConfig, now: Mono) -> Option<Obstacle> {
        self.progress.take_if(|(before, _)| *before != progress);
        let (_, since) = *self.progress.get_or_insert((progress, now));
        let time = now.since(since);
        (progress.0 > 0 && time >= config.interval.saturating_mul(STALL_INTERVALS)).then(|| {
            let message = format!("the reassignments have made no progress for {}", rounded(time));
            Obstacle::new(Reason::Stalled, message)
        })
    }
}

/// The bytes that each broker has yet to send and to receive.
#[derive(Default)]
struct Transfers {
    sent: BTreeMap<BrokerId, u64>,
    received: BTreeMap<BrokerId, u64>,
}

impl Transfers {
    fn add(&mut self, leader: Option<BrokerId>, follower: BrokerId, bytes: u64) {
        let sent = leader.map(|id| self.sent.entry(id).or_default());
        for sum in sent
            .into_iter()
            .chain([self.received.entry(follower).or_default()])
        {
            *sum = sum.saturating_add(bytes);
        }
    }

    /// The time that the busiest broker needs at its rate.
    fn time_ms(&self, reports: &Reports) -> Option<u64> {
        let all = self.sent.iter().chain(&self.received);
        let times = all.filter_map(|(id, bytes)| bytes.saturating_mul(1000).checked_div(reports.rate(*id)?));
        times.max()
    }
}
