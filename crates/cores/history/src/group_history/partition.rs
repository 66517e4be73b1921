//! The progress of one group in one partition.

use std::collections::VecDeque;

use strom_proto::v1::PartitionProgress;
use strom_proto::v1::member_departure::Cause;
use strom_types::{Mono, Offset, TopicId, TopicPartition};

use super::compaction::CompactionHistory;
use super::runs::Runs;
use super::{COMMIT_INTERVAL_MS_MAX, Ownership, PartitionSample, WINDOW_MS};

/// A consumer that commits records with a shorter delay keeps up.
const DELAY_MS_MIN: u64 = 10_000;
/// Covers the time between two samples.
const SAMPLING_MS: u64 = 3_000;

/// The state of the whole group at one sample.
#[derive(Clone, Copy, Debug)]
pub(super) struct Membership {
    pub(super) has_members: bool,
    /// At or after the previous sample.
    pub(super) had_members: bool,
    /// No member was ever observed. Consumers that use `assign()` commit without being members.
    pub(super) is_simple: bool,
    pub(super) lacks_commits: bool,
}

#[derive(Debug, Default)]
pub(super) struct PartitionHistory {
    committed: OffsetHistory,
    ends: OffsetHistory,
    /// Without a commit, the records after this offset count as unread.
    first_end: Option<Offset>,
    /// Since when records have been waiting without a commit.
    stalled_since: Option<Mono>,
    /// Consumers have replaced others since the last commit.
    has_restarted: bool,
    /// The time of the last observed commit. The stall that the first one ends may have begun before the first sample.
    last_commit: Option<Mono>,
    /// The last three times between two commits, the latest first.
    intervals_ms: [Option<u64>; 3],
    usual_stall_ms: Option<u64>,
    /// The same, but it includes stalls that have not repeated, and fades more slowly.
    longest_stall_ms: Option<u64>,
    delay_ms: u64,
    topic_id: Option<TopicId>,
    start: Option<Offset>,
    /// Since when the log has started after the position of a group that does not keep up.
    expired_since: Option<Mono>,
    runs: Option<Runs>,
    /// The first and the last sample that found unread records and no owner.
    unassigned: Option<(Mono, Mono)>,
    pub(super) compaction: CompactionHistory,
}

/// The recent changes of an offset, and the two before them.
#[derive(Debug, Default)]
struct OffsetHistory(VecDeque<(Mono, Offset)>);

impl PartitionHistory {
    /// The group has members again. Their stall begins now, unless their predecessors did not commit either.
    pub(super) fn restart(&mut self, now: Mono, last_with_members: Option<Mono>) {
        let is_repeated = std::mem::replace(&mut self.has_restarted, last_with_members.is_some());
        let earlier = last_with_members.filter(|_| is_repeated);
        let stalled = |since: Mono| earlier.map_or(0, |until| until.0.saturating_sub(since.0));
        self.stalled_since = self
            .stalled_since
            .map(|since| Mono(now.0.saturating_sub(stalled(since))));
    }

    /// False if the topic was created again, or the committed offset was deleted.
    pub(super) fn is_continued_by(&self, sample: &PartitionSample) -> bool {
        self.topic_id == sample.topic_id && (sample.committed.is_some() || !self.has_commit())
    }

    pub(super) fn has_commit(&self) -> bool {
        self.committed.last().is_some()
    }

    pub(super) fn has_unread_records(&self) -> bool {
        self.ends.last() > self.committed.last().or(self.start).or(Some(0))
    }

