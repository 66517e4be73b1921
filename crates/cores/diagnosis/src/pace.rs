//! Whether a group keeps up, and in which partitions it does not.

use std::collections::BTreeSet;

use serde::Serialize;
use strom_proto::v1::PartitionProgress;
use strom_types::{Offset, TopicPartition};

use crate::facts::{GroupFacts, Owner};

/// No shorter time without a commit is a stall.
pub(crate) const STALL_MS_MIN: u64 = 15_000;
/// The same before a commit has shown how often the group commits.
const FIRST_STALL_MS: u64 = 120_000;
/// One record holds up the start offset of a share group during all its deliveries.
const SHARE_STALL_MS: u64 = 300_000;
/// This many consumers must have left a partition at the same offset. The first one may have made progress before.
const FAILED_RUNS_MIN: u32 = 2;
/// The same for a group without commits, which may store its offsets elsewhere.
const FAILED_FIRST_RUNS_MIN: u32 = 3;
/// Covers the time between two samples.
const SAMPLING_MS: u64 = 3_000;
/// A group is late if it commits records that have waited for this long.
const DELAY_MS_MIN: u64 = 10_000;
/// Consumers that restart are back sooner.
const EMPTY_MS_MIN: u64 = 10_000;
const OBSERVED_MS_MIN: u64 = 10_000;
/// Rates that differ by less are the same.
const RATE_TOLERANCE: f64 = 0.1;

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "snake_case", tag = "type")]
pub enum Pace {
    /// The group has not been observed for long enough.
    #[default]
    Unknown,
    KeepsUp,
    /// It has no committed offsets, so its progress cannot be known.
    NoCommits,
    /// It has no members, and commits nothing.
    Stopped,
    /// It commits nothing in some partitions.
    Stalled,
    FallsBehind {
        records_per_second: f64,
    },
    /// It is late, and reads as fast as records are written.
    Constant,
    CatchesUp {
        records_per_second: f64,
    },
}

pub(crate) fn key_of(partition: &PartitionProgress) -> TopicPartition {
    TopicPartition::new(&partition.topic, partition.partition)
}

pub(crate) fn lag_of(partition: &PartitionProgress) -> i64 {
    let offsets = partition.end.zip(partition.committed);
    offsets.map_or(0, |(end, committed)| end.saturating_sub(committed).max(0))
}

/// How long records have waited at the committed offset, also while the group had no members between two runs.
pub(crate) fn waited_ms(partition: &PartitionProgress) -> u64 {
    let of_runs = partition.ended_runs.map_or(0, |runs| runs.waited_ms);
    of_runs.max(partition.stalled_ms)
}

/// A stall does not end because its consumer leaves.
fn longest_stall_ms(partition: &PartitionProgress) -> u64 {
    earlier_stall_ms(partition).max(partition.stalled_ms)
}

fn earlier_stall_ms(partition: &PartitionProgress) -> u64 {
    partition.ended_runs.map_or(0, |runs| runs.stalled_ms)
}

pub(crate) fn runs_of(partition: &PartitionProgress) -> u32 {
    partition.ended_runs.map_or(0, |runs| runs.count)
}

/// Whether a consumer with `read_committed` can get no further. Its position can be before the marker of an earlier
/// transaction.
pub fn waits_at_stable_offset(position: Offset, stable: Offset, end: Option<Offset>) -> bool {
    end > Some(stable) && (stable.saturating_sub(1)..=stable).contains(&position)
}

/// The records that are written and read per second.
pub(crate) fn rates<'a>(partitions: impl IntoIterator<Item = &'a PartitionProgress>) -> (f64, f64) {
    let add = |(written, read), one: &PartitionProgress| (written + one.write_rate, read + one.read_rate);
    partitions.into_iter().fold((0.0, 0.0), add)
}

impl GroupFacts {
    pub fn pace(&self) -> Pace {
        match self.unassigned_partitions().is_empty() {
            true => self.reading_pace(),
            false => Pace::Stalled,
        }
    }

    /// Without the partitions that have no owner.
    pub(crate) fn reading_pace(&self) -> Pace {
        let late = self.late_partitions();
        let (written, read) = match (rates(late.iter().copied()), rates(self.partitions())) {
            // After a pause, a consumer catches up in one partition after the other.
            ((written, read), (all_written, all_read)) if read < written && all_read >= all_written => {
                (all_written, all_read)
            }
            (of_late, _) => of_late,
        };
        let records_per_second = (written - read).abs();
        let (stuck, limit_ms) = (self.stuck_partitions(), self.stall_limit_ms());
        if stuck
            .iter()
            .any(|one| self.is_in_crash_loop(one) || earlier_stall_ms(one) >= limit_ms)
        {
            Pace::Stalled
        } else if self.is_stopped() {
            Pace::Stopped
        } else if self.progress.lacks_commits {
            Pace::NoCommits
        } else if !stuck.is_empty() {
            Pace::Stalled
        } else if self.progress.observed_ms < OBSERVED_MS_MIN {
            Pace::Unknown
        } else if late.is_empty() {
            self.pace_without_delay()
        } else if records_per_second <= written * RATE_TOLERANCE {
            Pace::Constant
        } else if read < written {
            Pace::FallsBehind { records_per_second }
        } else {
            Pace::CatchesUp { records_per_second }
        }
    }

