//! The scrub reads complete segments from the disk, finds bit rot anywhere in them, and reports nothing else as damage.

use std::sync::Arc;
use std::time::Duration;

use strom_log::*;
use strom_types::{BrokerEpoch, WallMs};

use crate::support::*;

const INTERVAL: Duration = Duration::from_millis(1);
const RECORDS: usize = 12;

/// Runs steps until one has read something or the scrub pauses.
fn next(scrubber: &mut Scrubber) -> ScrubStep {
    next_with_limit(scrubber, None)
}

fn next_with_limit(scrubber: &mut Scrubber, rate_limit: Option<u64>) -> ScrubStep {
    loop {
        let step = scrubber.step(INTERVAL, rate_limit, WallMs(1_000));
        if step.bytes > 0 || step.damage.is_some() || step.pause > Duration::from_secs(1) {
            return step;
        }
        std::thread::sleep(step.pause);
    }
}

/// Two logs of several segments with a checkpoint, after a clean stop or a kill.
fn prepared(clean: bool) -> FaultStorage {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    for n in 0..2 {
        let log = dir.log(id(n), "t", small()).unwrap();
        for more in 0..RECORDS {
            append(&log, 1, 300 + more * 5).unwrap();
            write_and_flush(&dir);
        }
    }
    if clean {
        dir.close(BrokerEpoch(1)).unwrap();
    } else {
        dir.housekeep().unwrap();
    }
    disk.after_kill()
}

fn segments(disk: &FaultStorage, n: u128) -> Vec<(std::path::PathBuf, usize)> {
    let dir = root().join(id(n).to_string());
    let names = Storage::list(disk, &dir)
        .unwrap()
        .into_iter()
        .map(|entry| dir.join(entry.name));
    let mut logs: Vec<_> = names
        .filter(|path| path.extension().is_some_and(|s| s == "log"))
        .collect();
    logs.sort();
    logs.into_iter()
        .map(|path| {
            let size = disk.open(&path, false).unwrap().size().unwrap();
            (path, usize::try_from(size).unwrap())
        })
        .collect()
}

#[test]
fn bit_rot_in_any_byte_of_a_complete_segment_is_found() {
    for clean in [true, false] {
        let disk = prepared(clean);
        let closed: Vec<_> = (0..2)
            .flat_map(|n| {
                let mut all = segments(&disk, n);
                all.pop();
                all
            })
            .collect();
        assert!(closed.len() >= 4);
        let scrub = |disk: &FaultStorage| {
            let (dir, _) = on(disk, manual());
            let dir = Arc::new(dir);
            let logs: Vec<_> = (0..2).map(|n| dir.log(id(n), "t", small()).unwrap()).collect();
            let mut scrubber = Scrubber::new(dir.clone(), WallMs(0));
            let (mut bytes, mut damaged) = (0, Vec::new());
            let total: usize = closed.iter().map(|(_, size)| size).sum();
            for _ in 0..closed.len() {
                let step = next(&mut scrubber);
                bytes += step.bytes;
                damaged.extend(step.damage);
            }
            assert!(
                logs.iter().all(|log| log.quarantined().is_none()),
                "the logs stay in service"
            );
            (usize::try_from(bytes).unwrap() == total, damaged)
        };
        let (whole, damaged) = scrub(&disk);
        assert!(whole && damaged.is_empty(), "{damaged:?}");
        for (path, size) in &closed {
            for at in (0..*size).step_by(37) {
                let rotten = disk.after_kill();
                rotten.rot(path, at, 0x10);
                let (_, damaged) = scrub(&rotten);
                assert_eq!(damaged.len(), 1, "byte {at} of {}", path.display());
                let (log, error) = &damaged[0];
                assert!(path.starts_with(root().join(log.id().to_string())), "{error}");
                let LogError::Corrupt { offset, .. } = error else {
                    panic!("{error}")
                };
                let found = log.repair().find_damage(*offset).unwrap();
                assert!(found[0].bytes.contains(&(at as u64)), "byte {at}: {found:?}");
            }
        }
    }
}

