//! Examples of copies, and a model of a replica whose records are deleted, replaced and moved.

use strom_types::TopicId;

use super::*;

fn key() -> TopicIdPartition {
    TopicIdPartition::new(TopicId::ZERO, 0)
}

fn held(id: u64, reason: Reason, offsets: Range<Offset>) -> DirectoryEntry {
    let entry = TrashEntry {
        id: EntryId(id),
        partition: key(),
        topic: "orders".into(),
        reason,
        original_start: offsets.start,
        log_end: offsets.end,
        offsets,
        last_epoch: LeaderEpoch(0),
        bytes: 1,
        deleted_at: WallMs(0),
        deleted_uptime_ms: 0,
        retention_ms: 1,
        follows_config_change: false,
        follows_eviction: false,
        lacks_segments: false,
    };
    DirectoryEntry {
        dir: 0,
        entry,
        remaining_ms: 1,
    }
}

fn trash(entries: &[(Reason, Range<Offset>)], live: Option<Range<Offset>>) -> PartitionTrash {
    let entries = entries.iter().zip(1..);
    PartitionTrash {
        entries: entries
            .map(|((reason, offsets), id)| held(id, *reason, offsets.clone()))
            .collect(),
        live: live.map(|offsets| LiveLog {
            epochs: vec![(LeaderEpoch(0), offsets.start)],
            offsets,
            bytes: 1,
        }),
        ..Default::default()
    }
}

fn copies(trash: &PartitionTrash) -> Vec<v1::TrashCopy> {
    trash.copies(BrokerId(1), key(), "orders")
}

/// The start, the end of the deleted records, the end, and whether there are gaps.
fn extents(trash: &PartitionTrash) -> Vec<(Offset, Offset, Offset, bool)> {
    let extent = |copy: v1::TrashCopy| {
        let source = copy.source.unwrap();
        (
            source.start_offset,
            copy.deleted_end_offset,
            source.end_offset,
            copy.has_gaps,
        )
    };
    copies(trash).into_iter().map(extent).collect()
}

#[test]
fn strays_and_unchanged_logs_can_be_sources() {
    let stray = trash(&[(Reason::Stray, 0..10)], None);
    let source = copies(&stray)[0].source.unwrap();
    assert_ne!(
        stray.locate(Reason::TopicDeleted, &source, 0).location,
        RecordLocation::Missing
    );
    let missing = stray.missing_originals(Reason::Compacted, &v1::TrashSource::default(), 0..10, 9);
    assert_eq!(missing, Some(MissingOriginals::Unlisted));
}

#[test]
fn a_missing_segment_is_a_gap_in_each_copy_that_reads_it() {
    for at in 0..2 {
        let mut trash = trash(
            &[(Reason::StartAdvanced, 0..10), (Reason::TopicDeleted, 10..30)],
            None,
        );
        trash.entries[at].entry.lacks_segments = true;
        assert_eq!(extents(&trash), [(0, 10, 30, true), (10, 30, 30, at == 1)]);
    }
}

#[test]
fn cuts_continue_in_the_live_log_or_the_deleted_topic() {
    let cuts = [0..10, 10..20].map(|offsets| (Reason::StartAdvanced, offsets));
    assert_eq!(extents(&trash(&cuts, Some(20..30))), [(0, 20, 30, false)]);
    assert_eq!(extents(&trash(&cuts, Some(25..30))), [(0, 20, 30, true)]);
    for (reason, end) in [(Reason::TopicDeleted, 30), (Reason::Moved, 20)] {
        let mut trash = trash(&cuts, None);
        trash.entries.push(held(3, reason, 20..30));
        assert_eq!(extents(&trash), [(0, 20, end, false), (20, 30, 30, false)]);
    }
}

#[test]
fn a_restore_prefers_originals_and_follows_records_into_the_trash() {
    let mut trash = trash(&[(Reason::Compacted, 10..20)], Some(0..30));
    let source = copies(&trash).remove(0).source.unwrap();
    let locate = |trash: &PartitionTrash| {
        let located = [0, 10, 20].map(|offset| trash.locate(Reason::Compacted, &source, offset));
        located.map(|range| (range.location, range.end))
    };
    let entry = |id| RecordLocation::Entry {
        dir: 0,
        id: EntryId(id),
    };
    let live = RecordLocation::LiveLog;
    assert_eq!(locate(&trash), [(live, 10), (entry(1), 20), (live, 30)]);
    trash.live = None;
    trash.entries.push(held(2, Reason::Moved, 0..30));
    assert_eq!(locate(&trash), [(entry(2), 10), (entry(1), 20), (entry(2), 30)]);
}

