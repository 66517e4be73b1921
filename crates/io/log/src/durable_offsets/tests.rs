//! Marks survive a kill completely, survive a power loss as far as they were written, and never belong to another log.

use strom_types::TopicId;

use super::*;
use crate::FaultStorage;

fn id(n: u8) -> TopicIdPartition {
    TopicIdPartition::new(TopicId::from_bytes([n; 16]), i32::from(n))
}

fn on(disk: &FaultStorage) -> DurableOffsetMarks {
    disk.create_dir(Path::new("/data")).unwrap();
    DurableOffsetMarks::open(disk, Path::new("/data")).unwrap()
}

fn size(disk: &FaultStorage) -> u64 {
    disk.open(&Path::new("/data").join(FILE), false)
        .unwrap()
        .size()
        .unwrap()
}

#[test]
fn marks_are_read_back_and_damaged_ones_are_ignored() {
    let disk = FaultStorage::default();
    let ends = on(&disk);
    for n in 1..=100 {
        ends.record(id(n), i64::from(n) * 10);
    }
    ends.record(id(7), 77);
    ends.write();
    let after = on(&disk.after_kill());
    assert_eq!(
        (after.end_of(id(7)), after.end_of(id(100))),
        (Some(77), Some(1000))
    );
    for byte in 0..SLOT_BYTES {
        let disk = disk.after_kill();
        disk.rot(&Path::new("/data").join(FILE), 2 * SLOT_BYTES + byte, 1);
        let ends = on(&disk);
        assert_eq!((ends.end_of(id(3)), ends.end_of(id(4))), (None, Some(40)));
    }
}

#[test]
fn lowered_marks_survive_any_power_loss() {
    let disk = FaultStorage::default();
    let ends = on(&disk);
    disk.sync_all().unwrap();
    for n in 1..=3 {
        ends.record(id(n), 100);
    }
    ends.write();
    ends.lower(id(1), 40);
    ends.lower(id(2), 200);
    ends.write_lowered().unwrap().sync_data().unwrap();
    ends.forget(id(3));
    ends.begin(id(3)).unwrap();
    // Not written yet, or not synced.
    ends.record(id(1), 60);
    ends.write();
    ends.record(id(3), 5);
    for seed in 0..50 {
        let after = on(&disk.after_power_loss(seed));
        assert!([None, Some(40), Some(60)].contains(&after.end_of(id(1))));
        assert_eq!(after.end_of(id(2)), Some(100));
        assert!([None, Some(0)].contains(&after.end_of(id(3))), "{seed}");
    }
}

#[test]
fn a_first_batch_is_read_back_until_its_log_is_truncated_or_deleted() {
    let disk = FaultStorage::default();
    let ends = on(&disk);
    let batches = [(1, 0, 0), (2, Offset::MAX, u32::MAX), (3, 7, 7), (4, 7, 7)];
    for (n, base, crc) in batches {
        ends.record_first_batch(id(n), Some(FirstBatch::new(base, crc)));
    }
    ends.write();
    ends.lower(id(3), 7);
    assert!(ends.forget(id(4)));
    ends.write();
    let after = on(&disk.after_kill());
    let crcs = batches.map(|(n, base, _)| after.first_batch_of(id(n))?.crc_in(base));
    assert_eq!(crcs, [Some(0), Some(u32::MAX), None, None]);
    assert_eq!(after.first_batch_of(id(1)).unwrap().crc_in(1), None);
    assert!(after.marked_logs().is_empty());
}

#[test]
fn a_first_batch_does_not_describe_the_segment_after_skipped_offsets() {
    let batch = FirstBatch::new(900, 7);
    assert_eq!(batch.crc_in(900), Some(7));
    for bits in 0..62 {
        assert_eq!(batch.crc_in(900 + (1_i64 << bits)), None, "{bits}");
    }
}

#[test]
fn slots_of_deleted_logs_are_reused_after_a_sync() {
    let disk = FaultStorage::default();
    let ends = on(&disk);
    for n in 1..=10 {
        ends.record(id(n), 1);
        ends.write();
        ends.forget(id(n));
    }
    assert_eq!(size(&disk), 10 * SLOT_BYTES as u64);
    let emptied = ends.emptied();
    ends.record(id(3), 33);
    ends.reuse(emptied);
    for n in 21..=29 {
        ends.record(id(n), 2);
    }
    ends.write();
    assert_eq!(size(&disk), 10 * SLOT_BYTES as u64);
    assert_eq!((ends.end_of(id(3)), ends.end_of(id(21))), (Some(33), Some(2)));
    assert_eq!(ends.end_of(id(4)), None);
}
