//! Compares assembled logs with the log that a partition had.

use strom_datadriven::Random;
use strom_remote_log::{ManifestId, RetiredSegment, SegmentId};
use strom_types::{BrokerId, TopicId, TopicIdPartition, WallMs};
use uuid::Uuid;

use super::*;
use crate::restore_point::FullLogUpload;

const AT: MetadataOffset = MetadataOffset(100);

fn partition() -> TopicIdPartition {
    TopicIdPartition::new(TopicId(Uuid::from_u128(1)), 0)
}

fn epochs(entries: &[(i32, Offset)]) -> Vec<EpochEntry> {
    let entries = entries.iter().map(|(epoch, start)| (LeaderEpoch(*epoch), *start));
    entries.collect()
}

fn segment(base_offset: Offset, end_offset: Offset, leader_epoch: i32) -> RemoteSegment {
    RemoteSegment {
        id: SegmentId {
            base_offset,
            leader_epoch: LeaderEpoch(leader_epoch),
            uuid: Uuid::nil(),
        },
        end_offset,
        records_len: 1_000,
        object_len: 1_100,
        newest_ms: 0,
        has_gaps: false,
        batches_crc: None,
    }
}

fn manifest(segments: Vec<RemoteSegment>, history: &[(i32, Offset)]) -> Manifest {
    Manifest {
        partition: partition(),
        id: ManifestId {
            leader_epoch: LeaderEpoch(9),
            sequence: 0,
        },
        log_start: 0,
        leader_epochs: epochs(history),
        segments,
        retired: Vec::new(),
        is_backup_only: false,
        trash: Box::default(),
        provenance: Default::default(),
    }
}

fn section(index: u64, offsets: Range<Offset>, history: &[(i32, Offset)]) -> StoredSection {
    StoredSection {
        object: IncrementsId {
            index: MetadataOffset(index),
            broker: BrokerId(1),
            uuid: Uuid::nil(),
            compacted: false,
        },
        section: IncrementSection {
            partition: partition(),
            base_offset: offsets.start,
            end_offset: offsets.end,
            position: 0,
            length: 100,
            leader_epochs: epochs(history),
        },
    }
}

fn compacted(stored: StoredSection) -> StoredSection {
    StoredSection {
        object: IncrementsId {
            compacted: true,
            ..stored.object
        },
        ..stored
    }
}

fn log(log_start: Offset, end: Offset, last_epoch: i32) -> PartitionEnd {
    PartitionEnd {
        log_start,
        end,
        last_epoch: LeaderEpoch(last_epoch),
        first_increment: None,
        ..PartitionEnd::empty(0)
    }
}

/// The pieces as `s10-20` for a segment, `i7:10-20` for increments and `c10-20` for a copy.
fn text(pieces: &[LogPiece]) -> String {
    let piece = |piece: &LogPiece| {
        let source = match piece.object {
            PieceObject::Segment(_) => "s".to_owned(),
            PieceObject::Increments(id) => format!("i{}:", id.index.get()),
            PieceObject::Copy(_) => "c".to_owned(),
        };
        format!("{source}{}-{}", piece.start, piece.end)
    };
    pieces.iter().map(piece).collect::<Vec<_>>().join(" ")
}

#[test]
fn segments_are_cut_and_increments_follow() {
    let history = &[(1, 0)];
    let manifest = manifest(vec![segment(0, 50, 1), segment(50, 80, 1)], history);
    let sections = [section(90, 80..95, history), section(100, 95..110, history)];
    let assembled = |log: PartitionEnd| text(&assemble(AT, &log, Some(&manifest), &sections).unwrap());
    assert_eq!(assembled(log(0, 110, 1)), "s0-50 s50-80 i90:80-95 i100:95-110");
    assert_eq!(assembled(log(60, 100, 1)), "s60-80 i90:80-95 i100:95-100");
    assert_eq!(assembled(log(0, 70, 1)), "s0-50 s50-70");
    assert_eq!(assembled(log(70, 70, 1)), "");
}

#[test]
fn missing_records_are_named() {
    let history = &[(1, 0)];
    let manifest = manifest(vec![segment(0, 50, 1)], history);
    let sections = [section(100, 95..110, history), section(101, 50..95, history)];
    let missing = assemble(AT, &log(0, 110, 1), Some(&manifest), &sections).unwrap_err();
    assert_eq!(
        missing.offsets,
        50..95,
        "increments of later restore points do not count"
    );
    let existing = assemble_existing(AT, &log(0, 120, 1), Some(&manifest), &sections);
    assert_eq!(text(&existing.pieces), "s0-50 i100:95-110");
    assert_eq!(existing.missing, [50..95, 110..120]);
    let nothing = assemble(AT, &log(7, 9, 1), None, &[]).unwrap_err();
    assert_eq!(nothing.offsets, 7..9);
}

