//! The progress of one group in one partition.

use std::collections::VecDeque;

use strom_proto::v1::PartitionProgress;
use strom_types::{Mono, Offset, TopicPartition};

use super::WINDOW_MS;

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
    delay_ms: u64,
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

    pub(super) fn record(&mut self, now: Mono, committed: Option<Offset>, end: Option<Offset>) {
        let is_first = self.ends.last().is_none() && self.committed.last().is_none();
        let has_committed = !is_first && committed.is_some() && committed != self.committed.last();
        self.first_end = self.first_end.or(end);
        self.ends.record(now, end);
        self.committed.record(now, committed);
        let position = self.committed.last().or(self.first_end);
        let waiting_since = position.and_then(|position| self.ends.passed(position));
        if has_committed {
            let stall_ms = self.stalled_since.map_or(0, |since| now.ms_since(since));
            // A long stall is forgotten within some commits.
            let usual_ms = stall_ms.max(self.usual_stall_ms.unwrap_or(0) * 3 / 4);
            let interval_ms = self.last_commit.replace(now).map(|last| now.ms_since(last));
            self.usual_stall_ms = interval_ms.map(|_| usual_ms);
            let [last, earlier, _] = self.intervals_ms;
            self.intervals_ms = [interval_ms, last, earlier];
            self.delay_ms = waiting_since.map_or(0, |since| now.ms_since(since));
            (self.stalled_since, self.has_restarted) = (None, false);
        }
        self.stalled_since = waiting_since.map(|_| self.stalled_since.unwrap_or(now));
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
        PartitionProgress {
            topic: key.topic.to_string(),
            partition: key.partition,
            committed: self.committed.last(),
            end: self.ends.last(),
            stalled_ms: self.stalled_since.map_or(0, |since| now.ms_since(since)),
            usual_stall_ms: self.usual_stall_ms.map(|usual| usual.max(commit_interval_ms)),
            delay_ms: self.delay_ms,
            write_rate: self.ends.rate(now),
            read_rate: self.committed.rate(now),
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
