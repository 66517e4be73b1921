//! Measures the progress of consumer groups from samples of their committed offsets and of the end offsets.
//!
//! It uses no timestamps of records, because producers choose those.

mod compaction;
mod partition;
mod runs;
mod skips;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use strom_proto::v1::member_departure::Cause;
use strom_proto::v1::{GroupProgress, MemberDeparture};
use strom_types::{Mono, Offset, TopicId, TopicPartition};

use self::partition::{Membership, PartitionHistory};
pub use self::runs::RESTART_MS_MAX;
pub use self::skips::Skip;
use self::skips::Skips;

/// Rates and rebalances are those of this time.
const WINDOW_MS: u64 = 30_000;
/// Commits that are further apart show how rare the records are, and not how often the consumers commit.
const COMMIT_INTERVAL_MS_MAX: u64 = 60_000;
/// For each group.
const DEPARTURES_MAX: usize = 3;
/// Losses are remembered for a day.
const KEPT_MS: u64 = 86_400_000;

#[derive(Clone, Debug, Default)]
pub struct GroupSample {
    pub id: Arc<str>,
    pub is_share_group: bool,
    pub members: u32,
    /// Changes with each rebalance.
    pub epoch: i32,
    pub last_commit_ms_ago: Option<u64>,
    pub partitions: Vec<PartitionSample>,
    /// The latest is last. Those of earlier samples may be repeated.
    pub departures: Vec<DepartureSample>,
}

/// A member that has left its group.
#[derive(Clone, Debug, Default)]
pub struct DepartureSample {
    pub at: Mono,
    /// Without its age.
    pub member: MemberDeparture,
    /// The partitions that it owned.
    pub partitions: Vec<TopicPartition>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Ownership {
    /// The group rebalances or has no members, or its assignments cannot be read.
    #[default]
    Unknown,
    Assigned,
    Unassigned,
    /// The group has members, but none subscribes to the topic.
    Unsubscribed,
}

#[derive(Clone, Debug)]
pub struct PartitionSample {
    pub key: TopicPartition,
    pub committed: Option<Offset>,
    /// `None` = the leader has not answered.
    pub end: Option<Offset>,
    /// The log start offset. Read it before the committed offset, because some applications delete records right after
    /// they have committed them.
    pub start: Option<Offset>,
    pub topic_id: Option<TopicId>,
    pub ownership: Ownership,
    pub is_compacted: bool,
}

impl PartitionSample {
    pub fn new(key: TopicPartition, committed: Option<Offset>, end: Option<Offset>) -> Self {
        PartitionSample {
            key,
            committed,
            end,
            start: None,
            topic_id: None,
            ownership: Ownership::Unknown,
            is_compacted: false,
        }
    }
}

#[derive(Debug, Default)]
pub struct GroupHistory {
    sampled: Mono,
    groups: BTreeMap<Arc<str>, GroupRecord>,
    /// They outlast a group's record, which ends when a sample lacks the group.
    skips: Skips,
}

#[derive(Debug, Default)]
struct GroupRecord {
    first_sampled: Mono,
    is_share_group: bool,
    members: u32,
    epoch: i32,
    last_with_members: Option<Mono>,
    last_commit_ms_ago: Option<u64>,
    /// With the number of members before each.
    rebalances: VecDeque<(Mono, u32)>,
    rebalancing_since: Option<Mono>,
    /// The latest is first.
    departures: VecDeque<(Mono, MemberDeparture)>,
    partitions: BTreeMap<TopicPartition, PartitionHistory>,
}

impl GroupHistory {
    /// Forgets the groups that are not among the samples. After a long pause, it begins again. Returns the new skips.
    pub fn record(&mut self, now: Mono, samples: Vec<GroupSample>) -> Vec<Skip> {
        let mut skips = Vec::new();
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
            group.record(now, sample, &mut skips);
            self.groups.insert(id, group);
        }
        skips.iter().for_each(|skip| self.skips.record(now, skip));
        self.skips.expire(now);
        skips
    }

    /// The partitions in which a group may have unread records. The next sample needs only their start offsets.
    pub fn unread_partitions(&self) -> BTreeSet<TopicPartition> {
        let all = self.groups.values().flat_map(|group| &group.partitions);
        let unread = all.filter(|(_, partition)| partition.has_unread_records());
        unread.map(|(key, _)| key.clone()).collect()
    }

    /// When the last recorded member has left the group. The next sample needs only later departures.
    pub fn last_departure(&self, group_id: &str) -> Option<Mono> {
        self.groups.get(group_id)?.departures.front().map(|(at, _)| *at)
    }