#[test]
fn every_offset_without_a_record_is_a_missing_original() {
    use MissingOriginals::{Lost, Unlisted};

    let mut trash = trash(&[(Reason::Compacted, 10..20)], Some(0..30));
    let source = copies(&trash)[0].source.unwrap();
    let check = |trash: &PartitionTrash, reason, records| {
        [0..10, 20..30].map(|offsets| trash.missing_originals(reason, &source, offsets, records))
    };
    assert_eq!(check(&trash, Reason::Compacted, 9), [Some(Unlisted), Some(Lost)]);
    assert_eq!(check(&trash, Reason::StartAdvanced, 9), [None; 2]);
    trash.entries.clear();
    assert_eq!(check(&trash, Reason::Compacted, 9), [Some(Lost); 2]);
    assert_eq!(
        check(&trash, Reason::Compacted, 10),
        [None; 2],
        "a copied entry may go"
    );
}

#[test]
fn only_gaps_within_intact_originals_let_a_restore_continue() {
    use MissingOriginals::{Lost, Unlisted};

    let originals = [0..10, 10..20].map(|offsets| (Reason::Compacted, offsets));
    let mut trash = trash(&originals, Some(0..30));
    let source = copies(&trash)[0].source.unwrap();
    let check = |trash: &PartitionTrash| {
        [0..10, 10..20].map(|offsets| trash.missing_originals(Reason::Compacted, &source, offsets, 9))
    };
    assert_eq!(check(&trash), [Some(Unlisted); 2]);
    trash.entries[1].entry.lacks_segments = true;
    assert_eq!(check(&trash), [Some(Unlisted), Some(Lost)]);
    trash.entries.truncate(1);
    assert_eq!(check(&trash), [Some(Unlisted), Some(Lost)]);
    trash.live = None;
    trash.entries.push(held(3, Reason::TopicDeleted, 0..30));
    assert_eq!(check(&trash), [Some(Unlisted), Some(Lost)]);
}

#[test]
fn originals_without_files_are_a_gap() {
    let mut trash = trash(&[(Reason::Compacted, 10..20)], Some(0..30));
    trash.entries[0].entry.bytes = 0;
    assert_eq!(extents(&trash), [(0, 20, 30, true)]);
}

#[test]
fn records_that_have_left_only_the_disk_are_not_deleted() {
    let mut trash = trash(&[(Reason::StartAdvanced, 0..20)], Some(20..30));
    trash.tiered_start = Some(0);
    assert!(copies(&trash).is_empty());
    trash.tiered_start = Some(5);
    assert_eq!(extents(&trash), [(0, 5, 30, false)]);
}

#[test]
fn a_follower_of_a_tiered_partition_offers_no_copy_with_gaps() {
    for (live, expected) in [(20..30, vec![(0, 15, 30, false)]), (25..30, vec![])] {
        let mut trash = trash(&[(Reason::StartAdvanced, 0..20)], Some(live));
        (trash.tiered_start, trash.is_tiered_follower) = (Some(15), true);
        assert_eq!(extents(&trash), expected);
    }
}

#[test]
fn a_deleted_tiered_topic_needs_the_bucket_and_a_disk() {
    let mut trash = trash(&[(Reason::TopicDeleted, 20..30)], None);
    (trash.tiered_start, trash.is_bucket_unknown) = (Some(0), true);
    assert_eq!(extents(&trash), [(20, 30, 30, true)]);
    trash.bucket.push(BucketRange {
        reason: Reason::TopicDeleted,
        offsets: 0..25,
        deleted_end: 25,
        last_epoch: LeaderEpoch(0),
        bytes: 1,
        deleted_at: WallMs(0),
        remaining_ms: 1,
    });
    assert_eq!(extents(&trash), [(0, 30, 30, false)]);
    trash.entries.clear();
    assert_eq!(extents(&trash), [(0, 25, 25, true)]);
    let cuts = [0..5, 10..25].map(|offsets| BucketRange {
        reason: Reason::StartAdvanced,
        deleted_end: offsets.end,
        offsets,
        ..trash.bucket[0]
    });
    trash.bucket = cuts.to_vec();
    assert_eq!(extents(&trash), [(0, 25, 25, true)], "a hole between two cuts");
}

/// A record is the epoch of the leader that wrote it.
#[derive(Default)]
struct ReplicaModel {
    random: u64,
    /// The true history, from offset 0.
    records: Vec<i32>,
    start: Offset,
    compacted: Offset,
    epoch: i32,
    dir: usize,
    entries: Vec<DirectoryEntry>,
    /// The history at the time of each entry.
    contents: std::collections::BTreeMap<EntryId, Vec<i32>>,
    has_evicted: bool,
}

impl ReplicaModel {
    fn pick(&mut self, low: Offset, high: Offset) -> Offset {
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        low + (self.random >> 33) as Offset % (high - low + 1)
    }

    fn end(&self) -> Offset {
        self.records.len() as Offset
    }

    fn discard(&mut self, reason: Reason, offsets: Range<Offset>) {
        if offsets.is_empty() && reason != Reason::TopicDeleted {
            return;
        }
        let mut new = held(
            (self.dir * 1_000 + self.contents.len() + 1) as u64,
            reason,
            offsets,
        );
        (new.dir, new.entry.log_end) = (self.dir, self.end());
        new.entry.last_epoch = LeaderEpoch(self.epoch);
        self.contents.insert(new.entry.id, self.records.clone());
        self.entries.push(new);
    }

