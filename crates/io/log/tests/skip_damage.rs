//! Skipping a damaged batch loses no other batch, and changes the outcome of no transaction.

use std::sync::Arc;

use bytes::Bytes;
use strom_log::*;
use strom_records::{Batch, BatchBuilder, ControlMarker, MarkerKind};
use strom_types::{ExpiryHold, LeaderEpoch, Offset, ProducerEpoch, ProducerId, WallMs};

use crate::support::*;

const END: Offset = 6;

/// Three transactions with one record each. The second is aborted.
fn transactions(producer: i64) -> Vec<Bytes> {
    let (producer, epoch) = (ProducerId(producer), ProducerEpoch(0));
    let kinds = [MarkerKind::Commit, MarkerKind::Abort, MarkerKind::Commit];
    let batches = (0..).zip(kinds).flat_map(|(sequence, kind)| {
        let builder = BatchBuilder::new()
            .producer(producer, epoch, sequence)
            .transactional(true);
        let marker = ControlMarker {
            kind,
            coordinator_epoch: 0,
        };
        [
            fill_batch(builder, 1, 10, 1_000, 7),
            marker.build(producer, epoch, 1_000).unwrap(),
        ]
    });
    batches.collect()
}

/// A segment that was active must be flushed before the second attempt.
fn skip(dir: &LogDir, log: &Log, plan: &SkipPlan) {
    match skip_damage(log, plan) {
        Err(SkipError::Busy) => {
            write_and_flush(dir);
            skip_damage(log, plan).unwrap();
        }
        outcome => outcome.unwrap(),
    }
}

/// The `damaged` batches must be in the first segment.
fn damaged_log(batches: &[Bytes], epoch: i32, damaged: &[usize]) -> (LogDir, Arc<Log>) {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let log = dir.log(id(0), "t", small()).unwrap();
    for batch in batches {
        log.append_as_leader(batch.clone(), lead(epoch)).unwrap();
        write_and_flush(&dir);
    }
    let path = root().join(id(0).to_string()).join(format!("{:020}.log", 0));
    for at in damaged {
        disk.rot(&path, batches[..=*at].concat().len() - 2, 1);
    }
    (dir, log)
}

fn plan(log: &Log, copies: Vec<Bytes>) -> SkipPlan {
    SkipPlan::new(log, log.repair().find_exact_damage(0).unwrap(), copies)
}

/// The last stable offset of a follower that has copied the log after the skip.
fn stable_after_skip(batches: &[Bytes], damaged: usize) -> Offset {
    let (dir, log) = damaged_log(batches, 0, &[damaged]);
    skip(&dir, &log, &plan(&log, Vec::new()));
    let (copy, end) = (dir.log(id(1), "t", small()).unwrap(), log.log_end_offset());
    for (.., batch) in read_all(&log, end, 1) {
        copy.append_as_follower(&batch, follow(0)).unwrap();
    }
    assert_eq!(copy.log_end_offset(), end);
    copy.last_stable_offset(end).unwrap()
}

fn plain(count: u8) -> Vec<Bytes> {
    (0..count).map(|fill| batch(1, 50, 1_000, fill)).collect()
}

#[test]
fn an_unstable_range_is_skipped_and_an_open_transaction_stays_open() {
    let batches = [plain(1), transactions(7)[..1].to_vec(), plain(2)].concat();
    assert_eq!(stable_after_skip(&batches, 2), 1);
}

#[test]
fn markers_are_found_in_later_segments() {
    let of_all = |at: usize| Vec::from_iter((7..10).map(|producer| transactions(producer).swap_remove(at)));
    assert_eq!(
        stable_after_skip(&[of_all(0), plain(20), of_all(1)].concat(), 3),
        26
    );
}