#[test]
fn truncated_or_deleted_segments_are_not_taken_for_damage() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let dir = Arc::new(dir);
    let log = dir.log(id(0), "t", small()).unwrap();
    for _ in 0..20 {
        append(&log, 1, 300).unwrap();
    }
    write_and_flush(&dir);
    let mut scrubber = Scrubber::new(dir.clone(), WallMs(0));
    let mut read = 0;
    for round in 0..200 {
        for _ in 0..4 {
            append(&log, 1, 300).unwrap();
        }
        write_and_flush(&dir);
        if round % 3 == 0 {
            log.truncate_to((log.log_end_offset() - 7).max(log.log_start_offset()))
                .unwrap();
        }
        if round % 5 == 0 {
            log.set_log_start_offset(log.log_end_offset() - 15).unwrap();
        }
        let step = scrubber.step(INTERVAL, None, WallMs(1_000));
        read += step.bytes;
        assert!(step.damage.is_none(), "{:?}", step.damage);
    }
    assert!(read > 0);
}

#[test]
fn a_configured_rate_outranks_the_interval() {
    let (dir, _) = on(&prepared(true), manual());
    dir.log(id(0), "t", small()).unwrap();
    let mut scrubber = Scrubber::new(Arc::new(dir), WallMs(0));
    let step = next_with_limit(&mut scrubber, Some(1));
    assert!(step.bytes > 600);
    assert_eq!(step.pause, Duration::from_secs(60), "the longest pause");
}

#[test]
fn a_scrub_continues_where_the_last_process_stopped() {
    let disk = prepared(true);
    let scrubbed = |disk: &FaultStorage| {
        let (dir, _) = on(disk, manual());
        let dir = Arc::new(dir);
        (0..2).for_each(|n| drop(dir.log(id(n), "t", small()).unwrap()));
        let mut scrubber = Scrubber::new(dir, WallMs(0));
        let first = next(&mut scrubber).bytes;
        scrubber.save();
        first
    };
    let sizes: Vec<_> = segments(&disk, 0)
        .into_iter()
        .map(|(_, size)| size as u64)
        .collect();
    assert_eq!(scrubbed(&disk), sizes[0]);
    // The second segment has another length.
    let disk = disk.after_kill();
    assert_eq!(scrubbed(&disk), sizes[1]);
}

#[test]
fn damaged_indexes_of_complete_segments_are_rewritten() {
    for clean in [true, false] {
        let disk = prepared(clean);
        let (log, _) = segments(&disk, 0).remove(0);
        for (kind, at) in [("index", 1), ("index", 6), ("timeindex", 3), ("timeindex", 9)] {
            let path = log.with_extension(kind);
            let content = |disk: &FaultStorage| {
                let file = disk.open(&path, false).unwrap();
                file.read_at(0, usize::try_from(file.size().unwrap()).unwrap())
                    .unwrap()
            };
            let rotten = disk.after_kill();
            rotten.rot(&path, at, 0x10);
            assert_ne!(content(&rotten), content(&disk));
            let (dir, _) = on(&rotten, manual());
            let dir = Arc::new(dir);
            let _logs: Vec<_> = (0..2).map(|n| dir.log(id(n), "t", small()).unwrap()).collect();
            let step = next(&mut Scrubber::new(dir.clone(), WallMs(0)));
            assert!(step.bytes > 0 && step.damage.is_none(), "{:?}", step.damage);
            assert_eq!(content(&rotten), content(&disk), "byte {at} of the {kind}");
        }
    }
}

#[test]
fn a_segment_that_vanishes_from_an_open_log_is_damage() {
    let disk = prepared(true);
    let (dir, _) = on(&disk, manual());
    let log = dir.log(id(0), "t", small()).unwrap();
    log.preload().unwrap();
    disk.remove_file(&segments(&disk, 0)[0].0).unwrap();
    let mut scrubber = Scrubber::new(Arc::new(dir), WallMs(1_000));
    let damage = next(&mut scrubber).damage;
    assert!(matches!(damage, Some((_, LogError::Corrupt { .. }))));
    let ranges = log.repair().find_damage(0).unwrap();
    assert_eq!(ranges[0].offsets, ranges[0].segment);
}
