//! The write-ahead log on a completely full disk: logs can be deleted, and the next start succeeds.

use std::sync::Arc;

use strom_datadriven::Random;
use strom_log::*;

use crate::support::*;

const SEEDS: u64 = 20;

fn config() -> LogDirConfig {
    LogDirConfig {
        wal_bytes_max: 1 << 20,
        wal_file_bytes: 256 << 10,
        ..manual()
    }
}

fn log(dir: &LogDir, n: usize) -> Arc<Log> {
    dir.log(id(n as u128), "orders", LogConfig::default()).unwrap()
}

fn all_durable(logs: &[Arc<Log>]) -> bool {
    logs.iter()
        .all(|log| log.durable_offset() == log.log_end_offset())
}

/// Appends as `seed` decides until the disk is full and the write-ahead log accepts nothing more.
fn filled(seed: u64) -> (FaultStorage, LogDir, Vec<Arc<Log>>) {
    let mut random = Random(seed);
    let disk = FaultStorage::default();
    disk.set_block_bytes(4_096);
    let (dir, _) = on(&disk, config());
    let mut logs: Vec<_> = (0..=random.index(10)).map(|n| log(&dir, n)).collect();
    let bytes = [10, 1_000, 9_000][random.index(3)];
    append(&logs[0], 1, bytes).unwrap();
    write_and_flush(&dir);
    for _ in 0..random.index(200) {
        let at = random.index(logs.len());
        match random.index(20) {
            0 => dir.flush_round(),
            1 => dir.housekeep().unwrap(),
            2 => drop(logs[at].truncate_to(logs[at].log_end_offset() / 2).unwrap()),
            3 => {
                dir.delete_logs(&[logs[at].id()]).unwrap();
                logs[at] = log(&dir, at);
            }
            _ => {
                append(&logs[at], 1, bytes).unwrap();
                dir.write_round();
            }
        }
    }
    write_and_flush(&dir);
    while all_durable(&logs) {
        for log in &logs {
            append(log, 1, bytes).unwrap();
        }
        dir.write_round();
    }
    disk.set_capacity(disk.used_bytes());
    (disk, dir, logs)
}

#[test]
fn deleted_logs_do_not_reappear_on_a_full_disk() {
    for seed in 0..SEEDS {
        let (disk, dir, logs) = filled(seed);
        for log in &logs {
            dir.delete_logs(&[log.id()]).unwrap();
            assert!(dir.failure().is_none(), "seed {seed}: {:?}", dir.failure());
        }
        disk.sync_dir(&root()).unwrap();
        for disk in (0..5).map(|seed| disk.after_power_loss(seed)) {
            let (dir, _) = on(&disk, config());
            assert_eq!(dir.partition_ids(), [], "seed {seed}");
        }
    }
}

#[test]
fn acknowledged_records_survive_a_restart_on_a_full_disk() {
    for seed in 0..SEEDS {
        let (disk, dir, logs) = filled(seed);
        let (gone, kept) = logs.split_at(logs.len() / 3);
        gone.iter().for_each(|log| dir.delete_logs(&[log.id()]).unwrap());
        let losses = (0..5).map(|seed| disk.after_power_loss(seed));
        for disk in losses.chain([disk.after_kill()]) {
            // Another process has taken the space that the power loss has freed.
            disk.set_capacity(disk.used_bytes());
            let (dir, _) = on(&disk, config());
            for log in kept {
                let found = dir.log(log.id(), "orders", LogConfig::default()).unwrap();
                assert!(found.log_end_offset() >= log.durable_offset(), "seed {seed}");
                read_all(&found, log.durable_offset(), 100_000);
                dir.delete_logs(&[log.id()]).unwrap();
            }
        }
    }
}
