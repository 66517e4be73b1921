//! Logs as compaction leaves them, with offsets missing inside batches, between them and between segments.

use std::sync::Arc;

use bytes::Bytes;
use strom_log::*;
use strom_records::{BatchBuilder, BatchHeader, HEADER_LEN, compute_crc};
use strom_types::{BrokerEpoch, LeaderEpoch, Offset};

use crate::support::*;

/// First and last offsets of the leader's batches. Each has two records, and two batches fill a segment.
const BATCHES: [(Offset, Offset); 9] = [
    (2, 3),
    (4, 9),
    (12, 13),
    (14, 15),
    (20, 29),
    (31, 32),
    (33, 34),
    (50, 60),
    (61, 62),
];
const END: Offset = 63;

fn batch_of(first: Offset, last: Offset, epoch: i32) -> Bytes {
    let builder = BatchBuilder::new()
        .base_offset(first)
        .leader_epoch(LeaderEpoch(epoch));
    let mut bytes = fill_batch(builder, 2, 200, 1_000 + first, 1).to_vec();
    let mut header = BatchHeader::parse(&bytes).unwrap();
    header.last_offset_delta = i32::try_from(last - first).unwrap();
    bytes[..HEADER_LEN].copy_from_slice(&header.encode());
    header.crc = compute_crc(&bytes).unwrap();
    bytes[..HEADER_LEN].copy_from_slice(&header.encode());
    bytes.into()
}

fn replicated(disk: &FaultStorage) -> (LogDir, Arc<Log>) {
    let (dir, _) = on(disk, with_wal());
    let log = dir.log(id(0), "t", small()).unwrap();
    for (n, (first, last)) in (0..).zip(BATCHES) {
        log.append_as_follower(&batch_of(first, last, n / 3), follow(9))
            .unwrap();
    }
    (dir, log)
}

fn opened(disk: &FaultStorage) -> (LogDir, Arc<Log>) {
    let (dir, _) = on(disk, with_wal());
    let log = dir.log(id(0), "t", small()).unwrap();
    assert!(log.quarantined().is_none(), "{:?}", log.quarantined());
    (dir, log)
}

/// A read from any offset returns the batch that holds it, or the next one.
fn check(log: &Log, batches: &[(Offset, Offset)], end: Offset, what: &str) {
    assert_eq!(log.log_end_offset(), end, "{what}");
    for from in 0..end {
        let chunk = log.read(from, 1, end, true).unwrap();
        let want = batches.iter().find(|(_, last)| *last >= from);
        let found = (!chunk.records.is_empty()).then(|| (chunk.base_offset, chunk.next_offset - 1));
        assert_eq!(found.as_ref(), want, "{what}: from {from}");
    }
}

#[test]
fn gaps_are_read_over_anywhere() {
    let disk = FaultStorage::default();
    let (dir, log) = replicated(&disk);
    check(&log, &BATCHES, END, "in memory");
    dir.write_round();
    check(&log, &BATCHES, END, "written");
    dir.flush_round();
    dir.housekeep().unwrap();
    check(&log, &BATCHES, END, "on the disk");
    check(&opened(&disk.after_kill()).1, &BATCHES, END, "after a kill");
    for seed in 0..20 {
        check(
            &opened(&disk.after_power_loss(seed)).1,
            &BATCHES,
            END,
            "after a power loss",
        );
    }
    assert_eq!(log.offset_for_timestamp(1_005, END).unwrap(), Some((1_005, 5)));
    dir.close(BrokerEpoch(1)).unwrap();
    check(&opened(&disk).1, &BATCHES, END, "after a clean stop");
}

#[test]
fn a_crash_before_any_flush_keeps_a_prefix() {
    let disk = FaultStorage::default();
    let (dir, _log) = replicated(&disk);
    dir.write_round();
    for seed in 0..200 {
        let (_dir, log) = opened(&disk.after_power_loss(seed));
        let found = read_all(&log, log.log_end_offset(), 1_000);
        let found: Vec<_> = found.iter().map(|(first, last, _)| (*first, *last)).collect();
        assert!(BATCHES.starts_with(&found), "seed {seed}: {found:?}");
    }
}

#[test]
fn the_lost_end_of_a_segment_is_not_a_gap() {
    let disk = FaultStorage::default();
    let (dir, _log) = replicated(&disk);
    dir.write_round();
    let disk = disk.after_kill();
    let path = root().join(id(0).to_string()).join(format!("{:020}.log", 0));
    let file = disk.open(&path, false).unwrap();
    file.set_len(file.size().unwrap() / 2).unwrap();
    let (_dir, log) = opened(&disk);
    check(&log, &BATCHES[..1], 4, "cut");
}

