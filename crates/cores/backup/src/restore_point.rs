//! A restore point: where the log of each partition begins and ends at one moment of the whole cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use strom_proto::convert::{topic_id_bytes, topic_id_partition};
use strom_proto::v1;
use strom_remote_log::{Format, FormatError};
use strom_types::{LeaderEpoch, MetadataOffset, MetadataPosition, Offset, TopicIdPartition, WallMs};
use uuid::Uuid;

use crate::earlier_intervals::EarlierIntervals;
use crate::incomplete_times::IncompleteTimes;
use crate::names::{FullLogUploadId, RestorePointId};

const RESTORE_POINT: Format = Format {
    name: "restore point",
    magic: *b"SRRP",
    bytes_max: 128 << 20,
};

/// One moment of the whole cluster. It has everything that was visible before, and nothing that was appended later.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RestorePoint {
    pub id: RestorePointId,
    /// The restore point that this one continues. `None` if there is none, and in releases before 0.5.
    pub previous: Option<RestorePointId>,
    /// Shows which run of the cluster has written it. `None` below feature level 10.
    pub position: Option<MetadataPosition>,
    /// The object with the metadata.
    pub metadata: MetadataOffset,
    /// `strom.backup.interval.ms`.
    pub interval: Duration,
    pub earlier_intervals: EarlierIntervals,
    pub partitions: BTreeMap<TopicIdPartition, PartitionEnd>,
    pub kept_increments: Vec<KeptIncrements>,
    pub incomplete_times: IncompleteTimes,
}

/// The log of a partition at a restore point.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionEnd {
    pub log_start: Offset,
    /// Exclusive.
    pub end: Offset,
    /// Leader epoch of the last record. [`LeaderEpoch::NONE`] if the log has none.
    pub last_epoch: LeaderEpoch,
    /// Records that are neither in segments nor in the copy are in increments of this restore point and later ones.
    /// `None` if there are no such records.
    pub first_increment: Option<MetadataOffset>,
    pub is_compacted: bool,
    /// The log of a compacted partition up to an earlier restore point. `None` if the increments have all records.
    pub copy: Option<FullLogUpload>,
    /// The partition had no leader, or its leader has postponed it. This is its end at the last restore point at which it
    /// was not outdated, so the log may lack records that were visible.
    pub is_outdated: bool,
    /// The time of that restore point. `None` if the partition is not outdated, and at feature level 8.
    pub outdated_since: Option<WallMs>,
    pub since_copy: SinceCopy,
    /// Whether a mirror has copied transactions into the log. `None` if no mirror copies the partition, and in restore
    /// points of releases before 0.5.
    pub has_copied_transactions: Option<bool>,
}

/// The increments that a compacted log needs besides its copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SinceCopy {
    /// An estimate.
    pub bytes: u64,
    /// The time of the first one. `None` if there are none, and in restore points of feature level 8.
    pub first_at: Option<WallMs>,
}

/// A copy of a compacted log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FullLogUpload {
    pub id: FullLogUploadId,
    /// Size of the records.
    pub bytes: u64,
    pub made_at: WallMs,
}

/// Increments that are kept as long as their restore points, because segments will never have all of their records: the
/// records were deleted before their upload, or an unclean leader election has replaced them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeptIncrements {
    /// The restore points that they were written for. Both are included.
    pub first: MetadataOffset,
    pub last: MetadataOffset,
    /// Only for writers of feature level 8, which give the increments up at this time.
    pub until: WallMs,
}

impl KeptIncrements {
    pub fn contains(&self, index: MetadataOffset) -> bool {
        (self.first..=self.last).contains(&index)
    }
}

impl RestorePoint {
    /// No valid object is larger. A million partitions take about 25 MB.
    pub const BYTES_MAX: u64 = RESTORE_POINT.bytes_max;

