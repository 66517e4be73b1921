//! What happens at once, so that neither a slow disk nor one thread limits a directory.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use bytes::Bytes;
use strom_log::*;
use strom_types::Offset;

use crate::support::gated::GatedStorage;
use crate::support::*;

/// Too large for the write-ahead log, and for a flush by the writer.
const LARGE: usize = 600_000;

fn running(disk: Arc<dyn Storage>, config: LogDirConfig, logs: u128) -> (LogDir, Vec<Arc<Log>>) {
    let config = LogDirConfig {
        threads: true,
        writers: 4,
        open_files_max: 4_096,
        checkpoint_interval_ms: 3_600_000,
        disk_timeout_ms: 0,
        ..config
    };
    let dir = LogDir::open_on(disk, &root(), config, Arc::new(TestListener::default())).unwrap();
    let logs = (0..logs).map(|n| dir.log(id(n), "t", LogConfig::default()).unwrap());
    let logs = logs.collect();
    (dir, logs)
}

fn wait_until_durable(logs: &[Arc<Log>]) {
    let is_durable = |log: &Arc<Log>| log.durable_offset() == log.log_end_offset();
    wait_until("the logs are durable", || logs.iter().all(is_durable));
}

/// An action that reports its start, and ends when the sender is dropped.
fn blocking() -> (impl FnOnce() + Send + 'static, Receiver<()>, Sender<()>) {
    let ((start, started), (release, released)) = (channel(), channel());
    let act = move || {
        start.send(()).unwrap();
        let _ = released.recv();
    };
    (act, started, release)
}

#[test]
fn the_files_of_a_round_are_synced_at_once() {
    let disk = GatedStorage::default();
    let config = LogDirConfig {
        sync_mode: SyncMode::EachFile,
        ..manual()
    };
    let (dir, logs) = running(Arc::new(disk.clone()), config, 14);
    for log in &logs {
        append(log, 1, 10).unwrap();
    }
    wait_until_durable(&logs);
    disk.close();
    append(&logs[0], 1, LARGE).unwrap();
    wait_until("the flusher is busy", || disk.waiting() == 1);
    // Once the last log is written, the round before it has queued its logs for the flusher.
    for round in [&logs[1..13], &logs[13..]] {
        for log in round {
            append(log, 1, LARGE).unwrap();
        }
        wait_until("they are written", || dir.queued_bytes() == 0);
    }
    disk.let_one_pass();
    wait_until("twelve syncs are under way", || disk.waiting() >= 12);
    assert!(logs[1..].iter().all(|log| log.durable_offset() == 1));
    disk.open_gate();
    wait_until_durable(&logs);
}

#[test]
fn the_logs_of_a_large_round_are_written_at_once() {
    let disk = GatedStorage::default();
    let (dir, logs) = running(Arc::new(disk.clone()), manual(), 3);
    let (act, started, end_first_round) = blocking();
    disk.before_opening(".log", act);
    append(&logs[0], 1, LARGE).unwrap();
    started.recv().unwrap();
    let (act, started, release) = blocking();
    disk.before_opening(".log", act);
    append(&logs[1], 1, LARGE).unwrap();
    append(&logs[2], 1, LARGE).unwrap();
    drop(end_first_round);
    started.recv().unwrap();
    wait_until("the other log is written", || dir.queued_bytes() < 2 * LARGE);
    drop(release);
    wait_until_durable(&logs);
}

/// Two logs, while the sync that empties the write-ahead log of the first one hangs until the sender is dropped.
fn with_hanging_upkeep(disk: &GatedStorage) -> (LogDir, Vec<Arc<Log>>, Sender<()>) {
    let (dir, logs) = running(Arc::new(disk.clone()), with_large_wal(), 2);
    wait_until("an entry makes an append durable", || {
        let syncs = disk.syncs();
        append(&logs[0], 1, 10).unwrap();
        wait_until_durable(&logs);
        disk.syncs() == syncs
    });
    let (act, started, release) = blocking();
    disk.before_sync(1, act);
    append(&logs[0], 1, 10).unwrap();
    started.recv().unwrap();
    (dir, logs, release)
}

/// The base offset, last offset and bytes of the batches of each log.
type Contents = Vec<Vec<(Offset, Offset, Bytes)>>;

fn durable_contents(logs: &[Arc<Log>]) -> Contents {
    Vec::from_iter(logs.iter().map(|log| read_all(log, log.durable_offset(), LARGE)))
}

