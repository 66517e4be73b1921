//! Tests of the plans for one partition.

use strom_types::WallMs;
use uuid::Uuid;

use super::*;
use crate::FullLogUploadId;

const HISTORY: [EpochEntry; 1] = [(LeaderEpoch(1), 0)];

fn log(log_start: Offset, end: Offset) -> LogAtPoint<'static> {
    LogAtPoint {
        log_start,
        end,
        leader_epochs: &HISTORY,
    }
}

fn at(index: u64) -> MetadataOffset {
    MetadataOffset(index)
}

/// The offsets that are uploaded, and where the leader's compaction ends.
struct Segments(Range<Offset>, Offset);

impl LogDetails for Segments {
    type Error = ();

    fn leader_epochs(&self) -> Result<Vec<EpochEntry>, ()> {
        Err(())
    }

    fn bytes(&self, _: Range<Offset>) -> Result<u64, ()> {
        Err(())
    }

    fn last_stable_offset(&self) -> Offset {
        self.0.end
    }

    fn segments_reach(&self, from: Offset, _: MetadataOffset) -> Offset {
        if self.0.contains(&from) { self.0.end } else { from }
    }

    fn gaps_end(&self) -> Offset {
        0
    }

    fn compacted_end(&self) -> Offset {
        self.1
    }
}

fn segmented(
    previous: Option<&PartitionPlan>,
    index: u64,
    log: LogAtPoint<'_>,
    uploaded: Range<Offset>,
) -> PartitionPlan {
    let previous = previous.map(|plan| (at(index - 10), &plan.progress));
    plan_segmented(previous, at(index), &log, &Segments(uploaded, 0))
}

fn compacted(
    previous: Option<&PartitionPlan>,
    index: u64,
    log: LogAtPoint<'_>,
    copy: Option<FinishedCopy>,
) -> PartitionPlan {
    let id = RestorePointId {
        index: at(index),
        time: WallMs(i64::try_from(index).unwrap()),
        previous_until: None,
    };
    plan_compacted(previous.map(|plan| &plan.progress), id, &log, copy)
}

fn copy(end: Offset, index: u64, is_recent: bool) -> Option<FinishedCopy> {
    let upload = FullLogUpload {
        id: FullLogUploadId::new(end, at(index), Uuid::nil()),
        bytes: 7,
        made_at: WallMs(5),
    };
    Some(FinishedCopy {
        upload,
        at: at(index),
        is_recent,
    })
}

/// The records to upload, and the first restore point whose increments are needed.
fn uploads(plan: &PartitionPlan) -> (Range<Offset>, Option<u64>) {
    let first = plan.progress.stored.first_increment;
    (plan.increment.clone(), first.map(MetadataOffset::get))
}

#[test]
fn only_records_that_are_nowhere_else_are_uploaded() {
    let first = segmented(None, 10, log(0, 90), 0..70);
    assert_eq!(uploads(&first), (70..90, Some(10)));
    let second = segmented(Some(&first), 20, log(0, 95), 0..70);
    assert_eq!(uploads(&second), (90..95, Some(10)));
    let idle = segmented(Some(&second), 30, log(0, 95), 0..70);
    assert!(idle.increment.is_empty());
    assert_eq!(idle.progress, second.progress);
}

#[test]
fn increments_are_needed_until_segments_have_their_records() {
    let first = segmented(None, 10, log(0, 90), 0..70);
    let second = segmented(Some(&first), 20, log(0, 100), 0..70);
    let third = segmented(Some(&second), 30, log(0, 110), 0..92);
    assert_eq!(uploads(&third), (100..110, Some(11)), "the first one is uploaded");
    let fourth = segmented(Some(&third), 40, log(0, 110), 0..110);
    assert_eq!(uploads(&fourth), (110..110, None));
    assert!(!fourth.needs_old_increments);
}

#[test]
fn records_that_are_deleted_before_their_upload_need_their_increments() {
    let first = segmented(None, 10, log(0, 30), 0..0);
    let second = segmented(Some(&first), 20, log(20, 50), 0..0);
    assert!(second.needs_old_increments);
    let third = segmented(Some(&second), 30, log(40, 70), 0..0);
    assert!(third.needs_old_increments);
    let uploaded = segmented(Some(&third), 40, log(40, 90), 40..80);
    assert!(!uploaded.needs_old_increments);
    let expired = segmented(Some(&uploaded), 50, log(60, 90), 40..80);
    assert!(!expired.needs_old_increments, "a segment has them");
    let overtaken = segmented(Some(&expired), 60, log(95, 120), 95..110);
    assert!(overtaken.needs_old_increments);
    assert_eq!(uploads(&overtaken), (110..120, Some(60)));
}

#[test]
fn records_whose_deletion_had_begun_do_not_return_with_a_new_leader() {
    let first = segmented(None, 10, log(20, 50), 0..0);
    let second = segmented(Some(&first), 20, log(5, 60), 0..0);
    assert_eq!(second.progress.stored.log_start, 20, "no increment has 5 to 19");
    assert_eq!(uploads(&second), (50..60, Some(10)));
}

