//! What tiered storage copies of a log, and how it makes the newest records available for that.

use std::sync::Arc;

use strom_log::*;
use strom_records::BatchBuilder;
use strom_types::{BrokerEpoch, Offset, ProducerEpoch, ProducerId, WallMs};

use crate::support::*;

const BY_AGE: Retention = Retention {
    ms: Some(100),
    bytes: None,
};

fn ranges(log: &Log, from: Offset) -> Vec<(Offset, Offset)> {
    let segments = log.tiered().segments_after(from).unwrap().complete;
    let range = |segment: &CompleteSegment| (segment.base_offset, segment.end_offset);
    segments.iter().map(range).collect()
}

/// Ten records in five segments, of which the last one is active.
fn filled(dir: &LogDir) -> Arc<Log> {
    let log = dir.log(id(0), "t", small()).unwrap();
    for sequence in 0..5 {
        let producer = producer_batch(7, 0, sequence, 1);
        log.append_as_leader(producer, lead(0)).unwrap();
        log.append_as_leader(batch(1, 700, 1_000, 1), lead(0)).unwrap();
        write_and_flush(dir);
    }
    log
}

#[test]
fn complete_segments_are_listed_with_their_sizes() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let empty = dir.log(id(1), "empty", small()).unwrap();
    assert_eq!(
        (ranges(&empty, 0), empty.tiered().active_segment_base()),
        (vec![], 0)
    );
    let log = filled(&dir);
    let all = ranges(&log, 0);
    let active = log.tiered().active_segment_base();
    assert!(all.len() > 2 && active < 10, "{all:?}");
    assert_eq!((all[0].0, all.last().unwrap().1), (0, active));
    assert!(all.windows(2).all(|pair| pair[0].1 == pair[1].0), "{all:?}");
    let segments = log.tiered().segments_after(0).unwrap();
    let bytes: u64 = segments.complete.iter().map(|segment| segment.size_bytes).sum();
    let read = read_all(&log, active, 1 << 20);
    assert_eq!(bytes, read.iter().map(|(_, _, bytes)| bytes.len() as u64).sum());
    assert_eq!(bytes + segments.active_bytes, log.size_bytes());
    assert_eq!((segments.log_start, segments.log_end), (0, 10));
    assert_eq!(segments.leader_epochs, log.epoch_entries().unwrap());

    assert_eq!(ranges(&log, all[1].0), all[1..]);
    assert_eq!(
        ranges(&log, all[1].0 + 1),
        all[1..],
        "a segment that is copied in part"
    );
    assert_eq!(ranges(&log, active), []);
    log.set_log_start_offset(all[1].0).unwrap();
    assert_eq!(ranges(&log, 0), all[1..], "deleted records are not copied");

    dir.close(BrokerEpoch(1)).unwrap();
    let (dir, _) = on(&disk, manual());
    let log = dir.log(id(0), "t", small()).unwrap();
    assert_eq!(log.tiered().active_segment_base(), active);
    assert!(!log.is_loaded(), "the files of an idle log are not read");
    assert_eq!(ranges(&log, 0), all[1..]);
}

#[test]
fn segments_end_with_a_producer_snapshot() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let log = filled(&dir);
    let end = ranges(&log, 0)[1].1;
    let snapshot = log.tiered().producer_snapshot(end).unwrap().unwrap();
    assert!(!snapshot.is_empty());
    assert_eq!(log.tiered().producer_snapshot(end + 1).unwrap(), None);
    assert_eq!(log.tiered().producer_snapshot(0).unwrap(), None);
}

