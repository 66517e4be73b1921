//! The rule for free space: moves replicas off disks that are nearly full.

use std::collections::BTreeMap;

use strom_replica_planner::{self as planner, FullDisk, Move};
use strom_types::{BrokerId, Mono, TopicIdPartition, quantity};

use super::moves::{BalancerMove, BalancerRule};
use super::obstacle::{Obstacle, Reason, rounded};
use super::outages::{DAY_INTERVALS, Location};
use super::reports::Disk;
use super::round::Round;
use super::survey::Survey;

/// The replicas that have left a disk are deleted after this many intervals.
const DELETION_INTERVALS: u32 = 10;
/// Balancing avoids a disk for this long after it was full. Usage that swings would move replicas back and forth.
const AVOIDED_INTERVALS: u32 = 7 * DAY_INTERVALS;

#[derive(Default)]
pub(super) struct FullDisks {
    /// The disks that have not reached the goal yet, with the bytes of other files. While replicas move, new values would
    /// include those that are being deleted.
    relieving: BTreeMap<Location, i128>,
    moved_at: Option<Mono>,
    /// When each disk was last above the limit, and its capacity then.
    recent: BTreeMap<Location, (Mono, u64)>,
}

impl FullDisks {
    /// Whether a disk of the broker was full recently, and has not grown since.
    pub(super) fn was_full(&self, id: BrokerId) -> bool {
        self.recent.keys().any(|(broker, _)| *broker == id)
    }

    /// The brokers that balancing avoids, although their disks have been relieved.
    pub(super) fn avoided(&self, round: &Round<'_>) -> impl Iterator<Item = Obstacle> {
        let period = round.config.interval.saturating_mul(AVOIDED_INTERVALS);
        let relieved = self
            .recent
            .iter()
            .filter(|(at, _)| !self.relieving.contains_key(at));
        let left: BTreeMap<_, _> = relieved
            .map(|((id, _), (at, _))| (*id, period.saturating_sub(round.now.since(*at))))
            .collect();
        left.into_iter().map(|(id, left)| {
            let predicate = format!("had a full disk, so balancing avoids it for {}", rounded(left));
            Obstacle::of_broker(Reason::WasFull, id, &predicate)
        })
    }

    pub(super) fn plan(
        &mut self,
        round: &Round<'_>,
        survey: &mut Survey<'_>,
        obstacles: &mut Vec<Obstacle>,
    ) -> Vec<BalancerMove> {
        let (disks, mut causes) = self.find(round, survey);
        if disks.is_empty() && causes.is_empty() {
            return Vec::new();
        }
        round.set_mobility(survey, BalancerRule::FreeSpace);
        let plan = planner::free_space(&round.stable_brokers(survey), &survey.partitions, &disks);
        let leaves = |id: i32, planned: &Move| planned.from.contains(&id) && !planned.to.contains(&id);
        causes.retain(|id, _| !plan.moves.iter().any(|planned| leaves(id.get(), planned)));
        let describe = |(id, cause): (_, String)| Obstacle::of_broker(Reason::DiskFull, id, &cause);
        obstacles.extend(causes.into_iter().map(describe));
        round.moves_of(plan.moves, BalancerRule::FreeSpace)
    }

    /// Returns the disks to relieve. For brokers above the limit, also returns what to report if nothing can move.
    fn find(
        &mut self,
        round: &Round<'_>,
        survey: &Survey<'_>,
    ) -> (Vec<FullDisk>, BTreeMap<BrokerId, String>) {
        let Round { config, now, .. } = *round;
        let is_within = |at: Mono, intervals| now.since(at) < config.interval.saturating_mul(intervals);
        self.recent.retain(|(id, index), (at, capacity)| {
            let disk = round.reports.disk(*id, *index);
            is_within(*at, AVOIDED_INTERVALS) && disk.is_none_or(|disk| disk.capacity / 11 <= *capacity / 10)
        });
        if round
            .moves
            .running_rule()
            .or(round.moves.waiting_rule())
            .is_some()
        {
            self.moved_at = Some(now);
        }
        let is_deleting = self.moved_at.is_some_and(|at| is_within(at, DELETION_INTERVALS));
        let (mut disks, mut causes) = (Vec::new(), BTreeMap::new());
        let earlier = std::mem::take(&mut self.relieving);
        for (at, disk, contents) in survey.disks() {
            let held = earlier.get(&at).copied().filter(|_| is_deleting);
            let other_bytes = disk.other_bytes().min(held.unwrap_or(i128::MAX));
            let usage = other_bytes + contents.bytes;
            let is_critical = usage > disk.bytes_at(config.disk_percent);
            let stays = |key: TopicIdPartition| {
                let is_moving = round
                    .image
                    .partition(key)
                    .is_some_and(|state| state.is_reassigning());
                is_moving || round.image.is_pinned(key.topic_id) || round.moves.has_come_for_space(key, at.0)
            };
            let indexes = contents.partitions.iter().copied();
            let (fixed, movable): (Vec<_>, Vec<_>) =
                indexes.partition(|index| survey.key(*index).is_some_and(stays));
            if is_critical {
                self.recent.insert(at, (now, disk.capacity));
                causes.insert(at.0, cause(round, at.0, disk, (usage, other_bytes), fixed.len()));
            }
            if let Ok(excess @ 1..) = u64::try_from(usage - disk.bytes_at(round.disk_goal()))
                && (is_critical || earlier.contains_key(&at))
                && !round.has_stray_risk(at.0)
            {
                self.relieving.insert(at, other_bytes);
                disks.push(FullDisk {
                    broker: at.0.get(),
                    excess,
                    partitions: movable,
                });
            }
        }
        (disks, causes)
    }
}

/// `fixed` replicas must stay on the disk.
fn cause(
    round: &Round<'_>,
    id: BrokerId,
    disk: &Disk,
    (usage, other_bytes): (i128, i128),
    fixed: usize,
) -> String {
    let percent = |bytes: i128| bytes * 100 / i128::from(disk.capacity.max(1));
    let (goal, replicas) = (round.disk_goal(), quantity(fixed, "replica"));
    let reason = if other_bytes > disk.bytes_at(round.config.disk_percent) {
        format!("files other than replicas take {} %", percent(other_bytes))
    } else if round.has_stray_risk(id) {
        "it would keep the logs of replicas that move away".to_owned()
    } else if fixed == 0 {
        format!("no other broker can take its replicas and stay below {goal} %")
    } else {
        format!(
            "{replicas} must stay (pinned, being moved, or moved here within a day), and no broker has room for any other"
        )
    };
    format!("has a disk that is {} % full, and {reason}", percent(usage))
}