    /// The partitions whose last records may be missing.
    pub fn outdated(&self) -> impl Iterator<Item = TopicIdPartition> + '_ {
        let outdated = self.partitions.iter().filter(|(_, end)| end.is_outdated);
        outdated.map(|(key, _)| *key)
    }

    /// The first increments that these partitions need.
    pub(crate) fn first_increment(&self, counts: impl Fn(&PartitionEnd) -> bool) -> MetadataOffset {
        let ends = self.partitions.values().filter(|end| counts(end));
        ends.filter_map(|end| end.first_increment)
            .fold(self.id.index, Ord::min)
    }

    /// The content of the object.
    pub fn encode(&self) -> Vec<u8> {
        let mut topic_ids: Vec<Bytes> = Vec::new();
        let mut last = None;
        let partitions = self.partitions.iter().map(|(key, partition)| {
            if last.replace(key.topic_id) != Some(key.topic_id) {
                topic_ids.push(topic_id_bytes(key.topic_id));
            }
            partition.to_proto(topic_ids.len() - 1, key.partition)
        });
        let partitions = partitions.collect();
        let kept = self.kept_increments.iter().map(|kept| v1::KeptIncrements {
            first: kept.first.get(),
            last: kept.last.get(),
            until_ms: kept.until.0,
        });
        RESTORE_POINT.encode(&v1::RestorePoint {
            index: self.id.index.get(),
            time_ms: self.id.time.0,
            previous: self.previous.map(Into::into),
            position: self.position.map(Into::into),
            metadata_index: self.metadata.get(),
            previous_until_ms: self.id.previous_until.map_or(0, |time| time.0),
            interval_ms: i64::try_from(self.interval.as_millis()).unwrap_or(i64::MAX),
            topic_ids,
            partitions,
            incomplete_times: self.incomplete_times.0.clone(),
            earlier_intervals: self.earlier_intervals.0.clone(),
            kept_increments: kept.collect(),
        })
    }

    /// Reads a whole object of at most [`BYTES_MAX`](Self::BYTES_MAX).
    pub fn decode(bytes: &Bytes) -> Result<RestorePoint, FormatError> {
        let message: v1::RestorePoint = RESTORE_POINT.decode(bytes)?;
        let mut partitions = BTreeMap::new();
        for partition in &message.partitions {
            let topic = usize::try_from(partition.topic).ok();
            let topic = topic.and_then(|topic| message.topic_ids.get(topic));
            let key = topic.and_then(|topic| topic_id_partition(topic, partition.partition).ok());
            let end = PartitionEnd::from_proto(partition);
            let (Some(key), Some(end)) = (key, end) else {
                return Err(FormatError::Damaged("a partition is invalid"));
            };
            partitions.insert(key, end);
        }
        let kept = message.kept_increments.iter().map(|kept| KeptIncrements {
            first: MetadataOffset(kept.first),
            last: MetadataOffset(kept.last),
            until: WallMs(kept.until_ms),
        });
        let previous_until = message.previous_until_ms;
        Ok(RestorePoint {
            id: RestorePointId {
                index: MetadataOffset(message.index),
                time: WallMs(message.time_ms),
                previous_until: (previous_until > 0).then_some(WallMs(previous_until)),
            },
            previous: message.previous.map(Into::into),
            position: message.position.map(Into::into),
            metadata: MetadataOffset(message.metadata_index),
            interval: Duration::from_millis(u64::try_from(message.interval_ms).unwrap_or(0)),
            partitions,
            kept_increments: kept.collect(),
            incomplete_times: IncompleteTimes(message.incomplete_times.clone()),
            earlier_intervals: EarlierIntervals(message.earlier_intervals.clone()),
        })
    }
}

impl PartitionEnd {
    /// A log without records, whose next record has this offset.
    pub const fn empty(end: Offset) -> Self {
        PartitionEnd {
            log_start: end,
            end,
            last_epoch: LeaderEpoch::NONE,
            first_increment: None,
            is_compacted: false,
            copy: None,
            is_outdated: false,
            outdated_since: None,
            since_copy: SinceCopy {
                bytes: 0,
                first_at: None,
            },
            has_copied_transactions: None,
        }
    }

    /// When a leader's log ended here, if that is known. `id` is the restore point.
    pub(crate) fn led_at(&self, id: RestorePointId) -> Option<WallMs> {
        match self.is_outdated {
            true => self.outdated_since,
            false => Some(id.time),
        }
    }

    pub(crate) fn to_proto(&self, topic: usize, partition: i32) -> v1::RestorePointPartition {
        v1::RestorePointPartition {
            topic: u32::try_from(topic).unwrap_or(u32::MAX),
            partition,
            log_start: self.log_start,
            end: self.end,
            last_epoch: self.last_epoch.get(),
            first_increment: self.first_increment.map_or(0, MetadataOffset::get),
            compacted: self.is_compacted,
            copy: self.copy.map(FullLogUpload::to_proto),
            outdated: self.is_outdated,
            outdated_since_ms: self.outdated_since.map_or(0, |time| time.0),
            has_copied_transactions: self.has_copied_transactions,
            needs_old_increments: false,
            increment_bytes: self.since_copy.bytes,
            increments_since_ms: self.since_copy.first_at.map_or(0, |time| time.0),
        }
    }

    /// `None` if the fields contradict each other.
    pub(crate) fn from_proto(partition: &v1::RestorePointPartition) -> Option<Self> {
        let copy = partition.copy.as_ref().map(FullLogUpload::from_proto);
        let end = PartitionEnd {
            log_start: partition.log_start,
            end: partition.end,
            last_epoch: LeaderEpoch(partition.last_epoch),
            first_increment: (partition.first_increment > 0)
                .then_some(MetadataOffset(partition.first_increment)),
            is_compacted: partition.compacted,
            copy,
            has_copied_transactions: partition.has_copied_transactions,
            is_outdated: partition.outdated,
            outdated_since: (partition.outdated_since_ms > 0).then_some(WallMs(partition.outdated_since_ms)),
            since_copy: SinceCopy {
                bytes: partition.increment_bytes,
                first_at: (partition.increments_since_ms > 0)
                    .then_some(WallMs(partition.increments_since_ms)),
            },
        };
        let fits = copy.is_none_or(|copy| end.is_compacted && (0..=end.end).contains(&copy.id.end_offset));
        (end.log_start >= 0 && end.end >= end.log_start && fits).then_some(end)
    }
}

