//! Which objects of backups are no longer needed.

use std::time::Duration;

use strom_types::{MetadataOffset, WallMs};

use super::names::BackupObjectId;
use super::restore_point::RestorePoint;

/// Whether a restore point is too old. The newest one is always kept.
pub fn is_expired(time: WallMs, retention: Duration, now: WallMs) -> bool {
    let retention_ms = i64::try_from(retention.as_millis()).unwrap_or(i64::MAX);
    time.0.saturating_add(retention_ms) < now.0
}

/// The first objects that restore points need.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NeededObjects<'a> {
    metadata: MetadataOffset,
    compacted: MetadataOffset,
    increments: MetadataOffset,
    newest: &'a RestorePoint,
}

impl<'a> NeededObjects<'a> {
    /// `oldest` and `newest` are the first and the last restore point that are kept.
    pub fn of(oldest: &RestorePoint, newest: &'a RestorePoint) -> Self {
        NeededObjects {
            metadata: oldest.metadata,
            compacted: first_increment(oldest, true),
            // Segments have the others, also those of earlier restore points.
            increments: first_increment(newest, false),
            newest,
        }
    }

    /// Whether an object other than a restore point is needed.
    pub fn contain(&self, object: &BackupObjectId) -> bool {
        match object {
            BackupObjectId::RestorePoint(_) => true,
            BackupObjectId::Metadata(index) => *index >= self.metadata,
            BackupObjectId::Increments(id) if id.compacted => id.index >= self.compacted,
            BackupObjectId::Increments(id) => {
                let kept = &self.newest.kept_increments;
                id.index >= self.increments || kept.iter().any(|kept| kept.contains(id.index))
            }
        }
    }
}

fn first_increment(point: &RestorePoint, compacted: bool) -> MetadataOffset {
    let partitions = point.partitions.values();
    let first = partitions
        .filter(|end| end.is_compacted == compacted)
        .filter_map(|end| end.first_increment);
    first.min().unwrap_or(point.id.index).min(point.id.index)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use strom_types::{BrokerId, LeaderEpoch, TopicId, TopicIdPartition};
    use uuid::Uuid;

    use super::*;
    use crate::backup::names::{IncrementsId, RestorePointId};
    use crate::backup::restore_point::{KeptIncrements, PartitionEnd};

    /// The last partition is compacted.
    fn point(index: u64, metadata: u64, first: [u64; 3]) -> RestorePoint {
        let partition = |(number, first): (i32, u64)| {
            let end = PartitionEnd {
                log_start: 0,
                end: 9,
                last_epoch: LeaderEpoch(1),
                first_increment: (first > 0).then_some(MetadataOffset(first)),
                is_compacted: number == 2,
                copy: None,
                is_outdated: false,
            };
            (TopicIdPartition::new(TopicId::from_bytes([1; 16]), number), end)
        };
        RestorePoint {
            id: RestorePointId {
                index: MetadataOffset(index),
                time: WallMs(0),
                previous_until: None,
            },
            metadata: MetadataOffset(metadata),
            interval: Duration::from_secs(1),
            partitions: (0..).zip(first).map(partition).collect::<BTreeMap<_, _>>(),
            kept_increments: Vec::new(),
        }
    }

    #[test]
    fn increments_go_once_segments_or_later_copies_have_their_records() {
        let oldest = point(50, 40, [30, 0, 20]);
        let mut newest = point(90, 80, [0, 70, 85]);
        newest.kept_increments = vec![KeptIncrements {
            first: MetadataOffset(55),
            last: MetadataOffset(56),
            until: WallMs(9),
        }];
        let needed = NeededObjects::of(&oldest, &newest);
        let increments = |index, compacted| {
            needed.contain(&BackupObjectId::Increments(IncrementsId {
                index: MetadataOffset(index),
                broker: BrokerId(1),
                uuid: Uuid::nil(),
                compacted,
            }))
        };
        assert_eq!(
            [69, 70, 54, 55, 56, 57].map(|index| increments(index, false)),
            [false, true, false, true, true, false]
        );
        assert_eq!([19, 20].map(|index| increments(index, true)), [false, true]);
        let metadata = |index| needed.contain(&BackupObjectId::Metadata(MetadataOffset(index)));
        assert!(!metadata(39) && metadata(40));
    }

    #[test]
    fn restore_points_expire() {
        let retention = Duration::from_millis(100);
        let now = WallMs(1_000);
        assert!(is_expired(WallMs(899), retention, now));
        assert!(!is_expired(WallMs(900), retention, now));
        assert!(!is_expired(WallMs(i64::MAX), retention, now));
    }
}
