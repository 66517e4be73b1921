//! What the leader of a partition has to upload for a restore point, and what it remembers until the next one.

use std::ops::Range;
use std::time::Duration;

use strom_types::{LeaderEpoch, MetadataOffset, Offset, WallMs};

use super::restore_point::{FullLogUpload, PartitionEnd};
use crate::epochs::{EpochEntry, epoch_at};

/// The leader's log at a restore point.
#[derive(Clone, Copy, Debug)]
pub struct LogAtPoint<'a> {
    /// As clients see it.
    pub log_start: Offset,
    /// See `Replica::restore_point_end`.
    pub end: Offset,
    pub leader_epochs: &'a [(LeaderEpoch, Offset)],
    pub is_compacted: bool,
}

/// The records of the log that are in segments.
pub trait UploadedRecords {
    /// Records below it are uploaded, unless there is a gap.
    fn end(&self) -> Offset;
    fn has_all(&self, offsets: &Range<Offset>) -> bool;
}

/// A copy of a compacted log, and the restore point at which its end was determined.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FinishedCopy {
    pub copy: FullLogUpload,
    pub at: MetadataOffset,
}

/// What belongs into a restore point.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionPlan {
    /// The records to upload. Empty if none are missing.
    pub increment: Range<Offset>,
    pub end: PartitionEnd,
    /// See `RestorePointPartition.needs_old_increments`. Has no effect unless the last restore point has increments that
    /// are not kept anyway.
    pub needs_old_increments: bool,
    /// Once the restore point is stored.
    pub progress: PartitionProgress,
}

impl PartitionPlan {
    /// A partition whose owner does not want a backup. It is restored as an empty log.
    pub fn left_out(at: MetadataOffset, end: Offset) -> Self {
        let end = PartitionEnd {
            log_start: end,
            end,
            last_epoch: LeaderEpoch::NONE,
            first_increment: None,
            is_compacted: false,
            copy: None,
            is_outdated: false,
        };
        PartitionPlan {
            increment: end.end..end.end,
            // Segments are no longer uploaded.
            needs_old_increments: true,
            progress: PartitionProgress::after(at, end.clone()),
            end,
        }
    }
}

/// What the leader remembers of the last restore point that was stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionProgress {
    stored: PartitionEnd,
    /// Increments up to this restore point have no records from this offset on.
    mark: (MetadataOffset, Offset),
    /// Size of the increments since the last copy.
    increment_bytes: u64,
}

impl PartitionProgress {
    /// Continues after a restore point that another leader has taken part in.
    pub fn after(index: MetadataOffset, stored: PartitionEnd) -> Self {
        PartitionProgress {
            mark: (index, stored.end),
            stored,
            increment_bytes: 0,
        }
    }

    /// The partition in the last stored restore point.
    pub fn stored(&self) -> &PartitionEnd {
        &self.stored
    }

    /// Counts an uploaded increment.
    pub fn add_increment(&mut self, bytes: u64) {
        self.increment_bytes = self.increment_bytes.saturating_add(bytes);
    }

    /// Whether to copy the whole log of a compacted partition, so that fewer increments are needed. `since` is when this
    /// leader began, if there is no copy.
    pub fn wants_copy(&self, since: WallMs, now: WallMs, (bytes_min, interval): (u64, Duration)) -> bool {
        if !self.stored.is_compacted || self.stored.first_increment.is_none() {
            return false;
        }
        let copy = self.stored.copy;
        let age = now.0.saturating_sub(copy.map_or(since, |copy| copy.made_at).0);
        let is_old = u128::try_from(age).is_ok_and(|age| age > interval.as_millis());
        is_old || self.increment_bytes > copy.map_or(0, |copy| copy.bytes).max(bytes_min)
    }

    /// The part of the log that restore points already have. `None` if an unclean leader election has replaced it, or if
    /// the topic was left out.
    fn shared_end(&self, log: &LogAtPoint<'_>) -> Option<Offset> {
        let stored = &self.stored;
        // A new leader may have some more old records than its predecessor.
        let was_left_out = stored.log_start == stored.end && log.log_start < stored.log_start;
        let is_shared = !was_left_out
            && stored.is_compacted == log.is_compacted
            && has_record(log.leader_epochs, stored.end, stored.last_epoch, log.end);
        is_shared.then_some(stored.end.max(log.log_start))
    }
}

