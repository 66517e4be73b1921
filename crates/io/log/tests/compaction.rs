//! Compaction of one log: what it keeps, when it is due, and what a crash at any step leaves.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use bytes::Bytes;
use strom_log::*;
use strom_records::{
    BatchBuilder, BatchHeader, BatchIter, Codec, Compression, ControlMarker, MAX_DECOMPRESSED_BYTES,
    MarkerKind, NewRecord, patch_in_place, with_delete_horizon,
};
use strom_types::{BrokerEpoch, ExpiryHold, LeaderEpoch, Offset, ProducerEpoch, ProducerId, WallMs};

use crate::support::*;

const MEMORY: CompactionMemory = CompactionMemory {
    keys_bytes_max: 1 << 20,
    load_factor: 0.9,
    io_bytes: 0,
};
const NOW: i64 = 10_000;
const RETENTION: i64 = 500;

struct Go;

impl CompactionControl for Go {
    fn proceed(&self, _bytes: u64) -> bool {
        true
    }

    fn may_drop_tombstones(&self) -> bool {
        true
    }
}

fn terms(log: &Log) -> CompactionTerms {
    CompactionTerms {
        config: CompactionConfig {
            min_cleanable_dirty_ratio: 0.5,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            delete_retention_ms: RETENTION,
        },
        below: log.log_end_offset(),
        now: WallMs(NOW),
        hold: ExpiryHold::None,
        cluster_time: None,
        may_drop_tombstones: true,
    }
}

fn compact(log: &Log) -> CompactionStats {
    log.compact(&terms(log), MEMORY, &Go).unwrap()
}

type Entry<'a> = (u8, Option<&'a str>);

