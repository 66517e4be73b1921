//! Mutations of many logs at once need few syncs, delay no other operation, and are atomic in a crash.

use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use strom_locks::Mutex;
use strom_log::*;
use strom_records::BatchBuilder;
use strom_types::{LeaderEpoch, Offset};

use crate::support::gated::GatedStorage;
use crate::support::*;

/// More logs than are synced one by one.
const LOGS: u128 = 24;

fn wal() -> LogDirConfig {
    LogDirConfig {
        wal_bytes_max: 4 << 20,
        wal_file_bytes: 1 << 20,
        ..manual()
    }
}

/// Logs with `records` durable batches of one record each.
fn prepared(
    disk: &GatedStorage,
    config: LogDirConfig,
    records: usize,
) -> (LogDir, Arc<TestListener>, Vec<Arc<Log>>) {
    let ear = Arc::new(TestListener::default());
    let dir = LogDir::open_on(Arc::new(disk.clone()), &root(), config, ear.clone()).unwrap();
    let logs: Vec<_> = (0..LOGS).map(|n| dir.log(id(n), "t", small()).unwrap()).collect();
    for _ in 0..records {
        for log in &logs {
            append(log, 1, 300).unwrap();
        }
        write_and_flush(&dir);
    }
    wait_until("everything is durable", || {
        logs.iter()
            .all(|log| log.durable_offset() == log.log_end_offset())
    });
    (dir, ear, logs)
}

fn outcomes(ear: &TestListener) -> Vec<Offset> {
    let heard = ear.0.lock();
    heard
        .mutated
        .iter()
        .map(|done| done.outcome.clone().unwrap())
        .collect()
}

#[test]
fn appends_do_not_wait_for_producer_snapshots() {
    let disk = GatedStorage::default();
    let (dir, _, _) = prepared(&disk, manual(), 0);
    let log = dir.log(id(LOGS), "t", LogConfig::default()).unwrap();
    // Enough bytes for a producer snapshot.
    for _ in 0..9 {
        append(&log, 1, 1 << 20).unwrap();
    }
    write_and_flush(&dir);
    let (told, outcome) = mpsc::channel();
    disk.before_replacing(".snapshot", move || {
        let (appended, done) = mpsc::channel();
        thread::spawn(move || appended.send(append(&log, 1, 10).is_ok()));
        told.send(done.recv_timeout(Duration::from_secs(60))).unwrap();
    });
    dir.housekeep().unwrap();
    assert_eq!(outcome.try_recv().expect("a snapshot is written"), Ok(true));
}

#[test]
fn truncating_many_logs_delays_no_acknowledgement() {
    let disk = GatedStorage::default();
    let config = LogDirConfig {
        threads: true,
        ..wal()
    };
    let (dir, ear, logs) = prepared(&disk, config, 3);
    let busy = dir.log(id(LOGS), "t", LogConfig::default()).unwrap();
    wait_until("the write-ahead log accepts appends", || {
        let before = disk.syncs();
        append(&busy, 1, 10).unwrap();
        wait_until("it is durable", || {
            ear.durable(busy.id()) == busy.log_end_offset()
        });
        disk.syncs() == before
    });
    disk.close();
    for log in &logs {
        assert!(log.begin(Mutation::TruncateTo(1)).is_none());
    }
    // The first mutations may be taken alone. The others then wait for the next round.
    wait_until("the truncations wait for the disk", || {
        logs[0].log_end_offset() == 1 && disk.waiting() > 0
    });
    for _ in 0..10 {
        append(&busy, 1, 10).unwrap();
        wait_until("other logs continue", || {
            ear.durable(busy.id()) == busy.log_end_offset()
        });
    }
    assert!(
        ear.0.lock().mutated.is_empty(),
        "not reported before it is durable"
    );
    assert!(matches!(
        append(&logs[0], 1, 10),
        Err(AppendError::Log(LogError::TruncationPending(_)))
    ));
    disk.open_gate();
    wait_until("all are reported", || ear.0.lock().mutated.len() == logs.len());
    assert!(outcomes(&ear).iter().all(|end| *end == 1));
    assert_eq!(append(&logs[0], 1, 10).unwrap().base_offset, 1);
}

#[test]
fn mutations_of_many_logs_need_few_syncs() {
    for config in [manual(), wal()] {
        let disk = GatedStorage::default();
        let (dir, ear, logs) = prepared(&disk, config, 9);
        let cost = |mutation: Mutation, most: usize| {
            let before = disk.syncs();
            ear.0.lock().mutated.clear();
            for log in &logs {
                assert!(log.begin(mutation.clone()).is_none());
            }
            dir.mutation_round();
            assert_eq!(ear.0.lock().mutated.len(), logs.len());
            let syncs = disk.syncs() - before;
            assert!(syncs <= most, "{syncs} syncs for {mutation:?}");
        };
        cost(Mutation::AdvanceStart(6), 2);
        cost(Mutation::TruncateTo(7), 3);
        cost(Mutation::AssignEpoch(LeaderEpoch(3)), 2);
        cost(Mutation::RestartAt(20), 3);
        let before = disk.syncs();
        let ids: Vec<_> = logs.iter().map(|log| log.id()).collect();
        dir.delete_logs(&ids).unwrap();
        assert_eq!(disk.syncs(), before + 1, "one sync for the marks of all logs");
    }
}

