//! Batches that a leader has copied from another cluster, whose log may begin at any offset.

use bytes::Bytes;
use strom_log::*;
use strom_records::BatchBuilder;
use strom_types::{LeaderEpoch, Offset};

use crate::support::*;

const START: Offset = 5_000_000_000;

fn copied(offset: Offset) -> Bytes {
    let builder = BatchBuilder::new()
        .base_offset(offset)
        .leader_epoch(LeaderEpoch(3));
    fill_batch(builder, 2, 100, 1_000, 1)
}

fn offsets(log: &Log) -> Vec<Offset> {
    let batches = read_all(log, log.log_end_offset(), 1 << 20);
    batches.into_iter().map(|(first, ..)| first).collect()
}

#[test]
fn a_log_can_begin_above_4_billion() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, with_wal());
    let log = dir.log(id(0), "t", small()).unwrap();
    log.assign_epoch_start(LeaderEpoch(3)).unwrap();
    for n in 0..20 {
        log.append_copied(&copied(START + 2 * n), follow(3)).unwrap();
    }
    assert_eq!(log.log_end_offset(), START + 40);
    log.set_log_start_offset(START).unwrap();
    write_and_flush(&dir);
    let expected: Vec<Offset> = (0..20).map(|n| START + 2 * n).collect();
    assert_eq!(offsets(&log), expected);
    // Each segment can index its offsets.
    assert!(log.extent().segments > 3);
    for recovered in [disk.after_kill(), disk.after_power_loss(1)] {
        let (dir, _) = on(&recovered, with_wal());
        let log = dir.log(id(0), "t", small()).unwrap();
        assert_eq!((log.log_start_offset(), offsets(&log)), (START, expected.clone()));
    }
}

#[test]
fn an_empty_log_can_move_to_another_offset() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, with_wal());
    let log = dir.log(id(0), "t", small()).unwrap();
    log.assign_epoch_start(LeaderEpoch(3)).unwrap();
    log.append_copied(&copied(10), follow(3)).unwrap();
    log.skip_to(START, follow(3)).unwrap();
    assert_eq!(log.log_end_offset(), START);
    log.set_log_start_offset(START).unwrap();
    write_and_flush(&dir);
    let (dir, _) = on(&disk.after_kill(), with_wal());
    let log = dir.log(id(0), "t", small()).unwrap();
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (START, START));
    let first = log.append_as_leader(batch(1, 10, 1_000, 1), lead(3)).unwrap();
    assert_eq!(first.base_offset, START);
}

#[test]
fn offsets_before_the_end_are_refused() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, with_wal());
    let log = dir.log(id(0), "t", small()).unwrap();
    log.append_copied(&copied(10), follow(3)).unwrap();
    for refused in [
        log.append_copied(&copied(11), follow(3)),
        log.skip_to(12, follow(3)),
    ] {
        assert!(
            matches!(refused, Err(AppendError::UnexpectedOffset { .. })),
            "{refused:?}"
        );
    }
    assert_eq!(log.log_end_offset(), 12);
}