#[test]
fn the_producers_are_known_at_a_log_start_within_a_segment() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let log = filled(&dir);
    // The producer's batch with the sequence 2 has the offset 4.
    log.set_log_start_offset(5).unwrap();
    let snapshot = log.tiered().producers_at_start(5, WallMs(1_000)).unwrap();
    let follower = dir.log(id(1), "t", small()).unwrap();
    follower.truncate_fully_and_start_at(5).unwrap();
    assert!(
        follower
            .tiered()
            .adopt_uploaded_producers(&snapshot.unwrap())
            .unwrap()
    );
    for (sequence, end) in [(1, 5), (2, 5), (3, 6)] {
        follower
            .append_as_leader(producer_batch(7, 0, sequence, 1), lead(0))
            .unwrap();
        assert_eq!(follower.log_end_offset(), end, "only a new batch is appended");
    }
}

#[test]
fn a_follower_remembers_the_producer_of_a_batch_across_the_log_start() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let leader = filled(&dir);
    let across = producer_batch(8, 0, 0, 3);
    leader.append_as_leader(across.clone(), lead(0)).unwrap();
    write_and_flush(&dir);
    leader.set_log_start_offset(11).unwrap();
    let snapshot = leader.tiered().producers_at_start(11, WallMs(5_000)).unwrap();
    let follower = dir.log(id(1), "t", small()).unwrap();
    follower.truncate_fully_and_start_at(11).unwrap();
    assert!(
        follower
            .tiered()
            .adopt_uploaded_producers(&snapshot.unwrap())
            .unwrap()
    );
    let records = leader.read(11, 1 << 20, 13, true).unwrap().records;
    let by = follow(0);
    assert_eq!(
        follower
            .mutate(Mutation::AppendAcrossStart { records, by })
            .unwrap(),
        13
    );
    write_and_flush(&dir);

    let (dir, _) = on(&disk.after_kill(), manual());
    let follower = dir.log(id(1), "t", small()).unwrap();
    for repeated in [across, producer_batch(7, 0, 4, 1)] {
        assert!(follower.append_as_leader(repeated, lead(0)).unwrap().duplicate);
    }
}

#[test]
fn a_complete_segment_has_its_producer_snapshot_before_it_is_sealed() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let log = filled(&dir);
    let sealed_end = log.tiered().active_segment_base();
    for sequence in 5..8 {
        let producer = producer_batch(7, 0, sequence, 1);
        log.append_as_leader(producer, lead(0)).unwrap();
        log.append_as_leader(batch(1, 700, 1_000, 1), lead(0)).unwrap();
    }
    let unsealed = ranges(&log, sealed_end);
    assert!(unsealed.len() > 1, "{unsealed:?}");
    let snapshots = || -> Vec<_> {
        let snapshot = |(_, end): &(Offset, Offset)| log.tiered().producer_snapshot(*end).unwrap();
        unsealed.iter().map(snapshot).collect()
    };
    let before = snapshots();
    assert!(before.iter().all(Option::is_some));
    write_and_flush(&dir);
    assert_eq!(snapshots(), before);
}

#[test]
fn the_active_segment_is_completed_when_all_its_records_expire() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let log = filled(&dir);
    let roll = |keep, high_watermark, now| {
        assert!(log.may_be_due(keep, WallMs(now)).unwrap());
        log.tiered()
            .roll_if_expired(keep, high_watermark, WallMs(now))
            .unwrap()
    };
    assert!(!roll(BY_AGE, 9, 9_000), "the last record is not committed");
    assert!(!log.tiered().roll_if_expired(BY_AGE, 10, WallMs(1_100)).unwrap());
    assert!(roll(BY_AGE, 10, 9_000));
    assert_eq!(log.tiered().active_segment_base(), 10);
    assert!(!roll(BY_AGE, 10, 9_000), "the new segment is empty");
    assert_eq!(log.log_start_offset(), 0, "nothing is deleted");
    // Only what has been copied is deleted.
    let second = ranges(&log, 0)[1].1;
    assert_eq!(log.retain(BY_AGE, second + 1, WallMs(9_000)), Some(second));
}