fn keyed(builder: BatchBuilder, records: &[Entry<'_>]) -> Bytes {
    let mut builder = builder;
    for (key, value) in records {
        let record = NewRecord {
            timestamp: 1_000,
            key: Some(&[*key]),
            value: value.map(str::as_bytes),
            headers: &[],
        };
        builder.push(&record).unwrap();
    }
    builder.build().unwrap()
}

fn put(log: &Log, records: &[Entry<'_>]) -> Offset {
    let batch = keyed(BatchBuilder::new(), records);
    log.append_as_leader(batch, lead(0)).unwrap().base_offset
}

/// A value that fills most of a segment of 1,000 bytes.
fn long(fill: char) -> String {
    fill.to_string().repeat(600)
}

/// Writes everything to the disk, so that complete segments are sealed.
fn move_to_segments(dir: &LogDir) {
    write_and_flush(dir);
    dir.housekeep().unwrap();
    write_and_flush(dir);
}

type Bytestring = Option<Vec<u8>>;

/// The offset, key and value of each record.
fn contents(log: &Log) -> Vec<(Offset, Bytestring, Bytestring)> {
    let batches = read_all(log, log.log_end_offset(), 3_000);
    let mut all = Vec::new();
    for (.., bytes) in batches {
        for batch in BatchIter::new(bytes) {
            for record in batch.unwrap().records(MAX_DECOMPRESSED_BYTES).unwrap() {
                let record = record.unwrap();
                all.push((
                    record.offset,
                    record.key.map(Vec::from),
                    record.value.map(Vec::from),
                ));
            }
        }
    }
    assert!(all.is_sorted_by(|one, next| one.0 < next.0), "offsets rise");
    all
}

fn latest(log: &Log) -> BTreeMap<u8, Option<Vec<u8>>> {
    let all = contents(log).into_iter();
    all.map(|(_, key, value)| (key.unwrap()[0], value)).collect()
}

fn offsets(log: &Log) -> Vec<Offset> {
    contents(log).into_iter().map(|(offset, ..)| offset).collect()
}

/// Makes consumers read from files. Memory would still have the old batches.
fn from_files() -> LogDirConfig {
    LogDirConfig {
        tail_cache_bytes_max: 0,
        ..with_wal()
    }
}

fn opened(disk: &FaultStorage) -> (LogDir, Arc<Log>) {
    let (dir, _) = on(disk, from_files());
    let log = dir.log(id(0), "t", small()).unwrap();
    assert!(log.quarantined().is_none(), "{:?}", log.quarantined());
    (dir, log)
}

fn files(disk: &FaultStorage) -> Vec<String> {
    let path = root().join(id(0).to_string());
    let mut names: Vec<_> = disk
        .list(&path)
        .unwrap()
        .into_iter()
        .map(|entry| entry.name)
        .collect();
    names.sort();
    names
}

/// Offsets of producer snapshots that lie inside complete segments.
fn surplus_snapshots(disk: &FaultStorage) -> Vec<Offset> {
    let names = files(disk);
    let of = |suffix: &str| -> Vec<Offset> {
        let stems = names.iter().filter_map(|name| name.strip_suffix(suffix));
        stems.map(|stem| stem.parse().unwrap()).collect()
    };
    let segments = of(".log");
    let active = segments.last().copied().unwrap_or_default();
    let snapshots = of(".snapshot").into_iter();
    snapshots
        .filter(|offset| *offset < active && !segments.contains(offset))
        .collect()
}

#[test]
fn the_last_record_of_each_key_keeps_its_offset() {
    let disk = FaultStorage::default();
    let (dir, log) = opened(&disk);
    let (x, y) = (long('x'), long('y'));
    put(&log, &[(1, Some(&x)), (2, Some("old"))]);
    put(&log, &[(1, Some(&y)), (3, Some("c"))]);
    put(&log, &[(1, Some("a")), (2, Some("b")), (4, Some(&x))]);
    // The active segment, which is not compacted.
    put(&log, &[(3, Some("new")), (3, Some(&x))]);
    let (before, end) = (log.size_bytes(), log.log_end_offset());
    move_to_segments(&dir);
    let stats = compact(&log);
    assert_eq!(offsets(&log), [3, 4, 5, 6, 7, 8]);
    assert_eq!((stats.end, log.log_end_offset()), (7, end));
    assert_eq!(log.size_bytes() + stats.bytes_freed, before);
    assert!(stats.bytes_freed > 1_000, "{stats:?}");
    // Nothing is left to do. Only segments that can be joined are written again.
    assert_eq!(log.dirtiness(&terms(&log)).unwrap().unwrap().ratio, 0.0);
    for _ in 0..3 {
        compact(&log);
    }
    assert_eq!(compact(&log).bytes_written, 0);
    assert_eq!(surplus_snapshots(&disk), [], "they would pile up forever");
    assert_eq!(offsets(&log), [3, 4, 5, 6, 7, 8]);
    for disk in [disk.after_kill(), disk.after_power_loss(1)] {
        let (_dir, log) = opened(&disk);
        assert_eq!(offsets(&log), [3, 4, 5, 6, 7, 8]);
    }
    // A read from any offset works, even if its record is gone.
    for from in 0..end {
        assert!(log.read(from, 1, end, true).unwrap().next_offset > from);
    }
    dir.close(BrokerEpoch(1)).unwrap();
    drop((dir, log));
    let (_dir, log) = opened(&disk);
    assert_eq!(offsets(&log), [3, 4, 5, 6, 7, 8]);
}

#[test]
fn a_tombstone_expires_but_never_before_the_records_it_deletes() {
    let disk = FaultStorage::default();
    let (dir, log) = opened(&disk);
    let x = long('x');
    put(&log, &[(1, Some(&x)), (2, Some("b"))]);
    put(&log, &[(1, None), (3, Some(&x))]);
    put(&log, &[(4, Some(&x))]);
    move_to_segments(&dir);
    compact(&log);
    assert_eq!(
        offsets(&log),
        [1, 2, 3, 4],
        "its value is dropped, the tombstone is not"
    );

    let at = |ms: i64, may_drop_tombstones: bool| CompactionTerms {
        now: WallMs(ms),
        may_drop_tombstones,
        ..terms(&log)
    };
    let is_due = |terms| log.dirtiness(&terms).unwrap().unwrap().is_due;
    assert!(!is_due(at(NOW + RETENTION - 1, true)) && !is_due(at(NOW + RETENTION, false)));
    log.compact(&at(NOW + RETENTION, false), MEMORY, &Go).unwrap();
    assert_eq!(offsets(&log), [1, 2, 3, 4], "a replica may lack it");
    assert!(is_due(at(NOW + RETENTION, true)));
    log.compact(&at(NOW + RETENTION, true), MEMORY, &Go).unwrap();
    assert_eq!(offsets(&log), [1, 3, 4]);
    assert!(!is_due(at(i64::MAX, true)), "there are no more tombstones");
}

#[test]
fn neither_a_slow_clock_nor_a_jump_shortens_the_lag_or_the_life_of_a_tombstone() {
    const JUMP: i64 = 1_000_000;
    let (dir, log) = opened(&FaultStorage::default());
    let x = long('x');
    put(&log, &[(1, Some("a")), (2, Some(&x))]);
    put(&log, &[(1, None), (3, Some(&x))]);
    put(&log, &[(4, Some(&x))]);
    move_to_segments(&dir);
    let after_jump = |ms: i64| CompactionTerms {
        now: WallMs(NOW + JUMP + ms),
        hold: ExpiryHold::Jump {
            from: WallMs(NOW),
            length_ms: JUMP,
        },
        ..terms(&log)
    };
    let offsets_after = |terms: CompactionTerms| {
        log.compact(&terms, MEMORY, &Go).unwrap();
        offsets(&log)
    };
    let mut lagging = after_jump(0);
    lagging.config.min_compaction_lag_ms = NOW;
    assert_eq!(offsets_after(lagging), [0, 1, 2, 3, 4]);
    let behind = CompactionTerms {
        now: WallMs(NOW - 2 * RETENTION),
        cluster_time: Some(WallMs(NOW)),
        ..terms(&log)
    };
    assert_eq!(offsets_after(behind), [1, 2, 3, 4]);
    assert_eq!(offsets_after(terms(&log)), [1, 2, 3, 4], "the clock is corrected");
    assert_eq!(offsets_after(after_jump(RETENTION - 1)), [1, 2, 3, 4]);
    assert_eq!(offsets_after(after_jump(RETENTION)), [1, 3, 4]);
}

#[test]
fn a_delete_horizon_that_comes_with_a_batch_is_set_again() {
    let marker = ControlMarker {
        kind: MarkerKind::Abort,
        coordinator_epoch: 0,
    };
    let marker = marker.build(ProducerId(1), ProducerEpoch(0), 1_000).unwrap();
    let later = BatchBuilder::new().producer(ProducerId(1), ProducerEpoch(0), 0);
    let batches = [
        keyed(BatchBuilder::new(), &[(2, Some("b"))]),
        keyed(BatchBuilder::new(), &[(1, None)]),
        marker,
        keyed(later, &[(3, Some(&long('x')))]),
        keyed(BatchBuilder::new(), &[(4, Some(&long('x')))]),
    ];
    let (dir, log) = opened(&FaultStorage::default());
    for (offset, bytes) in (0..).zip(batches) {
        let batch = BatchIter::new(bytes).next().unwrap().unwrap();
        let expired = with_delete_horizon(&batch, NOW - 1, MAX_DECOMPRESSED_BYTES).unwrap();
        let placed = patch_in_place(expired.into(), offset, LeaderEpoch(0)).unwrap();
        log.append_as_follower(&placed, follow(0)).unwrap();
    }
    move_to_segments(&dir);
    let batches_after = |ms| {
        let terms = CompactionTerms {
            now: WallMs(NOW + ms),
            ..terms(&log)
        };
        log.compact(&terms, MEMORY, &Go).unwrap();
        let all = read_all(&log, log.log_end_offset(), 3_000);
        all.iter().map(|(base, ..)| *base).collect::<Vec<_>>()
    };
    assert_eq!(batches_after(0), [0, 1, 2, 3, 4]);
    assert_eq!(batches_after(RETENTION - 1), [0, 1, 2, 3, 4]);
    assert_eq!(batches_after(RETENTION), [0, 3, 4]);
}

/// Batches with their number of records after two passes. The second pass may drop the tombstones of the first.
fn after_passes_beside(odd: Vec<u8>, unreadable_batch: Option<Offset>) -> Vec<(Offset, i32)> {
    let disk = FaultStorage::default();
    let (dir, log) = opened(&disk);
    let x = long('x');
    log.append_as_leader(odd.into(), lead(0)).unwrap();
    put(&log, &[(1, None), (2, None), (5, Some(&x))]);
    put(&log, &[(5, Some(&x)), (6, Some("f"))]);
    put(&log, &[(7, Some(&x))]);
    move_to_segments(&dir);
    for after in [0, RETENTION * 2] {
        let terms = CompactionTerms {
            now: WallMs(NOW + after),
            ..terms(&log)
        };
        let stats = log.compact(&terms, MEMORY, &Go).unwrap();
        assert_eq!(stats.unreadable_batch, unreadable_batch);
    }
    let all = read_all(&log, log.log_end_offset(), 3_000);
    all.iter()
        .map(|(base, _, bytes)| (*base, BatchHeader::parse(bytes).unwrap().record_count))
        .collect()
}

#[test]
fn unreadable_batches_and_later_tombstones_are_kept() {
    let producer = BatchBuilder::new()
        .producer(ProducerId(1), ProducerEpoch(0), 0)
        .compression(Compression::of(Codec::Zstd));
    let mut odd = keyed(producer, &[(1, Some(&long('x'))), (1, Some("a"))]).to_vec();
    odd[64..70].fill(0xff);
    let mut header = BatchHeader::parse(&odd).unwrap();
    header.crc = strom_records::compute_crc(&odd).unwrap();
    odd[..61].copy_from_slice(&header.encode());
    assert_eq!(
        after_passes_beside(odd, Some(0)),
        [(0, 2), (2, 2), (5, 2), (7, 1)]
    );
}

#[test]
fn records_after_the_first_open_transaction_are_not_compacted() {
    let producer = BatchBuilder::new()
        .producer(ProducerId(1), ProducerEpoch(0), 0)
        .transactional(true);
    let open = keyed(producer, &[(1, Some(&long('x'))), (1, Some("a"))]).to_vec();
    assert_eq!(after_passes_beside(open, None), [(0, 2), (2, 3), (5, 2), (7, 1)]);
}

#[test]
fn a_producer_is_remembered_after_all_its_records_are_compacted() {
    let disk = FaultStorage::default();
    let (dir, log) = opened(&disk);
    let x = long('x');
    for sequence in 0..3 {
        let builder = BatchBuilder::new().producer(ProducerId(1), ProducerEpoch(0), sequence);
        log.append_as_leader(keyed(builder, &[(1, Some(&x))]), lead(0))
            .unwrap();
    }
    put(&log, &[(1, Some(&x))]);
    put(&log, &[(1, Some(&x))]);
    move_to_segments(&dir);
    compact(&log);
    compact(&log);
    assert_eq!(offsets(&log), [3, 4]);
    let bases: Vec<_> = read_all(&log, 5, 9_000).iter().map(|(base, ..)| *base).collect();
    assert_eq!(
        bases,
        [0, 2, 3, 4],
        "the first of its epoch, the producer's last, and the segment's"
    );
    // Without snapshots, the producer state comes from the batches.
    let disk = disk.after_kill();
    for name in files(&disk).iter().filter(|name| name.ends_with("snapshot")) {
        disk.remove_file(&root().join(id(0).to_string()).join(name))
            .unwrap();
    }
    let (_dir, log) = opened(&disk);
    assert_eq!(log.producer_states().unwrap()[0].last_sequence, 2);
}

#[test]
fn keys_that_do_not_fit_are_left_to_later_passes() {
    let disk = FaultStorage::default();
    let (dir, log) = opened(&disk);
    for round in 0..4 {
        for key in 0..20u8 {
            put(&log, &[(key, Some(&format!("{round}").repeat(100)))]);
        }
    }
    let want = latest(&log);
    move_to_segments(&dir);
    let memory = CompactionMemory {
        keys_bytes_max: 24 * 8,
        ..MEMORY
    };
    let mut ends = vec![0];
    while log.dirtiness(&terms(&log)).unwrap().unwrap().ratio > 0.0 {
        ends.push(log.compact(&terms(&log), memory, &Go).unwrap().end);
        assert!(ends.is_sorted_by(|one, next| one < next), "{ends:?}");
        assert_eq!(latest(&log), want);
    }
    assert!(ends.len() > 5, "{ends:?}");
    assert!(offsets(&log).len() < 40);
}

#[test]
fn compaction_lags_are_respected() {
    let disk = FaultStorage::default();
    let (dir, log) = opened(&disk);
    for _ in 0..4 {
        put(&log, &[(1, Some(&long('x')))]);
    }
    move_to_segments(&dir);
    let lagging = |min: i64, max: i64, ratio: f64| {
        let terms = terms(&log);
        CompactionTerms {
            config: CompactionConfig {
                min_compaction_lag_ms: min,
                max_compaction_lag_ms: max,
                min_cleanable_dirty_ratio: ratio,
                ..terms.config
            },
            ..terms
        }
    };
    // The records are 9,000 ms old.
    let is_due = |terms| log.dirtiness(&terms).unwrap().unwrap().is_due;
    assert!(!is_due(lagging(9_001, i64::MAX, 0.5)) && is_due(lagging(8_999, i64::MAX, 0.5)));
    assert!(!is_due(lagging(0, 9_001, 1.0)) && is_due(lagging(0, 8_999, 1.0)));
    log.compact(&lagging(9_001, i64::MAX, 0.5), MEMORY, &Go).unwrap();
    assert_eq!(offsets(&log), [0, 1, 2, 3]);
    let bound = CompactionTerms {
        below: 2,
        ..terms(&log)
    };
    log.compact(&bound, MEMORY, &Go).unwrap();
    assert_eq!(offsets(&log), [1, 2, 3], "uncommitted records supersede nothing");
}

#[test]
fn a_segment_without_a_valid_time_index_is_as_old_as_its_file() {
    let tmp = tempfile::tempdir().unwrap();
    let open = || {
        let dir = LogDir::open(tmp.path(), from_files(), Arc::new(TestListener::default())).unwrap();
        let log = dir.log(id(0), "t", small()).unwrap();
        (dir, log)
    };
    let (dir, log) = open();
    for _ in 0..4 {
        put(&log, &[(1, Some(&long('x')))]);
    }
    move_to_segments(&dir);
    dir.close(BrokerEpoch(1)).unwrap();
    drop((dir, log));
    for entry in std::fs::read_dir(tmp.path().join(id(0).to_string())).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|suffix| suffix == "timeindex") {
            std::fs::write(path, b"?").unwrap();
        }
    }
    let (_dir, log) = open();
    log.preload().unwrap();
    let since = std::time::UNIX_EPOCH.elapsed().unwrap();
    let now = i64::try_from(since.as_millis()).unwrap() + 600_000;
    for (min_compaction_lag_ms, is_due) in [(1_200_000, false), (300_000, true)] {
        let terms = terms(&log);
        let terms = CompactionTerms {
            config: CompactionConfig {
                min_compaction_lag_ms,
                ..terms.config
            },
            now: WallMs(now),
            ..terms
        };
        assert_eq!(log.dirtiness(&terms).unwrap().unwrap().is_due, is_due);
    }
}

