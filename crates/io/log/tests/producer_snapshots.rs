//! The producer state after truncations and crashes never comes from a snapshot of records that are gone, and is
//! rebuilt without reading much.

use std::sync::Arc;

use strom_log::*;
use strom_types::{BrokerEpoch, Offset, ProducerId, WallMs};

use crate::support::*;

const MIB: u64 = 1 << 20;

/// A disk after a power loss, with a snapshot whose records are lost. Also returns the snapshot's offset.
fn with_early_snapshot(seed: u64) -> (FaultStorage, Offset) {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let log = dir.log(id(0), "t", small()).unwrap();
    log.append_as_leader(producer_batch(7, 0, 0, 1), lead(0)).unwrap();
    write_and_flush(&dir);
    dir.housekeep().unwrap();
    for sequence in 0.. {
        log.append_as_leader(producer_batch(9, 0, sequence, 1), lead(0))
            .unwrap();
        if log.extent().segments == 2 {
            break;
        }
    }
    dir.write_round();
    let offset = log.log_end_offset() - 1;
    let path = root().join(id(0).to_string());
    let snapshot = disk
        .open(&path.join(format!("{offset:020}.snapshot")), false)
        .unwrap();
    snapshot.sync_data().unwrap();
    disk.sync_dir(&path).unwrap();
    (disk.after_power_loss(seed), offset)
}

#[test]
fn a_truncation_that_fails_keeps_the_producer_state() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let log = dir.log(id(0), "t", small()).unwrap();
    for sequence in 0..3 {
        log.append_as_leader(producer_batch(7, 0, sequence, 1), lead(0))
            .unwrap();
    }
    write_and_flush(&dir);
    let state = || format!("{:?}", log.producer_state(ProducerId(7)).unwrap());
    let before = state();
    disk.set_capacity(disk.used_bytes());
    log.mutate(Mutation::TruncateTo(1)).unwrap_err();
    assert_eq!((log.log_end_offset(), state()), (3, before));
    disk.set_capacity(u64::MAX);
    assert_eq!(log.mutate(Mutation::TruncateTo(1)).unwrap(), 1);
}

#[test]
fn a_snapshot_that_reappears_after_a_second_power_loss_is_ignored() {
    let mut tried = 0;
    for seed in 0..40 {
        let (disk, snapshot) = with_early_snapshot(seed);
        let (dir, _) = on(&disk, with_large_wal());
        // Makes sure that there is a write-ahead log.
        let other = dir.log(id(1), "t", LogConfig::default()).unwrap();
        append(&other, 1, 10).unwrap();
        write_and_flush(&dir);
        let log = dir.log(id(0), "t", small()).unwrap();
        // Otherwise the next flush syncs the log's directory, too.
        if log.log_end_offset() > 1 || log.durable_offset() < 1 {
            continue;
        }
        log.append_as_leader(producer_batch(7, 0, 1, 30), lead(0))
            .unwrap();
        dir.write_round();
        let end = log.log_end_offset();
        assert_eq!(log.durable_offset(), end);
        assert!(end > snapshot, "{end} {snapshot}");
        for seed in 0..20 {
            let (dir, _) = on(&disk.after_power_loss(seed), with_large_wal());
            let log = dir.log(id(0), "t", small()).unwrap();
            assert_eq!(log.log_end_offset(), end);
            append(&log, 1, 10).unwrap();
            log.truncate_to(end).unwrap();
            let producers = log.producer_states().unwrap();
            let ids: Vec<_> = producers.iter().map(|state| state.producer_id.get()).collect();
            assert_eq!(ids, [7]);
            tried += 1;
        }
    }
    assert!(tried > 0);
}

#[test]
fn a_short_truncation_reads_little() {
    let disk = FaultStorage::default();
    let config = LogDirConfig {
        tail_cache_bytes_max: 0,
        ..manual()
    };
    let (dir, _) = on(&disk, config);
    let log = dir.log(id(0), "t", LogConfig::default()).unwrap();
    for sequence in 0..60 {
        log.append_as_leader(batch(1, 100_000, 1_000, 3), lead(0))
            .unwrap();
        log.append_as_leader(producer_batch(7, 0, sequence, 1), lead(0))
            .unwrap();
        write_and_flush(&dir);
    }
    let before = disk.bytes_read();
    log.truncate_to(118).unwrap();
    let read = disk.bytes_read() - before;
    assert!(read <= MIB + MIB / 4, "{read} bytes");
    // The producer's remaining batches are recognized as duplicates, the removed ones are not.
    let again = |sequence| {
        log.append_as_leader(producer_batch(7, 0, sequence, 1), lead(0))
            .unwrap()
    };
    assert!(again(58).duplicate);
    assert!(!again(59).duplicate);
}

