//! The write-ahead log: what it makes durable, what a replay must not restore, and how its room is released.

use std::path::PathBuf;

use strom_log::*;
use strom_types::BrokerEpoch;

use crate::support::*;

/// A directory whose write-ahead log already has a file, and a log with one durable batch in its segment.
fn prepared(disk: &FaultStorage) -> (LogDir, std::sync::Arc<Log>) {
    let (dir, _) = on(disk, with_wal());
    let log = dir.log(id(0), "orders", LogConfig::default()).unwrap();
    append(&log, 1, 10).unwrap();
    write_and_flush(&dir);
    assert_eq!(log.durable_offset(), 1);
    (dir, log)
}

fn reopened(disk: &FaultStorage) -> (LogDir, std::sync::Arc<Log>) {
    let (dir, _) = on(disk, with_wal());
    let log = dir.log(id(0), "orders", LogConfig::default()).unwrap();
    assert!(log.quarantined().is_none(), "{:?}", log.quarantined());
    (dir, log)
}

/// Deletes the log and creates a new one with the same id and two durable records.
fn make_again(dir: &LogDir) {
    dir.delete_logs(&[id(0)]).unwrap();
    let again = dir.log(id(0), "orders", LogConfig::default()).unwrap();
    append(&again, 2, 10).unwrap();
    dir.write_round();
    assert_eq!(again.durable_offset(), 2);
}

#[test]
fn a_small_append_is_durable_after_the_round_that_wrote_it() {
    let disk = FaultStorage::default();
    let (dir, log) = prepared(&disk);
    append(&log, 2, 10).unwrap();
    dir.write_round();
    assert_eq!(log.durable_offset(), 3);
    for seed in 0..20 {
        let (_dir, log) = reopened(&disk.after_power_loss(seed));
        assert_eq!(log.log_end_offset(), 3);
        read_all(&log, 3, 1_000);
    }
}

/// The file that has the entries, and their positions in it.
fn entries(disk: &FaultStorage) -> (PathBuf, Vec<usize>) {
    let dir = root().join("wal");
    let names = disk.list(&dir).unwrap().into_iter();
    let files = names.map(|entry| dir.join(entry.name));
    let found = files.map(|path| {
        let file = disk.open(&path, false).unwrap();
        let bytes = file.read_at(0, 1 << 20).unwrap();
        let blocks = bytes.chunks(4_096).enumerate();
        let begins = blocks.filter(|(_, block)| block.starts_with(b"SWAL"));
        (path, begins.map(|(n, _)| n * 4_096).collect::<Vec<_>>())
    });
    found.max_by_key(|(_, entries)| entries.len()).unwrap()
}

#[test]
fn an_old_copy_does_not_overwrite_newer_records() {
    let disk = FaultStorage::default();
    let (dir, log) = prepared(&disk);
    append(&log, 2, 10).unwrap();
    dir.write_round();
    let (path, _) = entries(&disk);
    let old = disk.open(&path, false).unwrap().read_at(0, 1 << 20).unwrap();
    log.truncate_to(1).unwrap();
    append(&log, 3, 50).unwrap();
    write_and_flush(&dir);
    let records = read_all(&log, 4, 1_000);
    dir.close(BrokerEpoch(1)).unwrap();
    let disk = disk.after_kill();
    disk.create_dir(path.parent().unwrap()).unwrap();
    let file = disk.open(&path, true).unwrap();
    assert_eq!(
        file.write_at(&[std::io::IoSlice::new(&old)], 0).unwrap(),
        old.len()
    );
    let (_dir, log) = reopened(&disk);
    assert_eq!(read_all(&log, 4, 1_000), records);
}