#[test]
fn a_clean_stop_records_which_logs_need_compaction() {
    let disk = FaultStorage::default();
    let restarted = |(dir, log): (LogDir, Arc<Log>)| {
        dir.close(BrokerEpoch(1)).unwrap();
        drop((dir, log));
        let (dir, log) = opened(&disk);
        assert!(!log.is_loaded());
        (dir, log)
    };
    let (dir, log) = opened(&disk);
    for _ in 0..3 {
        put(&log, &[(1, Some(&long('x'))), (2, None)]);
    }
    let (dir, log) = restarted((dir, log));
    assert!(log.awaits_cleaner(WallMs(NOW)), "no pass has covered it");

    log.preload().unwrap();
    compact(&log);
    let (dir, log) = restarted((dir, log));
    assert!(
        log.awaits_cleaner(WallMs(NOW)),
        "its active segment is not compacted"
    );

    log.preload().unwrap();
    assert!(log.roll_if_due(true, WallMs(i64::MAX / 2)).unwrap());
    move_to_segments(&dir);
    compact(&log);
    let (dir, log) = restarted((dir, log));
    assert!(!log.awaits_cleaner(WallMs(NOW)) && log.awaits_cleaner(WallMs(NOW + RETENTION)));

    log.preload().unwrap();
    let later = CompactionTerms {
        now: WallMs(NOW + RETENTION),
        ..terms(&log)
    };
    log.compact(&later, MEMORY, &Go).unwrap();
    let (_dir, log) = restarted((dir, log));
    assert!(!log.awaits_cleaner(WallMs(i64::MAX - 1)), "nothing is left to do");
}