#[test]
fn requests_for_log_starts_are_combined() {
    let disk = GatedStorage::default();
    let (dir, ear, logs) = prepared(&disk, manual(), 9);
    for to in [2, 5, 4] {
        assert!(logs[0].begin(Mutation::AdvanceStart(to)).is_none());
    }
    dir.mutation_round();
    assert_eq!((outcomes(&ear), logs[0].log_start_offset()), (vec![5], 5));
}

/// As after an unclean leader election while DeleteRecords waits for the disk.
#[test]
fn a_truncation_below_an_earlier_log_start_restarts_the_log() {
    let disk = GatedStorage::default();
    let (dir, ear, logs) = prepared(&disk, manual(), 9);
    assert!(logs[0].begin(Mutation::AdvanceStart(6)).is_none());
    assert!(logs[0].begin(Mutation::TruncateTo(4)).is_none());
    dir.mutation_round();
    dir.mutation_round();
    assert_eq!(outcomes(&ear), [6, 4]);
    assert_eq!((logs[0].log_start_offset(), logs[0].log_end_offset()), (4, 4));
    assert_eq!(append(&logs[0], 1, 10).unwrap().base_offset, 4);
}

#[test]
fn a_truncation_cancels_a_pending_log_start_above_it() {
    let disk = GatedStorage::default();
    let (dir, ear, logs) = prepared(&disk, manual(), 9);
    for to in [2, 6] {
        assert!(logs[0].begin(Mutation::AdvanceStart(to)).is_none());
    }
    for log in &logs[..2] {
        log.truncate_to(4).unwrap();
        for _ in 0..5 {
            append(log, 1, 10).unwrap();
        }
    }
    assert_eq!(logs[0].wait_for_log_start().unwrap(), 0);
    dir.mutation_round();
    assert_eq!((outcomes(&ear), logs[0].log_start_offset()), (vec![0], 0));
    assert!(logs[0].begin(Mutation::AdvanceStart(7)).is_none());
    assert_eq!(logs[0].wait_for_log_start().unwrap(), 7);
}

/// The leader's log starts at 5, inside its first batch.
fn append_across_start() -> Mutation {
    let batch = |base, count| {
        let builder = BatchBuilder::new().base_offset(base).leader_epoch(LeaderEpoch(1));
        fill_batch(builder, count, 30, 1_000, 1)
    };
    Mutation::AppendAcrossStart {
        records: bytes::Bytes::from([&batch(3, 4)[..], &batch(7, 2)].concat()),
        by: follow(1),
    }
}

#[test]
fn a_batch_across_the_log_start_survives_any_crash_whole() {
    let run = |disk: &FaultStorage| -> Result<(Offset, Offset), LogError> {
        let (dir, _) = on(disk, with_wal());
        let log = dir.log(id(0), "t", small())?;
        let _ = append(&log, 2, 10);
        write_and_flush(&dir);
        log.truncate_fully_and_start_at(5)?;
        let end = log.mutate(append_across_start())?;
        assert_eq!((log.log_start_offset(), end, log.log_end_offset()), (5, 9, 9));
        assert_eq!(log.read(5, 1, 9, true).unwrap().base_offset, 3);
        write_and_flush(&dir);
        dir.failure().map_or(Ok((5, log.durable_offset())), Err)
    };
    let whole = FaultStorage::default();
    assert_eq!(run(&whole).unwrap(), (5, 9));
    let opened = FaultStorage::default();
    drop(on(&opened, with_wal()));
    for n in opened.operations() + 1..=whole.operations() + 1 {
        let disk = FaultStorage::default();
        disk.lose_power_at(n);
        let promised = run(&disk).ok();
        for seed in 0..10 {
            let (dir, _) = on(&disk.after_power_loss(seed), with_wal());
            let log = dir.log(id(0), "t", small()).unwrap();
            assert!(
                log.quarantined().is_none(),
                "operation {n}: {:?}",
                log.quarantined()
            );
            let found = (log.log_start_offset(), log.log_end_offset());
            assert!(
                promised.is_none_or(|promised| promised == found),
                "operation {n}: {found:?}"
            );
            read_all(&log, found.1, 1_000);
        }
    }
}