/// Checks that the logs begin with `durable` after a power failure. Returns their ends.
fn lose_power(disk: &GatedStorage, seed: u64, durable: &Contents) -> Vec<Offset> {
    let (dir, _) = on(&disk.disk.after_power_loss(seed), with_large_wal());
    Vec::from_iter((0..).zip(durable).map(|(n, durable)| {
        let log = dir.log(id(n), "t", LogConfig::default()).unwrap();
        assert!(log.quarantined().is_none(), "{:?}", log.quarantined());
        let is_intact = read_all(&log, Offset::MAX, LARGE).starts_with(durable);
        assert!(is_intact, "log {n} with seed {seed}");
        log.log_end_offset()
    }))
}

#[test]
fn acknowledgements_do_not_wait_while_the_write_ahead_log_is_emptied() {
    let disk = GatedStorage::default();
    let (_dir, logs, release) = with_hanging_upkeep(&disk);
    for log in &logs {
        append(log, 1, LARGE).unwrap();
    }
    wait_until_durable(&logs);
    for seed in 0..8 {
        lose_power(&disk, seed, &durable_contents(&logs));
    }
    drop(release);
}

#[test]
fn a_log_is_truncated_and_written_again_while_the_write_ahead_log_is_emptied() {
    let disk = GatedStorage::default();
    let (dir, logs, release) = with_hanging_upkeep(&disk);
    logs[0].truncate_to(1).unwrap();
    append(&logs[0], 2, 30).unwrap();
    wait_until_durable(&logs);
    let durable = durable_contents(&logs);
    let check = || (0..8).for_each(|seed| assert_eq!(lose_power(&disk, seed, &durable), [3, 0]));
    check();
    drop(release);
    // This waits for the end of the release.
    drop(dir);
    check();
}

#[test]
fn concurrent_writes_and_syncs_lose_nothing_durable_in_a_power_failure() {
    let disk = GatedStorage::default();
    let (dir, logs) = running(Arc::new(disk.clone()), with_large_wal(), 24);
    for seed in 0..12 {
        for (n, log) in (0..).zip(&logs) {
            let size = if (n + seed) % 12 == 0 { LARGE } else { 9_000 };
            append(log, 1, size).unwrap();
        }
        // Another one of the logs is durable each time, and the others are at any stage.
        wait_until_durable(&logs[usize::try_from(seed).unwrap()..][..1]);
        lose_power(&disk, seed, &durable_contents(&logs));
    }
    wait_until_durable(&logs);
    wait_until("the segments have everything", || dir.queued_bytes() == 0);
    disk.close();
    // A power failure may also keep what was not synced.
    let has_cut = (0..100).any(|seed| {
        let end = append(&logs[0], 1, LARGE).unwrap().last_offset + 1;
        wait_until("it is in its file", || logs[0].written_offset() == end);
        lose_power(&disk, seed, &durable_contents(&logs))[0] < end
    });
    disk.open_gate();
    assert!(has_cut, "no power failure has cut a file");
}

#[test]
fn small_appends_stay_in_the_write_ahead_log_beside_a_large_one() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, with_large_wal());
    let logs = Vec::from_iter((0..21).map(|n| dir.log(id(n), "t", LogConfig::default()).unwrap()));
    append(&logs[0], 1, 10).unwrap();
    write_and_flush(&dir);
    append(&logs[0], 1, LARGE).unwrap();
    for log in &logs[1..] {
        append(log, 1, 10).unwrap();
    }
    dir.write_round();
    assert!(logs.iter().all(|log| log.durable_offset() == 1));
    let (after, _) = on(&disk.after_power_loss(1), with_large_wal());
    let end = |log: &Arc<Log>| {
        after
            .log(log.id(), "t", LogConfig::default())
            .unwrap()
            .log_end_offset()
    };
    assert!(logs[1..].iter().all(|log| end(log) == 1));
    dir.flush_round();
    assert_eq!(logs[0].durable_offset(), 2);
}

#[test]
fn with_many_busy_logs_entries_are_larger_and_are_released_later() {
    let tmp = tempfile::tempdir().unwrap();
    let config = LogDirConfig {
        wal_bytes_max: 256 << 20,
        ..manual()
    };
    let dir = LogDir::open(tmp.path(), config, Arc::new(TestListener::default())).unwrap();
    let logs = Vec::from_iter((0..400).map(|n| dir.log(id(n), "t", LogConfig::default()).unwrap()));
    // The write-ahead log gets its files first. Each round has 3.2 MB.
    let postpones = (0..60).any(|_| {
        dir.flush_round();
        for log in &logs {
            append(log, 1, 8_000).unwrap();
        }
        dir.write_round();
        dir.queued_bytes() > 22 << 20
    });
    assert!(postpones);
    assert!(
        logs.iter()
            .all(|log| log.durable_offset() == log.log_end_offset())
    );
    assert_eq!(
        dir.queued_bytes() - dir.backlog_bytes(),
        9 << 20,
        "64 KiB for each log"
    );
}