#[test]
fn a_crash_at_any_step_leaves_the_old_segments_or_the_new() {
    let x = long('x');
    let written = || {
        let disk = FaultStorage::default();
        let (dir, log) = opened(&disk);
        for round in 0..3 {
            let short = format!("{round}");
            put(&log, &[(1, Some(&x)), (2, Some(&short))]);
            put(
                &log,
                &[(3, Some(&short)), (1, Some(&x)), (round + 10, Some("once"))],
            );
        }
        move_to_segments(&dir);
        (disk, dir, log)
    };
    let (disk, _dir, log) = written();
    let (want, old) = (latest(&log), offsets(&log));
    let first = disk.operations();
    compact(&log);
    let (new, last) = (offsets(&log), disk.operations());
    assert!(new.len() < old.len());
    let mut outcomes = BTreeMap::new();
    for at in first + 1..=last + 1 {
        let (disk, dir, log) = written();
        disk.lose_power_at(at);
        let done = log.compact(&terms(&log), MEMORY, &Go);
        assert_eq!(done.is_ok(), at > last, "{at}: {done:?}");
        drop((dir, log));
        let crashed = (0..3).map(|seed| disk.after_power_loss(seed));
        for disk in crashed.chain([disk.after_kill()]) {
            let (dir, log) = opened(&disk);
            assert_eq!(latest(&log), want, "step {at}");
            *outcomes.entry(offsets(&log)).or_insert(0) += 1;
            assert!(
                !files(&disk)
                    .iter()
                    .any(|name| name.ends_with("cleaned") || name.ends_with("swap"))
            );
            assert_eq!(surplus_snapshots(&disk), [], "step {at}");
            if at % 4 != 0 {
                continue;
            }
            // The log continues as if nothing had happened.
            put(&log, &[(1, Some(&x))]);
            move_to_segments(&dir);
            compact(&log);
            let again = opened(&disk.after_power_loss(at)).1;
            assert_eq!(
                (latest(&again), offsets(&again)),
                (latest(&log), offsets(&log)),
                "step {at}"
            );
        }
    }
    assert!(
        outcomes.contains_key(&old) && outcomes.contains_key(&new),
        "{outcomes:?}"
    );
}

