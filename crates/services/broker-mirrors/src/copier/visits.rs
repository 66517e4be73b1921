//! Gives partitions their turn. One without work costs nothing between two sweeps.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use strom_mirror::FetchLane;
use strom_types::TopicIdPartition;

use super::Copier;
use crate::problems::Reporter;

/// How often partitions with a timer are visited.
const TICK: Duration = Duration::from_millis(100);
/// The same while clients' writes wait for a switch.
const SWITCH_TICK: Duration = Duration::from_millis(5);
/// How often all partitions are visited, and the statuses for operators and metrics are updated. Many partitions take more
/// time.
const SWEEP_INTERVAL_MIN: Duration = Duration::from_millis(500);
const SWEEP_INTERVAL_MAX: Duration = Duration::from_secs(5);
const SWEEP_INTERVAL_PER_PARTITION: Duration = Duration::from_micros(500);

const TRANSACTIONS_WAIT: &str =
    "a transactional producer waits until the topic is promoted; transactions are not forwarded";
const THROTTLE_TOO_LOW: &str = "the copy does not catch up; raise mirror.replication.throttled.rate";
const WRITES_THROTTLED: &str = "a quota of the source cluster throttles forwarded writes, so they may be refused; \
                                exempt the mirror's user and client id from quotas there";
const REVERSE_COPY_STUCK: &str = "the reverse copy is over a minute behind, and its records stay on the disks until it \
                                  catches up; strom mirror failover gives up the way back";

impl Copier {
    /// Visits the partitions that have changed or are due. Returns when to call this again.
    pub(super) fn visit_due(&mut self) -> Duration {
        let now = self.now();
        let sweeps = now >= self.sweep_at;
        self.changed.append(&mut self.woken.keys.lock());
        if sweeps {
            self.changed.extend(self.copies.keys());
        }
        if now >= self.tick_at {
            self.changed.append(&mut self.timed);
            self.tick_at = now + TICK;
        }
        self.changed.append(&mut self.switching);
        for key in std::mem::take(&mut self.changed) {
            self.visit(key);
        }
        if sweeps {
            let interval =
                SWEEP_INTERVAL_PER_PARTITION * u32::try_from(self.copies.len()).unwrap_or(u32::MAX);
            self.sweep_at = now + interval.clamp(SWEEP_INTERVAL_MIN, SWEEP_INTERVAL_MAX);
            self.publish();
            self.report_completeness();
        }
        match self.switching.is_empty() && self.changed.is_empty() {
            true => TICK,
            false => SWITCH_TICK,
        }
    }

    fn visit(&mut self, key: TopicIdPartition) -> Option<()> {
        let now = self.now();
        if let Some(position) = self.copies.get(&key)?.position() {
            self.take_unchanged(key, &position);
            self.advance(key);
        }
        if self.mirror.settings.forwards_writes {
            self.forward_writes(key);
        }
        let position = self.copies.get(&key)?.position();
        self.update_fetch(key, position.as_ref());
        let copy = self.copies.get_mut(&key)?;
        let Some(position) = position else {
            self.timed.insert(key);
            return None;
        };
        let needs_leader =
            copy.core.copy().is_some() || copy.core.reverse().is_some() || copy.core.needs_offsets(now);
        if needs_leader && self.leaders.get(copy.partition.topic(), key.partition).is_none() {
            // The partition may be newer than the topic's leaders.
            self.leaders.forget(copy.partition.topic());
        }
        copy.await_progress(&position);
        let is_reverse_due =
            (copy.core.reverse()).is_some_and(|reverse| reverse.due_request(now, &position).is_some());
        if is_reverse_due && !std::mem::replace(&mut copy.is_queued, true) {
            self.reverse_queue.push_back(key);
        }
        let due = [
            (&mut self.needs_offsets, copy.core.needs_offsets(now)),
            (&mut self.timed, copy.core.has_timer(now, &position)),
            (&mut self.switching, copy.core.is_switching()),
        ];
        due.into_iter()
            .for_each(|(keys, is_due)| keys.extend(is_due.then_some(key)));
        Some(())
    }

    /// Continues promotions, failovers and reverts.
    fn advance(&mut self, key: TopicIdPartition) -> Option<()> {
        let (now, copy, mut effects) = (self.now(), self.copies.get_mut(&key)?, Vec::new());
        let position = copy.position()?;
        if let Some(core) = copy.core.copy() {
            core.on_progress(now, &position, &mut effects);
        }
        let end = (copy.core.reverse()).and_then(|reverse| reverse.on_progress(now, &position));
        copy.apply_hold();
        self.carry_out(key, effects, None);
        self.end_reverse_copy(key, end);
        Some(())
    }

    /// Updates what operators and metrics see.
    fn publish(&mut self) {
        let now = self.now();
        let (mut statuses, mut problems) = (Vec::with_capacity(self.copies.len()), BTreeMap::new());
        let (mut obstacles, mut backlog, mut backlog_records) = (BTreeSet::new(), BTreeSet::new(), 0_i64);
        for (key, copy) in &mut self.copies {
            let Some(status) = copy.status(now) else {
                continue;
            };
            let checks = [
                (copy.refuses_transactions(now), TRANSACTIONS_WAIT),
                (now < copy.throttle_shown_until, WRITES_THROTTLED),
                (status.copy.is_reverse_copy_stuck(), REVERSE_COPY_STUCK),
            ];
            for (applies, problem) in checks {
                obstacles.extend(applies.then(|| (Arc::clone(&status.topic), problem)));
            }
            if (copy.core.copy()).is_some_and(|core| core.fetch_lane(now) == FetchLane::Backlog) {
                backlog.insert((Arc::clone(&status.topic), THROTTLE_TOO_LOW));
                backlog_records = backlog_records.saturating_add(status.lag_records().unwrap_or(0));
            }
            let of_reverse = copy.core.reverse().and(status.copy.problem.as_ref());
            if let Some(problem) = of_reverse.or(copy.write_problem.as_ref()) {
                problems.insert(status.topic.to_string(), problem.clone());
            }
            statuses.push((*key, status));
        }
        if self.fetchers.values().any(|fetcher| fetcher.was_throttled(now)) {
            let problem = "a quota of the source cluster throttles the mirror's fetches";
            problems.insert(String::new(), problem.to_owned());
        }
        let throttle = &self.broker.context().replication_quotas().mirror;
        if !self
            .backlog
            .is_stalled(now, backlog_records, throttle.exceeded_until().is_some())
        {
            backlog.clear();
        }
        let mut problems = Vec::from_iter(problems);
        let obstacles = obstacles.into_iter().chain(backlog);
        problems.extend(obstacles.map(|(topic, problem)| (topic.to_string(), problem.to_owned())));
        let mirror = &self.mirror;
        mirror.set_statuses(BTreeMap::from_iter(statuses));
        (mirror.problems).set(&mirror.settings.name, Reporter::Writes, problems);
    }
}
