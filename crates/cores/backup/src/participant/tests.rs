//! Tests of one broker over many restore points.

use std::ops::Range;

use strom_types::{LeaderEpoch, MetadataOffset, Offset, TopicId};
use uuid::Uuid;

use super::*;
use crate::{Backlog, LogDetails, TombstoneTimes};

/// Each record has one byte.
const LIMITS: BackupLimits = BackupLimits {
    increments_bytes_max: 1_000,
    copy_bytes_min: 100,
    copy_interval: Duration::from_secs(1_000),
    tombstones: TombstoneTimes {
        continued_for: Duration::from_secs(1_000),
        clock_difference_max: Duration::ZERO,
    },
};

#[derive(Clone, Copy)]
struct Log {
    kind: LogKind,
    start: Offset,
    end: Offset,
    uploaded: Offset,
    has_copied_transactions: Option<bool>,
}

impl LogDetails for Log {
    type Error = ();

    fn leader_epochs(&self) -> Result<Vec<(LeaderEpoch, Offset)>, ()> {
        Ok(vec![(LeaderEpoch(1), 0)])
    }

    fn bytes(&self, offsets: Range<Offset>) -> Result<u64, ()> {
        Ok(offsets.end.abs_diff(offsets.start))
    }

    fn last_stable_offset(&self) -> Offset {
        self.end
    }

    fn segments_reach(&self, from: Offset, _: MetadataOffset) -> Offset {
        from.max(self.uploaded)
    }

    fn gaps_end(&self) -> Offset {
        0
    }

    fn compacted_end(&self) -> Offset {
        0
    }

    fn has_copied_transactions(&self) -> Result<Option<bool>, ()> {
        Ok(self.has_copied_transactions)
    }
}

fn key(partition: usize) -> TopicIdPartition {
    TopicIdPartition::new(TopicId::from_bytes([1; 16]), i32::try_from(partition).unwrap())
}

/// A broker that takes a restore point each second.
struct Bench {
    participant: Participant,
    logs: Vec<Log>,
    index: u64,
    stored: Option<RestorePointId>,
    /// The first partition in the last stored restore point.
    end: PartitionEnd,
    running: Vec<CopyJob>,
}

impl Bench {
    fn new(kind: LogKind, ends: &[Offset]) -> Self {
        Bench {
            participant: Participant::new(LIMITS),
            logs: ends
                .iter()
                .map(|&end| Log {
                    kind,
                    start: 0,
                    end,
                    uploaded: 0,
                    has_copied_transactions: None,
                })
                .collect(),
            index: 0,
            stored: None,
            end: PartitionEnd::empty(0),
            running: Vec::new(),
        }
    }

    fn hold(&mut self) {
        self.participant.begin_hold(self.stored);
        self.running.extend(self.participant.due_copies());
    }

    /// Without postponed partitions.
    fn plan(&mut self, previous: PreviousPoint) -> Result<PlannedPart, Backlog> {
        match self.plan_with_backlog(previous) {
            (part, Backlog { bytes: 0, .. }) => Ok(part),
            (_, backlog) => Err(backlog),
        }
    }

    fn plan_with_backlog(&mut self, previous: PreviousPoint) -> (PlannedPart, Backlog) {
        self.index += 1;
        let id = RestorePointId {
            index: MetadataOffset(self.index),
            time: WallMs(i64::try_from(self.index).unwrap() * 1_000),
            previous_until: None,
        };
        let mut planner = self.participant.planner(id, previous);
        for (number, log) in self.logs.iter().enumerate() {
            let held = HeldLog {
                leader_epoch: LeaderEpoch(1),
                kind: log.kind,
                log_start: log.start,
                end: log.end,
            };
            planner.add(key(number), held, log).unwrap();
        }
        let (part, backlog) = planner.finish();
        let copies = backlog.copies.iter();
        self.running
            .extend(copies.filter(|job| self.participant.begin_copy(**job)));
        (part, backlog)
    }

    /// Returns the uploaded records.
    fn store(&mut self, part: PlannedPart) -> Vec<Range<Offset>> {
        let objects = part.objects(1).into_iter();
        let uploaded = objects
            .flat_map(|object| object.increments)
            .map(|one| one.offsets);
        self.end = part.report(Vec::new()).partitions[&key(0)].end.clone();
        self.stored = Some(part.id());
        self.participant.uploaded(part);
        uploaded.collect()
    }

    fn take(&mut self) -> Result<Vec<Range<Offset>>, Backlog> {
        self.hold();
        self.plan(PreviousPoint::Remembered).map(|part| self.store(part))
    }