#[test]
fn damage_stops_a_pass_and_changes_nothing() {
    let disk = FaultStorage::default();
    let (dir, log) = opened(&disk);
    for _ in 0..3 {
        put(&log, &[(1, Some(&long('x')))]);
    }
    move_to_segments(&dir);
    let path = root().join(id(0).to_string()).join(format!("{:020}.log", 1));
    disk.rot(&path, 200, 0x01);
    let before = files(&disk);
    let done = log.compact(&terms(&log), MEMORY, &Go);
    assert!(
        matches!(done, Err(CompactionError::Damaged { segment: 1, .. })),
        "{done:?}"
    );
    assert_eq!(files(&disk), before);
}

#[test]
fn a_changed_offset_stops_a_pass() {
    let disk = FaultStorage::default();
    let (dir, log) = opened(&disk);
    for value in ["a", "b", &long('x'), &long('x')] {
        put(&log, &[(1, Some(value))]);
    }
    move_to_segments(&dir);
    disk.rot(&root().join(format!("{}/{:020}.log", id(0), 0)), 7, 0x01);
    let done = log.compact(&terms(&log), MEMORY, &Go);
    assert!(
        matches!(done, Err(CompactionError::Damaged { segment: 0, .. })),
        "{done:?}"
    );
}

/// Panics at its last call.
struct Panics(Cell<u32>);

