//! Reads a log that is damaged, cut or replaced during a restore.

use strom_records::empty_batch;
use strom_trash::copies::LiveLog;

use super::*;

/// Has batches of ten offsets, and returns two at a time.
struct BatchesOfTen {
    offsets: Range<Offset>,
    epoch: LeaderEpoch,
    damaged: Offset,
}

impl RecordSource for BatchesOfTen {
    fn snapshot(&self) -> PartitionTrash {
        let live = LiveLog {
            offsets: self.offsets.clone(),
            epochs: vec![(self.epoch, self.offsets.start)],
            bytes: 0,
        };
        PartitionTrash {
            live: Some(live),
            ..Default::default()
        }
    }

    fn check_complete(&self, _: &PartitionTrash) -> Result<(), RestoreError> {
        Ok(())
    }

    fn read(&self, _: RecordLocation, offsets: Range<Offset>) -> Result<Bytes, LogError> {
        let first = offsets.start / 10 * 10;
        let batches = [first, first + 10].map(|base| {
            let mut header = empty_batch(base, 9, self.epoch);
            header.crc ^= u32::from(base == self.damaged);
            header.encode()
        });
        Ok(batches.concat().into())
    }
}

fn reader(offsets: Range<Offset>, damaged: Offset) -> TrashReader<BatchesOfTen> {
    TrashReader {
        disks: BatchesOfTen {
            offsets,
            epoch: LeaderEpoch(1),
            damaged,
        },
        reason: Reason::StartAdvanced,
        source: v1::TrashSource {
            end_offset: 80,
            ..Default::default()
        },
    }
}

#[test]
fn exactly_the_missing_and_damaged_offsets_are_lost() {
    let (reader, mut at) = (reader(10..100, 40), TrashCursor::new(0, None));
    let mut lost = Vec::new();
    while at.offset < 80 {
        let read = reader.read(at).unwrap();
        assert_eq!(read.records.is_none(), read.loss.is_some());
        lost.extend(read.loss.map(|_| at.offset..read.next.offset));
        at = read.next;
    }
    assert_eq!((lost, at.offset), (vec![0..10, 40..50], 80));
}

#[test]
fn compacted_batches_are_not_taken_for_originals() {
    let mut reader = reader(0..100, -1);
    (reader.reason, reader.source.entry_id) = (Reason::Compacted, 1);
    let read = reader.read(TrashCursor::new(0, None)).unwrap();
    assert_eq!(read.missing_originals, Some(MissingOriginals::Lost));
}

#[test]
fn a_restore_stops_if_an_unclean_election_replaces_what_it_has_copied() {
    let mut reader = reader(0..100, -1);
    let next = reader.read(TrashCursor::new(0, None)).unwrap().next;
    reader.disks.offsets = 0..10;
    assert!(matches!(reader.read(next), Err(RestoreError::SourceBehind(20))));
    (reader.disks.offsets, reader.disks.epoch) = (0..100, LeaderEpoch(2));
    for at in [next, TrashCursor::new(20, Some(LeaderEpoch(1)))] {
        assert!(matches!(reader.read(at), Err(RestoreError::SourceReplaced(19))));
    }
}

#[test]
fn leader_epochs_neither_fall_nor_exceed_that_of_the_source() {
    let mut reader = reader(20..100, -1);
    for (copied, known, is_read) in [(1, 1, true), (2, 2, false), (0, 0, false)] {
        reader.source.leader_epoch = Some(known);
        let at = TrashCursor::new(20, Some(LeaderEpoch(copied)));
        assert_eq!(reader.read(at).is_ok(), is_read);
    }
}

#[test]
fn the_copy_has_nothing_below_the_log_start() {
    let mut reader = reader(15..100, -1);
    reader.source.start_offset = 15;
    let read = reader.read(TrashCursor::new(15, None)).unwrap().records.unwrap();
    assert_eq!((read.base_offset, read.next_offset), (15, 30));
}
