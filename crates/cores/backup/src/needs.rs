//! What restore points need of the objects that others delete: retired segments, and the objects of removed topics.

use std::collections::{BTreeMap, BTreeSet};

use strom_remote_log::NeededSegments;
use strom_types::{MetadataOffset, Offset, TopicId, TopicIdPartition};

use crate::names::RestorePointId;
use crate::restore_point::RestorePoint;

/// The backup of a cluster whose backups are disabled. It stays as it is, but needs nothing newer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FrozenBackup {
    /// The last restore point in the metadata when the backup was read.
    last_attempt: MetadataOffset,
    ends: BTreeMap<TopicIdPartition, Offset>,
    topics: BTreeSet<TopicId>,
}

impl FrozenBackup {
    /// `newest` is `None` if a listing shows no restore points. `removed` are the removed topics in its metadata.
    pub fn new(
        last_attempt: MetadataOffset,
        newest: Option<&RestorePoint>,
        removed: BTreeSet<TopicId>,
    ) -> Self {
        let partitions = newest.iter().flat_map(|point| &point.partitions);
        let ends: BTreeMap<_, _> = partitions.map(|(key, end)| (*key, end.end)).collect();
        FrozenBackup {
            last_attempt,
            topics: ends.keys().map(|key| key.topic_id).chain(removed).collect(),
            ends,
        }
    }
}

/// Whether a cluster has backups, by its metadata and configuration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BackupUse {
    /// `strom.backup.enable`.
    pub is_enabled: bool,
    /// The last restore point in the metadata, whether it was stored or not.
    pub last_attempt: Option<MetadataOffset>,
}

impl BackupUse {
    /// The last attempt, if backups are disabled and nothing has changed since `earlier`, one cleanup interval ago. By
    /// then, that restore point is stored or will never be.
    pub fn frozen_attempt(self, earlier: BackupUse) -> Option<MetadataOffset> {
        self.last_attempt.filter(|_| !self.is_enabled && self == earlier)
    }
}

/// What a broker knows about the needs of restore points. Without evidence, everything is needed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BackupNeeds {
    oldest: Option<RestorePointId>,
    /// Where the logs with segments begin in that restore point. `None` for an outdated one, which is of an unknown index.
    oldest_starts: BTreeMap<TopicIdPartition, Option<Offset>>,
    first_increment: Option<MetadataOffset>,
    expired_topics: BTreeSet<TopicId>,
    frozen: Option<FrozenBackup>,
    /// What the previous listing of the disabled backup showed.
    listed: Option<FrozenBackup>,
}

impl BackupNeeds {
    /// All restore points before this one are deleted.
    pub fn oldest(&self) -> Option<RestorePointId> {
        self.oldest
    }

    /// No restore point needs earlier increments, except for compacted partitions.
    pub fn first_increment(&self) -> MetadataOffset {
        self.first_increment.unwrap_or(MetadataOffset(0))
    }

    pub fn advance(&mut self, oldest: &RestorePoint) {
        if self.oldest < Some(oldest.id) {
            let segmented = oldest.partitions.iter().filter(|(_, end)| !end.is_compacted);
            let starts = segmented.map(|(key, end)| (*key, (!end.is_outdated).then_some(end.log_start)));
            self.oldest_starts = starts.collect();
            self.first_increment = Some(oldest.first_increment(|end| !end.is_compacted));
            self.oldest = Some(oldest.id);
        }
    }

    /// The removed topics in the metadata of the oldest restore point. Only the broker that cleans up knows them.
    pub fn expired_topics(&self) -> &BTreeSet<TopicId> {
        &self.expired_topics
    }

    pub fn set_expired_topics(&mut self, topics: BTreeSet<TopicId>) {
        self.expired_topics = topics;
    }

    /// Call this at most once per cleanup interval. It counts only after two listings in a row agree, because the store
    /// may look empty or lack its newest restore points for a moment.
    pub fn freeze(&mut self, backup: FrozenBackup) {
        if self.listed.as_ref() == Some(&backup) {
            self.frozen = Some(backup);
        } else {
            self.listed = Some(backup);
        }
    }

    fn frozen(&self, usage: BackupUse) -> Option<&FrozenBackup> {
        let frozen = self.frozen.as_ref();
        frozen.filter(|frozen| !usage.is_enabled && Some(frozen.last_attempt) == usage.last_attempt)
    }

    pub fn segments(&self, partition: TopicIdPartition, usage: BackupUse) -> NeededSegments {
        let end = match self.frozen(usage) {
            Some(frozen) => frozen.ends.get(&partition).copied().unwrap_or(0),
            None if usage.is_enabled || usage.last_attempt.is_some() => Offset::MAX,
            None => 0,
        };
        let index = self.oldest.map_or(MetadataOffset(0), |id| id.index);
        let (oldest, oldest_start) = match self.oldest_starts.get(&partition) {
            Some(Some(start)) => (index, *start),
            Some(None) => (MetadataOffset(0), 0),
            None => (index, Offset::MAX),
        };
        NeededSegments {
            oldest,
            oldest_start,
            end,
        }
    }