    fn take_postponing(&mut self) -> Vec<Range<Offset>> {
        self.hold();
        let (part, _) = self.plan_with_backlog(PreviousPoint::Remembered);
        self.store(part)
    }

    /// Returns their number. The log has ten keys.
    fn finish_copies(&mut self) -> usize {
        for job in &self.running {
            let upload = FullLogUpload {
                id: job.upload_id(Uuid::nil()),
                bytes: 10,
                made_at: job.at.time,
            };
            self.participant.end_copy(job, Some(upload));
        }
        std::mem::take(&mut self.running).len()
    }

    fn copy_end(&self) -> Option<Offset> {
        self.end.copy.map(|copy| copy.id.end_offset)
    }
}

#[test]
fn a_compacted_log_is_copied_once_for_each_time_that_it_is_outgrown() {
    let mut bench = Bench::new(LogKind::Compacted, &[0]);
    let mut copies = 0;
    for _ in 0..100 {
        bench.logs[0].end += 10;
        bench.take().unwrap();
        copies += bench.finish_copies();
    }
    assert_eq!((copies, bench.copy_end()), (8, Some(950)));
}

#[test]
fn a_copy_counts_only_for_restore_points_that_begin_after_it() {
    let mut bench = Bench::new(LogKind::Compacted, &[150]);
    bench.take().unwrap();
    bench.hold();
    assert_eq!(bench.finish_copies(), 1);
    let part = bench.plan(PreviousPoint::Remembered).unwrap();
    bench.store(part);
    assert_eq!(
        bench.copy_end(),
        None,
        "compaction may have used records after this restore point"
    );
    bench.take().unwrap();
    assert_eq!((bench.copy_end(), bench.running.len()), (Some(150), 0));
}

#[test]
fn a_copy_from_before_a_pause_of_backups_is_not_used() {
    let mut bench = Bench::new(LogKind::Compacted, &[150]);
    bench.take().unwrap();
    bench.logs[0].kind = LogKind::LeftOut;
    bench.take().unwrap();
    assert_eq!(bench.finish_copies(), 1);
    (bench.logs[0].kind, bench.logs[0].end) = (LogKind::Compacted, 160);
    assert_eq!(bench.take().unwrap().first(), Some(&(0..160)));
    assert_eq!(bench.copy_end(), None);
}

#[test]
fn a_log_that_is_left_out_needs_restore_points_only_while_it_keeps_tombstones() {
    let mut bench = Bench::new(LogKind::LeftOut, &[10]);
    bench.take().unwrap();
    bench.hold();
    let log = HeldLog {
        leader_epoch: LeaderEpoch(1),
        kind: LogKind::LeftOut,
        log_start: 0,
        end: 20,
    };
    let has_changed = |retention: Duration| bench.participant.has_changed(key(0), &log, || retention);
    assert!(has_changed(Duration::from_secs(1)));
    assert!(!has_changed(Duration::ZERO));
}

#[test]
fn a_copy_that_retention_has_passed_neither_causes_nor_prevents_the_next_one() {
    let mut bench = Bench::new(LogKind::Compacted, &[150]);
    bench.take().unwrap();
    bench.logs[0].end = 170;
    bench.take().unwrap();
    assert_eq!(bench.finish_copies(), 1);
    bench.logs[0].start = 160;
    for _ in 0..3 {
        bench.take().unwrap();
        assert_eq!(bench.finish_copies(), 0, "only 20 bytes follow the copy");
    }
    assert_eq!(bench.copy_end(), None);
    assert_eq!(bench.end.first_increment, Some(MetadataOffset(2)));
    bench.logs[0].end = 280;
    for _ in 0..3 {
        bench.take().unwrap();
        bench.finish_copies();
    }
    assert_eq!(bench.copy_end(), Some(280));
}

#[test]
fn a_large_compacted_log_begins_with_a_copy() {
    let mut bench = Bench::new(LogKind::Compacted, &[500]);
    for _ in 0..3 {
        assert_eq!(bench.take().unwrap_err().copies.len(), 1);
    }
    assert_eq!(bench.finish_copies(), 1);
    bench.logs[0].end = 5_000;
    assert_eq!(
        bench.take().unwrap().first(),
        Some(&(500..5_000)),
        "another copy would not catch up"
    );
}

#[test]
fn a_broker_that_is_behind_uploads_its_largest_segments_first() {
    let mut bench = Bench::new(LogKind::Segmented, &[100, 700, 20, 300]);
    let backlog = bench.take().unwrap_err();
    assert_eq!((backlog.bytes, backlog.segments), (1_000, vec![key(1), key(3)]));
    (bench.logs[1].uploaded, bench.logs[3].uploaded) = (700, 290);
    assert_eq!(bench.take().unwrap(), [0..100, 0..20, 290..300]);
}

