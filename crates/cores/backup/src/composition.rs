//! Puts a restore point together from what the brokers report.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_types::{BrokerId, MetadataOffset, MetadataPosition, TopicIdPartition, WallMs};
use thiserror::Error;

use crate::earlier_intervals::EarlierIntervals;
use crate::names::RestorePointId;
use crate::report::PartReport;
use crate::restore_point::{KeptIncrements, PartitionEnd, RestorePoint};

/// Each restore point lists the kept increments. With more ranges, the oldest ones are joined.
const KEPT_RANGES_MAX: usize = 200;

#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum CompositionError {
    #[error("the leader of partition {0} has not reported where its log ends")]
    Unreported(TopicIdPartition),
    #[error(
        "it does not find the objects of broker {0}. Check that all brokers have the same strom.object.store.url, and \
         that they share the folder if it begins with file://"
    )]
    OtherStore(BrokerId),
}

/// A restore point without its partitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RestorePointHead {
    pub id: RestorePointId,
    pub position: Option<MetadataPosition>,
    pub metadata: MetadataOffset,
    pub interval: Duration,
    /// `strom.backup.retention.ms`.
    pub retention: Duration,
    /// See [`BackupNeeds::first_increment`](crate::BackupNeeds::first_increment).
    pub first_needed: MetadataOffset,
    /// A partition that its leader has not reported is outdated, like one without a leader. Otherwise, it is an error.
    pub allows_postponing: bool,
}

impl RestorePoint {
    /// `existing` are the partitions in the metadata, and whether they have a leader. `previous` is the last restore
    /// point, if the writer has found it in its object store. `is_left_out` is `strom.backup.disable`.
    pub fn compose(
        head: &RestorePointHead,
        existing: impl Iterator<Item = (TopicIdPartition, bool)>,
        is_left_out: impl Fn(TopicIdPartition) -> bool,
        parts: BTreeMap<BrokerId, PartReport>,
        previous: Option<&RestorePoint>,
    ) -> Result<RestorePoint, CompositionError> {
        let found = previous.map(|previous| previous.id.index);
        let mut reported = BTreeMap::new();
        for (broker, mut part) in parts {
            if part.previous.is_some() && part.previous != found {
                return Err(CompositionError::OtherStore(broker));
            }
            reported.append(&mut part.partitions);
        }
        let known = |key: &TopicIdPartition| previous?.partitions.get(key);
        let (mut partitions, mut lost) = (BTreeMap::new(), Vec::new());
        for (key, has_leader) in existing {
            let end = match reported.remove(&key) {
                Some(reported) => {
                    lost.extend(known(&key).filter(|_| reported.needs_old_increments));
                    reported.end
                }
                None if has_leader && !head.allows_postponing => {
                    return Err(CompositionError::Unreported(key));
                }
                None => {
                    // Until a leader reports it again, it needs these increments and no later ones.
                    lost.extend(known(&key).filter(|known| !known.is_outdated));
                    // Replicas of a topic that is left out drop their tombstones now, so its log cannot be continued.
                    let continued = known(&key).filter(|known| !(known.is_compacted && is_left_out(key)));
                    PartitionEnd {
                        is_outdated: true,
                        outdated_since: previous.and_then(|previous| continued?.led_at(previous.id)),
                        ..known(&key).cloned().unwrap_or(PartitionEnd::empty(0))
                    }
                }
            };
            partitions.insert(key, end);
        }
        // The last records of a deleted topic are in no segment.
        let all_known = previous.iter().flat_map(|previous| &previous.partitions);
        lost.extend(
            all_known
                .filter(|(key, _)| !partitions.contains_key(key))
                .map(|(_, end)| end),
        );
        Ok(RestorePoint {
            id: head.id,
            previous: previous.map(|previous| previous.id),
            position: head.position,
            metadata: head.metadata,
            interval: head.interval,
            earlier_intervals: previous
                .map(|previous| earlier_intervals(head, previous))
                .unwrap_or_default(),
            kept_increments: kept_increments(head, previous, &lost),
            incomplete_times: previous
                .map(|previous| previous.incomplete_times.clone())
                .unwrap_or_default(),
            partitions,
        })
    }
}

fn earlier_intervals(head: &RestorePointHead, previous: &RestorePoint) -> EarlierIntervals {
    let earlier = previous.earlier_intervals.clone();
    match previous.interval == head.interval {
        true => earlier,
        false => earlier.ended(previous.id.index, previous.interval),
    }
}

