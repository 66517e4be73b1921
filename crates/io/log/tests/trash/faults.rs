//! The trash on a disk that lacks space, or has lost files.

use std::time::Instant;

use strom_records::{Codec, Compression, MAX_DECOMPRESSED_BYTES};

use super::*;

#[test]
fn a_purge_waits_for_the_room_to_rewrite_a_segment() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    fill(&dir, 0).set_log_start_offset(1).unwrap();
    dir.housekeep().unwrap();
    disk.set_capacity(disk.used_bytes() + 3_500);
    dir.set_disk_reserve(2_000);
    dir.trash().follow(purge(false, 1));
    for _ in 0..3 {
        dir.housekeep().unwrap();
        write_and_flush(&dir);
    }
    assert_eq!(dir.trash().logs_without_room(), [id(0)]);
    disk.set_capacity(1 << 20);
    complete_purges(&dir);
    assert!(dir.trash().logs_without_room().is_empty() && !grep(&disk, &root(), 0));
}

#[test]
fn a_purge_splits_a_batch_above_the_default_limit() {
    let (dir, _) = on(&FaultStorage::default(), manual());
    let log = dir.log(id(0), "orders", LogConfig::default()).unwrap();
    let mut batch = BatchBuilder::new().compression(Compression::of(Codec::Zstd));
    for size in [MAX_DECOMPRESSED_BYTES, 1] {
        let value = vec![0; size];
        let record = NewRecord {
            value: Some(&value),
            ..NewRecord::default()
        };
        batch.push(&record).unwrap();
    }
    log.append_as_leader(batch.build().unwrap(), lead(0)).unwrap();
    write_and_flush(&dir);
    log.set_config(config());
    fill(&dir, 0).set_log_start_offset(1).unwrap();
    dir.housekeep().unwrap();
    dir.trash().follow(purge(false, 1));
    complete_purges(&dir);
}

#[test]
fn lost_originals_stay_listed_and_cannot_be_read() {
    let (disk, dir, log) = filled();
    dir.housekeep().unwrap();
    assert!(compact(&log));
    let trash = root().join("trash.deleted");
    for folder in disk.list(&trash).unwrap() {
        let _ = disk.remove_file(&trash.join(&folder.name).join(format!("{:020}.trashed", 6)));
    }
    let (dir, _) = on(&disk.after_kill(), with_wal());
    let (entry, _) = dir.trash().entries().remove(1);
    read(&dir, &entry).unwrap_err();
    assert_eq!((entry.offsets, entry.bytes), (6..12, 0));
}

#[test]
fn a_missing_segment_is_noticed_before_and_after_a_restart() {
    use Reason::{StartAdvanced, TopicDeleted, Truncated};
    for (reason, base) in [
        (TopicDeleted, 6),
        (TopicDeleted, 18),
        (Truncated, 6),
        (StartAdvanced, 0),
    ] {
        let (disk, dir, log) = filled();
        match reason {
            TopicDeleted => dir.trash_logs(&[(id(0), DELETED)]).unwrap(),
            Truncated => assert_eq!(log.truncate_to(2).unwrap(), 2),
            _ => {
                log.set_log_start_offset(12).unwrap();
                dir.housekeep().unwrap();
            }
        }
        let lacks_segments = |dir: &LogDir| dir.trash().entries()[0].0.lacks_segments;
        let deadline = Instant::now() + Duration::from_secs(60);
        dir.trash().check_segments(None, deadline);
        assert!(!lacks_segments(&dir));
        let trash = root().join("trash.deleted");
        let folder = disk.list(&trash).unwrap().into_iter().find(|found| found.is_dir);
        let folder = trash.join(folder.unwrap().name);
        let files = disk.list(&folder).unwrap();
        assert!(files.iter().all(|file| !file.name.contains(".log")), "{files:?}");
        disk.remove_file(&folder.join(format!("{base:020}.trashed")))
            .unwrap();
        dir.trash().check_segments(Some("orders"), deadline);
        assert!(lacks_segments(&dir));
        assert!(lacks_segments(&on(&disk.after_kill(), with_wal()).0));
    }
}

#[test]
fn a_purge_waits_for_the_room_to_rewrite_a_later_entry() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    fill(&dir, 0).set_log_start_offset(1).unwrap();
    dir.housekeep().unwrap();
    dir.trash().follow(purge(false, 1));
    dir.trash_logs(&[(id(0), DELETED)]).unwrap();
    disk.set_capacity(disk.used_bytes() + 4_400);
    dir.set_disk_reserve(2_000);
    dir.housekeep().unwrap();
    assert_eq!(dir.trash().logs_without_room(), [id(0)]);
    disk.set_capacity(1 << 20);
    complete_purges(&dir);
    assert_eq!(listed(&dir), [(Reason::TopicDeleted, 1..22)]);
    assert!(dir.trash().logs_without_room().is_empty() && !grep(&disk, &root(), 0));
}

#[test]
fn a_truncated_tail_that_is_not_kept_counts_as_evicted() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let log = fill(&dir, 0);
    disk.set_capacity(disk.used_bytes() + 3_000);
    dir.set_disk_reserve(2_000);
    log.truncate_to(20).unwrap();
    assert!(listed(&dir).is_empty() && dir.trash().evicted_early_bytes() > 0);
}