impl FullLogUpload {
    fn to_proto(self) -> v1::FullLogUpload {
        let (uuid_high, uuid_low) = self.id.uuid.as_u64_pair();
        v1::FullLogUpload {
            end_offset: self.id.end_offset,
            uuid_high,
            uuid_low,
            bytes: self.bytes,
            made_ms: self.made_at.0,
        }
    }

    fn from_proto(copy: &v1::FullLogUpload) -> Self {
        FullLogUpload {
            id: FullLogUploadId {
                end_offset: copy.end_offset,
                uuid: Uuid::from_u64_pair(copy.uuid_high, copy.uuid_low),
            },
            bytes: copy.bytes,
            made_at: WallMs(copy.made_ms),
        }
    }
}

#[cfg(test)]
mod tests {
    use strom_types::TopicId;

    use super::*;

    fn end() -> PartitionEnd {
        PartitionEnd {
            log_start: 3,
            end: 90,
            last_epoch: LeaderEpoch(4),
            first_increment: Some(MetadataOffset(11)),
            ..PartitionEnd::empty(0)
        }
    }

    fn point(partitions: Vec<(u128, i32, PartitionEnd)>) -> RestorePoint {
        let key = |topic, partition| TopicIdPartition::new(TopicId(Uuid::from_u128(topic)), partition);
        let partitions = partitions
            .into_iter()
            .map(|(topic, partition, end)| (key(topic, partition), end));
        RestorePoint {
            id: RestorePointId {
                index: MetadataOffset(17),
                time: WallMs(1_797_861_790_000),
                previous_until: Some(WallMs(1_797_861_780_000)),
            },
            previous: Some(RestorePointId {
                index: MetadataOffset(14),
                time: WallMs(1_797_861_770_000),
                previous_until: Some(WallMs(1_797_861_760_000)),
            }),
            position: Some(MetadataPosition {
                leadership: 3,
                index: MetadataOffset(17),
            }),
            metadata: MetadataOffset(12),
            interval: Duration::from_secs(10),
            partitions: partitions.collect(),
            incomplete_times: IncompleteTimes::default().followed_by(WallMs(5), false),
            earlier_intervals: EarlierIntervals::default().ended(MetadataOffset(4), Duration::from_secs(60)),
            kept_increments: vec![KeptIncrements {
                first: MetadataOffset(3),
                last: MetadataOffset(5),
                until: WallMs(9),
            }],
        }
    }

    fn read_back(point: &RestorePoint) -> Result<RestorePoint, FormatError> {
        RestorePoint::decode(&Bytes::from(point.encode()))
    }

    #[test]
    fn a_restore_point_reads_back() {
        let copy = FullLogUpload {
            id: FullLogUploadId {
                end_offset: 80,
                uuid: Uuid::from_u128(1 << 90 | 6),
            },
            bytes: 700,
            made_at: WallMs(1_797_861_000_000),
        };
        let compacted = PartitionEnd {
            is_compacted: true,
            has_copied_transactions: Some(false),
            copy: Some(copy),
            since_copy: SinceCopy {
                bytes: 90,
                first_at: Some(WallMs(8)),
            },
            ..end()
        };
        let empty = PartitionEnd {
            end: 3,
            last_epoch: LeaderEpoch::NONE,
            first_increment: None,
            is_outdated: true,
            outdated_since: Some(WallMs(7)),
            ..end()
        };
        let partitions = vec![(1, 0, end()), (1, 1, compacted), (2, 0, empty), (3, 5, end())];
        for point in [point(Vec::new()), point(partitions)] {
            assert_eq!(read_back(&point), Ok(point));
        }
    }

    #[test]
    fn contradictions_are_refused() {
        let copy = |end_offset| FullLogUpload {
            id: FullLogUploadId {
                end_offset,
                uuid: Uuid::nil(),
            },
            bytes: 0,
            made_at: WallMs(0),
        };
        let damaged = [
            PartitionEnd { end: 2, ..end() },
            PartitionEnd {
                log_start: -1,
                ..end()
            },
            PartitionEnd {
                copy: Some(copy(5)),
                ..end()
            },
            PartitionEnd {
                is_compacted: true,
                copy: Some(copy(91)),
                ..end()
            },
        ];
        for end in damaged {
            let read = read_back(&point(vec![(1, 0, end)]));
            assert_eq!(read, Err(FormatError::Damaged("a partition is invalid")));
        }
    }
}