#[test]
fn a_damaged_entry_quarantines_only_its_own_log() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, with_large_wal());
    let [log, only, later] = [0, 1, 2].map(|n| dir.log(id(n), "t", LogConfig::default()).unwrap());
    append(&log, 1, 10).unwrap();
    write_and_flush(&dir);
    let first = entries(&disk).1.len();
    for logs in [[&log, &only], [&log, &later], [&later, &later]] {
        for log in logs {
            append(log, 2, 10).unwrap();
        }
        dir.write_round();
    }
    assert_eq!((log.durable_offset(), later.durable_offset()), (5, 6));
    let (path, begins) = entries(&disk);
    for at in [0, 10, 100] {
        let is_quarantined = |dir: &LogDir, n: u128| {
            let log = dir.log(id(n), "t", LogConfig::default()).unwrap();
            log.quarantined().is_some()
        };
        let damaged = disk.after_kill();
        damaged.rot(&path, begins[first] + at, 0x10);
        let (dir, _) = on(&damaged, with_large_wal());
        assert!(is_quarantined(&dir, 0) && is_quarantined(&dir, 1));
        assert_eq!(
            dir.log(id(2), "t", LogConfig::default())
                .unwrap()
                .log_end_offset(),
            6
        );
        for seed in 0..20 {
            let damaged = disk.after_power_loss(seed);
            damaged.rot(&path, begins[first] + at, 0x10);
            let (dir, _) = on(&damaged, with_large_wal());
            assert!(
                is_quarantined(&dir, 0),
                "a later entry shows that records are missing"
            );
            assert_eq!(
                dir.log(id(2), "t", LogConfig::default())
                    .unwrap()
                    .log_end_offset(),
                6
            );
        }
    }
}

#[test]
fn a_log_that_is_only_in_the_write_ahead_log_is_recovered() {
    let disk = FaultStorage::default();
    let (dir, _log) = prepared(&disk);
    let young = dir.log(id(7), "young", LogConfig::default()).unwrap();
    append(&young, 4, 10).unwrap();
    dir.write_round();
    assert_eq!(young.durable_offset(), 4);
    for seed in 0..20 {
        let (dir, _) = on(&disk.after_power_loss(seed), with_wal());
        assert!(dir.partitions().contains(&(id(7), Some("young".into()))));
        let young = dir.log(id(7), "young", LogConfig::default()).unwrap();
        assert_eq!(young.log_end_offset(), 4);
    }
}

#[test]
fn a_deleted_log_does_not_reappear() {
    let disk = FaultStorage::default();
    let (dir, log) = prepared(&disk);
    append(&log, 2, 10).unwrap();
    dir.write_round();
    dir.delete_logs(&[id(0)]).unwrap();
    // The rename is durable once the next flush has synced the directory.
    let other = dir.log(id(1), "other", LogConfig::default()).unwrap();
    append(&other, 1, 40_000).unwrap();
    write_and_flush(&dir);
    for seed in 0..20 {
        let (dir, _) = on(&disk.after_power_loss(seed), with_wal());
        assert!(dir.partitions().iter().all(|(log, _)| *log != id(0)));
    }
}

#[test]
fn bytes_in_an_entry_survive_the_removal_of_old_segments() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, with_wal());
    let log = dir.log(id(0), "orders", small()).unwrap();
    for _ in 0..9 {
        append(&log, 1, 400).unwrap();
        write_and_flush(&dir);
    }
    append(&log, 1, 10).unwrap();
    dir.write_round();
    assert_eq!(log.durable_offset(), 10);
    assert_eq!(log.set_log_start_offset(8).unwrap(), 8);
    for seed in 0..20 {
        let (dir, _) = on(&disk.after_power_loss(seed), with_wal());
        let log = dir.log(id(0), "orders", small()).unwrap();
        assert!(log.quarantined().is_none(), "{:?}", log.quarantined());
        assert_eq!(log.log_end_offset(), 10);
    }
}