    /// Whether restore points may need the objects of a topic that the metadata shows as removed.
    pub fn include_removed(&self, topic: TopicId, usage: BackupUse) -> bool {
        let is_known = self
            .frozen(usage)
            .is_none_or(|frozen| frozen.topics.contains(&topic));
        usage.last_attempt.is_some() && is_known && !self.expired_topics.contains(&topic)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use strom_types::WallMs;

    use super::*;
    use crate::PartitionEnd;

    const TOPICS: [TopicId; 3] = [
        TopicId::from_bytes([1; 16]),
        TopicId::from_bytes([2; 16]),
        TopicId::from_bytes([3; 16]),
    ];

    /// Where the needed segments of the first topic end, and which topics are needed after their removal.
    fn needed(needs: &BackupNeeds, is_enabled: bool, last_attempt: Option<u64>) -> (Offset, [bool; 3]) {
        let last_attempt = last_attempt.map(MetadataOffset);
        let usage = BackupUse {
            is_enabled,
            last_attempt,
        };
        let segments = needs.segments(TopicIdPartition::new(TOPICS[0], 0), usage);
        (
            segments.end,
            TOPICS.map(|topic| needs.include_removed(topic, usage)),
        )
    }

    #[test]
    fn everything_is_needed_until_the_cleanup_finds_otherwise() {
        let mut needs = BackupNeeds::default();
        assert_eq!(needed(&needs, false, None), (0, [false; 3]));
        assert_eq!(needed(&needs, true, None), (Offset::MAX, [false; 3]));
        assert_eq!(needed(&needs, false, Some(9)), (Offset::MAX, [true; 3]));
        needs.set_expired_topics([TOPICS[1]].into());
        assert_eq!(needed(&needs, true, Some(9)), (Offset::MAX, [true, false, true]));
    }

    fn newest() -> RestorePoint {
        RestorePoint {
            position: None,
            id: RestorePointId {
                index: MetadataOffset(8),
                time: WallMs(1),
                previous_until: None,
            },
            metadata: MetadataOffset(7),
            interval: Duration::ZERO,
            partitions: [(TopicIdPartition::new(TOPICS[0], 0), PartitionEnd::empty(50))].into(),
            kept_increments: Vec::new(),
            incomplete_times: crate::IncompleteTimes::default(),
            earlier_intervals: crate::EarlierIntervals::default(),
            previous: None,
        }
    }

    #[test]
    fn a_disabled_backup_keeps_its_own_records_only() {
        let mut needs = BackupNeeds::default();
        for _ in 0..2 {
            needs.freeze(FrozenBackup::new(
                MetadataOffset(9),
                Some(&newest()),
                [TOPICS[1]].into(),
            ));
        }
        assert_eq!(needed(&needs, false, Some(9)), (50, [true, true, false]));
        assert_eq!(needed(&needs, true, Some(9)), (Offset::MAX, [true; 3]));
        assert_eq!(needed(&needs, false, Some(12)), (Offset::MAX, [true; 3]));
    }

    #[test]
    fn a_listing_of_a_disabled_backup_counts_once_the_next_one_agrees() {
        let mut needs = BackupNeeds::default();
        let mut list = |last_attempt: u64, newest: Option<RestorePoint>| {
            let backup = FrozenBackup::new(MetadataOffset(last_attempt), newest.as_ref(), BTreeSet::new());
            needs.freeze(backup);
            needed(&needs, false, Some(last_attempt))
        };
        let (everything, own) = ((Offset::MAX, [true; 3]), (50, [true, false, false]));
        assert_eq!(list(9, None), everything);
        let mut stale = newest();
        stale.partitions.values_mut().for_each(|end| end.end = 20);
        assert_eq!(list(9, Some(stale)), everything);
        assert_eq!(list(9, Some(newest())), everything);
        assert_eq!(list(9, Some(newest())), own);
        assert_eq!(list(9, None), own);
        assert_eq!(list(9, None), (0, [false; 3]));
        assert_eq!(list(12, None), everything, "backups were enabled in between");
    }

    #[test]
    fn a_backup_is_frozen_once_it_was_disabled_and_unchanged_for_an_interval() {
        let usage = |is_enabled, last_attempt: Option<u64>| BackupUse {
            is_enabled,
            last_attempt: last_attempt.map(MetadataOffset),
        };
        let (disabled, enabled) = (usage(false, Some(9)), usage(true, Some(9)));
        assert_eq!(disabled.frozen_attempt(disabled), Some(MetadataOffset(9)));
        assert_eq!(disabled.frozen_attempt(enabled), None);
        assert_eq!(disabled.frozen_attempt(usage(false, Some(8))), None);
        assert_eq!(enabled.frozen_attempt(disabled), None);
        assert_eq!(enabled.frozen_attempt(enabled), None);
        assert_eq!(usage(false, None).frozen_attempt(usage(false, None)), None);
    }
}