impl CompactionControl for Panics {
    fn proceed(&self, _bytes: u64) -> bool {
        self.0.set(self.0.get() - 1);
        assert!(self.0.get() > 0, "on purpose");
        true
    }

    fn may_drop_tombstones(&self) -> bool {
        true
    }
}

#[test]
fn a_pass_that_panics_leaves_no_files_and_the_next_one_succeeds() {
    let disk = FaultStorage::default();
    let (dir, log) = opened(&disk);
    for key in 0..3 {
        put(&log, &[(1, Some(&long('x'))), (key, Some("a"))]);
    }
    move_to_segments(&dir);
    let (before, want) = (files(&disk), latest(&log));
    let mut panicked = 0;
    loop {
        let control = Panics(Cell::new(panicked + 1));
        let pass = AssertUnwindSafe(|| log.compact(&terms(&log), MEMORY, &control));
        match catch_unwind(pass) {
            Ok(done) => {
                done.unwrap();
                break;
            }
            Err(_) => panicked += 1,
        }
        let left = files(&disk);
        assert!(left.iter().all(|name| before.contains(name)), "{left:?}");
        assert_eq!(latest(&log), want);
    }
    assert!(panicked > 3);
    assert_eq!(latest(&log), want);
}

#[test]
fn a_full_disk_stops_a_pass_and_loses_nothing() {
    let disk = FaultStorage::default();
    let (dir, log) = opened(&disk);
    for key in 0..12 {
        put(&log, &[(key % 2, Some(&long('x'))), (key, Some("a"))]);
    }
    let want = latest(&log);
    move_to_segments(&dir);
    let (used, before) = (disk.used_bytes(), files(&disk));
    let mut refused = 0;
    for room in (0..600).step_by(10) {
        disk.set_capacity(used + room);
        if let Err(error) = log.compact(&terms(&log), MEMORY, &Go) {
            assert!(
                matches!(&error, CompactionError::Log(error) if error.is_disk_full()),
                "{error:?}"
            );
            refused += 1;
        }
        assert_eq!(latest(&log), want);
        assert!(files(&disk).len() <= before.len());
    }
    assert!(refused > 5);
    assert!(dir.failure().is_none());
    disk.set_capacity(u64::MAX);
    dir.housekeep().unwrap();
    compact(&log);
    assert_eq!(latest(&log), want);
    assert!(disk.used_bytes() < used / 2);
}