/// A log whose six records are in complete segments. The last checkpoint follows the batch with this sequence.
fn rolled_after_checkpoint(checkpointed: i32) -> (FaultStorage, LogDir, Arc<Log>) {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let log = dir.log(id(0), "t", small()).unwrap();
    for sequence in 0..3 {
        log.append_as_leader(producer_batch(7, 0, sequence, 1), lead(0))
            .unwrap();
        log.append_as_leader(batch(1, 700, 1_000, 1), lead(0)).unwrap();
        write_and_flush(&dir);
        if sequence == checkpointed {
            dir.housekeep().unwrap();
        }
    }
    let (keep, now) = (
        Retention {
            ms: Some(1),
            bytes: None,
        },
        WallMs(i64::MAX),
    );
    assert!(log.may_be_due(keep, now).unwrap());
    assert!(log.tiered().roll_if_expired(keep, 6, now).unwrap());
    (disk, dir, log)
}

fn knows_last_batch(disk: &FaultStorage) -> bool {
    let (dir, _) = on(disk, manual());
    let log = dir.log(id(0), "t", small()).unwrap();
    let again = log.append_as_leader(producer_batch(7, 0, 2, 1), lead(0));
    again.is_ok_and(|appended| appended.duplicate)
}

#[test]
fn producers_outlive_the_segments_that_are_deleted_after_a_crash() {
    for checkpointed in [1, 2] {
        let (disk, _dir, _log) = rolled_after_checkpoint(checkpointed);
        let crashed = (0..40).map(|seed| disk.after_power_loss(seed));
        for (case, disk) in crashed.chain([disk.after_kill()]).enumerate() {
            let (dir, _) = on(&disk, manual());
            let log = dir.log(id(0), "t", small()).unwrap();
            log.set_log_start_offset(6).unwrap();
            dir.close(BrokerEpoch(1)).unwrap();
            assert!(knows_last_batch(&disk), "{checkpointed} {case}");
        }
    }
}

#[test]
fn producers_outlive_the_segments_that_are_deleted_before_a_power_loss() {
    let (disk, _dir, log) = rolled_after_checkpoint(2);
    log.set_log_start_offset(6).unwrap();
    for seed in 0..40 {
        assert!(knows_last_batch(&disk.after_power_loss(seed)), "{seed}");
    }
}

#[test]
fn producers_outlive_a_recovery_on_a_full_disk_and_a_second_crash() {
    let (disk, _dir, _log) = rolled_after_checkpoint(1);
    let disk = disk.after_kill();
    let (dir, _) = on(&disk, manual());
    disk.set_capacity(0);
    let log = dir.log(id(0), "t", small()).unwrap();
    disk.set_capacity(u64::MAX);
    log.set_log_start_offset(6).unwrap();
    assert!(knows_last_batch(&disk.after_kill()));
}

/// Writes 6 MB in 120 batches, half of them from one producer. Returns the bytes that a truncation to offset 70 reads.
fn truncate_after_checkpoint(recent_producers_bytes_max: usize, high_watermark: Offset) -> u64 {
    let disk = FaultStorage::default();
    let config = LogDirConfig {
        tail_cache_bytes_max: 0,
        recent_producers_bytes_max,
        ..manual()
    };
    let (dir, _) = on(&disk, config);
    let log = dir.log(id(0), "t", LogConfig::default()).unwrap();
    let produce = |sequence| {
        log.append_as_leader(producer_batch(7, 0, sequence, 1), lead(0))
            .unwrap()
    };
    for sequence in 0..60 {
        append(&log, 1, 100_000).unwrap();
        produce(sequence);
        write_and_flush(&dir);
    }
    dir.checkpoint_high_watermarks(&[(id(0), high_watermark)].into())
        .unwrap();
    let before = disk.bytes_read();
    log.truncate_to(70).unwrap();
    let read = disk.bytes_read() - before;
    assert!(produce(34).duplicate);
    assert!(!produce(35).duplicate);
    read
}

#[test]
fn a_truncation_replays_the_log_if_earlier_producer_states_were_freed() {
    let with_state = truncate_after_checkpoint(1 << 20, 70);
    let below_high_watermark = truncate_after_checkpoint(1 << 20, 120);
    let without_budget = truncate_after_checkpoint(0, 70);
    assert!(
        below_high_watermark > with_state + MIB,
        "{below_high_watermark} and {with_state}"
    );
    assert_eq!(without_budget, below_high_watermark);
}