    /// Whether the diagnosis needs more than the group's progress: its members, and further offsets of its partitions.
    pub fn needs_details(&self) -> bool {
        let (limit_ms, is_new) = (self.stall_limit_ms(), self.usual_stall_ms().is_none());
        let may_be_late = |one: &PartitionProgress| {
            longest_stall_ms(one) >= limit_ms
                || one.delay_ms >= DELAY_MS_MIN
                || self.is_in_crash_loop(one)
                || lag_of(one) > 0 && (is_new || self.progress.is_share_group)
        };
        self.progress.partitions.iter().any(may_be_late)
    }

    /// A group that has waiting records and has not committed yet may or may not keep up.
    fn pace_without_delay(&self) -> Pace {
        match self.usual_stall_ms().is_none() && self.partitions().any(|partition| lag_of(partition) > 1) {
            true => Pace::Unknown,
            false => Pace::KeepsUp,
        }
    }

    pub(crate) fn owner(&self, partition: &PartitionProgress) -> Option<&Owner> {
        self.owners.as_ref()?.get(&key_of(partition))
    }

    /// Without those of topics that the members no longer read.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = &PartitionProgress> {
        self.progress
            .partitions
            .iter()
            .filter(|partition| match self.owners {
                Some(_) => self.owner(partition).is_some(),
                None => partition.committed.is_some() && partition.unassigned_ms.is_none(),
            })
    }

    pub(crate) fn unassigned_partitions(&self) -> Vec<&PartitionProgress> {
        let is_unassigned =
            |one: &&PartitionProgress| one.unassigned_ms >= Some(STALL_MS_MIN) && self.owner(one).is_none();
        self.progress.partitions.iter().filter(is_unassigned).collect()
    }

    /// Whether one consumer after the other has left the partition at the same offset.
    pub(crate) fn is_in_crash_loop(&self, partition: &PartitionProgress) -> bool {
        let runs_min = match self.progress.lacks_commits {
            true => FAILED_FIRST_RUNS_MIN,
            false => FAILED_RUNS_MIN,
        };
        runs_of(partition) >= runs_min
            && waited_ms(partition) >= STALL_MS_MIN
            && (lag_of(partition) != 1 || self.lacks_markers)
    }

    pub(crate) fn lag(&self) -> i64 {
        self.partitions().map(lag_of).fold(0, i64::saturating_add)
    }

    /// `None` if the group has not committed while it was observed.
    pub(crate) fn usual_stall_ms(&self) -> Option<u64> {
        self.partitions()
            .filter_map(|partition| partition.usual_stall_ms)
            .max()
    }

    /// How long records must wait without a commit to be unusual for this group.
    pub(crate) fn stall_limit_ms(&self) -> u64 {
        let usual = self
            .usual_stall_ms()
            .map(|usual| usual.max(self.default_commit_interval_ms));
        let limit = usual.map_or(FIRST_STALL_MS, |usual| {
            usual.saturating_mul(2).saturating_add(SAMPLING_MS)
        });
        limit.max(if self.progress.is_share_group {
            SHARE_STALL_MS
        } else {
            STALL_MS_MIN
        })
    }

    /// Consumers that use `assign()` commit without being members.
    fn is_stopped(&self) -> bool {
        match (self.progress.members, self.progress.empty_ms) {
            (1.., _) => false,
            (0, Some(empty_ms)) => empty_ms >= EMPTY_MS_MIN,
            (0, None) if self.usual_stall_ms().is_none() => self.lag() > 0,
            (0, None) => {
                let stalled = self.stalled_partitions().len();
                stalled > 0
                    && stalled
                        == self
                            .partitions()
                            .filter(|partition| lag_of(partition) > 1)
                            .count()
            }
        }
    }

    fn stalled_partitions(&self) -> Vec<&PartitionProgress> {
        let limit_ms = self.stall_limit_ms();
        // The marker at the end of a transaction stays as a lag of 1.
        let is_stalled = |one: &&PartitionProgress| longest_stall_ms(one) >= limit_ms && lag_of(one) != 1;
        self.partitions().filter(is_stalled).collect()
    }

    /// The partitions in a crash loop. Without one, the stalled partitions, except those whose consumer is busy with the
    /// backlog of another partition.
    pub(crate) fn stuck_partitions(&self) -> Vec<&PartitionProgress> {
        let all = self.progress.partitions.iter();
        let looping =
            Vec::from_iter(all.filter(|one| self.is_in_crash_loop(one) && one.unassigned_ms.is_none()));
        // The crashes also hold up the consumer's other partitions, but these advance now and then.
        if let Some(most) = looping.iter().map(|one| runs_of(one)).max() {
            return looping.into_iter().filter(|one| runs_of(one) == most).collect();
        }
        let limit_ms = self.stall_limit_ms();
        let backlogs = self
            .partitions()
            .filter(|one| one.delay_ms >= DELAY_MS_MIN && one.stalled_ms < limit_ms);
        let busy: BTreeSet<_> = backlogs.map(|partition| self.owner(partition)).collect();
        let mut stalled = self.stalled_partitions();
        stalled.retain(|partition| !busy.contains(&self.owner(partition)));
        stalled
    }

    pub(crate) fn late_partitions(&self) -> Vec<&PartitionProgress> {
        let limit_ms = self.stall_limit_ms();
        let is_late = |one: &&PartitionProgress| {
            lag_of(one) != 1 && (one.delay_ms >= DELAY_MS_MIN || one.stalled_ms >= limit_ms)
        };
        self.partitions().filter(is_late).collect()
    }
}
