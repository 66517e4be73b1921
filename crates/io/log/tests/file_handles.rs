//! Processes that may open few files can write, read, change and recover more logs than that.

use std::sync::Arc;

use strom_log::*;
use strom_types::{BrokerEpoch, LeaderEpoch, Offset};

use crate::support::gated::GatedStorage;
use crate::support::*;

const LOGS: u128 = 100;
/// Enough for the segments of all logs, for files that are open briefly, and for the directory's own files.
const HANDLES: usize = 40;

fn few_files(durable: bool, base: LogDirConfig) -> (LogDirConfig, LogConfig) {
    let dir = LogDirConfig {
        threads: true,
        open_files_idle_max: 8,
        open_files_max: 16,
        checkpoint_interval_ms: 20,
        ..base
    };
    let log = LogConfig { durable, ..small() };
    (dir, log)
}

fn append_when_possible(log: &Log) {
    wait_until("an append is accepted", || match append(log, 1, 100) {
        Ok(_) => true,
        Err(error) => {
            assert!(error.is_temporary(), "{error}");
            false
        }
    });
}

fn open_all(dir: &LogDir, config: LogConfig) -> Vec<Arc<Log>> {
    (0..LOGS).map(|n| dir.log(id(n), "t", config).unwrap()).collect()
}

fn assert_hold(logs: &[Arc<Log>], records: usize) {
    for log in logs {
        assert!(log.quarantined().is_none(), "{:?}", log.quarantined());
        assert_eq!(read_all(log, log.log_end_offset(), 200).len(), records);
    }
}

#[test]
fn more_logs_than_file_handles_can_be_used() {
    for (durable, base) in [(true, manual()), (true, with_wal()), (false, manual())] {
        let (dir_config, config) = few_files(durable, base);
        let disk = FaultStorage::default();
        disk.set_open_files_max(HANDLES);
        let (dir, ear) = on(&disk, dir_config.clone());
        let logs = open_all(&dir, config);
        for _ in 0..5 {
            logs.iter().for_each(|log| append_when_possible(log));
        }
        wait_until("everything is safe", || {
            logs.iter().all(|log| log.safe_offset() == log.log_end_offset())
        });
        assert_hold(&logs, 5);
        for mutation in [
            Mutation::AssignEpoch(LeaderEpoch(1)),
            Mutation::AdvanceStart(1),
            Mutation::TruncateTo(4),
        ] {
            ear.0.lock().mutated.clear();
            let begun = logs.iter().filter(|log| log.begin(mutation.clone()).is_none());
            let begun = begun.count();
            wait_until("all are changed", || ear.0.lock().mutated.len() == begun);
            assert!(ear.0.lock().mutated.iter().all(|done| done.outcome.is_ok()));
        }
        assert_hold(&logs, 3);
        assert!(ear.0.lock().failures.is_empty());

        // First after a kill, then after a clean stop.
        let disk = disk.after_kill();
        disk.set_open_files_max(HANDLES);
        let (dir, _) = on(&disk, dir_config.clone());
        assert_hold(&open_all(&dir, config), 3);
        dir.close(BrokerEpoch(1)).unwrap();
        let disk = disk.after_kill();
        disk.set_open_files_max(HANDLES);
        let (dir, ear) = on(&disk, dir_config);
        assert!(dir.clean_shutdown_epoch().is_some());
        assert_hold(&open_all(&dir, config), 3);
        assert!(ear.0.lock().failures.is_empty());
    }
}

#[test]
fn without_a_file_handle_a_log_refuses_appends_and_others_continue() {
    let disk = GatedStorage::default();
    let ear = Arc::new(TestListener::default());
    let dir = LogDir::open_on(Arc::new(disk.clone()), &root(), manual(), ear.clone()).unwrap();
    let (one, two) = (
        dir.log(id(0), "t", LogConfig::default()).unwrap(),
        dir.log(id(1), "t", LogConfig::default()).unwrap(),
    );
    append(&one, 1, 10).unwrap();
    write_and_flush(&dir);
    disk.refuse(Some(".log"));
    append(&one, 1, 10).unwrap();
    append(&two, 1, 10).unwrap();
    write_and_flush(&dir);
    assert_eq!(ear.0.lock().stalled, [id(1)]);
    assert!(matches!(append(&two, 1, 10), Err(AppendError::NoFileHandle)));
    append(&one, 1, 10).unwrap();
    write_and_flush(&dir);
    let durable = |log: &Log| -> Offset { log.durable_offset() };
    assert_eq!((durable(&one), durable(&two), dir.is_full()), (3, 0, false));
    disk.refuse(None);
    write_and_flush(&dir);
    append(&two, 1, 10).unwrap();
    write_and_flush(&dir);
    assert_eq!((durable(&one), durable(&two)), (3, 2));
    assert!(ear.0.lock().failures.is_empty());
}