/// `lost` are the partitions of the previous restore point whose records segments will never have.
fn kept_increments(
    head: &RestorePointHead,
    previous: Option<&RestorePoint>,
    lost: &[&PartitionEnd],
) -> Vec<KeptIncrements> {
    let retention_ms = i64::try_from(head.retention.as_millis()).unwrap_or(i64::MAX);
    let until = WallMs(head.id.time.0.saturating_add(retention_ms));
    let Some(previous) = previous else {
        // If there were restore points before, it is unknown what they need.
        let all = KeptIncrements {
            first: MetadataOffset(0),
            last: MetadataOffset(head.id.index.get().saturating_sub(1)),
            until,
        };
        return head.id.previous_until.map(|_| all).into_iter().collect();
    };
    let mut kept = previous.kept_increments.clone();
    kept.retain(|kept| kept.last >= head.first_needed);
    // Increments of compacted partitions are kept anyway.
    let needed = lost.iter().filter(|end| !end.is_compacted);
    if let Some(mut first) = needed.filter_map(|end| end.first_increment).min() {
        while let Some(adjacent) = kept.pop_if(|kept| kept.last.get().saturating_add(1) >= first.get()) {
            first = first.min(adjacent.first);
        }
        let last = previous.id.index;
        kept.push(KeptIncrements { first, last, until });
    }
    if kept.len() > KEPT_RANGES_MAX {
        let oldest = kept.remove(0);
        if let Some(next) = kept.first_mut() {
            next.first = next.first.min(oldest.first);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use strom_types::TopicId;

    use super::*;
    use crate::ReportedPartition;

    fn key(topic: u8) -> TopicIdPartition {
        TopicIdPartition::new(TopicId::from_bytes([topic; 16]), 0)
    }

    fn end(first_increment: u64) -> PartitionEnd {
        PartitionEnd {
            log_start: 0,
            first_increment: Some(MetadataOffset(first_increment)),
            ..PartitionEnd::empty(9)
        }
    }

    fn head(index: u64) -> RestorePointHead {
        RestorePointHead {
            position: None,
            id: RestorePointId {
                index: MetadataOffset(index),
                time: WallMs(1_000),
                previous_until: None,
            },
            metadata: MetadataOffset(1),
            interval: Duration::from_secs(1),
            retention: Duration::from_secs(100),
            first_needed: MetadataOffset(0),
            allows_postponing: false,
        }
    }

    /// The only part. It has these topics, their first increments, and whether they need old ones.
    fn parts(previous: Option<&RestorePoint>, topics: &[(u8, u64, bool)]) -> BTreeMap<BrokerId, PartReport> {
        let partitions = topics.iter().map(|&(topic, first, needs_old_increments)| {
            let end = end(first);
            (
                key(topic),
                ReportedPartition {
                    end,
                    needs_old_increments,
                },
            )
        });
        let part = PartReport {
            index: MetadataOffset(0),
            previous: previous.map(|previous| previous.id.index),
            partitions: partitions.collect(),
            increments: Vec::new(),
        };
        [(BrokerId(1), part)].into()
    }

    fn compose(
        head: RestorePointHead,
        previous: Option<&RestorePoint>,
        topics: &[(u8, u64, bool)],
    ) -> RestorePoint {
        let existing = topics.iter().map(|(topic, ..)| (key(*topic), true));
        RestorePoint::compose(&head, existing, |_| false, parts(previous, topics), previous).unwrap()
    }

    fn kept(point: &RestorePoint) -> Vec<(u64, u64)> {
        let kept = point.kept_increments.iter();
        kept.map(|kept| (kept.first.get(), kept.last.get())).collect()
    }

    #[test]
    fn a_partition_without_a_leader_keeps_its_last_known_end() {
        let first = compose(head(10), None, &[(1, 10, false), (2, 7, false)]);
        let next = |leads: bool, previous| {
            let existing = [(key(1), true), (key(2), leads)].into_iter();
            RestorePoint::compose(
                &head(20),
                existing,
                |_| false,
                parts(previous, &[(1, 10, false)]),
                previous,
            )
        };
        assert_eq!(
            next(true, Some(&first)),
            Err(CompositionError::Unreported(key(2)))
        );
        let outdated = PartitionEnd {
            is_outdated: true,
            outdated_since: Some(first.id.time),
            ..end(7)
        };
        assert_eq!(next(false, Some(&first)).unwrap().partitions[&key(2)], outdated);
        assert_eq!(next(false, Some(&first)).unwrap().previous, Some(first.id));
        assert_eq!(kept(&next(false, Some(&first)).unwrap()), [(7, 10)]);
        assert_eq!(next(false, None).unwrap().partitions[&key(2)].end, 0);
    }

    #[test]
    fn a_restore_point_knows_the_intervals_of_earlier_ones() {
        let mut point = compose(head(10), None, &[]);
        for (index, seconds) in [(20, 1), (30, 60), (40, 5), (50, 5)] {
            let mut head = head(index);
            head.interval = Duration::from_secs(seconds);
            point = compose(head, Some(&point), &[]);
        }
        let seconds = |index| {
            point
                .earlier_intervals
                .at(MetadataOffset(index))
                .map(|at| at.as_secs())
        };
        assert_eq!([10, 20, 30, 40].map(seconds), [Some(1), Some(1), Some(60), None]);
    }

    #[test]
    fn a_postponed_partition_is_outdated_like_one_without_a_leader() {
        let first = compose(head(10), None, &[(1, 10, false)]);
        let mut head = head(20);
        head.allows_postponing = true;
        let next = |leads: bool| {
            let (existing, previous) = ([(key(1), leads), (key(2), leads)].into_iter(), Some(&first));
            RestorePoint::compose(&head, existing, |_| false, parts(previous, &[]), previous).unwrap()
        };
        assert_eq!(next(true), next(false));
        assert!(next(true).partitions.values().all(|end| end.is_outdated));
    }

    #[test]
    fn a_compacted_log_that_is_left_out_without_a_leader_cannot_be_continued() {
        let mut first = compose(head(10), None, &[(1, 10, false)]);
        first.partitions.get_mut(&key(1)).unwrap().is_compacted = true;
        let led_at = |is_left_out: bool| {
            let (existing, previous) = ([(key(1), false)].into_iter(), Some(&first));
            let next = RestorePoint::compose(
                &head(20),
                existing,
                |_| is_left_out,
                parts(previous, &[]),
                previous,
            );
            next.unwrap().partitions[&key(1)].led_at(head(20).id)
        };
        assert_eq!([false, true].map(led_at), [Some(first.id.time), None]);
    }

    #[test]
    fn a_part_cannot_continue_a_restore_point_that_the_writer_does_not_find() {
        let first = compose(head(10), None, &[(1, 10, false)]);
        let parts = parts(Some(&first), &[(1, 10, false)]);
        let composed = RestorePoint::compose(&head(20), [(key(1), true)].into_iter(), |_| false, parts, None);
        assert_eq!(composed, Err(CompositionError::OtherStore(BrokerId(1))));
    }

    #[test]
    fn increments_of_deleted_topics_and_lost_records_are_kept_as_long_as_their_restore_points() {
        let first = compose(head(10), None, &[(1, 10, true), (2, 7, true)]);
        assert_eq!(kept(&first), []);
        let second = compose(head(20), Some(&first), &[(1, 12, false)]);
        assert_eq!(kept(&second), [(7, 10)]);
        let third = compose(head(30), Some(&second), &[(1, 21, true)]);
        assert_eq!(kept(&third), [(7, 10), (12, 20)]);
        let later = |oldest| {
            let mut head = head(40);
            (head.id.time, head.first_needed) = (WallMs(i64::MAX), MetadataOffset(oldest));
            kept(&compose(head, Some(&third), &[(1, 40, true)]))
        };
        assert_eq!(later(10), [(7, 10), (12, 30)], "no clock gives them up");
        assert_eq!(later(11), [(12, 30)]);
    }

    #[test]
    fn all_increments_are_kept_if_the_last_restore_point_is_unreadable() {
        let mut head = head(20);
        head.id.previous_until = Some(WallMs(500));
        assert_eq!(kept(&compose(head, None, &[(1, 20, true)])), [(0, 19)]);
    }

    #[test]
    fn constant_deletions_do_not_let_restore_points_grow() {
        let mut point = compose(head(10), None, &[(1, 10, true)]);
        for index in (2..1_000).map(|number| number * 10) {
            point = compose(head(index), Some(&point), &[(1, index, true)]);
        }
        assert_eq!(point.kept_increments.len(), KEPT_RANGES_MAX);
        let is_kept = |index| {
            point
                .kept_increments
                .iter()
                .any(|kept| kept.contains(MetadataOffset(index)))
        };
        assert!((1..999).all(|number| is_kept(number * 10)));
    }
}
