//! A log whose directory is lost is quarantined. One that the broker has removed begins empty.

use std::time::Duration;

use strom_log::*;
use strom_types::{BrokerEpoch, LeaderEpoch};

use crate::support::*;

/// A directory with two logs that have durable records and are in the checkpoint.
fn filled(disk: &FaultStorage, config: LogDirConfig) -> LogDir {
    let (dir, _) = on(disk, config);
    for id in [id(0), id(1)] {
        append(&dir.log(id, "t", small()).unwrap(), 3, 10).unwrap();
    }
    write_and_flush(&dir);
    dir.housekeep().unwrap();
    dir
}

/// The disk of a stopped broker, without the directory of the first log.
fn without_first_log(config: LogDirConfig, clean: bool) -> FaultStorage {
    let disk = FaultStorage::default();
    let dir = filled(&disk, config);
    // The write-ahead log has only records of the other log.
    append(&dir.get(id(1)).unwrap(), 1, 10).unwrap();
    write_and_flush(&dir);
    if clean {
        dir.close(BrokerEpoch(1)).unwrap();
    }
    let disk = disk.after_kill();
    disk.remove_dir_all(&root().join(id(0).to_string())).unwrap();
    disk
}

fn is_quarantined(dir: &LogDir) -> bool {
    dir.log(id(0), "t", small()).unwrap().quarantined().is_some()
}

#[test]
fn a_log_without_its_directory_is_quarantined_until_it_is_set_aside() {
    for config in [manual, with_wal] {
        for clean in [true, false] {
            let mut disk = without_first_log(config(), clean);
            for (opens, closes) in [(false, false), (false, true), (true, false), (true, true)] {
                let (dir, _) = on(&disk, config());
                assert!(!opens || is_quarantined(&dir));
                assert_eq!(dir.log(id(1), "t", small()).unwrap().log_end_offset(), 4);
                dir.housekeep().unwrap();
                if closes {
                    dir.close(BrokerEpoch(1)).unwrap();
                }
                disk = disk.after_kill();
            }
            let (dir, _) = on(&disk, config());
            assert!(is_quarantined(&dir));
            dir.damaged().set_aside(id(0), LeaderEpoch(1)).unwrap();
            assert!(!is_quarantined(&on(&disk.after_kill(), config()).0));
            assert!(!is_quarantined(&dir));
        }
    }
}

#[test]
fn the_checkpoint_shows_a_missing_log_if_the_marks_are_lost_too() {
    let disk = without_first_log(manual(), true);
    disk.remove_file(&root().join("flushed-ends")).unwrap();
    let (dir, _) = on(&disk, manual());
    dir.housekeep().unwrap();
    assert!(is_quarantined(&on(&disk.after_kill(), manual()).0));
}

#[test]
fn a_missing_log_that_is_deleted_leaves_nothing_behind() {
    let disk = without_first_log(manual(), true);
    let (dir, _) = on(&disk, manual());
    assert_eq!(dir.missing_logs(), [id(0)]);
    dir.delete_logs(&[id(0)]).unwrap();
    dir.housekeep().unwrap();
    let checkpoint = disk.open(&root().join("log-checkpoint"), false).unwrap();
    let len = usize::try_from(checkpoint.size().unwrap()).unwrap();
    let text = checkpoint.read_at(0, len).unwrap();
    assert!(!String::from_utf8_lossy(&text).contains(&id(0).to_string()));
    assert!(on(&disk.after_kill(), manual()).0.missing_logs().is_empty());
}

#[test]
fn a_removed_log_is_not_missing_after_a_crash() {
    type Removal = fn(&LogDir) -> Result<(), LogError>;
    let removals: [Removal; 4] = [
        |dir| dir.delete_logs(&[id(0)]),
        |dir| dir.set_aside(&[id(0)], Duration::ZERO),
        |dir| dir.damaged().set_aside(id(0), LeaderEpoch(1)),
        |dir| dir.begin_future(id(0), uuid::Uuid::nil()),
    ];
    for config in [manual, with_wal] {
        for remove in removals {
            let disk = FaultStorage::default();
            let dir = filled(&disk, config());
            remove(&dir).unwrap();
            let power_losses = (0..20).map(|seed| disk.after_power_loss(seed));
            for disk in power_losses.chain([disk.after_kill()]) {
                assert!(!is_quarantined(&on(&disk, config()).0));
            }
        }
    }
}

#[test]
fn a_log_with_the_directory_of_another_partition_is_quarantined_and_left_alone() {
    let disk = FaultStorage::default();
    let _dir = filled(&disk, manual());
    let swapped = |disk: FaultStorage| {
        for (from, to) in [(0, 2), (1, 0), (2, 1)] {
            let [from, to] = [from, to].map(|n| root().join(id(n).to_string()));
            disk.rename(&from, &to).unwrap();
        }
        disk
    };
    let disk = swapped(disk.after_kill());
    assert!(is_quarantined(&on(&disk, manual()).0));
    let (dir, _) = on(&swapped(disk.after_kill()), manual());
    assert_eq!(dir.log(id(0), "t", small()).unwrap().log_end_offset(), 3);
}

#[test]
fn a_changed_bit_in_the_name_of_the_partition_is_harmless() {
    let disk = FaultStorage::default();
    let _dir = filled(&disk, with_wal());
    let path = root().join(format!("{}/partition.metadata", id(0)));
    for at in 0..disk.open(&path, false).unwrap().size().unwrap() {
        let disk = disk.after_kill();
        disk.rot(&path, usize::try_from(at).unwrap(), 2);
        assert!(!is_quarantined(&on(&disk, with_wal()).0), "byte {at}");
    }
}

#[test]
fn an_old_checkpoint_does_not_make_deleted_segments_look_missing() {
    let disk = FaultStorage::default();
    let dir = filled(&disk, manual());
    let (path, old) = (root().join("log-checkpoint"), root().join("old"));
    disk.rename(&path, &old).unwrap();
    let log = dir.get(id(0)).unwrap();
    for _ in 0..30 {
        append(&log, 1, 100).unwrap();
        write_and_flush(&dir);
    }
    log.set_log_start_offset(30).unwrap();
    dir.housekeep().unwrap();
    log.truncate_to(32).unwrap();
    dir.close(BrokerEpoch(1)).unwrap();
    disk.rename(&old, &path).unwrap();
    assert!(!is_quarantined(&on(&disk.after_kill(), manual()).0));
}