#[test]
fn entries_still_expire_after_a_downgrade() {
    let (_, dir, _) = filled();
    let disposal = Disposal {
        retention_ms: 1,
        ..DELETED
    };
    dir.trash_logs(&[(id(0), disposal)]).unwrap();
    wait_until("the deadline has passed", || dir.trash().entries()[0].1 == 0);
    dir.trash().follow(TrashPolicy {
        is_enabled: false,
        ..policy(None)
    });
    dir.housekeep().unwrap();
    assert_eq!((listed(&dir).len(), dir.trash().bytes()), (0, 0));
}

#[test]
fn an_evicted_cut_is_remembered_across_a_restart_until_a_purge() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    fill(&dir, 0).set_log_start_offset(12).unwrap();
    dir.housekeep().unwrap();
    disk.set_capacity(disk.used_bytes() + 3_000);
    dir.set_disk_reserve(10_000);
    dir.housekeep().unwrap();
    assert!(listed(&dir).is_empty());
    disk.set_capacity(1 << 20);
    let (dir, _) = on(&disk.after_kill(), manual());
    assert_eq!(dir.trash().evicted_cuts(), [id(0)]);
    dir.trash().follow(purge(false, 12));
    complete_purges(&dir);
    assert!(dir.trash().evicted_cuts().is_empty());
}

#[test]
fn a_full_disk_gets_room_to_start_unless_its_directory_is_in_use() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    fill(&dir, 0);
    dir.trash_logs(&[(id(0), DELETED)]).unwrap();
    for (disk, is_in_use) in [(disk.after_kill(), false), (disk.clone(), true)] {
        for free in [1 << 20, 0] {
            disk.set_capacity(disk.used_bytes() + free);
            make_starting_room_on(Arc::new(disk.clone()), &root()).unwrap();
            assert_eq!(grep(&disk, &root(), 0), is_in_use || free > 0);
        }
    }
}

#[test]
fn a_tight_disk_keeps_its_entries_until_the_pins_are_known() {
    let disk = FaultStorage::default();
    let awaiting = LogDirConfig {
        awaits_trash_pins: true,
        ..manual()
    };
    let (dir, _) = on(&disk, awaiting);
    fill(&dir, 0);
    dir.trash_logs(&[(id(0), DELETED)]).unwrap();
    disk.set_capacity(disk.used_bytes() + 100_000);
    dir.set_disk_reserve(100_000);
    dir.housekeep().unwrap();
    assert_eq!(listed(&dir), [(Reason::TopicDeleted, 0..22)]);
    dir.trash().confirm_pins();
    dir.housekeep().unwrap();
    assert!(listed(&dir).is_empty());
}

#[test]
fn a_start_evicts_nothing_while_a_lowered_reserve_is_free() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    fill(&dir, 0);
    dir.trash_logs(&[(id(0), DELETED)]).unwrap();
    dir.housekeep().unwrap();
    // The last process had no reserve. This one learns that only from the metadata.
    let disk = disk.after_kill();
    let other_file = disk.open(&root().join("other"), true).unwrap();
    other_file.set_len(60 << 20).unwrap();
    disk.set_capacity(disk.used_bytes() + (2 << 20));
    make_starting_room_on(Arc::new(disk.clone()), &root()).unwrap();
    let starting = LogDirConfig {
        awaits_trash_pins: true,
        disk_reserve_bytes: 6 << 20,
        ..manual()
    };
    let (dir, _) = on(&disk, starting);
    dir.housekeep().unwrap();
    assert_eq!(listed(&dir), [(Reason::TopicDeleted, 0..22)]);
}

#[test]
fn originals_are_not_read_at_a_changed_offset() {
    let (disk, dir, log) = filled();
    dir.housekeep().unwrap();
    assert!(compact(&log));
    let (entry, _) = dir.trash().entries().remove(0);
    let trash = root().join("trash.deleted");
    let folders = disk
        .list(&trash)
        .unwrap()
        .into_iter()
        .filter(|found| found.is_dir);
    let mut paths = folders.map(|folder| trash.join(folder.name).join(format!("{:020}.trashed", 0)));
    let (path, file) = paths
        .find_map(|path| Some((path.clone(), disk.open(&path, false).ok()?)))
        .unwrap();
    let bytes = file.read_at(0, 1 << 20).unwrap();
    let last = strom_records::BatchIter::new(bytes.clone().into())
        .last()
        .unwrap()
        .unwrap();
    let changed = u8::try_from(last.header.base_offset ^ (last.header.base_offset + 1)).unwrap();
    disk.rot(&path, bytes.len() - last.bytes.len() + 7, changed);
    read(&dir, &entry).unwrap_err();
}

#[test]
fn a_log_that_has_just_entered_the_trash_counts_as_free_space() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    fill(&dir, 0);
    disk.set_capacity(disk.used_bytes() + 1_000);
    dir.set_disk_reserve(300);
    let other = dir.log(id(1), "t", small()).unwrap();
    dir.trash_logs(&[(id(0), DELETED)]).unwrap();
    for _ in 0..3 {
        append(&other, 1, 300).unwrap();
        write_and_flush(&dir);
        assert!(!dir.is_full());
    }
}
