//! Missing records are damage, however they are noticed, because compaction leaves no gap between segments.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use strom_log::*;
use strom_records::BatchHeader;
use strom_types::{BrokerEpoch, Offset, WallMs};

use crate::support::*;

/// A disk after a clean stop, or after a checkpoint and a kill.
fn stored(clean: bool) -> FaultStorage {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let log = dir.log(id(0), "t", small()).unwrap();
    for _ in 0..12 {
        append(&log, 1, 300).unwrap();
        write_and_flush(&dir);
    }
    if clean {
        dir.close(BrokerEpoch(1)).unwrap();
    } else {
        dir.housekeep().unwrap();
    }
    disk.after_kill()
}

fn files(disk: &FaultStorage, suffix: &str) -> Vec<PathBuf> {
    let dir = root().join(id(0).to_string());
    let entries = disk.list(&dir).unwrap().into_iter();
    let mut files: Vec<_> = entries.map(|entry| dir.join(entry.name)).collect();
    files.retain(|path| path.extension().is_some_and(|found| found == suffix));
    files.sort();
    files
}

/// Cuts a file after its first batch.
fn shorten(disk: &FaultStorage, path: &Path) {
    let file = disk.open(path, false).unwrap();
    let head = file.read_at(0, 61).unwrap();
    let len = BatchHeader::parse(&head).unwrap().total_len() as u64;
    assert!(len < file.size().unwrap());
    file.set_len(len).unwrap();
}

fn opened(disk: &FaultStorage) -> (Arc<LogDir>, Arc<Log>) {
    let config = LogDirConfig {
        tail_cache_bytes_max: 0,
        ..manual()
    };
    let dir = Arc::new(on(disk, config).0);
    let log = dir.log(id(0), "t", small()).unwrap();
    (dir, log)
}

#[test]
fn a_missing_or_short_segment_is_noticed_at_first_use() {
    for clean in [true, false] {
        let disk = stored(clean);
        let segments = files(&disk, "log");
        assert!(segments.len() >= 4);
        assert!(opened(&disk.after_kill()).1.preload().is_ok());
        for segment in &segments {
            for is_gone in [true, false] {
                let disk = disk.after_kill();
                if is_gone {
                    disk.remove_file(segment).unwrap();
                } else {
                    shorten(&disk, segment);
                }
                let (_dir, log) = opened(&disk);
                let found = log.preload();
                assert!(
                    matches!(found, Err(LogError::Corrupt { .. })) && log.quarantined().is_some(),
                    "clean {clean}, gone {is_gone}, {}: {found:?}",
                    segment.display()
                );
            }
        }
    }
}

/// The files as older versions left them: only the batches show where segments end.
fn without_seals(clean: bool) -> FaultStorage {
    let disk = stored(clean);
    for seal in files(&disk, "seal") {
        disk.remove_file(&seal).unwrap();
    }
    disk
}

#[test]
fn reads_stop_at_a_missing_segment_without_seals() {
    for is_gone in [true, false] {
        let disk = without_seals(true);
        let segment = files(&disk, "log").swap_remove(1);
        let hole: Offset = segment.file_stem().unwrap().to_str().unwrap().parse().unwrap();
        if is_gone {
            disk.remove_file(&segment).unwrap();
        } else {
            shorten(&disk, &segment);
        }
        let hole = hole + Offset::from(!is_gone);
        let (_dir, log) = opened(&disk);
        log.preload().unwrap();
        let mut next = 0;
        let stopped = loop {
            match log.read(next, 700, 12, true) {
                Ok(chunk) => next = chunk.next_offset,
                Err(error) => break error,
            }
        };
        assert_eq!(next, hole, "{stopped}");
        assert!(log.repair().find_damage(hole).unwrap()[0].offsets.contains(&hole));
    }
}

#[test]
fn a_scrub_finds_a_missing_segment_in_an_unused_log() {
    for (clean, at) in [(true, 0), (true, 1), (true, 4), (false, 1)] {
        let disk = without_seals(clean);
        let segments = files(&disk, "log");
        let gone = segments.get(at).or(segments.last()).unwrap();
        disk.remove_file(gone).unwrap();
        let (dir, log) = opened(&disk);
        assert_ne!(log.is_loaded(), clean);
        let mut scrubber = Scrubber::new(dir, WallMs(0));
        let mut steps = 0;
        while scrubber
            .step(Duration::from_millis(1), WallMs(1))
            .damage
            .is_none()
        {
            steps += 1;
            assert!(steps < 2_000, "{} is not reported as missing", gone.display());
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

struct Go;

impl CompactionControl for Go {
    fn proceed(&self, _bytes: u64) -> bool {
        true
    }

    fn may_drop_tombstones(&self) -> bool {
        true
    }
}

#[test]
fn compaction_joins_no_segments_across_missing_records() {
    let disk = without_seals(true);
    disk.remove_file(&files(&disk, "log")[1]).unwrap();
    let (_dir, log) = opened(&disk);
    log.preload().unwrap();
    let terms = CompactionTerms {
        config: CompactionConfig {
            min_cleanable_dirty_ratio: 0.0,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            delete_retention_ms: 0,
        },
        below: log.log_end_offset(),
        now: WallMs(10_000),
        hold: strom_types::ExpiryHold::None,
        cluster_time: None,
        may_drop_tombstones: true,
    };
    let memory = CompactionMemory {
        keys_bytes_max: 1 << 20,
        load_factor: 0.9,
        io_bytes: 0,
    };
    let done = log.compact(&terms, memory, &Go);
    assert!(matches!(done, Err(CompactionError::Damaged { .. })), "{done:?}");
}

#[test]
fn a_sealed_segment_that_becomes_the_last_one_is_unchanged() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let log = dir.log(id(0), "t", small()).unwrap();
    for _ in 0..2 {
        append(&log, 1, 300).unwrap();
    }
    write_and_flush(&dir);
    // Begins another segment, which is not written yet when the checkpoint completes the one before it.
    append(&log, 1, 600).unwrap();
    dir.housekeep().unwrap();
    log.truncate_to(2).unwrap();
    for _ in 0..4 {
        append(&log, 1, 100).unwrap();
    }
    append(&log, 1, 600).unwrap();
    write_and_flush(&dir);
    dir.close(BrokerEpoch(1)).unwrap();
    let (_dir, log) = opened(&disk.after_kill());
    log.preload().unwrap();
    assert_eq!(read_all(&log, 7, 300).len(), 7);
}