#[test]
fn records_from_the_future_are_as_old_as_their_files() {
    // The simulated disk has no times.
    let tmp = tempfile::tempdir().unwrap();
    let open = || LogDir::open(tmp.path(), manual(), Arc::new(TestListener::default())).unwrap();
    let (past, future) = (WallMs(1_000), WallMs(i64::MAX / 4));
    let dir = open();
    let log = dir.log(id(0), "t", small()).unwrap();
    let write = |timestamp| {
        log.append_as_leader(batch(1, 700, timestamp, 1), lead(0))
            .unwrap();
        write_and_flush(&dir);
    };
    let expired = |log: &Log, now| log.tiered().expired_by_last_write(100, now).unwrap();
    write(i64::MAX / 2);
    assert!(!log.may_be_due(BY_AGE, future).unwrap());
    assert_eq!(expired(&log, past), None);
    assert_eq!(expired(&log, future), Some(1), "the active segment, too");
    write(1_000);
    write(1_000);
    assert_eq!(
        expired(&log, future),
        Some(2),
        "the active one expires by its timestamps"
    );

    dir.close(BrokerEpoch(1)).unwrap();
    drop((log, dir));
    let dir = open();
    let log = dir.log(id(0), "t", small()).unwrap();
    assert_eq!(expired(&log, future), Some(2));
}

#[test]
fn a_log_without_records_remembers_where_it_has_restarted() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let log = dir.log(id(0), "t", small()).unwrap();
    log.truncate_fully_and_start_at(50).unwrap();
    for disk in [disk.after_kill(), disk.after_power_loss(1)] {
        let (dir, _) = on(&disk, manual());
        let log = dir.log(id(0), "t", small()).unwrap();
        assert_eq!((log.log_start_offset(), log.log_end_offset()), (50, 50));
    }
}

#[test]
fn producers_of_uploaded_segments_outlive_a_crash_but_their_transactions_are_over() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let log = dir.log(id(0), "t", small()).unwrap();
    let open = BatchBuilder::new()
        .producer(ProducerId(7), ProducerEpoch(0), 0)
        .transactional(true);
    log.append_as_leader(fill_batch(open, 1, 700, 1_000, 1), lead(0))
        .unwrap();
    log.append_as_leader(batch(1, 700, 1_000, 1), lead(0)).unwrap();
    write_and_flush(&dir);
    assert_eq!(log.last_stable_offset(2).unwrap(), 0);
    let snapshot = log.tiered().producer_snapshot(1).unwrap().unwrap();

    let new = dir.log(id(1), "t", small()).unwrap();
    new.truncate_fully_and_start_at(1).unwrap();
    assert!(new.tiered().adopt_uploaded_producers(&snapshot).unwrap());
    new.append_as_leader(batch(1, 10, 1_000, 1), lead(1)).unwrap();
    assert_eq!(new.last_stable_offset(2).unwrap(), 2);

    write_and_flush(&dir);
    for disk in [disk.after_kill(), disk.after_power_loss(1)] {
        let (dir, _) = on(&disk, manual());
        let producers = dir.log(id(1), "t", small()).unwrap().producer_states().unwrap();
        let known: Vec<_> = producers
            .iter()
            .map(|state| (state.producer_id, state.txn_start_offset))
            .collect();
        assert_eq!(known, [(ProducerId(7), -1)]);
    }
}

#[test]
fn held_records_stay_readable_after_the_log_start_has_passed_them() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let log = filled(&dir);
    let first = log.read(0, 1, 10, true).unwrap().records;
    let held = RecordHold::new(log.clone());
    log.set_log_start_offset(9).unwrap();
    assert!(matches!(
        log.read(0, 1, 10, true),
        Err(ReadError::OffsetOutOfRange { log_start: 9, .. })
    ));
    assert_eq!(held.read(0, 1, 10).unwrap().records, first);
    assert!(
        RecordHold::new(log.clone()).read(0, 1, 10).is_err(),
        "it was deleted before this hold"
    );
    let size = log.size_bytes();
    drop(held);
    log.set_log_start_offset(10).unwrap();
    assert!(log.size_bytes() < size, "the segments go with the hold");
}
