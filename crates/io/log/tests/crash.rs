//! Loses power at every single operation of a workload. Nothing that was reported durable may be missing afterwards.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IoSlice;
use std::sync::Arc;

use bytes::Bytes;
use strom_log::*;
use strom_types::{BrokerEpoch, LeaderEpoch, Offset};

use crate::support::*;

const LOGS: u128 = 3;

/// What was appended to one log, and what was reported durable.
#[derive(Clone, Default)]
struct Promise {
    /// Every batch ever appended at an offset, the newest last. After a truncation there may be two.
    batches: BTreeMap<Offset, Vec<Bytes>>,
    durable: Offset,
    start: Offset,
    epoch: Option<(i32, Offset)>,
    next_sequence: i32,
}

/// Truncates the ends of these logs in one round. Each log then begins a new epoch.
fn truncate(dir: &LogDir, logs: &[Arc<Log>], promises: &mut [Promise]) -> Result<(), String> {
    let fail = |error: LogError| error.to_string();
    let mut cut = Vec::new();
    for (log, promise) in logs.iter().zip(promises) {
        let to = log.log_end_offset() - 4;
        if to > log.log_start_offset() {
            // From here on, fewer batches may be found, but no other ones. The whole batch that contains `to` is
            // removed.
            let before = promise.batches.range(..=to).next_back();
            promise.durable = promise.durable.min(before.map_or(to, |(base, _)| *base));
            let next = promise.epoch.take().map_or(1, |(epoch, _)| epoch + 1);
            assert!(log.begin(Mutation::TruncateTo(to)).is_none());
            cut.push((log, promise, to, next));
        }
    }
    dir.mutation_round();
    dir.failure().map_or(Ok(()), |error| Err(fail(error)))?;
    for (log, promise, to, next) in cut {
        if log.log_end_offset() > to {
            return Err("refused without a trace".to_owned());
        }
        let state = log.producer_states().map_err(fail)?;
        promise.next_sequence = state.first().map_or(0, |state| state.last_sequence + 1);
        let start = log.assign_epoch_start(LeaderEpoch(next)).map_err(fail)?;
        promise.epoch = Some((next, start));
    }
    Ok(())
}

/// One step of the workload. An error means that the power is off.
fn step(n: u64, dir: &LogDir, logs: &[Arc<Log>], promises: &mut [Promise]) -> Result<(), String> {
    let at = usize::try_from(n % LOGS as u64).unwrap();
    let (log, promise) = (&logs[at], &mut promises[at]);
    let fail = |error: &dyn std::fmt::Display| error.to_string();
    let epoch = promise.epoch.map_or(0, |(epoch, _)| epoch);
    let count = 1 + i64::try_from(n % 3).unwrap();
    let batch = producer_batch(9, 0, promise.next_sequence, count);
    let info = log.append_as_leader(batch, lead(epoch)).map_err(|e| fail(&e))?;
    let appended = log
        .read(info.base_offset, 1, Offset::MAX, true)
        .map_err(|e| fail(&e))?
        .records;
    promise
        .batches
        .entry(info.base_offset)
        .or_default()
        .push(appended);
    promise.next_sequence += i32::try_from(count).unwrap();
    match n % 11 {
        2 | 5 => dir.write_round(),
        3 => write_and_flush(dir),
        4 => {
            let next = epoch + 1;
            let start = log.assign_epoch_start(LeaderEpoch(next)).map_err(|e| fail(&e))?;
            promise.epoch = Some((next, start));
        }
        9 => {
            let next = LeaderEpoch(epoch + 1);
            log.begin(Mutation::AssignEpoch(next));
            dir.mutation_round();
            dir.failure().map_or(Ok(()), |error| Err(fail(&error)))?;
            promise.epoch = Some((next.get(), log.log_end_offset()));
        }
        6 => dir.housekeep().map_err(|e| fail(&e))?,
        7 if n.is_multiple_of(2) => truncate(dir, logs, promises)?,
        7 => truncate(dir, &logs[at..=at], &mut promises[at..=at])?,
        8 if n > 20 => {
            let to = promise.durable.min(log.log_start_offset() + 3);
            promise.start = log.set_log_start_offset(to).map_err(|e| fail(&e))?;
        }
        10 => write_and_flush(dir),
        _ => {}
    }
    for (log, promise) in logs.iter().zip(promises) {
        promise.durable = promise.durable.max(log.durable_offset());
    }
    dir.failure().map_or(Ok(()), |error| Err(error.to_string()))
}