#[test]
fn segments_with_transactions_that_may_be_open_are_not_reused() {
    let reusable = |stable_offsets: &[Option<Offset>]| {
        let ends = (1..)
            .zip(stable_offsets)
            .map(|(number, stable_offset)| SegmentEnd {
                offset: number * 10,
                stable_offset: *stable_offset,
            });
        reusable_segments(&ends.collect::<Vec<_>>())
    };
    assert_eq!(reusable(&[Some(10), Some(15), Some(30), None]), 3);
    assert_eq!(reusable(&[Some(10), Some(15), Some(15)]), 1);
    assert_eq!(reusable(&[Some(0), Some(0), Some(0)]), 0);
    assert_eq!(reusable(&[Some(10), None, Some(25)]), 1);
    assert_eq!(reusable(&[None, None]), 0);
    assert_eq!(
        reusable(&[Some(9), Some(19), Some(29)]),
        2,
        "a topic that always has an open transaction"
    );
}

#[test]
fn an_unclean_election_does_not_mix_logs() {
    // The log ended at 100 in epoch 3. The leader of epoch 5 had only the records up to 60, and wrote others.
    let (before, after) = (&[(1, 0), (3, 40)], &[(1, 0), (3, 40), (5, 60)]);
    let mut manifest = manifest(vec![segment(0, 60, 3), segment(60, 200, 5)], after);
    manifest.retired.push(RetiredSegment {
        segment: segment(50, 80, 3),
        removed_at: WallMs(1),
        removed_index: None,
        is_diverged: false,
        leader_epochs: epochs(before),
    });
    let sections = [
        section(90, 80..100, &[(3, 40)]),
        section(95, 60..120, &[(3, 40), (5, 60)]),
    ];
    let assembled = |log: PartitionEnd| text(&assemble(AT, &log, Some(&manifest), &sections).unwrap());
    assert_eq!(assembled(log(0, 100, 3)), "s0-50 s50-80 i90:80-100");
    assert_eq!(assembled(log(0, 100, 5)), "s0-50 s50-60 s60-100");
    assert_eq!(assembled(log(0, 55, 3)), "s0-50 s50-55");
}

#[test]
fn a_compacted_log_begins_with_its_copy() {
    let history = &[(1, 0)];
    let copy = FullLogUpload {
        id: FullLogUploadId {
            end_offset: 50,
            uuid: Uuid::nil(),
        },
        bytes: 10,
        made_at: WallMs(1),
    };
    let log = PartitionEnd {
        is_compacted: true,
        copy: Some(copy),
        ..log(0, 90, 1)
    };
    let sections = [
        // Not compacted at that time, so another restore point has used it.
        section(60, 50..70, history),
        compacted(section(70, 30..70, history)),
        compacted(section(75, 50..70, history)),
        // This one was compacted because of records that the restore point must not have.
        compacted(section(95, 70..120, history)),
        compacted(section(99, 70..90, history)),
    ];
    let manifest = manifest(vec![segment(0, 200, 1)], history);
    let pieces = assemble(AT, &log, Some(&manifest), &sections).unwrap();
    assert_eq!(text(&pieces), "c0-50 i75:50-70 i99:70-90");
    let young = PartitionEnd { copy: None, ..log };
    let missing = assemble(AT, &young, None, &sections[2..]).unwrap_err();
    assert_eq!(missing.offsets, 0..50);
}

/// A partition that is backed up continuously, while leaders change, with and without losses.
#[derive(Default)]
struct World {
    /// The leader epoch of each record.
    log: Vec<i32>,
    epoch: i32,
    /// The records of each object, by its uuid, from the first one on.
    objects: Vec<(Offset, Vec<i32>)>,
    segments: Vec<RemoteSegment>,
    retired: Vec<RetiredSegment>,
    sections: Vec<StoredSection>,
    /// The restore points, with the log at that time.
    points: Vec<(MetadataOffset, Vec<i32>)>,
}

impl World {
    fn end(&self) -> Offset {
        self.log.len() as Offset
    }