/// Whether records were deleted since the last restore point that segments will never have.
fn has_lost_records(previous: &PartitionEnd, log: &LogAtPoint<'_>, uploaded: &dyn UploadedRecords) -> bool {
    let deleted = previous.log_start..log.log_start.min(previous.end);
    !deleted.is_empty() && !uploaded.has_all(&deleted)
}

/// Whether the log has the record before `end`, which has this epoch.
fn has_record(history: &[EpochEntry], end: Offset, epoch: LeaderEpoch, log_end: Offset) -> bool {
    let known = epoch_at(history, end - 1);
    end <= log_end && (known == epoch || known == LeaderEpoch::NONE || epoch == LeaderEpoch::NONE)
}

/// Plans the part of a partition in the restore point `at`.
pub fn plan_partition(
    previous: Option<&PartitionProgress>,
    at: MetadataOffset,
    log: &LogAtPoint<'_>,
    uploaded: &dyn UploadedRecords,
) -> PartitionPlan {
    let base = previous.and_then(|previous| previous.shared_end(log));
    let is_replaced = previous.is_some_and(|previous| previous.stored.end > previous.stored.log_start);
    let (known_end, segments_end) = (base.unwrap_or(log.log_start), uploaded.end().min(log.end));
    let has_segments = segments_end > known_end && uploaded.has_all(&(known_end..segments_end));
    let from = if has_segments { segments_end } else { known_end };
    let older = previous.filter(|_| base.is_some());
    let older = older.map_or(OlderIncrements::default(), |previous| {
        OlderIncrements::of(previous, at, uploaded)
    });
    let has_increment = from < log.end;
    let end = PartitionEnd {
        log_start: log.log_start,
        end: log.end,
        last_epoch: last_epoch(log),
        first_increment: older.first.or(has_increment.then_some(at)),
        is_compacted: false,
        copy: None,
        is_outdated: false,
    };
    PartitionPlan {
        increment: from..log.end,
        needs_old_increments: older.have_gap
            || base.is_none() && is_replaced
            || previous.is_some_and(|previous| has_lost_records(&previous.stored, log, uploaded)),
        progress: PartitionProgress {
            stored: end.clone(),
            mark: older.mark.unwrap_or((at, log.end)),
            increment_bytes: 0,
        },
        end,
    }
}

/// The same for a compacted partition, which has no segments. Its increments begin after the last restore point, or after
/// a copy of the log.
pub fn plan_compacted(
    previous: Option<&PartitionProgress>,
    at: MetadataOffset,
    log: &LogAtPoint<'_>,
    finished: Option<FinishedCopy>,
) -> PartitionPlan {
    let shared = previous.and_then(|previous| Some((previous, previous.shared_end(log)?)));
    let known_copy = previous.and_then(|previous| previous.stored.copy);
    let is_new = |finished: &FinishedCopy| {
        finished.copy.id.end_offset <= log.end && Some(finished.copy.id) != known_copy.map(|copy| copy.id)
    };
    let finished = finished.filter(is_new);
    let copy_end = finished.map(|finished| finished.copy.id.end_offset);
    let from = shared.map(|(_, end)| end).or(copy_end).unwrap_or(log.log_start);
    let (copy, first) = match (finished, shared) {
        (Some(finished), _) => {
            let next = MetadataOffset(finished.at.get().saturating_add(1));
            let has_more = finished.copy.id.end_offset < log.end;
            (Some(finished.copy), has_more.then_some(next))
        }
        (None, Some((previous, _))) => (previous.stored.copy, previous.stored.first_increment),
        (None, None) => (None, None),
    };
    let end = PartitionEnd {
        log_start: log.log_start,
        end: log.end,
        last_epoch: last_epoch(log),
        first_increment: first.or((from < log.end).then_some(at)),
        is_compacted: true,
        copy,
        is_outdated: false,
    };
    let increment_bytes = match (finished, shared) {
        (None, Some((previous, _))) => previous.increment_bytes,
        _ => 0,
    };
    PartitionPlan {
        increment: from..log.end,
        // If it was not compacted before, segments are no longer uploaded.
        needs_old_increments: true,
        progress: PartitionProgress {
            stored: end.clone(),
            mark: (at, log.end),
            increment_bytes,
        },
        end,
    }
}

