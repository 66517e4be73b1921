//! Deleted records pass through the trash, which survives crashes, gives up its space, and can be purged.

mod faults;

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use strom_log::*;
use strom_proto::v1;
use strom_records::{BatchBuilder, BatchIter, NewRecord};
use strom_trash::purges::Purges;
use strom_trash::{Reason, TrashEntry};
use strom_types::{BrokerEpoch, ExpiryHold, LeaderEpoch, Offset, WallMs};

use crate::support::*;

const DAY_MS: u64 = 86_400_000;
const DELETED: Disposal = Disposal {
    reason: Reason::TopicDeleted,
    retention_ms: DAY_MS,
};

fn config() -> LogConfig {
    LogConfig {
        trash_retention_ms: DAY_MS,
        ..small()
    }
}

fn policy(purge: Option<v1::TrashPurgeRecord>) -> TrashPolicy {
    TrashPolicy {
        is_paused: false,
        purges: Arc::new(Purges::new(purge)),
        disposal: Arc::new(|_| Disposal {
            reason: Reason::Stray,
            ..DELETED
        }),
        is_enabled: true,
    }
}

fn purge(is_final: bool, end_offset: Offset) -> TrashPolicy {
    policy(Some(v1::TrashPurgeRecord {
        topic_id: Bytes::copy_from_slice(id(0).topic_id.as_bytes()),
        id: 7,
        is_final,
        ranges: vec![v1::PurgedRange {
            reason: Reason::StartAdvanced.into(),
            end_offset,
            ..Default::default()
        }],
        ..Default::default()
    }))
}

fn value(offset: Offset) -> String {
    format!("<record {offset}>")
}

/// Appends offsets 0 to 21 with one key. A batch has two records, and a segment three batches.
fn fill(dir: &LogDir, n: u128) -> Arc<Log> {
    let log = dir.log(id(n), "orders", config()).unwrap();
    for first in (0..22).step_by(2) {
        let mut batch = BatchBuilder::new();
        for offset in [first, first + 1] {
            let value = format!("{:110}", value(offset));
            batch
                .push(&NewRecord {
                    timestamp: 1,
                    key: Some(b"k"),
                    value: Some(value.as_bytes()),
                    headers: &[],
                })
                .unwrap();
        }
        log.append_as_leader(batch.build().unwrap(), lead(0)).unwrap();
        write_and_flush(dir);
    }
    log
}

fn filled() -> (FaultStorage, LogDir, Arc<Log>) {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, with_wal());
    let log = fill(&dir, 0);
    (disk, dir, log)
}

fn contains(bytes: &[u8], offset: Offset) -> bool {
    String::from_utf8_lossy(bytes).contains(&value(offset))
}

fn grep(disk: &FaultStorage, dir: &Path, offset: Offset) -> bool {
    disk.list(dir)
        .unwrap()
        .iter()
        .any(|found| match dir.join(&found.name) {
            path if found.is_dir => grep(disk, &path, offset),
            path => contains(
                &disk.open(&path, false).unwrap().read_at(0, 1 << 20).unwrap(),
                offset,
            ),
        })
}

fn read(dir: &LogDir, entry: &TrashEntry) -> Result<Vec<u8>, LogError> {
    let (mut all, mut from) = (Vec::new(), entry.offsets.start);
    while from < entry.offsets.end {
        let records = dir.read_trash(entry.id, from..entry.offsets.end)?;
        all.extend_from_slice(&records);
        from = BatchIter::new(records)
            .last()
            .unwrap()
            .unwrap()
            .header
            .next_offset();
    }
    Ok(all)
}

/// Also checks that each entry has all its records.
fn listed(dir: &LogDir) -> Vec<(Reason, Range<Offset>)> {
    let check = |(entry, _): (TrashEntry, u64)| {
        let records = read(dir, &entry).unwrap();
        assert!(
            entry.offsets.clone().all(|offset| contains(&records, offset)),
            "{entry:?}"
        );
        assert_eq!(&*entry.topic, "orders");
        (entry.reason, entry.offsets)
    };
    dir.trash().entries().into_iter().map(check).collect()
}

fn complete_purges(dir: &LogDir) {
    assert_eq!(dir.trash().pending_purges(), [7]);
    for _ in 0..3 {
        dir.housekeep().unwrap();
        write_and_flush(dir);
    }
    assert!(dir.trash().pending_purges().is_empty());
}

struct NoThrottle;

