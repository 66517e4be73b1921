//! Puts a restore point together from what the brokers report.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_proto::convert::{topic_id_bytes, topic_id_partition};
use strom_proto::v1;
use strom_types::{LeaderEpoch, MetadataOffset, TopicIdPartition, WallMs};
use thiserror::Error;

use super::names::RestorePointId;
use super::progress::PartitionPlan;
use super::restore_point::{KeptIncrements, PartitionEnd, RestorePoint};

/// A partition as its leader reports it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReportedPartition {
    pub end: PartitionEnd,
    pub needs_old_increments: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum CompositionError {
    #[error("the leader of partition {0} has not reported where its log ends")]
    Unreported(TopicIdPartition),
    #[error("the report of a broker is malformed")]
    Malformed,
}

/// A restore point without its partitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RestorePointHead {
    pub id: RestorePointId,
    pub metadata: MetadataOffset,
    pub interval: Duration,
    /// `strom.backup.retention.ms`.
    pub retention: Duration,
    /// The writer's time by which data expires. The time of `id` is the controller's, whose clock may have jumped.
    pub now: WallMs,
}

/// What a broker reports to the writer.
pub fn encode_report(partitions: &BTreeMap<TopicIdPartition, PartitionPlan>) -> v1::RestorePointPart {
    let mut part = v1::RestorePointPart::default();
    let mut last = None;
    for (key, plan) in partitions {
        if last.replace(key.topic_id) != Some(key.topic_id) {
            part.topic_ids.push(topic_id_bytes(key.topic_id));
        }
        part.partitions.push(v1::RestorePointPartition {
            needs_old_increments: plan.needs_old_increments,
            ..plan.end.to_proto(part.topic_ids.len() - 1, key.partition)
        });
    }
    part
}

pub fn decode_report(
    part: &v1::RestorePointPart,
) -> Result<BTreeMap<TopicIdPartition, ReportedPartition>, CompositionError> {
    let partition = |partition: &v1::RestorePointPartition| {
        let topic = part.topic_ids.get(usize::try_from(partition.topic).ok()?)?;
        let reported = ReportedPartition {
            end: PartitionEnd::from_proto(partition)?,
            needs_old_increments: partition.needs_old_increments,
        };
        Some((topic_id_partition(topic, partition.partition).ok()?, reported))
    };
    let partitions: Option<BTreeMap<_, _>> = part.partitions.iter().map(partition).collect();
    partitions.ok_or(CompositionError::Malformed)
}

impl RestorePoint {
    /// `existing` are the partitions in the metadata, and whether they have a leader. `previous` is the last restore point
    /// in the object store.
    pub fn compose(
        head: &RestorePointHead,
        existing: impl Iterator<Item = (TopicIdPartition, bool)>,
        mut reported: BTreeMap<TopicIdPartition, ReportedPartition>,
        previous: Option<&RestorePoint>,
    ) -> Result<RestorePoint, CompositionError> {
        let mut partitions = BTreeMap::new();
        let mut kept = KeptByLoss::new(head, previous);
        for (key, has_leader) in existing {
            let end = match reported.remove(&key) {
                Some(reported) => {
                    if reported.needs_old_increments {
                        kept.add(key);
                    }
                    reported.end
                }
                None if has_leader => return Err(CompositionError::Unreported(key)),
                None => last_known_end(key, previous),
            };
            partitions.insert(key, end);
        }
        for key in previous.iter().flat_map(|previous| previous.partitions.keys()) {
            // The rest of a deleted topic was never uploaded otherwise.
            if !partitions.contains_key(key) {
                kept.add(*key);
            }
        }
        Ok(RestorePoint {
            id: head.id,
            metadata: head.metadata,
            interval: head.interval,
            partitions,
            kept_increments: kept.finish(),
        })
    }
}

fn last_known_end(key: TopicIdPartition, previous: Option<&RestorePoint>) -> PartitionEnd {
    let known = previous.and_then(|previous| previous.partitions.get(&key));
    let empty = PartitionEnd {
        log_start: 0,
        end: 0,
        last_epoch: LeaderEpoch::NONE,
        first_increment: None,
        is_compacted: false,
        copy: None,
        is_outdated: true,
    };
    known.map_or(empty, |known| PartitionEnd {
        is_outdated: true,
        ..known.clone()
    })
}

/// The increments that are kept because segments will never have all of their records.
struct KeptByLoss<'a> {
    previous: Option<&'a RestorePoint>,
    /// The oldest one needed from now on.
    first: Option<MetadataOffset>,
    /// The earlier one of the two clocks.
    now: WallMs,
    /// How long to keep increments from now on, by the later one.
    until: WallMs,
}

impl<'a> KeptByLoss<'a> {
    fn new(head: &RestorePointHead, previous: Option<&'a RestorePoint>) -> Self {
        let retention_ms = i64::try_from(head.retention.as_millis()).unwrap_or(i64::MAX);
        KeptByLoss {
            previous,
            first: None,
            now: head.id.time.min(head.now),
            until: WallMs(head.id.time.max(head.now).0.saturating_add(retention_ms)),
        }
    }

    /// Keeps what the partition's last restore point needs.
    fn add(&mut self, key: TopicIdPartition) {
        let known = self.previous.and_then(|previous| previous.partitions.get(&key));
        // Increments of compacted partitions are kept anyway.
        let needed = known.filter(|known| !known.is_compacted);
        if let Some(first) = needed.and_then(|known| known.first_increment) {
            self.first = Some(self.first.map_or(first, |known| known.min(first)));
        }
    }