    /// Returns the number of deleted records that the group has skipped since the last sample.
    pub(super) fn record(&mut self, now: Mono, sample: &PartitionSample, group: Membership) -> Option<i64> {
        let skipped = self.skipped_records(now, sample, group);
        (self.topic_id, self.start) = (sample.topic_id, sample.start.or(self.start));
        if group.lacks_commits {
            // The group may store its offsets elsewhere, so no record is known to wait.
            self.first_end = sample.end;
        }
        self.record_offsets(now, sample.committed, sample.end);
        let offsets = self.ends.last().zip(self.committed.last());
        let lag = offsets.filter(|_| sample.ownership != Ownership::Unsubscribed);
        let lag = lag.map_or(0, |(end, committed)| end.saturating_sub(committed));
        let waited_ms = self.stalled_ms(now).max(self.delay_ms);
        self.compaction.record(now, sample.is_compacted, lag, waited_ms);
        // A single offset after the first end may be the marker of a transaction.
        let needed = self
            .committed
            .last()
            .or(self.first_end.map(|end| end.saturating_add(1)));
        let is_expired = needed.is_some() && needed < self.start;
        self.expired_since = match is_expired {
            true => self.expired_since.or(self.is_behind(now, group).then_some(now)),
            false => None,
        };
        self.unassigned = match sample.ownership {
            Ownership::Unassigned if self.has_unread_records() => {
                Some((self.unassigned.map_or(now, |(first, _)| first), now))
            }
            Ownership::Unknown if group.has_members => self.unassigned,
            _ => None,
        };
        let expects_commit = !group.lacks_commits && sample.ownership != Ownership::Unsubscribed;
        self.runs = self.runs.filter(|runs| runs.are_relevant(now, expects_commit));
        skipped
    }

    /// A consumer that keeps up has read the records, even if they are deleted before its commit.
    fn is_behind(&self, now: Mono, group: Membership) -> bool {
        let is_unusual =
            |usual_ms: u64| self.stalled_ms(now) > usual_ms.saturating_mul(2).saturating_add(SAMPLING_MS);
        !group.has_members && !group.is_simple
            || self.delay_ms >= DELAY_MS_MIN
            || self
                .usual_stall_ms
                .max(self.commit_interval_ms())
                .is_none_or(is_unusual)
    }

    fn skipped_records(&self, now: Mono, sample: &PartitionSample, group: Membership) -> Option<i64> {
        self.expired_since?;
        let (before, after, start) = (self.committed.last()?, sample.committed?, self.start?);
        // An administrator resets offsets only while the group has no members, and does not do it regularly.
        let commits_regularly = self.usual_stall_ms.is_some()
            && self
                .last_commit
                .is_some_and(|last| now.ms_since(last) <= COMMIT_INTERVAL_MS_MAX);
        let is_consumer = group.has_members || group.had_members || group.is_simple && commits_regularly;
        let records = start.saturating_sub(before);
        // A single offset may be the marker of a transaction.
        (is_consumer && after >= start && records > 1).then_some(records)
    }

    /// The partition's owner has left. Call this after the sample, which has its last commit.
    pub(super) fn end_run(&mut self, now: Mono, cause: Cause, group: Membership) {
        // Without commits, a deployment differs from a crash only in that other members remain.
        let has_failed = group.lacks_commits && !group.has_members && self.has_unread_records();
        if let Some(since) = self.stalled_since.or(has_failed.then_some(now)) {
            // A killed consumer commits nothing until its session ends, whatever the records are.
            let stalled_ms = if cause == Cause::SessionTimeout {
                0
            } else {
                self.stalled_ms(now)
            };
            self.runs.get_or_insert(Runs::new(since)).end(now, stalled_ms);
        }
    }

    fn stalled_ms(&self, now: Mono) -> u64 {
        self.stalled_since.map_or(0, |since| now.ms_since(since))
    }

    fn record_offsets(&mut self, now: Mono, committed: Option<Offset>, end: Option<Offset>) {
        let is_first = self.ends.last().is_none() && self.committed.last().is_none();
        let has_committed = !is_first && committed.is_some() && committed != self.committed.last();
        self.first_end = self.first_end.or(end);
        self.ends.record(now, end);
        self.committed.record(now, committed);
        let position = self.committed.last().or(self.first_end);
        let waiting_since = position.and_then(|position| self.ends.passed(position));
        if has_committed {
            let interval_ms = self.last_commit.replace(now).map(|last| now.ms_since(last));
            if interval_ms.is_some() {
                self.record_stall(self.stalled_ms(now));
            }
            let [last, earlier, _] = self.intervals_ms;
            self.intervals_ms = [interval_ms, last, earlier];
            self.delay_ms = waiting_since.map_or(0, |since| now.ms_since(since));
            (self.stalled_since, self.has_restarted) = (None, false);
            (self.runs, self.unassigned) = (None, None);
        }
        self.stalled_since = waiting_since.map(|_| self.stalled_since.unwrap_or(now));
    }