impl CompactionControl for NoThrottle {
    fn proceed(&self, _: u64) -> bool {
        true
    }

    fn may_drop_tombstones(&self) -> bool {
        true
    }
}

fn compact(log: &Log) -> bool {
    let config = CompactionConfig {
        min_cleanable_dirty_ratio: 0.0,
        min_compaction_lag_ms: 0,
        max_compaction_lag_ms: i64::MAX,
        delete_retention_ms: 0,
    };
    let terms = CompactionTerms {
        config,
        below: 22,
        now: WallMs(5_000),
        hold: ExpiryHold::None,
        cluster_time: None,
        may_drop_tombstones: true,
    };
    log.compact(
        &terms,
        CompactionMemory {
            keys_bytes_max: 1 << 16,
            load_factor: 0.9,
            io_bytes: 1 << 16,
        },
        &NoThrottle,
    )
    .is_ok()
}

#[test]
fn a_deleted_topic_survives_a_power_loss_with_its_write_ahead_log() {
    let (disk, dir, _) = filled();
    dir.trash_logs(&[(id(0), DELETED)]).unwrap();
    for seed in 0..8 {
        let (dir, _) = on(&disk.after_power_loss(seed), with_wal());
        // If the rename is lost, this deletes a log that was never opened.
        dir.trash_logs(&[(id(0), DELETED)]).unwrap();
        dir.housekeep().unwrap();
        assert_eq!(listed(&dir), [(Reason::TopicDeleted, 0..22)]);
    }
}

#[test]
fn only_logs_that_the_directory_holds_get_entries() {
    let (_, dir, _) = filled();
    dir.log(id(1), "orders", config()).unwrap();
    dir.trash_logs(&[(id(0), Disposal::DESTROY), (id(1), DELETED), (id(2), DELETED)])
        .unwrap();
    assert_eq!(listed(&dir), [(Reason::TopicDeleted, 0..0)]);
    assert!(dir.partition_ids().is_empty());
}

#[test]
fn records_below_the_log_start_are_found_in_the_log_and_in_later_entries() {
    let (disk, dir, log) = filled();
    let mut expected = Vec::new();
    for offsets in [0..3, 3..9, 9..21] {
        log.set_log_start_offset(offsets.end).unwrap();
        expected.push((Reason::StartAdvanced, offsets));
        assert_eq!(listed(&dir), expected);
        dir.housekeep().unwrap();
    }
    dir.close(BrokerEpoch(1)).unwrap();
    let (dir, _) = on(&disk, with_wal());
    dir.trash_logs(&[(id(0), DELETED)]).unwrap();
    expected.push((Reason::TopicDeleted, 21..22));
    assert_eq!(listed(&dir), expected);
}

#[test]
fn no_record_is_lost_if_the_process_ends_during_a_deletion() {
    let deletions: [fn(&LogDir, &Log) -> bool; 5] = [
        |dir, _| dir.trash_logs(&[(id(0), DELETED)]).is_ok(),
        |_, log| log.set_log_start_offset(15).is_ok(),
        |_, log| log.truncate_to(8).is_ok(),
        |_, log| log.truncate_fully_and_start_at(50).is_ok(),
        |_, log| compact(log),
    ];
    let (original, dir, _) = filled();
    dir.close(BrokerEpoch(1)).unwrap();
    for (n, delete) in deletions.iter().enumerate() {
        for step in 1.. {
            let disk = original.after_kill();
            let (dir, _) = on(&disk, manual());
            let log = dir.log(id(0), "orders", config()).unwrap();
            log.preload().unwrap();
            let end = disk.operations() + step;
            disk.lose_power_at(end);
            let is_done = delete(&dir, &log);
            let (dir, _) = on(&disk.after_kill(), manual());
            let log = dir.log(id(0), "orders", config()).unwrap();
            let mut records = Vec::from_iter(
                read_all(&log, log.log_end_offset(), 1_000)
                    .into_iter()
                    .flat_map(|batch| batch.2),
            );
            for (entry, _) in dir.trash().entries() {
                records.extend(read(&dir, &entry).unwrap());
            }
            assert!(
                (0..22).all(|offset| contains(&records, offset)),
                "deletion {n}, step {step}"
            );
            if disk.operations() < end {
                assert!(is_done && !listed(&dir).is_empty());
                break;
            }
        }
    }
}