#[test]
fn a_topic_that_was_left_out_or_has_another_policy_begins_again() {
    let left_out = plan_left_out(at(20), 30);
    assert_eq!(
        uploads(&segmented(Some(&left_out), 30, log(0, 40), 0..0)),
        (0..40, Some(30))
    );
    assert_eq!(
        uploads(&compacted(Some(&left_out), 30, log(0, 40), None)),
        (0..40, Some(30))
    );
    let first = segmented(None, 10, log(0, 30), 0..0);
    let second = compacted(Some(&first), 20, log(0, 40), None);
    assert_eq!(uploads(&second), (0..40, Some(20)));
    assert!(second.needs_old_increments);
    assert_eq!(
        uploads(&segmented(Some(&second), 30, log(0, 40), 0..0)),
        (0..40, Some(30))
    );
}

#[test]
fn an_unclean_election_begins_again() {
    let first = segmented(None, 10, log(0, 90), 0..70);
    let history = [(LeaderEpoch(1), 0), (LeaderEpoch(3), 80)];
    let replaced = LogAtPoint {
        leader_epochs: &history,
        ..log(0, 95)
    };
    let second = segmented(Some(&first), 20, replaced, 0..70);
    assert_eq!(second.increment, 70..95);
    assert!(second.needs_old_increments);
    assert_eq!(second.progress.stored.last_epoch, LeaderEpoch(3));
    let shorter = segmented(Some(&first), 20, log(0, 60), 0..60);
    assert!(shorter.increment.is_empty() && shorter.needs_old_increments);
}

#[test]
fn a_copy_replaces_the_increments_up_to_its_end() {
    let first = compacted(None, 10, log(0, 50), None);
    let second = compacted(Some(&first), 20, log(0, 60), None);
    assert_eq!(uploads(&second), (50..60, Some(10)));
    assert_eq!(second.progress.stored.since_copy.first_at, Some(WallMs(10)));
    let third = compacted(Some(&second), 30, log(0, 70), copy(50, 10, false));
    assert_eq!(uploads(&third), (60..70, Some(11)));
    assert_eq!(
        third.progress.stored.copy,
        copy(50, 10, false).map(|copy| copy.upload)
    );
    let idle = compacted(Some(&third), 40, log(0, 70), copy(70, 30, false));
    assert_eq!(uploads(&idle), (70..70, None));
    assert_eq!(idle.progress.stored.since_copy, SinceCopy::default());
}

#[test]
fn a_copy_is_not_used_if_tombstones_after_it_may_be_gone() {
    let left_out = plan_left_out(at(20), 55);
    let behind = compacted(None, 5, log(0, 20), None);
    for previous in [None, Some(&left_out), Some(&behind)] {
        let old = compacted(previous, 30, log(0, 60), copy(50, 10, false));
        assert_eq!(old.progress.stored.copy, None);
        let recent = compacted(previous, 30, log(0, 60), copy(50, 10, true));
        assert_eq!(uploads(&recent), (50..60, Some(30)));
    }
}

#[test]
fn a_copy_that_retention_has_passed_is_not_used() {
    let first = compacted(None, 10, log(0, 60), copy(50, 5, true));
    for copy in [None, copy(50, 5, true)] {
        let second = compacted(Some(&first), 20, log(55, 70), copy);
        assert_eq!(
            (uploads(&second), second.progress.stored.copy),
            ((60..70, Some(10)), None)
        );
        let passed = compacted(Some(&first), 20, log(65, 70), copy);
        assert_eq!(
            (uploads(&passed), passed.progress.stored.copy),
            ((65..70, Some(20)), None)
        );
    }
}

#[test]
fn a_copy_that_retention_has_passed_still_ends_the_need_for_its_increments() {
    let first = compacted(None, 10, log(0, 50), None);
    let second = compacted(Some(&first), 20, log(0, 60), None);
    for log_start in [50, 55] {
        let third = compacted(Some(&second), 30, log(log_start, 70), copy(50, 10, false));
        assert_eq!(uploads(&third), (60..70, Some(11)));
        assert_eq!(third.progress.stored.copy, None);
        assert_eq!(third.progress.stored.since_copy.first_at, Some(WallMs(30)));
    }
}

#[test]
fn records_from_before_a_compaction_are_not_joined_with_later_ones() {
    let own = segmented(None, 10, log(0, 50), 0..20).progress;
    let of_former_leader = PartitionProgress::after(at(10), own.stored.clone());
    let increment = |previous, uploaded, compacted_end| {
        let details = Segments(uploaded, compacted_end);
        plan_segmented(Some((at(10), previous)), at(20), &log(0, 90), &details).increment
    };
    assert_eq!(increment(&own, 0..0, 60), 0..90);
    assert_eq!(increment(&own, 0..20, 50), 50..90);
    assert_eq!(increment(&of_former_leader, 0..0, 30), 0..90);
    assert_eq!(increment(&of_former_leader, 0..30, 30), 50..90);
}