    /// As of the last sample.
    pub fn progress(&self) -> impl Iterator<Item = GroupProgress> {
        self.groups.iter().map(|(id, group)| GroupProgress {
            skips: self.skips.of_group(id, self.sampled),
            ..group.progress(id, self.sampled)
        })
    }
}

impl GroupRecord {
    fn record(&mut self, now: Mono, sample: GroupSample, skips: &mut Vec<Skip>) {
        self.rebalances.retain(|(at, _)| now.ms_since(*at) < WINDOW_MS);
        // The epoch of a share group also changes when its offsets are set, which a mirror does regularly.
        let is_unused = sample.is_share_group && self.members == 0 && sample.members == 0;
        if sample.epoch != self.epoch && !is_unused {
            self.rebalances.push_back((now, self.members));
        }
        self.rebalancing_since = self
            .rebalances
            .front()
            .map(|_| self.rebalancing_since.unwrap_or(now));
        let last_departure = self.departures.front().map(|(at, _)| *at);
        let abandoned = self.record_departures(sample.departures);
        let departure = self.departures.front().map(|(at, _)| *at);
        let has_departure = departure != last_departure;
        let membership = Membership {
            has_members: sample.members > 0,
            had_members: self.members > 0 || has_departure,
            is_simple: self.last_with_members.or(departure).is_none() && sample.members == 0,
            lacks_commits: sample.partitions.iter().all(|one| one.committed.is_none()),
        };
        // The time without consumers is not how long they usually take.
        let has_started = self.members == 0 && (sample.members > 0 || has_departure);
        (self.is_share_group, self.members, self.epoch) =
            (sample.is_share_group, sample.members, sample.epoch);
        self.last_commit_ms_ago = sample.last_commit_ms_ago;
        let mut earlier = std::mem::take(&mut self.partitions);
        for one in sample.partitions {
            let known = earlier
                .remove(&one.key)
                .filter(|known| known.is_continued_by(&one));
            let mut partition = known.unwrap_or_default();
            if has_started {
                partition.restart(now, self.last_with_members);
            }
            if let Some(records) = partition.record(now, &one, membership) {
                let (group, key) = (sample.id.clone(), one.key.clone());
                skips.push(Skip { group, key, records });
            }
            if let Some(cause) = abandoned.get(&one.key) {
                partition.end_run(now, *cause, membership);
            }
            self.partitions.insert(one.key, partition);
        }
        // A member can join and leave between two samples.
        self.last_with_members = match sample.members {
            0 => self.last_with_members.max(departure),
            _ => Some(now),
        };
    }

    /// Returns the partitions whose owners have left since the last sample.
    fn record_departures(&mut self, departures: Vec<DepartureSample>) -> BTreeMap<TopicPartition, Cause> {
        let last = self.departures.front().map(|(at, _)| *at);
        let mut abandoned = BTreeMap::new();
        for departure in departures.into_iter().filter(|one| Some(one.at) > last) {
            let cause = departure.member.cause();
            abandoned.extend(departure.partitions.into_iter().map(|key| (key, cause)));
            self.departures.push_front((departure.at, departure.member));
            self.departures.truncate(DEPARTURES_MAX);
        }
        abandoned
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
        let departures = self.departures.iter().map(|(at, member)| MemberDeparture {
            ms_ago: now.ms_since(*at),
            ..member.clone()
        });
        GroupProgress {
            group_id: id.to_owned(),
            is_share_group: self.is_share_group,
            members: self.members,
            observed_ms: now.ms_since(self.first_sampled),
            empty_ms: self
                .last_with_members
                .filter(|_| self.members == 0)
                .map(|at| now.ms_since(at)),
            last_commit_ms_ago: self.last_commit_ms_ago,
            rebalances: u32::try_from(self.rebalances.len()).unwrap_or(u32::MAX),
            member_change: self.members.abs_diff(members_before),
            partitions: partitions
                .map(|(key, partition)| partition.progress(key, now, interval_ms))
                .collect(),
            lacks_commits: !self.partitions.values().any(PartitionHistory::has_commit),
            rebalancing_ms: self.rebalancing_since.map_or(0, |since| now.ms_since(since)),
            departures: departures.collect(),
            skips: Vec::new(),
            sampled_ms_ago: 0,
            compaction_lags: (self.partitions.iter())
                .filter_map(|(key, partition)| partition.compaction.report(key, now))
                .collect(),
        }
    }
}