    fn history(&self) -> Vec<EpochEntry> {
        let mut history: Vec<EpochEntry> = Vec::new();
        for (offset, epoch) in self.log.iter().enumerate() {
            if history.last().is_none_or(|(last, _)| last.get() != *epoch) {
                history.push((LeaderEpoch(*epoch), offset as Offset));
            }
        }
        history
    }

    fn store(&mut self, from: Offset) -> Uuid {
        let records = self.log[usize::try_from(from).unwrap()..].to_vec();
        self.objects.push((from, records));
        Uuid::from_u128(self.objects.len() as u128 - 1)
    }

    fn advance(&mut self, random: &mut Random, step: u64) {
        match random.below(10) {
            0..=4 => self.log.extend(vec![self.epoch; random.index(9)]),
            5 => self.epoch += 1,
            6 => self.elect_unclean(random),
            7 => self.upload(),
            _ => self.take_point(step),
        }
    }

    /// The new leader lacks some records. It removes those segments that its log contradicts.
    fn elect_unclean(&mut self, random: &mut Random) {
        let history = self.history();
        self.epoch += 1;
        self.log
            .truncate(self.log.len() - random.index(self.log.len() + 1));
        let end = self.end();
        for segment in &mut self.segments {
            if segment.end_offset > end {
                self.retired.push(RetiredSegment {
                    segment: *segment,
                    removed_at: WallMs(1),
                    removed_index: None,
                    is_diverged: false,
                    leader_epochs: history.clone(),
                });
                segment.end_offset = end;
            }
        }
        self.segments
            .retain(|segment| segment.id.base_offset < segment.end_offset);
    }

    fn upload(&mut self) {
        let from = self.segments.last().map_or(0, |last| last.end_offset);
        if from < self.end() {
            let mut uploaded = segment(from, self.end(), self.epoch);
            uploaded.id.uuid = self.store(from);
            self.segments.push(uploaded);
        }
    }

    /// Uploads the records since the last restore point that this log contains.
    fn take_point(&mut self, step: u64) {
        let mut known = self.points.iter().rev().map(|(_, log)| log);
        let from = known.find(|log| self.log.starts_with(log)).map_or(0, Vec::len) as Offset;
        if from < self.end() {
            let mut stored = section(step, from..self.end(), &[]);
            stored.section.leader_epochs = self.history();
            stored.object.uuid = self.store(from);
            self.sections.push(stored);
        }
        self.points.push((MetadataOffset(step), self.log.clone()));
    }

    fn check(&self) {
        let mut manifest = manifest(self.segments.clone(), &[]);
        manifest.leader_epochs = self.history();
        manifest.retired.clone_from(&self.retired);
        for (at, records) in &self.points {
            let last_epoch = records.last().copied().unwrap_or(-1);
            let end = log(0, records.len() as Offset, last_epoch);
            let pieces = assemble(*at, &end, Some(&manifest), &self.sections).unwrap();
            let read: Vec<i32> = pieces.iter().flat_map(|piece| self.read(piece)).collect();
            assert_eq!(&read, records, "{}", text(&pieces));
        }
    }

    fn read(&self, piece: &LogPiece) -> Vec<i32> {
        let uuid = match piece.object {
            PieceObject::Segment(segment) => segment.id.uuid,
            PieceObject::Increments(id) => id.uuid,
            PieceObject::Copy(id) => id.uuid,
        };
        let (first, records) = &self.objects[usize::try_from(uuid.as_u128()).unwrap()];
        let at = |offset: Offset| usize::try_from(offset - first).unwrap();
        records[at(piece.start)..at(piece.end)].to_vec()
    }
}

#[test]
fn random_histories_are_assembled() {
    let mut random = Random(5);
    for _ in 0..2_000 {
        let mut world = World {
            epoch: 1,
            ..World::default()
        };
        for step in 1..30 {
            world.advance(&mut random, step);
        }
        world.check();
    }
}

#[test]
fn a_compacted_increment_that_follows_an_unused_copy_is_left_out() {
    let log = PartitionEnd {
        is_compacted: true,
        first_increment: Some(MetadataOffset(70)),
        ..log(0, 85, 1)
    };
    let sections = [(70, 0..80), (80, 79..85), (90, 80..85)];
    let sections = sections.map(|(index, offsets)| compacted(section(index, offsets, &[(1, 0)])));
    let pieces = assemble(AT, &log, None, &sections).unwrap();
    assert_eq!(text(&pieces), "i70:0-80 i90:80-85");
}
