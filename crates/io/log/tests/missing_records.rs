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
            .step(Duration::from_millis(1), None, WallMs(1))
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

fn is_quarantined(disk: &FaultStorage) -> bool {
    let (_dir, log) = opened(disk);
    matches!(log.preload(), Err(LogError::Corrupt { .. })) && log.quarantined().is_some()
}

#[test]
fn a_missing_first_segment_is_noticed_before_the_first_checkpoint() {
    for (start, is_truncated) in [(0, false), (0, true), (4, false)] {
        let disk = FaultStorage::default();
        let (dir, _) = on(&disk, manual());
        let log = dir.log(id(0), "t", small()).unwrap();
        log.truncate_fully_and_start_at(start).unwrap();
        for _ in 0..12 {
            append(&log, 1, 300).unwrap();
            write_and_flush(&dir);
        }
        if is_truncated {
            log.truncate_to(11).unwrap();
        }
        let disk = disk.after_kill();
        assert_eq!(opened(&disk.after_kill()).1.log_start_offset(), start);
        disk.remove_file(&files(&disk, "log")[0]).unwrap();
        let (dir, log) = opened(&disk);
        assert!(log.quarantined().is_some(), "start {start}");
        dir.close(BrokerEpoch(1)).unwrap();
        assert!(
            is_quarantined(&disk.after_kill()),
            "start {start}, after a restart"
        );
    }
}

#[test]
fn deleted_records_do_not_return_after_the_loss_of_the_checkpoint() {
    let disk = stored(true);
    let (dir, log) = opened(&disk);
    log.mutate(Mutation::AdvanceStart(3)).unwrap();
    dir.housekeep().unwrap();
    // Replaces the epoch file.
    log.truncate_to(11).unwrap();
    dir.close(BrokerEpoch(2)).unwrap();
    let disk = disk.after_kill();
    disk.rot(&root().join("log-checkpoint"), 30, 1);
    assert_eq!(opened(&disk).1.log_start_offset(), 3);
}

#[derive(Clone, Copy, Debug)]
enum Stop {
    Clean,
    KillAfterCheckpoint,
    Kill,
}

/// Two logs whose segments have the same sizes and offsets, but other values.
fn twins(stop: Stop) -> FaultStorage {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    for n in [0, 1] {
        let log = dir.log(id(n.into()), "t", small()).unwrap();
        for _ in 0..7 {
            log.append_as_leader(batch(1, 300, 1_000, n), lead(0)).unwrap();
            write_and_flush(&dir);
        }
    }
    match stop {
        Stop::Clean => dir.close(BrokerEpoch(1)).unwrap(),
        Stop::KillAfterCheckpoint => dir.housekeep().unwrap(),
        Stop::Kill => {}
    }
    disk.after_kill()
}

fn replace_by_twin(disk: &FaultStorage, path: &Path) {
    let twin = root().join(id(1).to_string()).join(path.file_name().unwrap());
    disk.rename(&twin, path).unwrap();
}

#[test]
fn a_segment_of_another_log_is_noticed_although_it_has_the_same_size_and_offsets() {
    for stop in [Stop::Clean, Stop::KillAfterCheckpoint, Stop::Kill] {
        let disk = twins(stop);
        assert!(!is_quarantined(&disk.after_kill()));
        let (segments, seals) = (files(&disk, "log"), files(&disk, "seal"));
        assert!(seals.len() >= 2 && segments.len() == seals.len() + 1);
        for (at, segment) in segments.iter().enumerate() {
            let disk = disk.after_kill();
            replace_by_twin(&disk, segment);
            assert!(is_quarantined(&disk.after_kill()), "{stop:?}, segment {at}");
            if let Some(seal) = seals.get(at) {
                let intact = twins(stop);
                replace_by_twin(&intact, seal);
                assert!(!is_quarantined(&intact), "{stop:?}, only seal {at}");
                replace_by_twin(&disk, seal);
                assert!(is_quarantined(&disk), "{stop:?}, segment {at} with its seal");
            }
        }
    }
}

#[test]
fn the_seal_of_another_log_does_not_excuse_an_active_segment() {
    let disk = twins(Stop::Clean);
    let (dir, _) = on(&disk, manual());
    append(&dir.log(id(1), "t", small()).unwrap(), 1, 600).unwrap();
    write_and_flush(&dir);
    dir.close(BrokerEpoch(2)).unwrap();
    let disk = disk.after_kill();
    let active = files(&disk, "log").pop().unwrap();
    replace_by_twin(&disk, &active);
    replace_by_twin(&disk, &active.with_extension("seal"));
    assert!(is_quarantined(&disk));
}

#[test]
fn a_damaged_or_repaired_first_batch_is_not_taken_for_that_of_another_log() {
    let disk = twins(Stop::Clean);
    let file = disk.open(&files(&disk, "log")[0], false).unwrap();
    // The batch's CRC.
    file.write_at(&[std::io::IoSlice::new(&[0; 4])], 17).unwrap();
    let (dir, log) = opened(&disk);
    log.preload().unwrap();
    let range = log.repair().find_damage(0).unwrap().remove(0);
    // Another replica has compacted the same offsets differently.
    let other = dir.log(id(1), "t", small()).unwrap();
    let copy = other.read(0, 1 << 20, range.offsets.end, true).unwrap().records;
    assert!(log.repair().overwrite(&range, &copy).unwrap());
    dir.close(BrokerEpoch(2)).unwrap();
    assert!(!is_quarantined(&disk.after_kill()));
}

#[test]
fn a_segment_that_is_replaced_under_an_open_log_is_neither_read_nor_overwritten() {
    let disk = twins(Stop::Clean);
    let (dir, log) = opened(&disk);
    log.preload().unwrap();
    let own = read_all(&opened(&disk.after_kill()).1, 4, 300);
    replace_by_twin(&disk, &files(&disk, "log")[1]);
    log.read(2, 1 << 20, 4, true).unwrap_err();
    let range = log.repair().find_damage(2).unwrap().remove(0);
    assert_eq!(range.offsets, 2..4);
    let copy = [own[2].2.clone(), own[3].2.clone()].concat();
    assert!(!log.repair().overwrite(&range, &copy.into()).unwrap());
    let mut scrubber = Scrubber::new(dir, WallMs(0));
    wait_until("the scrub reports the segment", || {
        let step = scrubber.step(Duration::from_millis(1), None, WallMs(1));
        step.damage.is_some()
    });
}