#[test]
fn compaction_keeps_only_the_original_segments() {
    let (_, dir, log) = filled();
    dir.housekeep().unwrap();
    for _ in 0..2 {
        assert!(compact(&log));
        assert_eq!(
            listed(&dir),
            [0..6, 6..12, 12..18].map(|offsets| (Reason::Compacted, offsets))
        );
    }
}

#[test]
fn released_logs_enter_the_trash_without_their_deleted_records() {
    let (_, dir, log) = filled();
    log.set_log_start_offset(2).unwrap();
    fill(&dir, 1);
    dir.trash().follow(policy(None));
    dir.damaged().set_aside(id(1), LeaderEpoch(1)).unwrap();
    dir.set_aside(&[id(0)], Duration::ZERO).unwrap();
    dir.housekeep().unwrap();
    assert_eq!(listed(&dir)[1..], [(Reason::Stray, 2..22)]);
    dir.damaged().delete(&dir.damaged().set_aside_logs()[0]);
    dir.housekeep().unwrap();
    assert_eq!(listed(&dir)[2..], [(Reason::Damaged, 0..22)]);
}

#[test]
fn recovery_keeps_the_intact_batches_of_a_torn_tail() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let log = dir.log(id(0), "orders", config()).unwrap();
    for _ in 0..3 {
        append(&log, 1, 10).unwrap();
    }
    dir.write_round();
    disk.rot(&root().join(format!("{}/{:020}.log", id(0), 0)), 70, 1);
    let (dir, _) = on(&disk.after_kill(), manual());
    assert_eq!(dir.log(id(0), "orders", config()).unwrap().log_end_offset(), 0);
    let (entry, _) = dir.trash().entries().remove(0);
    read(&dir, &entry).unwrap();
    assert_eq!(entry.offsets, 1..3);
}

#[test]
fn a_full_disk_takes_space_from_the_trash_and_pinned_segments_last() {
    let disk = FaultStorage::default();
    let (dir, events) = on(&disk, manual());
    for n in 0..3 {
        fill(&dir, n);
        dir.trash_logs(&[(id(n), DELETED)]).unwrap();
    }
    dir.housekeep().unwrap();
    let _pin = dir.trash().pin(id(0), 0);
    disk.set_capacity(disk.used_bytes());
    dir.set_disk_reserve(100);
    assert_eq!(fill(&dir, 3).durable_offset(), 22);
    dir.set_disk_reserve(4_000);
    dir.housekeep().unwrap();
    assert_eq!(listed(&dir), [(Reason::TopicDeleted, 0..22)]);
    assert_eq!(dir.trash().free_bytes(), 0);
    disk.set_capacity(disk.used_bytes());
    dir.set_disk_reserve(100);
    append(&dir.get(id(3)).unwrap(), 1, 10).unwrap();
    write_and_flush(&dir);
    assert_eq!(listed(&dir), [(Reason::TopicDeleted, 6..22)]);
    assert!(events.0.lock().stalled.is_empty() && dir.trash().evicted_early_bytes() > 0);
}

#[test]
fn entries_expire_only_under_a_policy_that_is_not_paused() {
    let (_, dir, _) = filled();
    dir.trash_logs(&[(
        id(0),
        Disposal {
            retention_ms: 1,
            ..DELETED
        },
    )])
    .unwrap();
    wait_until("the deadline has passed", || dir.trash().entries()[0].1 == 0);
    for is_paused in [true, false] {
        dir.housekeep().unwrap();
        assert_eq!(listed(&dir).len(), 1);
        dir.trash().follow(TrashPolicy {
            is_paused,
            ..policy(None)
        });
    }
    dir.housekeep().unwrap();
    assert_eq!((listed(&dir).len(), dir.trash().bytes()), (0, 0));
}

#[test]
fn a_missing_segment_is_an_error_and_a_damaged_entry_is_removed() {
    let (disk, dir, _) = filled();
    dir.trash_logs(&[(id(0), DELETED)]).unwrap();
    let trash = root().join("trash.deleted");
    let folder = trash.join(&disk.list(&trash).unwrap()[0].name);
    let (entry, _) = dir.trash().entries().remove(0);
    disk.remove_file(&folder.join(format!("{:020}.trashed", 6)))
        .unwrap();
    read(&dir, &entry).unwrap_err();
    disk.rename(&folder, &folder.with_extension("0")).unwrap();
    let disk = disk.after_kill();
    on(&disk, manual()).0.housekeep().unwrap();
    assert!(disk.list(&trash).unwrap().is_empty());
}