    fn finish(self) -> Vec<KeptIncrements> {
        let Some(previous) = self.previous else {
            return Vec::new();
        };
        let mut kept: Vec<KeptIncrements> = previous.kept_increments.clone();
        kept.retain(|kept| kept.until > self.now);
        if let Some(first) = self.first {
            let new = KeptIncrements {
                first,
                last: previous.id.index,
                until: self.until,
            };
            // The new one lasts longer than all others.
            kept.retain(|kept| kept.first < new.first || kept.last > new.last);
            kept.push(new);
        }
        kept
    }
}

#[cfg(test)]
mod tests {
    use strom_types::TopicId;

    use super::*;

    fn key(topic: u8) -> TopicIdPartition {
        TopicIdPartition::new(TopicId::from_bytes([topic; 16]), 0)
    }

    fn end(end: i64, first_increment: u64) -> PartitionEnd {
        PartitionEnd {
            log_start: 0,
            end,
            last_epoch: LeaderEpoch(1),
            first_increment: Some(MetadataOffset(first_increment)),
            is_compacted: false,
            copy: None,
            is_outdated: false,
        }
    }

    fn reported(
        topic: u8,
        end: PartitionEnd,
        needs_old_increments: bool,
    ) -> (TopicIdPartition, ReportedPartition) {
        let partition = ReportedPartition {
            end,
            needs_old_increments,
        };
        (key(topic), partition)
    }

    fn head(index: u64) -> RestorePointHead {
        let time = WallMs(i64::try_from(index).unwrap() * 1_000);
        RestorePointHead {
            id: RestorePointId {
                index: MetadataOffset(index),
                time,
                previous_until: None,
            },
            metadata: MetadataOffset(1),
            interval: Duration::from_secs(1),
            retention: Duration::from_secs(100),
            now: time,
        }
    }

    #[test]
    fn a_partition_without_a_leader_keeps_its_last_known_end() {
        let first = [reported(1, end(5, 10), false), reported(2, end(6, 10), false)];
        let existing = |leads: [bool; 2]| [key(1), key(2)].into_iter().zip(leads);
        let first = RestorePoint::compose(&head(10), existing([true; 2]), first.into(), None).unwrap();
        let second = || BTreeMap::from([reported(1, end(9, 10), false)]);
        let error = RestorePoint::compose(&head(20), existing([true; 2]), second(), Some(&first));
        assert_eq!(error, Err(CompositionError::Unreported(key(2))));
        let known =
            RestorePoint::compose(&head(20), existing([true, false]), second(), Some(&first)).unwrap();
        assert_eq!(known.partitions[&key(1)], end(9, 10));
        let outdated = PartitionEnd {
            is_outdated: true,
            ..end(6, 10)
        };
        assert_eq!(known.partitions[&key(2)], outdated);
        let unknown = RestorePoint::compose(&head(20), existing([true, false]), second(), None).unwrap();
        assert_eq!(unknown.partitions[&key(2)].end, 0);
    }

    #[test]
    fn increments_are_kept_for_deleted_topics_and_replaced_records() {
        let first = [reported(1, end(5, 10), false), reported(2, end(6, 7), false)];
        let existing = |topics: &[u8]| topics.iter().map(|topic| (key(*topic), true)).collect::<Vec<_>>();
        let first =
            RestorePoint::compose(&head(10), existing(&[1, 2]).into_iter(), first.into(), None).unwrap();
        assert_eq!(first.kept_increments, []);
        let second = BTreeMap::from([reported(1, end(9, 12), false)]);
        let second =
            RestorePoint::compose(&head(20), existing(&[1]).into_iter(), second, Some(&first)).unwrap();
        let deleted = KeptIncrements {
            first: MetadataOffset(7),
            last: MetadataOffset(10),
            until: WallMs(120_000),
        };
        assert_eq!(second.kept_increments, [deleted]);
        let third = BTreeMap::from([reported(1, end(9, 30), true)]);
        let third =
            RestorePoint::compose(&head(30), existing(&[1]).into_iter(), third, Some(&second)).unwrap();
        let replaced = KeptIncrements {
            first: MetadataOffset(12),
            last: MetadataOffset(20),
            until: WallMs(130_000),
        };
        assert_eq!(third.kept_increments, [deleted, replaced]);
        let later = BTreeMap::from([reported(1, end(9, 30), false)]);
        let later =
            RestorePoint::compose(&head(120), existing(&[1]).into_iter(), later, Some(&third)).unwrap();
        assert_eq!(later.kept_increments, [replaced]);
    }

    #[test]
    fn a_controller_whose_clock_jumps_does_not_give_up_increments() {
        let first = BTreeMap::from([reported(1, end(5, 10), false)]);
        let first = RestorePoint::compose(&head(10), [(key(1), true)].into_iter(), first, None).unwrap();
        let next = |index, time, previous: &RestorePoint| {
            let mut head = head(index);
            head.id.time = WallMs(time);
            RestorePoint::compose(&head, std::iter::empty(), BTreeMap::new(), Some(previous)).unwrap()
        };
        let behind = next(20, 0, &first);
        assert_eq!(behind.kept_increments[0].until, WallMs(120_000));
        assert_eq!(
            next(30, 9_000_000, &behind).kept_increments,
            behind.kept_increments
        );
    }
}