fn open_all(dir: &LogDir) -> Vec<Arc<Log>> {
    (0..LOGS)
        .map(|n| dir.log(id(n), "topic", small()).unwrap())
        .collect()
}

/// Whether the logs are in durable mode at a step. Otherwise they are in page-cache mode.
type DurableAt = fn(u64) -> bool;

fn set_durable(logs: &[Arc<Log>], durable: bool) {
    for log in logs.iter().filter(|log| log.config().durable != durable) {
        log.set_config(LogConfig { durable, ..small() });
    }
}

/// Runs until the power is lost or `steps` steps are done.
fn run(
    disk: &FaultStorage,
    steps: u64,
    config: LogDirConfig,
    durable_at: DurableAt,
    promises: &mut [Promise],
) {
    let Ok(dir) = LogDir::open_on(
        Arc::new(disk.clone()),
        &root(),
        config,
        Arc::new(TestListener::default()),
    ) else {
        return;
    };
    let logs = open_all(&dir);
    for n in 0..steps {
        set_durable(&logs, durable_at(n));
        if step(n, &dir, &logs, promises).is_err() {
            return;
        }
    }
}

fn check(disk: &FaultStorage, promises: &[Promise], what: &str) -> Vec<Offset> {
    let (dir, _) = on(disk, manual());
    let logs = open_all(&dir);
    for (log, promise) in logs.iter().zip(promises) {
        assert!(log.quarantined().is_none(), "{what}: {:?}", log.quarantined());
        let (start, end) = (log.log_start_offset(), log.log_end_offset());
        assert!(
            end >= promise.durable,
            "{what}: {} was durable, the log ends at {end}",
            promise.durable
        );
        assert!(
            start >= promise.start,
            "{what}: deleted to {}, starts at {start}",
            promise.start
        );
        if let Some((epoch, at)) = promise.epoch
            && at <= end
            && log.durable_offset() > 0
        {
            let entries = log.epoch_entries().unwrap();
            assert!(
                entries.iter().any(|(e, _)| e.get() >= epoch),
                "{what}: epoch {epoch} at {at}: {entries:?}"
            );
        }
        let mut next = None;
        for (base, last, bytes) in read_all(log, end, 700) {
            assert!(next.is_none_or(|next| next == base), "{what}: gap before {base}");
            let known = promise
                .batches
                .get(&base)
                .is_some_and(|versions| versions.contains(&bytes));
            assert!(known, "{what}: a batch at {base} that was never appended");
            next = Some(last + 1);
        }
        if let Some((base, last)) = read_all(log, end, 700)
            .last()
            .map(|(base, last, _)| (*base, *last))
        {
            // The producer's last batch is recognized as a duplicate.
            let again = promise.batches[&base].iter().any(|bytes| {
                let again = log.append_as_leader(bytes.clone(), lead(1_000_000)).unwrap();
                again.duplicate && (again.base_offset, again.last_offset) == (base, last)
            });
            assert!(again, "{what}: the batch at {base} is no duplicate of itself");
        }
    }
    let ends = logs.iter().map(|log| log.log_end_offset()).collect();
    drop(dir);
    ends
}

#[test]
fn a_clean_stop_syncs_page_cache_logs_even_if_syncfs_hides_errors() {
    let disk = FaultStorage::default();
    disk.hide_sync_errors();
    let (dir, _) = on(&disk, manual());
    let page_cache = LogConfig {
        durable: false,
        ..LogConfig::default()
    };
    // More logs than are synced one by one.
    let logs = 0..20;
    for n in logs.clone() {
        append(&dir.log(id(n), "topic", page_cache).unwrap(), 1, 100).unwrap();
    }
    dir.close(BrokerEpoch(7)).unwrap();
    for seed in 0..10 {
        let (dir, _) = on(&disk.after_power_loss(seed), manual());
        for n in logs.clone() {
            let log = dir.log(id(n), "topic", page_cache).unwrap();
            assert_eq!(read_all(&log, 1, 1_000).len(), 1, "log {n}, seed {seed}");
        }
    }
}

#[test]
fn power_loss_at_every_operation() {
    let config = LogDirConfig {
        sync_mode: SyncMode::FileSystem,
        ..manual()
    };
    power_loss(&config, |_| true);
}

#[test]
fn power_loss_at_every_operation_with_files_synced_one_by_one() {
    let config = LogDirConfig {
        sync_mode: SyncMode::EachFile,
        ..manual()
    };
    power_loss(&config, |_| true);
}

#[test]
fn power_loss_at_every_operation_with_a_write_ahead_log() {
    power_loss(&with_wal(), |_| true);
}