#[test]
fn after_a_failure_the_last_restore_point_must_be_in_the_own_object_store() {
    let mut bench = Bench::new(LogKind::Segmented, &[50]);
    bench.take().unwrap();
    bench.hold();
    assert!(!bench.participant.needs_previous(std::iter::empty()));
    let refused = bench.plan(PreviousPoint::Remembered).unwrap();
    assert_eq!(refused.report(Vec::new()).previous, Some(MetadataOffset(1)));
    assert_eq!(refused.objects(1), []);
    bench.participant.uploaded(refused);
    bench.hold();
    assert!(bench.participant.needs_previous(std::iter::empty()));
    bench.logs[0].uploaded = 50;
    let again = bench.plan(PreviousPoint::Missing).unwrap();
    assert_eq!(again.report(Vec::new()).previous, None);
    assert_eq!(
        again.objects(1).len(),
        1,
        "an empty object shows which store has the segments"
    );
}

#[test]
fn large_increments_are_divided_among_objects() {
    let mut bench = Bench::new(LogKind::Segmented, &[100 << 20; 8]);
    bench.participant = Participant::new(BackupLimits {
        increments_bytes_max: u64::MAX,
        ..LIMITS
    });
    let objects = bench.plan(PreviousPoint::Missing).unwrap().objects(4);
    let sizes: Vec<usize> = objects.iter().map(|object| object.increments.len()).collect();
    assert_eq!(sizes, [2; 4]);
}

#[test]
fn other_partitions_get_restore_points_while_a_large_log_is_copied() {
    let mut bench = Bench::new(LogKind::Compacted, &[0, 500]);
    for end in 1..5 {
        (bench.logs[0].end, bench.logs[1].end) = (end, 500 + end);
        assert_eq!(bench.take_postponing(), std::slice::from_ref(&(end - 1..end)));
    }
    assert_eq!(bench.finish_copies(), 1, "restore points do not end the copy");
    bench.logs[1].end = 5_000;
    assert_eq!(bench.take_postponing(), std::slice::from_ref(&(501..5_000)));
}

#[test]
fn a_copy_is_given_up_if_its_partition_returns_without_it() {
    let mut bench = Bench::new(LogKind::Compacted, &[0, 500]);
    bench.take_postponing();
    (bench.logs[1].start, bench.logs[1].end) = (450, 510);
    assert_eq!(bench.take_postponing().first(), Some(&(450..510)));
    bench.hold();
    assert!(
        !bench.participant.awaits_copy(&bench.running[0]),
        "no increment begins at its end"
    );
}

#[test]
fn records_may_be_deleted_once_their_restore_point_is_stored() {
    let end = |bench: &Bench, epoch| bench.participant.backed_up_end(key(0), LeaderEpoch(epoch));
    let mut bench = Bench::new(LogKind::Segmented, &[5]);
    bench.take().unwrap();
    assert_eq!(end(&bench, 1), 0, "the writer may still fail");
    bench.logs[0].end = 9;
    bench.take().unwrap();
    assert_eq!(end(&bench, 1), 5);
    bench.participant.note_stored(bench.stored.unwrap());
    assert_eq!([1, 2].map(|epoch| end(&bench, epoch)), [9, 0]);

    let mut left_out = Bench::new(LogKind::LeftOut, &[5]);
    left_out.take().unwrap();
    left_out.hold();
    assert_eq!(end(&left_out, 1), 0);
}

#[test]
fn a_damaged_compacted_log_is_uploaded_again_once() {
    for (kind, repeated) in [(LogKind::Compacted, 50), (LogKind::Segmented, 0)] {
        let mut bench = Bench::new(kind, &[50]);
        let take = |bench: &mut Bench| -> Offset {
            let uploaded = bench.take().unwrap();
            uploaded.iter().map(|offsets| offsets.end - offsets.start).sum()
        };
        assert_eq!([take(&mut bench), take(&mut bench)], [50, 0]);
        bench.participant.note_damage(key(0));
        assert_eq!([take(&mut bench), take(&mut bench)], [repeated, 0]);
    }
}

#[test]
fn copied_transactions_are_remembered_after_their_producers_have_expired() {
    let mut bench = Bench::new(LogKind::Segmented, &[0]);
    for (end, in_log, expected) in [
        (10, None, None),
        (10, Some(false), Some(false)),
        (20, Some(true), Some(true)),
        (30, Some(false), Some(true)),
    ] {
        (bench.logs[0].end, bench.logs[0].has_copied_transactions) = (end, in_log);
        bench.take().unwrap();
        assert_eq!(bench.end.has_copied_transactions, expected);
    }
}