fn last_epoch(log: &LogAtPoint<'_>) -> LeaderEpoch {
    match log.end > log.log_start {
        true => epoch_at(log.leader_epochs, log.end - 1),
        false => LeaderEpoch::NONE,
    }
}

/// The increments of earlier restore points that this one also needs.
#[derive(Default)]
struct OlderIncrements {
    first: Option<MetadataOffset>,
    mark: Option<(MetadataOffset, Offset)>,
    /// Segments will never have some of their records.
    have_gap: bool,
}

impl OlderIncrements {
    fn of(previous: &PartitionProgress, at: MetadataOffset, uploaded: &dyn UploadedRecords) -> Self {
        let (stored, (index, marked_end)) = (&previous.stored, previous.mark);
        if stored.first_increment.is_none() {
            return OlderIncrements::default();
        }
        if uploaded.end() < marked_end {
            return OlderIncrements {
                first: stored.first_increment,
                mark: Some(previous.mark),
                have_gap: false,
            };
        }
        let next = MetadataOffset(index.get().saturating_add(1));
        let is_needed = uploaded.end() < stored.end && next < at;
        OlderIncrements {
            first: is_needed.then_some(next),
            mark: None,
            have_gap: !uploaded.has_all(&(stored.log_start..marked_end)),
        }
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::backup::names::FullLogUploadId;

    /// All records between these offsets are uploaded.
    impl UploadedRecords for Range<Offset> {
        fn end(&self) -> Offset {
            self.end
        }

        fn has_all(&self, offsets: &Range<Offset>) -> bool {
            self.start <= offsets.start && offsets.end <= self.end
        }
    }

    const COPY_BYTES_MIN: u64 = 16 << 20;
    const COPIES: (u64, Duration) = (COPY_BYTES_MIN, Duration::from_secs(24 * 3_600));
    const HISTORY: [EpochEntry; 1] = [(LeaderEpoch(1), 0)];

    fn log(log_start: Offset, end: Offset) -> LogAtPoint<'static> {
        LogAtPoint {
            log_start,
            end,
            leader_epochs: &HISTORY,
            is_compacted: false,
        }
    }

    fn at(index: u64) -> MetadataOffset {
        MetadataOffset(index)
    }

    #[test]
    fn only_records_that_are_nowhere_else_are_uploaded() {
        let first = plan_partition(None, at(10), &log(0, 90), &(0..70));
        assert_eq!(first.increment, 70..90);
        assert_eq!(first.end.first_increment, Some(at(10)));
        let second = plan_partition(Some(&first.progress), at(20), &log(0, 95), &(0..70));
        assert_eq!(second.increment, 90..95);
        assert_eq!(second.end.first_increment, Some(at(10)));
        let idle = plan_partition(Some(&second.progress), at(30), &log(0, 95), &(0..70));
        assert!(idle.increment.is_empty());
        assert_eq!(idle.end, second.end);
    }

    #[test]
    fn increments_are_needed_until_segments_have_their_records() {
        let first = plan_partition(None, at(10), &log(0, 90), &(0..70));
        let second = plan_partition(Some(&first.progress), at(20), &log(0, 100), &(0..70));
        let third = plan_partition(Some(&second.progress), at(30), &log(0, 110), &(0..92));
        assert_eq!(third.increment, 100..110);
        assert_eq!(
            third.end.first_increment,
            Some(at(11)),
            "the first one is uploaded"
        );
        let fourth = plan_partition(Some(&third.progress), at(40), &log(0, 110), &(0..110));
        assert_eq!((fourth.increment, fourth.end.first_increment), (110..110, None));
        assert!(!fourth.needs_old_increments);
    }