#[test]
fn a_log_with_gaps_is_truncated_at_any_offset_and_continues_there() {
    for flushed in [false, true] {
        for to in 0..END {
            let what = format!("to {to}, flushed {flushed}");
            let disk = FaultStorage::default();
            let (dir, log) = replicated(&disk);
            if flushed {
                write_and_flush(&dir);
            }
            let holder = BATCHES
                .iter()
                .find(|(first, last)| (*first..=*last).contains(&to));
            let mut left: Vec<_> = BATCHES.into_iter().filter(|(_, last)| *last < to).collect();
            let end = left.last().map_or(0, |_| holder.map_or(to, |(first, _)| *first));
            assert_eq!(log.truncate_to(to).unwrap(), end, "{what}");
            let last = left.last().map_or(0, |(_, last)| last + 1);
            if last < end {
                // An empty batch fills the gap.
                left.push((last, end - 1));
            }
            check(&log, &left, end, &what);
            write_and_flush(&dir);
            let disk = disk.after_power_loss(to.unsigned_abs());
            let (dir, log) = opened(&disk);
            check(&log, &left, end, &what);
            let next = log.append_as_leader(batch(1, 10, 5, 1), lead(9)).unwrap();
            assert_eq!(next.base_offset, end, "{what}");
            write_and_flush(&dir);
            left.push((end, end));
            check(&opened(&disk.after_kill()).1, &left, end + 1, &what);
        }
    }
}

/// With an invented epoch, a leader would take the records in the object store for diverged.
#[test]
fn a_truncation_into_a_gap_at_the_start_leaves_no_epoch() {
    for (start, to) in [(10, 10), (10, 15), (10, 21), (12, 12), (12, 15)] {
        let disk = FaultStorage::default();
        let (dir, log) = opened(&disk);
        log.mutate(Mutation::RestartAt(10)).unwrap();
        log.append_as_follower(&batch_of(20, 21, 5), follow(9)).unwrap();
        write_and_flush(&dir);
        log.mutate(Mutation::AdvanceStart(start)).unwrap();
        assert_eq!(log.truncate_to(to).unwrap(), start);
        write_and_flush(&dir);
        let (_dir, reopened) = opened(&disk.after_kill());
        for log in [log, reopened] {
            assert_eq!((log.log_start_offset(), log.log_end_offset()), (start, start));
            assert_eq!(log.epoch_entries().unwrap(), [], "from {start} to {to}");
        }
    }
}

/// The records before such a log may be in the object store, with epochs up to that of its first batch.
#[test]
fn skipped_damage_after_a_gap_at_the_start_gets_the_first_epoch() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let log = dir.log(id(0), "t", small()).unwrap();
    log.mutate(Mutation::RestartAt(10)).unwrap();
    for first in (20..30).step_by(2) {
        log.append_as_follower(&batch_of(first, first + 1, 5), follow(9))
            .unwrap();
        write_and_flush(&dir);
    }
    let path = root().join(id(0).to_string()).join(format!("{:020}.log", 10));
    disk.rot(&path, HEADER_LEN + 1, 1);
    let ranges = log.repair().find_exact_damage(10).unwrap();
    skip_damage(&log, &SkipPlan::new(&log, ranges, Vec::new())).unwrap();
    let filler = BatchHeader::parse(&read_all(&log, log.log_end_offset(), 1)[0].2).unwrap();
    assert_eq!(
        (filler.base_offset, filler.partition_leader_epoch),
        (10, LeaderEpoch(5))
    );
}

#[test]
fn a_batch_that_claims_offsets_of_the_next_segment_is_damage() {
    let disk = FaultStorage::default();
    let config = LogDirConfig {
        tail_cache_bytes_max: 0,
        ..manual()
    };
    let (dir, _) = on(&disk, config);
    let log = dir.log(id(0), "t", small()).unwrap();
    for (first, last) in BATCHES {
        log.append_as_follower(&batch_of(first, last, 0), follow(9))
            .unwrap();
    }
    write_and_flush(&dir);
    let path = root().join(id(0).to_string()).join(format!("{:020}.log", 0));
    // Damages its base offset, which no CRC covers.
    disk.rot(&path, 6, 0x01);
    assert!(log.read(2, 1, END, true).is_err());
    assert_eq!(log.repair().find_damage(2).unwrap()[0].bytes.start, 0);
}