#[test]
fn a_purge_leaves_no_deleted_record_in_any_file() {
    for (start, lags) in [(9, false), (21, false), (22, false), (21, true)] {
        let (disk, dir, log) = filled();
        if lags {
            dir.trash().follow(purge(false, start));
            complete_purges(&dir);
        }
        log.set_log_start_offset(start).unwrap();
        dir.trash().follow(purge(false, start));
        assert!(listed(&dir).is_empty());
        complete_purges(&dir);
        let disk = disk.after_power_loss(1);
        assert!(
            (0..22).all(|offset| grep(&disk, &root(), offset) == (offset >= start)),
            "start {start}"
        );
        let (dir, _) = on(&disk, manual());
        let extent = dir.log(id(0), "orders", config()).unwrap().extent();
        assert_eq!((extent.start, extent.end), (start, 22));
    }
}

#[test]
fn a_purge_resumes_after_a_restart_and_spares_later_entries() {
    let (disk, dir, log) = filled();
    log.set_log_start_offset(19).unwrap();
    let disk = disk.after_kill();
    let (dir_before, _) = on(&disk, manual());
    drop(dir);
    dir_before.trash().follow(purge(false, 19));
    // The purge waits, because the log is not open.
    dir_before.housekeep().unwrap();
    dir_before.trash_logs(&[(id(0), DELETED)]).unwrap();
    let disk = disk.after_kill();
    let (dir, _) = on(&disk, manual());
    dir.trash().follow(purge(false, 19));
    complete_purges(&dir);
    assert_eq!(listed(&dir), [(Reason::TopicDeleted, 19..22)]);
    assert!(!(0..19).any(|offset| grep(&disk, &root(), offset)));
}

#[test]
fn a_final_purge_removes_kept_and_damaged_logs() {
    let (disk, dir, log) = filled();
    dir.archive_strays(&[], &[]).unwrap();
    log.truncate_to(8).unwrap();
    dir.damaged().set_aside(id(0), LeaderEpoch(1)).unwrap();
    dir.trash().follow(purge(true, 0));
    complete_purges(&dir);
    assert!(!(0..22).any(|offset| grep(&disk, &root(), offset)));
}

#[test]
fn a_purge_reports_the_logs_that_it_leaves_and_resumes_when_one_opens() {
    let (disk, dir, log) = filled();
    log.set_log_start_offset(9).unwrap();
    dir.close(BrokerEpoch(1)).unwrap();
    let (dir, _) = on(&disk, manual());
    dir.trash().follow(purge(false, 9));
    complete_purges(&dir);
    assert_eq!(dir.unpurged_logs().unwrap().len(), 1);
    dir.log(id(0), "orders", config()).unwrap();
    for _ in 0..3 {
        dir.housekeep().unwrap();
        write_and_flush(&dir);
    }
    assert!(dir.unpurged_logs().unwrap().is_empty() && !grep(&disk, &root(), 8));
    dir.damaged().set_aside(id(0), LeaderEpoch(1)).unwrap();
    assert_eq!(dir.unpurged_logs().unwrap().len(), 1);
}

#[test]
fn a_checkpoint_keeps_the_changes_of_unrecovered_logs() {
    let (disk, dir, log) = filled();
    dir.housekeep().unwrap();
    log.set_log_start_offset(3).unwrap();
    log.truncate_to(8).unwrap();
    let disk = disk.after_kill();
    let (dir, _) = on(&disk, manual());
    fill(&dir, 1);
    dir.housekeep().unwrap();
    let (dir, _) = on(&disk.after_kill(), manual());
    let extent = dir.log(id(0), "orders", config()).unwrap().extent();
    assert_eq!((extent.start, extent.end), (3, 8));
}

#[test]
fn other_defaults_after_a_restart_are_a_config_change() {
    let mut disk = filled().0;
    for (start, defaults) in (1..).zip(["week", "week", "hour", "hour"]) {
        disk = disk.after_kill();
        let (dir, _) = on(&disk, manual());
        dir.trash().record_defaults(defaults);
        dir.trash().follow(policy(None));
        let log = dir.log(id(0), "orders", config()).unwrap();
        dir.housekeep().unwrap();
        log.set_log_start_offset(start).unwrap();
        let (entry, _) = dir.trash().entries().pop().unwrap();
        assert_eq!(entry.follows_config_change, defaults == "hour");
    }
}