#[test]
fn power_loss_at_every_operation_in_page_cache_mode() {
    power_loss(&with_wal(), |_| false);
}

#[test]
fn power_loss_at_every_operation_while_the_mode_changes() {
    power_loss(&with_wal(), |n| n % 8 < 4);
}

fn power_loss(config: &LogDirConfig, durable_at: DurableAt) {
    const STEPS: u64 = 60;
    let whole = FaultStorage::default();
    let mut promises = vec![Promise::default(); 3];
    run(&whole, STEPS, config.clone(), durable_at, &mut promises);
    let operations = whole.operations();
    assert!(operations > 300, "{operations}");
    let mut has_cut = false;
    for n in 1..=operations {
        let disk = FaultStorage::default();
        disk.lose_power_at(n);
        let mut promises = vec![Promise::default(); 3];
        run(&disk, STEPS, config.clone(), durable_at, &mut promises);
        let written = check(&disk.after_kill(), &promises, &format!("kill at operation {n}"));
        for seed in 0..4 {
            let found = disk.after_power_loss(n * 31 + seed);
            let ends = check(&found, &promises, &format!("operation {n}, seed {seed}"));
            has_cut |= ends.iter().zip(&written).any(|(end, written)| end < written);
            // Power is lost again during that recovery.
            let again = disk.after_power_loss(n * 31 + seed);
            again.lose_power_at(again.operations() + 1 + seed);
            let _ = LogDir::open_on(
                Arc::new(again.clone()),
                &root(),
                manual(),
                Arc::new(TestListener::default()),
            )
            .map(|dir| (0..LOGS).for_each(|n| drop(dir.log(id(n), "topic", small()))));
            let twice = check(
                &again.after_power_loss(seed),
                &promises,
                &format!("twice at {n}, seed {seed}"),
            );
            assert!(
                twice.iter().zip(&ends).all(|(twice, once)| twice <= once),
                "{twice:?} {ends:?}"
            );
        }
    }
    assert!(has_cut, "no power failure has lost a record that a kill keeps");
}

/// All tests with power failures rely on this. A single seed may keep everything.
#[test]
fn a_power_failure_keeps_synced_bytes_and_damages_the_others_in_every_way() {
    let (disk, path) = (FaultStorage::default(), root().join("file"));
    disk.create_dir(&root()).unwrap();
    let file = disk.open(&path, true).unwrap();
    assert_eq!(file.write_at(&[IoSlice::new(b"synced")], 0).unwrap(), 6);
    disk.sync_all().unwrap();
    assert_eq!(file.write_at(&[IoSlice::new(b"ab")], 6).unwrap(), 2);
    let found = BTreeSet::from_iter((0..200).map(|seed| {
        let file = disk.after_power_loss(seed).open(&path, false).unwrap();
        String::from_utf8(file.read_at(0, 100).unwrap()).unwrap()
    }));
    assert_eq!(
        Vec::from_iter(found),
        ["synced", "synced\0\0", "synceda", "syncedab"]
    );
}

#[test]
fn a_clean_stop_is_atomic() {
    clean_stop(true);
}

#[test]
fn a_clean_stop_in_page_cache_mode_is_atomic() {
    clean_stop(false);
}

fn clean_stop(durable: bool) {
    let prepare = || {
        let disk = FaultStorage::default();
        let mut promises = vec![Promise::default(); 3];
        let (dir, _) = on(&disk, manual());
        let logs = open_all(&dir);
        set_durable(&logs, durable);
        for n in 0..40 {
            step(n, &dir, &logs, &mut promises).unwrap();
        }
        (disk, dir, promises)
    };
    let (disk, dir, _) = prepare();
    let before = disk.operations();
    dir.close(BrokerEpoch(4)).unwrap();
    for n in before + 1..=disk.operations() + 1 {
        let (disk, dir, promises) = prepare();
        disk.lose_power_at(n);
        let closed = dir.close(BrokerEpoch(4)).is_ok();
        for seed in 0..5 {
            let found = disk.after_power_loss(n * 17 + seed);
            let (dir, _) = on(&found, manual());
            let clean = dir.clean_shutdown_epoch();
            assert!(clean.is_none() || clean == Some(BrokerEpoch(4)));
            assert!(!closed || clean.is_some(), "closed at {n}, and no marker");
            drop(dir);
            // The start has removed the marker, so this counts as a crash.
            let found = if clean.is_some() {
                disk.after_power_loss(n * 17 + seed)
            } else {
                found
            };
            check(
                &found,
                &promises,
                &format!("close at {n}, seed {seed}, {clean:?}"),
            );
        }
    }
}