#[test]
fn room_is_released_and_rounds_without_room_are_synced_in_the_segments() {
    let disk = FaultStorage::default();
    let (dir, log) = prepared(&disk);
    let mut unassisted = 0;
    for n in 0..300 {
        append(&log, 1, 3_000).unwrap();
        dir.write_round();
        unassisted += u32::from(log.durable_offset() < log.log_end_offset());
        dir.flush_round();
        assert_eq!(log.durable_offset(), log.log_end_offset(), "round {n}");
    }
    assert!(unassisted < 30, "{unassisted} of 300 rounds found no room");
    let files = disk.list(&root().join("wal")).unwrap().len();
    assert!(files <= 4, "{files} files");
    let (_dir, log) = reopened(&disk.after_power_loss(5));
    assert_eq!(log.log_end_offset(), 301);
}

#[test]
fn a_round_too_large_for_an_entry_goes_to_the_segments() {
    let disk = FaultStorage::default();
    let (dir, log) = prepared(&disk);
    append(&log, 1, 40_000).unwrap();
    dir.write_round();
    assert_eq!(log.durable_offset(), 1);
    dir.flush_round();
    assert_eq!(log.durable_offset(), 2);
}

#[test]
fn a_log_that_waited_for_disk_space_becomes_durable() {
    let disk = FaultStorage::default();
    let (dir, log) = prepared(&disk);
    disk.set_capacity(disk.used_bytes());
    append(&log, 1, 10).unwrap();
    dir.write_round();
    assert_eq!(log.durable_offset(), 2, "the write-ahead log has its room");
    append(&log, 1, 10).unwrap_err();
    dir.housekeep().unwrap();
    let (_, found) = reopened(&disk.after_kill());
    assert_eq!(
        found.log_end_offset(),
        2,
        "the segment had no space: the entry is kept"
    );
    disk.set_capacity(u64::MAX);
    write_and_flush(&dir);
    dir.housekeep().unwrap();
    append(&log, 1, 10).unwrap();
    dir.write_round();
    assert_eq!(log.durable_offset(), 3);
}

#[test]
fn a_clean_stop_leaves_nothing_to_replay() {
    let disk = FaultStorage::default();
    let (dir, log) = prepared(&disk);
    append(&log, 2, 10).unwrap();
    dir.write_round();
    dir.close(BrokerEpoch(3)).unwrap();
    assert!(disk.list(&root().join("wal")).is_err());
    let (dir, log) = reopened(&disk.after_kill());
    assert_eq!(dir.clean_shutdown_epoch(), Some(BrokerEpoch(3)));
    assert_eq!(log.log_end_offset(), 3);
}

#[test]
fn a_failed_sync_of_an_entry_fails_the_directory() {
    let disk = FaultStorage::default();
    let (dir, log) = prepared(&disk);
    append(&log, 2, 10).unwrap();
    disk.fail_syncs();
    dir.write_round();
    assert!(dir.failure().is_some());
    assert_eq!(log.durable_offset(), 1);
    assert!(append(&log, 1, 10).is_err());
}

#[test]
fn a_log_created_again_is_not_mixed_with_the_deleted_one() {
    let disk = FaultStorage::default();
    let (dir, log) = prepared(&disk);
    append(&log, 7, 90).unwrap();
    write_and_flush(&dir);
    make_again(&dir);
    for seed in 0..40 {
        let (_dir, log) = reopened(&disk.after_power_loss(seed));
        assert_eq!(log.log_end_offset(), 2);
        read_all(&log, 2, 1_000);
    }
}

#[test]
fn a_log_created_again_is_not_checked_against_the_deleted_one() {
    let disk = FaultStorage::default();
    let (dir, log) = prepared(&disk);
    for _ in 0..7 {
        append(&log, 1, 10).unwrap();
        write_and_flush(&dir);
    }
    let other = dir.log(id(5), "other", LogConfig::default()).unwrap();
    for _ in 0..40 {
        append(&other, 1, 3_000).unwrap();
        write_and_flush(&dir);
    }
    make_again(&dir);
    let losses = (0..40).map(|seed| disk.after_power_loss(seed));
    for disk in losses.chain([disk.after_kill()]) {
        let (_dir, log) = reopened(&disk);
        assert_eq!(log.log_end_offset(), 2);
    }
}