    fn elect(&mut self, end: Offset) {
        self.records.truncate(end as usize);
        (self.start, self.compacted) = (self.start.min(end), self.compacted.min(end));
        self.epoch += 1;
        self.records.push(self.epoch);
    }

    fn step(&mut self) {
        let (start, end) = (self.start, self.end());
        let (inside, anywhere) = (self.pick(start, end), self.pick(0, end));
        match self.pick(0, 11) {
            0 | 1 => {
                self.discard(Reason::StartAdvanced, start..inside);
                self.start = inside;
            }
            2 | 3 => {
                self.discard(Reason::Compacted, self.compacted.max(start)..inside);
                self.compacted = self.compacted.max(inside);
            }
            4 => self.elect(end),
            5 => {
                self.discard(Reason::Truncated, anywhere.max(start)..end);
                self.elect(anywhere);
            }
            choice @ (6 | 7) => {
                self.discard(Reason::Moved, start..end);
                self.dir = self.pick(0, 2) as usize;
                if choice == 7 {
                    self.elect(anywhere);
                }
            }
            8 if !self.entries.is_empty() => {
                let at = self.pick(0, self.entries.len() as Offset - 1) as usize;
                let offsets = &mut self.entries[at].entry.offsets;
                offsets.start = (offsets.start + 2).min(offsets.end);
                self.entries.drain(..usize::from(at == 0));
                self.has_evicted = true;
            }
            _ => self.records.extend([self.epoch; 5]),
        }
    }

    fn live(&self) -> LiveLog {
        let offsets = self.start..self.end();
        let epoch_at =
            |offset: Offset| LeaderEpoch(*self.records.get(offset as usize).unwrap_or(&self.epoch));
        let mut epochs: Vec<_> = (offsets.start..=offsets.end)
            .map(|at| (epoch_at(at), at))
            .collect();
        epochs.dedup_by_key(|(epoch, _)| *epoch);
        LiveLog {
            offsets,
            epochs,
            bytes: 1,
        }
    }

    fn check(&self, live: Option<LiveLog>, seed: u64) {
        let trash = PartitionTrash {
            entries: self.entries.clone(),
            live,
            ..Default::default()
        };
        let mut restorable_start = self.start;
        for copy in copies(&trash)
            .iter()
            .filter(|copy| continues_in_log(copy.reason()))
        {
            let source = copy.source.as_ref().unwrap();
            assert_eq!(source.end_offset, self.end(), "seed {seed}");
            assert!(self.has_evicted || !copy.has_gaps, "seed {seed}");
            restorable_start = restorable_start.min(source.start_offset);
            let mut next = source.start_offset;
            while next < source.end_offset {
                let range = trash.locate(copy.reason(), source, next);
                let read = next as usize..range.end as usize;
                match range.location {
                    RecordLocation::Entry { id, .. } => {
                        assert_eq!(
                            self.contents[&id][read.clone()],
                            self.records[read],
                            "seed {seed}"
                        );
                    }
                    RecordLocation::LiveLog => assert!(next >= self.start, "seed {seed}"),
                    _ => assert!(copy.has_gaps, "seed {seed}"),
                }
                next = range.end;
            }
        }
        assert!(self.has_evicted || restorable_start == 0, "seed {seed}");
    }
}

#[test]
fn copies_have_only_records_of_the_current_history() {
    for seed in 0..500 {
        let mut model = ReplicaModel {
            random: seed,
            ..Default::default()
        };
        for _ in 0..30 {
            model.step();
            model.check(Some(model.live()), seed);
        }
        model.discard(Reason::TopicDeleted, model.start..model.end());
        model.check(None, seed);
    }
}

#[test]
fn the_rest_of_an_evicted_cut_is_incomplete() {
    let mut trash = trash(&[(Reason::StartAdvanced, 10..20)], Some(20..30));
    trash.entries[0].entry.follows_eviction = true;
    assert_eq!(extents(&trash), [(10, 20, 30, true)]);
}

#[test]
fn a_log_that_has_returned_must_confirm_earlier_cuts() {
    let mut trash = trash(
        &[(Reason::StartAdvanced, 0..10), (Reason::Moved, 10..20)],
        Some(10..30),
    );
    assert!(!copies(&trash)[0].may_mix_histories);
    trash.live.as_mut().unwrap().epochs = vec![(LeaderEpoch(1), 10)];
    assert!(copies(&trash)[0].may_mix_histories);
    trash.entries.pop();
    assert!(!copies(&trash)[0].may_mix_histories);
}

#[test]
fn a_cut_that_was_evicted_whole_is_a_gap() {
    let mut trash = trash(&[(Reason::StartAdvanced, 10..20)], Some(20..30));
    trash.has_evicted_cut = true;
    assert_eq!(extents(&trash), [(10, 20, 30, true)]);
    trash.entries.clear();
    assert_eq!(extents(&trash), [(20, 20, 30, true)]);
    trash.tiered_start = Some(0);
    assert!(extents(&trash).is_empty());
}