    #[test]
    fn records_that_were_never_uploaded_need_their_increments() {
        let first = plan_partition(None, at(10), &log(0, 90), &(0..70));
        // Retention was faster than the upload.
        let second = plan_partition(Some(&first.progress), at(20), &log(95, 120), &(95..110));
        assert!(second.needs_old_increments);
        assert_eq!(second.increment, 110..120);
        assert_eq!(second.end.first_increment, Some(at(20)));
    }

    #[test]
    fn records_that_are_deleted_before_their_upload_need_their_increments() {
        let first = plan_partition(None, at(10), &log(0, 30), &(0..0));
        assert!(!first.needs_old_increments);
        let second = plan_partition(Some(&first.progress), at(20), &log(20, 50), &(0..0));
        assert!(second.needs_old_increments);
        let third = plan_partition(Some(&second.progress), at(30), &log(40, 70), &(0..0));
        assert!(third.needs_old_increments);
        let uploaded = plan_partition(Some(&third.progress), at(40), &log(40, 90), &(40..80));
        assert!(!uploaded.needs_old_increments);
        let expired = plan_partition(Some(&uploaded.progress), at(50), &log(60, 90), &(40..80));
        assert!(!expired.needs_old_increments, "a segment has them");
    }

    #[test]
    fn a_topic_that_was_left_out_begins_again() {
        let first = plan_partition(None, at(10), &log(0, 30), &(0..0));
        let left_out = PartitionPlan::left_out(at(20), 30);
        assert!(left_out.needs_old_increments);
        let next = plan_partition(Some(&left_out.progress), at(30), &log(0, 40), &(0..0));
        assert_eq!((next.increment, next.end.first_increment), (0..40, Some(at(30))));
        let compacted = LogAtPoint {
            is_compacted: true,
            ..log(0, 40)
        };
        let compacted = plan_compacted(Some(&first.progress), at(20), &compacted, None);
        assert_eq!(compacted.increment, 0..40);
        assert!(compacted.needs_old_increments);
    }

    #[test]
    fn an_unclean_election_begins_again() {
        let first = plan_partition(None, at(10), &log(0, 90), &(0..70));
        let history = [(LeaderEpoch(1), 0), (LeaderEpoch(3), 80)];
        let replaced = LogAtPoint {
            leader_epochs: &history,
            ..log(0, 95)
        };
        let second = plan_partition(Some(&first.progress), at(20), &replaced, &(0..70));
        assert_eq!(second.increment, 70..95);
        assert!(second.needs_old_increments);
        assert_eq!(second.end.last_epoch, LeaderEpoch(3));
        let shorter = plan_partition(Some(&first.progress), at(20), &log(0, 60), &(0..60));
        assert!(shorter.increment.is_empty() && shorter.needs_old_increments);
    }

    #[test]
    fn a_compacted_log_has_a_copy_and_increments() {
        let compacted = |end| LogAtPoint {
            is_compacted: true,
            ..log(0, end)
        };
        let first = plan_compacted(None, at(10), &compacted(50), None);
        assert_eq!(first.increment, 0..50, "a small log needs no copy");
        let mut progress = first.progress;
        assert!(!progress.wants_copy(WallMs(0), WallMs(1), COPIES));
        progress.add_increment(COPY_BYTES_MIN + 1);
        assert!(progress.wants_copy(WallMs(0), WallMs(1), COPIES));
        let finished = FinishedCopy {
            copy: FullLogUpload {
                id: FullLogUploadId {
                    end_offset: 50,
                    uuid: Uuid::nil(),
                },
                bytes: 7,
                made_at: WallMs(5),
            },
            at: at(10),
        };
        let second = plan_compacted(Some(&progress), at(20), &compacted(60), Some(finished));
        assert_eq!(second.increment, 50..60);
        assert_eq!(second.end.copy, Some(finished.copy));
        assert_eq!(second.end.first_increment, Some(at(11)));
        assert!(!second.progress.wants_copy(WallMs(0), WallMs(6), COPIES));
        let day_later = WallMs(6 + 24 * 3_600_000);
        assert!(second.progress.wants_copy(WallMs(0), day_later, COPIES));
        // A large log begins with a copy.
        let large = plan_compacted(None, at(20), &compacted(60), Some(finished));
        assert_eq!(
            (large.increment, large.end.first_increment),
            (50..60, Some(at(11)))
        );
    }
}
