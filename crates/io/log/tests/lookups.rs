//! Lookups by time or offset read index files without blocking appends.

use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;

use strom_log::*;
use strom_types::{BrokerEpoch, Offset};

use crate::support::gated::GatedStorage;
use crate::support::*;

const RECORDS: Offset = 12;

/// A log of several segments whose records are a second apart, and another log.
fn opened(disk: &GatedStorage) -> (Arc<LogDir>, [Arc<Log>; 2]) {
    let config = LogDirConfig {
        tail_cache_bytes_max: 0,
        ..manual()
    };
    let dir = LogDir::open_on(
        Arc::new(disk.clone()),
        &root(),
        config,
        Arc::new(TestListener::default()),
    )
    .unwrap();
    let logs = [0, 1].map(|n| dir.log(id(n), "t", small()).unwrap());
    (Arc::new(dir), logs)
}

fn stored(segment_bytes: u32) -> GatedStorage {
    let disk = GatedStorage::default();
    let (dir, [log, _]) = opened(&disk);
    log.set_config(LogConfig {
        segment_bytes,
        ..small()
    });
    for n in 0..RECORDS {
        log.append_as_leader(batch(1, 300, n * 1_000, 3), lead(0))
            .unwrap();
        write_and_flush(&dir);
    }
    assert_eq!(log.extent().segments >= 4, segment_bytes == small().segment_bytes);
    dir.close(BrokerEpoch(1)).unwrap();
    disk
}

/// While `look_up` opens a file whose name ends with `suffix`, both logs accept records and make them durable.
fn assert_holds_up_nobody(suffix: &'static str, look_up: impl Fn(&Log)) {
    // In a complete segment, and in the active one.
    for segment_bytes in [small().segment_bytes, 1 << 20] {
        assert_appends_continue(&stored(segment_bytes), suffix, &look_up);
    }
}

fn assert_appends_continue(disk: &GatedStorage, suffix: &'static str, look_up: impl Fn(&Log)) {
    let (dir, logs) = opened(disk);
    logs.iter().for_each(|log| log.preload().unwrap());
    let (done, is_done) = channel();
    let others = logs.clone();
    disk.before_opening(suffix, move || {
        std::thread::spawn(move || {
            for log in &others {
                append(log, 1, 10).unwrap();
            }
            write_and_flush(&dir);
            let all = others
                .iter()
                .all(|log| log.durable_offset() == log.log_end_offset());
            done.send(all).unwrap();
        });
        let all = is_done.recv_timeout(Duration::from_secs(60));
        assert_eq!(all, Ok(true), "appends wait while a {suffix} file is read");
    });
    look_up(&logs[0]);
    let end = logs[0].log_end_offset();
    assert_eq!(end, RECORDS + 1, "the file was opened");
}

#[test]
fn lookups_by_time_block_no_appends() {
    assert_holds_up_nobody(".timeindex", |log| {
        let found = log.offset_for_timestamp(4_500, RECORDS).unwrap();
        assert_eq!(found, Some((5_000, 5)));
    });
    assert_appends_continue(&stored(small().segment_bytes), ".timeindex", |log| {
        let found = log.max_timestamp_offset(RECORDS).unwrap();
        assert_eq!(found, Some((11_000, 11)));
    });
}

#[test]
fn lookups_by_offset_block_no_appends() {
    assert_holds_up_nobody(".index", |log| {
        assert_eq!(log.read(5, 1, RECORDS, true).unwrap().next_offset, 6);
    });
    assert_holds_up_nobody(".index", |log| {
        assert_eq!(log.timestamp_at(5, RECORDS).unwrap(), Some(5_000));
    });
}

#[test]
fn a_repeated_lookup_reads_only_the_segment_with_the_timestamp() {
    let disk = stored(small().segment_bytes);
    let (_dir, [log, _]) = opened(&disk);
    log.preload().unwrap();
    let look_up = || {
        let before = disk.disk.bytes_read();
        assert_eq!(
            log.offset_for_timestamp(8_500, RECORDS).unwrap(),
            Some((9_000, 9))
        );
        disk.disk.bytes_read() - before
    };
    let (first, second) = (look_up(), look_up());
    assert!(second < first, "{second} bytes after {first}");
}

#[test]
fn writes_to_other_logs_end_the_time_in_which_records_are_recent() {
    let config = LogDirConfig {
        page_cache_bytes_max: 20_000,
        ..manual()
    };
    let (dir, _) = on(&FaultStorage::default(), config);
    let [log, other] = [0, 1].map(|n| dir.log(id(n), "t", LogConfig::default()).unwrap());
    let checkpoint = || dir.checkpoint_high_watermarks(&[(id(0), 0)].into()).unwrap();
    checkpoint();
    append(&log, 1, 10).unwrap();
    for is_recent in [true, false] {
        append(&other, 1, 10_000).unwrap();
        write_and_flush(&dir);
        checkpoint();
        assert_eq!(log.lending().is_recent(0), is_recent);
    }
    assert!(log.lending().is_recent(1));
}