#[test]
fn only_what_no_other_log_has_is_lost() {
    for (epoch, is_set_aside, damaged, lost) in [
        (1, false, vec![3, 4, 5], vec![3, 4]),
        (1, false, vec![0, 1], vec![1]),
        (1, false, vec![5], vec![]),
        (1, true, vec![1, 4], vec![1, 4]),
        (1, true, vec![1, 2, 3, 4], vec![1, 2, 3, 4]),
        (0, false, vec![], vec![1, 2, 3, 4]),
    ] {
        let (other_dir, other) = damaged_log(&plain(6), epoch, &damaged);
        let mut copies = Vec::new();
        let mut collect = |batch: &Batch| {
            copies.push(batch.bytes.clone());
            true
        };
        if is_set_aside {
            let files = other_dir.damaged();
            files.set_aside(id(0), LeaderEpoch(2)).unwrap();
            files
                .visit_intact(&files.set_aside_logs()[0], &(1..5), &mut collect)
                .unwrap();
        } else {
            other.repair().visit_intact(&(1..5), &mut collect).unwrap();
        }
        let (dir, log) = damaged_log(&plain(6), 1, &[1, 2, 3, 4]);
        let plan = plan(&log, copies);
        assert_eq!(Vec::from_iter(plan.lost().into_iter().flatten()), lost);
        skip(&dir, &log, &plan);
        let (_intact_dir, intact) = damaged_log(&plain(6), 1, &[]);
        let kept = read_all(&log, END, 1);
        for batch in read_all(&intact, END, 1) {
            assert_eq!(kept.contains(&batch), !lost.contains(&batch.0), "{damaged:?}");
        }
    }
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

#[test]
fn compaction_gets_past_a_skipped_range() {
    let (dir, log) = damaged_log(&plain(20), 0, &[3]);
    let terms = CompactionTerms {
        config: CompactionConfig {
            min_cleanable_dirty_ratio: 0.5,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            delete_retention_ms: 0,
        },
        below: 20,
        now: WallMs(5_000),
        hold: ExpiryHold::None,
        cluster_time: None,
        may_drop_tombstones: true,
    };
    let memory = CompactionMemory {
        keys_bytes_max: 1 << 20,
        load_factor: 0.9,
        io_bytes: 1 << 16,
    };
    let compact = || log.compact(&terms, memory, &NoThrottle);
    assert!(matches!(compact(), Err(CompactionError::Damaged { .. })));
    skip(&dir, &log, &plan(&log, Vec::new()));
    assert_eq!(compact().unwrap().end, 16);
}

#[test]
fn a_follower_copies_past_any_skipped_batch_and_finds_the_same_transactions() {
    let (folder, mut position) = (root().join(id(0).to_string()), 0);
    for (lost, damaged) in (0..END).zip(transactions(7)) {
        let disk = FaultStorage::default();
        let (dir, _) = on(&disk, manual());
        let log = dir.log(id(0), "t", small()).unwrap();
        for batch in transactions(7) {
            log.append_as_leader(batch, lead(0)).unwrap();
        }
        write_and_flush(&dir);
        position += damaged.len();
        disk.rot(&folder.join(format!("{:020}.log", 0)), position - 2, 1);
        assert!(!log.repair().lacks(&(0..END)).unwrap());
        let ranges = log.repair().find_exact_damage(0).unwrap();
        assert_eq!(Vec::from_iter(ranges[0].offsets.clone()), [lost]);
        assert!(log.repair().lacks(&ranges[0].offsets).unwrap());
        skip(&dir, &log, &SkipPlan::new(&log, ranges, Vec::new()));

        let disk = disk.after_power_loss(1);
        let saved = disk
            .open(&folder.join(format!("{lost:020}.skipped")), false)
            .unwrap();
        assert_eq!(saved.size().unwrap(), damaged.len() as u64);
        let (dir, _) = on(&disk, manual());
        let [log, copy] = [0, 1].map(|n| dir.log(id(n), "t", small()).unwrap());
        for (.., batch) in read_all(&log, END, 1) {
            copy.append_as_follower(&batch, follow(0)).unwrap();
        }
        for log in [log, copy] {
            assert_eq!(
                (log.log_end_offset(), log.last_stable_offset(END).unwrap()),
                (END, END)
            );
            let aborted = log.aborted_transactions(0, END).unwrap();
            assert!(
                aborted
                    .iter()
                    .all(|txn| (txn.first_offset, txn.last_offset) == (2, 3))
            );
            assert!(aborted.len() == 1 || lost == 2, "{lost}");
        }
    }
}