#[test]
fn compaction_frees_a_disk_that_is_full_of_old_values() {
    const RESERVE: u64 = 4_000;
    let disk = FaultStorage::default();
    let config = LogDirConfig {
        disk_reserve_bytes: RESERVE,
        ..from_files()
    };
    let (dir, _) = on(&disk, config);
    let log = dir.log(id(0), "t", small()).unwrap();
    for _ in 0..12 {
        put(&log, &[(1, Some(&long('x')))]);
    }
    move_to_segments(&dir);
    put(&log, &[(1, Some("a"))]);
    disk.set_capacity(disk.used_bytes() + RESERVE - 1);
    write_and_flush(&dir);
    assert!(dir.is_full());
    compact(&log);
    dir.housekeep().unwrap();
    assert!(!dir.is_full());
    put(&log, &[(1, Some("new"))]);
}

/// Truncates the log during a pass, or only stops the pass.
struct Meanwhile<'a> {
    log: &'a Log,
    calls: Cell<u32>,
    at: u32,
    truncate: bool,
}

impl CompactionControl for Meanwhile<'_> {
    fn proceed(&self, _bytes: u64) -> bool {
        self.calls.set(self.calls.get() + 1);
        if self.calls.get() == self.at && self.truncate {
            self.log.truncate_to(3).unwrap();
            put(self.log, &[(9, Some(&long('n')))]);
        }
        self.calls.get() < self.at || self.truncate
    }

    fn may_drop_tombstones(&self) -> bool {
        true
    }
}