#[test]
fn the_next_entry_does_not_make_a_recovered_tail_durable() {
    let disk = FaultStorage::default();
    let (dir, _log) = prepared(&disk);
    let large = dir.log(id(1), "large", LogConfig::default()).unwrap();
    append(&large, 3, 40_000).unwrap();
    dir.write_round();
    let disk = disk.after_kill();
    let (dir, log) = reopened(&disk);
    append(&log, 1, 10).unwrap();
    write_and_flush(&dir);
    let large = dir.log(id(1), "large", LogConfig::default()).unwrap();
    append(&large, 1, 10).unwrap();
    dir.write_round();
    let acknowledged = large.durable_offset();
    for seed in 0..20 {
        let (dir, _) = on(&disk.after_power_loss(seed), with_wal());
        let large = dir.log(id(1), "large", LogConfig::default()).unwrap();
        assert!(large.log_end_offset() >= acknowledged, "seed {seed}");
    }
}

#[test]
fn a_damaged_log_gets_its_bytes_from_the_write_ahead_log() {
    let disk = FaultStorage::default();
    let config = LogDirConfig {
        tail_cache_bytes_max: 0,
        ..with_wal()
    };
    let (dir, _) = on(&disk, config.clone());
    let log = dir.log(id(0), "orders", LogConfig::default()).unwrap();
    append(&log, 1, 10).unwrap();
    write_and_flush(&dir);
    dir.housekeep().unwrap();
    append(&log, 2, 10).unwrap();
    dir.write_round();
    assert_eq!(log.durable_offset(), 3);
    let path = root().join(id(0).to_string()).join("00000000000000000000.log");
    disk.rot(&path, 16, 0x7f);
    log.read(0, 100, 10, true).unwrap_err();
    dir.housekeep().unwrap();
    drop(dir);
    disk.rot(&path, 16, 0x7f);
    let (_dir, log) = reopened(&disk.after_kill());
    assert_eq!(log.log_end_offset(), 3);
}

#[test]
fn a_stray_log_is_complete() {
    let disk = FaultStorage::default();
    let (dir, log) = prepared(&disk);
    append(&log, 5, 100).unwrap();
    dir.write_round();
    let len = log.size_bytes();
    dir.set_aside(&[id(0)], std::time::Duration::from_secs(1_000))
        .unwrap();
    let entries = disk.list(&root()).unwrap();
    let stray = entries
        .iter()
        .find(|entry| entry.name.ends_with("-stray"))
        .unwrap();
    let path = root().join(&stray.name).join("00000000000000000000.log");
    assert_eq!(disk.open(&path, false).unwrap().size().unwrap(), len);
}

#[test]
fn bytes_written_for_a_new_log_start_are_flushed() {
    let disk = FaultStorage::default();
    let (dir, log) = prepared(&disk);
    append(&log, 1, 10).unwrap();
    dir.write_round();
    append(&log, 1, 10).unwrap();
    log.set_log_start_offset(1).unwrap();
    let large = dir.log(id(5), "large", LogConfig::default()).unwrap();
    append(&large, 1, 40_000).unwrap();
    write_and_flush(&dir);
    assert_eq!(log.durable_offset(), 3);
}

#[test]
fn the_sync_of_an_entry_is_measured() {
    let (dir, listener) = on(&FaultStorage::default(), with_wal());
    let log = dir.log(id(0), "orders", LogConfig::default()).unwrap();
    append(&log, 1, 10).unwrap();
    write_and_flush(&dir);
    let before = listener.0.lock().syncs;
    append(&log, 1, 10).unwrap();
    dir.write_round();
    assert_eq!(listener.0.lock().syncs, before + 1);
}
