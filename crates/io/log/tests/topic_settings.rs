//! The effects of `flush.messages`, `flush.ms` and `preallocate`.

use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

use strom_log::*;

use crate::support::*;

const PAGE_CACHE: fn() -> LogConfig = || LogConfig {
    durable: false,
    ..small()
};

#[test]
fn flush_messages_limits_what_is_safe_without_a_sync() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let config = LogConfig {
        flush_messages: 3,
        ..PAGE_CACHE()
    };
    let log = dir.log(id(0), "t", config).unwrap();
    let round = || {
        append(&log, 1, 10).unwrap();
        dir.write_round();
        (log.safe_offset(), log.durable_offset())
    };
    assert_eq!(round(), (1, 0));
    dir.flush_round();
    assert_eq!(round(), (2, 0), "no setting requires a flush");
    assert_eq!(round(), (2, 0), "the third record waits for a flush");
    dir.flush_round();
    assert_eq!((log.safe_offset(), log.durable_offset()), (3, 3));
    assert_eq!(round(), (4, 3));
}

#[test]
fn a_change_of_flush_messages_does_not_lower_the_safe_offset() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let log = dir.log(id(0), "t", PAGE_CACHE()).unwrap();
    for _ in 0..5 {
        append(&log, 1, 10).unwrap();
    }
    dir.write_round();
    log.set_config(LogConfig {
        flush_messages: 1,
        ..PAGE_CACHE()
    });
    append(&log, 1, 10).unwrap();
    dir.write_round();
    assert_eq!((log.safe_offset(), log.durable_offset()), (5, 0));
    log.truncate_to(2).unwrap();
    append(&log, 2, 10).unwrap();
    assert!(log.safe_offset() <= 2, "the old records after the cut are gone");
    dir.write_round();
    dir.flush_round();
    assert_eq!((log.safe_offset(), log.durable_offset()), (4, 4));
}

#[test]
fn flush_ms_flushes_by_age() {
    let tmp = tempfile::tempdir().unwrap();
    let ear = Arc::new(TestListener::default());
    let config = LogDirConfig {
        threads: true,
        ..manual()
    };
    let dir = LogDir::open(tmp.path(), config, ear.clone()).unwrap();
    let log = |n, flush_ms| {
        let config = LogConfig {
            flush_ms,
            ..PAGE_CACHE()
        };
        dir.log(id(n), "t", config).unwrap()
    };
    let (soon, later) = (log(0, 50), log(1, 3_600_000));
    for end in 1..=2 {
        append(&soon, 1, 10).unwrap();
        append(&later, 1, 10).unwrap();
        wait_until("it is flushed by its age", || ear.durable(id(0)) == end);
    }
    assert_eq!(later.durable_offset(), 0);
}

#[test]
fn a_preallocated_segment_keeps_its_space_until_it_is_complete() {
    const SEGMENT_BYTES: u32 = 4 << 20;
    let tmp = tempfile::tempdir().unwrap();
    let dir = LogDir::open(tmp.path(), manual(), Arc::new(TestListener::default())).unwrap();
    let config = LogConfig {
        segment_bytes: SEGMENT_BYTES,
        preallocate: true,
        ..small()
    };
    let log = dir.log(id(0), "t", config).unwrap();
    let allocated = |base: i64| {
        let path = tmp.path().join(id(0).to_string()).join(format!("{base:020}.log"));
        let file = std::fs::metadata(path).unwrap();
        assert!(
            file.len() < u64::from(SEGMENT_BYTES),
            "its length is that of its batches"
        );
        file.blocks() * 512
    };
    append(&log, 1, 1000).unwrap();
    dir.write_round();
    assert!(allocated(0) >= u64::from(SEGMENT_BYTES));
    append(&log, 1, 3 << 20).unwrap();
    append(&log, 1, 3 << 20).unwrap();
    dir.write_round();
    assert!(allocated(0) < u64::from(SEGMENT_BYTES), "the rest was freed");
    assert!(allocated(2) >= u64::from(SEGMENT_BYTES));
    assert_eq!(read_all(&log, 3, 1 << 20).len(), 3);
}