#[test]
fn a_truncation_or_a_stop_during_a_pass_loses_nothing() {
    for truncate in [true, false] {
        for at in 1.. {
            let disk = FaultStorage::default();
            let (dir, log) = opened(&disk);
            for key in 0..8 {
                put(&log, &[(key % 3, Some(&long('x'))), (key, Some("a"))]);
            }
            move_to_segments(&dir);
            let control = Meanwhile {
                log: &log,
                calls: Cell::new(0),
                at,
                truncate,
            };
            let done = log.compact(&terms(&log), MEMORY, &control);
            if control.calls.get() < at {
                assert!(at > 8 && done.is_ok(), "{at}: {done:?}");
                break;
            }
            assert!(done.is_err() || truncate, "{at}: {done:?}");
            let left = contents(&log);
            write_and_flush(&dir);
            let (_dir, log) = opened(&disk.after_power_loss(u64::from(at)));
            assert_eq!(contents(&log), left, "truncate {truncate}, call {at}");
            if truncate {
                assert_eq!(left.last().unwrap().1.as_deref(), Some(&[9][..]));
            } else {
                assert_eq!(latest(&log).len(), 8);
            }
        }
    }
}

#[test]
fn reads_and_appends_continue_during_compaction() {
    let disk = FaultStorage::default();
    let config = LogDirConfig {
        threads: true,
        checkpoint_interval_ms: 5,
        ..from_files()
    };
    let (dir, _) = on(&disk, config);
    let log = dir.log(id(0), "t", small()).unwrap();
    let (done, passes) = (AtomicBool::new(false), AtomicU32::new(0));
    let mut last: BTreeMap<u8, Option<Vec<u8>>> = BTreeMap::new();
    std::thread::scope(|threads| {
        threads.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                read_to_end(&log);
            }
        });
        threads.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                let terms = CompactionTerms {
                    below: log.durable_offset(),
                    ..terms(&log)
                };
                log.compact(&terms, MEMORY, &Go).unwrap();
                passes.fetch_add(1, Ordering::Relaxed);
            }
        });
        let _stop = Stop(&done);
        for round in 0..400u32 {
            let (key, value) = (u8::try_from(round % 7).unwrap(), round.to_string().repeat(30));
            put(&log, &[(key, Some(&value))]);
            last.insert(key, Some(value.into_bytes()));
            if round % 20 == 0 {
                let before = passes.load(Ordering::Relaxed);
                wait_until("a pass is over", || passes.load(Ordering::Relaxed) > before);
            }
        }
        wait_until("everything is on the disk", || {
            log.durable_offset() == log.log_end_offset()
        });
        wait_until("most records are compacted", || log.size_bytes() < 20_000);
    });
    assert!(log.quarantined().is_none() && dir.failure().is_none());
    assert_eq!(latest(&log), last);
    let (_dir, log) = opened(&disk.after_power_loss(3));
    assert_eq!(latest(&log), last);
}

/// Stops the other threads, even if the test fails. Otherwise it would wait for them forever.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn read_to_end(log: &Log) {
    let (mut from, end) = (0, log.written_offset());
    while from < end {
        let chunk = log.read(from, 700, end, true).unwrap();
        assert!(chunk.next_offset > from || chunk.records.is_empty());
        for batch in BatchIter::new(chunk.records.clone()) {
            batch.unwrap().verify_crc().unwrap();
        }
        from = if chunk.records.is_empty() {
            end
        } else {
            chunk.next_offset
        };
    }
}
