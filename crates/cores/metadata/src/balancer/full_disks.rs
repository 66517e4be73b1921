//! The rule for free space: moves replicas off disks that are nearly full.

use std::collections::BTreeMap;

use strom_planner::{self as planner, FullDisk, Move};
use strom_types::{BrokerId, Mono};

use super::moves::{BalancerMove, BalancerRule};
use super::obstacle::{Obstacle, Reason};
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

    pub(super) fn plan(
        &mut self,
        round: &Round<'_>,
        survey: &mut Survey<'_>,
        obstacles: &mut Vec<Obstacle>,
    ) -> Vec<BalancerMove> {
        let (disks, mut causes) = self.find(round, survey);
        if disks.is_empty() {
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
            if is_critical {
                self.recent.insert(at, (now, disk.capacity));
                causes.insert(at.0, cause(round, disk, usage, other_bytes));
            }
            if let Ok(excess @ 1..) = u64::try_from(usage - disk.bytes_at(round.disk_goal()))
                && (is_critical || earlier.contains_key(&at))
            {
                self.relieving.insert(at, other_bytes);
                disks.push(FullDisk {
                    broker: at.0.get(),
                    excess,
                    partitions: contents.partitions.clone(),
                });
            }
        }
        (disks, causes)
    }
}

fn cause(round: &Round<'_>, disk: &Disk, usage: i128, other_bytes: i128) -> String {
    let percent = |bytes: i128| bytes * 100 / i128::from(disk.capacity.max(1));
    let reason = match other_bytes > disk.bytes_at(round.config.disk_percent) {
        true => format!("files other than replicas take {} %", percent(other_bytes)),
        false => format!(
            "no other broker can take its replicas and stay below {} %",
            round.disk_goal()
        ),
    };
    format!("has a disk that is {} % full, and {reason}", percent(usage))
}
