//! Measures the progress of consumer groups from samples of their committed offsets and of the end offsets.
//!
//! It uses no timestamps of records, because producers choose those.

mod partition;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use strom_proto::v1::GroupProgress;
use strom_types::{Mono, Offset, TopicPartition};

use self::partition::PartitionHistory;

/// Rates and rebalances are those of this time.
const WINDOW_MS: u64 = 30_000;
/// Commits that are further apart show how rare the records are, and not how often the consumers commit.
const COMMIT_INTERVAL_MS_MAX: u64 = 60_000;

#[derive(Clone, Debug, Default)]
pub struct GroupSample {
    pub id: Arc<str>,
    pub is_share_group: bool,
    pub members: u32,
    /// Changes with each rebalance.
    pub epoch: i32,
    pub partitions: Vec<PartitionSample>,
}

#[derive(Clone, Debug)]
pub struct PartitionSample {
    pub key: TopicPartition,
    pub committed: Option<Offset>,
    /// `None` = the leader has not answered.
    pub end: Option<Offset>,
}

#[derive(Debug, Default)]
pub struct GroupHistory {
    sampled: Mono,
    groups: BTreeMap<Arc<str>, GroupRecord>,
}

#[derive(Debug, Default)]
struct GroupRecord {
    first_sampled: Mono,
    is_share_group: bool,
    members: u32,
    epoch: i32,
    last_with_members: Option<Mono>,
    /// With the number of members before each.
    rebalances: VecDeque<(Mono, u32)>,
    partitions: BTreeMap<TopicPartition, PartitionHistory>,
}

impl GroupHistory {
    /// Forgets the groups that are not among the samples. After a long pause, it begins again.
    pub fn record(&mut self, now: Mono, samples: Vec<GroupSample>) {
        let mut earlier = std::mem::take(&mut self.groups);
        if now.ms_since(std::mem::replace(&mut self.sampled, now)) > 2 * WINDOW_MS {
            earlier.clear();
        }
        for sample in samples {
            let mut group = earlier.remove(&sample.id).unwrap_or_else(|| GroupRecord {
                first_sampled: now,
                epoch: sample.epoch,
                ..GroupRecord::default()
            });
            let id = sample.id.clone();
            group.record(now, sample);
            self.groups.insert(id, group);
        }
    }

    /// As of the last sample.
    pub fn progress(&self) -> impl Iterator<Item = GroupProgress> {
        self.groups
            .iter()
            .map(|(id, group)| group.progress(id, self.sampled))
    }
}

impl GroupRecord {
    fn record(&mut self, now: Mono, sample: GroupSample) {
        self.rebalances.retain(|(at, _)| now.ms_since(*at) < WINDOW_MS);
        // The epoch of a share group also changes when its offsets are set, which a mirror does regularly.
        let is_unused = sample.is_share_group && self.members == 0 && sample.members == 0;
        if sample.epoch != self.epoch && !is_unused {
            self.rebalances.push_back((now, self.members));
        }
        // The time without consumers is not how long they usually take.
        let has_started = self.members == 0 && sample.members > 0;
        (self.is_share_group, self.members, self.epoch) =
            (sample.is_share_group, sample.members, sample.epoch);
        let mut earlier = std::mem::take(&mut self.partitions);
        for PartitionSample { key, committed, end } in sample.partitions {
            let mut partition = earlier.remove(&key).unwrap_or_default();
            if has_started {
                partition.restart(now, self.last_with_members);
            }
            partition.record(now, committed, end);
            self.partitions.insert(key, partition);
        }
        if sample.members > 0 {
            self.last_with_members = Some(now);
        }
    }

    fn progress(&self, id: &str, now: Mono) -> GroupProgress {
        let members_before = self
            .rebalances
            .front()
            .map_or(self.members, |(_, members)| *members);
        let intervals = self
            .partitions
            .values()
            .filter_map(PartitionHistory::commit_interval_ms);
        let interval_ms = intervals.min().unwrap_or(0).min(COMMIT_INTERVAL_MS_MAX);
        let partitions = self.partitions.iter();
        GroupProgress {
            group_id: id.to_owned(),
            is_share_group: self.is_share_group,
            members: self.members,
            observed_ms: now.ms_since(self.first_sampled),
            empty_ms: self
                .last_with_members
                .filter(|_| self.members == 0)
                .map(|at| now.ms_since(at)),
            rebalances: u32::try_from(self.rebalances.len()).unwrap_or(u32::MAX),
            member_change: self.members.abs_diff(members_before),
            partitions: partitions
                .map(|(key, partition)| partition.progress(key, now, interval_ms))
                .collect(),
            lacks_commits: self.partitions.is_empty(),
        }
    }
}