    /// A single long stall, as in an outage, is not usual. One that repeats is, until some commits have come sooner.
    fn record_stall(&mut self, stall_ms: u64) {
        let longest_ms = self.longest_stall_ms.unwrap_or(stall_ms);
        let faded_ms = self.usual_stall_ms.unwrap_or(0) * 3 / 4;
        self.usual_stall_ms = Some(stall_ms.min(longest_ms).max(faded_ms));
        self.longest_stall_ms = Some(stall_ms.max(longest_ms * 15 / 16));
    }

    /// The median, because consumers also commit at a rebalance.
    pub(super) fn commit_interval_ms(&self) -> Option<u64> {
        let mut intervals = self.intervals_ms;
        intervals.sort_unstable();
        let [shortest, median, longest] = intervals;
        shortest.and(median).or(longest)
    }

    pub(super) fn progress(
        &self,
        key: &TopicPartition,
        now: Mono,
        commit_interval_ms: u64,
    ) -> PartitionProgress {
        let start_written = self
            .expired_since
            .and(self.start)
            .and_then(|start| self.ends.passed(start));
        PartitionProgress {
            topic: key.topic.to_string(),
            partition: key.partition,
            committed: self.committed.last(),
            end: self.ends.last(),
            stalled_ms: self.stalled_ms(now),
            usual_stall_ms: self.usual_stall_ms.map(|usual| usual.max(commit_interval_ms)),
            delay_ms: self.delay_ms,
            write_rate: self.ends.rate(now),
            read_rate: self.committed.rate(now),
            start: self.start,
            ended_runs: self.runs.map(|runs| runs.report(now)),
            unassigned_ms: self.unassigned.map(|(first, last)| last.ms_since(first)),
            expired_ms: self.expired_since.map(|since| now.ms_since(since)),
            start_age_ms: start_written.map(|since| now.ms_since(since)),
        }
    }
}

impl OffsetHistory {
    fn record(&mut self, now: Mono, offset: Option<Offset>) {
        if let Some(offset) = offset.filter(|offset| Some(*offset) != self.last()) {
            if self.last().is_some_and(|last| offset < last) {
                self.0.clear();
            }
            self.0.push_back((now, offset));
        }
        while self.0.get(2).is_some_and(|(at, _)| now.ms_since(*at) > WINDOW_MS) {
            self.0.pop_front();
        }
    }

    fn last(&self) -> Option<Offset> {
        self.0.back().map(|(_, offset)| *offset)
    }

    /// The earliest known time at which the offset was beyond this one.
    fn passed(&self, offset: Offset) -> Option<Mono> {
        self.0.iter().find(|(_, own)| *own > offset).map(|(at, _)| *at)
    }

    /// Measured from one change to another, because commits are steps. The last half of the window is used if it has
    /// a whole step, so that a new rate shows soon.
    fn rate(&self, now: Mono) -> f64 {
        let Some(&(changed, last)) = self.0.back() else {
            return 0.0;
        };
        let earlier = self.0.iter().rev().skip(1);
        let recent = earlier
            .clone()
            .take_while(|(at, _)| now.ms_since(*at) <= WINDOW_MS / 2);
        let Some(&(began, first)) = recent.last().or(earlier.clone().next()) else {
            return 0.0;
        };
        // An offset that has stopped is not measured up to its last change.
        let measured_ms = changed.ms_since(began).max(now.ms_since(changed)).max(1);
        match now.ms_since(changed) > WINDOW_MS.max(2 * changed.ms_since(began)) {
            true => 0.0,
            false => last.saturating_sub(first) as f64 * 1000.0 / measured_ms as f64,
        }
    }
}