#[test]
fn a_truncated_log_without_a_checkpoint_recovers() {
    let disk = GatedStorage::default();
    let (dir, _, logs) = prepared(&disk, manual(), 9);
    dir.housekeep().unwrap();
    for log in &logs {
        log.truncate_to(4).unwrap();
        append(log, 1, 900).unwrap();
    }
    write_and_flush(&dir);
    disk.refuse(Some(".index"));
    dir.housekeep().unwrap();
    drop(dir);
    let (dir, _) = on(&disk.disk.after_kill(), manual());
    for n in 0..LOGS {
        let log = dir.log(id(n), "t", small()).unwrap();
        assert!(log.quarantined().is_none(), "{:?}", log.quarantined());
        assert_eq!(log.log_end_offset(), 5);
    }
}

fn ends_after_crash(disk: &FaultStorage, config: LogDirConfig) -> (Offset, Offset) {
    let (dir, _) = on(disk, config);
    let log = dir.log(id(0), "t", small()).unwrap();
    assert!(log.quarantined().is_none(), "{:?}", log.quarantined());
    (log.log_start_offset(), log.log_end_offset())
}

/// Writes a checkpoint right before the `n`-th sync of the second mutation, and crashes after the checkpoint and after
/// the mutation. Returns `false` if the mutation has fewer syncs.
fn survives_checkpoint(
    (first, mutation): &(Option<Mutation>, Mutation),
    n: usize,
    config: &LogDirConfig,
) -> bool {
    let disk = GatedStorage::default();
    let ear = Arc::new(TestListener::default());
    let dir = LogDir::open_on(Arc::new(disk.clone()), &root(), config.clone(), ear).unwrap();
    let dir = Arc::new(dir);
    let log = dir.log(id(0), "t", small()).unwrap();
    let other = dir.log(id(1), "t", small()).unwrap();
    for _ in 0..9 {
        append(&log, 1, 300).unwrap();
    }
    write_and_flush(&dir);
    if let Some(first) = first {
        log.mutate(first.clone()).unwrap();
    }
    dir.housekeep().unwrap();
    let before = (log.log_start_offset(), log.log_end_offset());
    // Makes sure that there is something to checkpoint.
    append(&other, 1, 10).unwrap();
    write_and_flush(&dir);
    let amid = Arc::new(Mutex::new(Vec::new()));
    disk.before_sync(n, {
        let (dir, disk, amid) = (dir.clone(), disk.disk.clone(), amid.clone());
        move || {
            dir.housekeep().unwrap();
            amid.lock().push(disk.after_kill());
            amid.lock()
                .extend((0..10).map(|seed| disk.after_power_loss(seed)));
        }
    });
    log.mutate(mutation.clone()).unwrap();
    if disk.cancel_act() {
        return false;
    }
    write_and_flush(&dir);
    let after = (log.log_start_offset(), log.log_end_offset());
    assert_ne!(before, after);
    for crashed in amid.lock().iter() {
        let (start, end) = ends_after_crash(crashed, config.clone());
        assert!(
            [before.0, after.0].contains(&start) && [before.1, after.1, start].contains(&end),
            "{mutation:?}, sync {n}: {start}..{end} between {before:?} and {after:?}"
        );
    }
    let powerless = (0..10).map(|seed| disk.disk.after_power_loss(seed));
    for crashed in powerless.chain([disk.disk.after_kill()]) {
        let found = ends_after_crash(&crashed, config.clone());
        assert_eq!(found, after, "{mutation:?}, sync {n}");
    }
    // The next checkpoint includes the log.
    dir.housekeep().unwrap();
    assert_eq!(ends_after_crash(&disk.disk.after_kill(), config.clone()), after);
    true
}

#[test]
fn a_checkpoint_during_a_mutation_does_not_break_recovery() {
    let mutations = [
        (None, Mutation::TruncateTo(4)),
        (Some(Mutation::AdvanceStart(6)), Mutation::TruncateTo(4)),
        (None, Mutation::RestartAt(20)),
        (None, Mutation::AdvanceStart(6)),
        (Some(Mutation::RestartAt(5)), append_across_start()),
    ];
    for config in [manual(), with_wal()] {
        for mutation in &mutations {
            let syncs = (1..).take_while(|n| survives_checkpoint(mutation, *n, &config));
            assert!(syncs.count() >= 2, "{mutation:?}");
        }
    }
}

#[test]
fn mutations_without_a_file_handle_are_retried() {
    let disk = GatedStorage::default();
    let (dir, ear, logs) = prepared(&disk, manual(), 3);
    disk.refuse(Some(".tmp"));
    assert!(logs[0].begin(Mutation::TruncateTo(1)).is_none());
    dir.mutation_round();
    assert!(ear.0.lock().mutated.is_empty());
    assert_eq!(logs[0].log_end_offset(), 3);
    disk.refuse(None);
    dir.mutation_round();
    assert_eq!((outcomes(&ear), logs[0].log_end_offset()), (vec![1], 1));
}
