//! What replication and coordinators rely on: followers' appends, epochs, producers and transactions across restarts.

use std::time::Duration;

use strom_log::*;
use strom_records::{BatchBuilder, ControlMarker, MarkerKind};
use strom_types::{BrokerEpoch, ErrorCode, LeaderEpoch, ProducerEpoch, ProducerId, WallMs};

use crate::support::*;

fn at(offset: i64, epoch: i32, count: i64) -> Vec<u8> {
    let builder = BatchBuilder::new()
        .base_offset(offset)
        .leader_epoch(LeaderEpoch(epoch));
    fill_batch(builder, count, 30, 1_000, 1).to_vec()
}

#[test]
fn followers_accept_only_matching_batches() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let log = dir.log(id(0), "t", small()).unwrap();
    let append = |bytes: Vec<u8>, epoch| {
        log.append_as_follower(&bytes.into(), follow(epoch))
            .map_err(|e| e.code())
    };
    let ok = append([at(0, 1, 2), at(2, 1, 3), at(5, 3, 1)].concat(), 3).unwrap();
    assert_eq!((ok.base_offset, ok.last_offset), (0, 5));
    let cut = at(6, 3, 1)[..70].to_vec();
    for (bytes, epoch, want) in [
        (at(5, 3, 1), 3, ErrorCode::OffsetOutOfRange),
        (
            [at(8, 3, 2), at(9, 3, 1)].concat(),
            3,
            ErrorCode::OffsetOutOfRange,
        ),
        (at(6, 2, 1), 3, ErrorCode::FencedLeaderEpoch),
        (at(6, 4, 1), 3, ErrorCode::UnknownLeaderEpoch),
        (cut, 3, ErrorCode::CorruptMessage),
        (Vec::new(), 3, ErrorCode::CorruptMessage),
        (vec![0; 200], 3, ErrorCode::CorruptMessage),
    ] {
        assert_eq!(append(bytes, epoch).unwrap_err(), want);
        assert_eq!(log.log_end_offset(), 6, "all or nothing");
    }
    let entries = log.epoch_entries().unwrap();
    assert_eq!(entries, [(LeaderEpoch(1), 0), (LeaderEpoch(3), 5)]);
    // Followers can read bytes that are not written yet.
    assert_eq!(log.read(0, 10_000, 6, true).unwrap().next_offset, 6);
    assert_eq!(log.written_offset(), 0);
}

#[test]
fn epochs_survive_restarts_and_follow_truncations() {
    let disk = FaultStorage::default();
    let (dir, ear) = on(&disk, manual());
    let logs: Vec<_> = (0..3).map(|n| dir.log(id(n), "t", small()).unwrap()).collect();
    for log in &logs {
        log.append_as_leader(batch(10, 5, 1, 1), lead(1)).unwrap();
    }
    write_and_flush(&dir);
    for log in &logs {
        assert!(log.begin(Mutation::AssignEpoch(LeaderEpoch(4))).is_none());
    }
    dir.mutation_round();
    let starts: Vec<_> = ear
        .0
        .lock()
        .mutated
        .iter()
        .map(|done| done.outcome.clone().unwrap())
        .collect();
    assert_eq!(starts, [10, 10, 10]);
    assert_eq!(
        logs[0].assign_epoch_start(LeaderEpoch(3)).unwrap_err().code(),
        ErrorCode::FencedLeaderEpoch
    );
    assert_eq!(
        append(&logs[0], 1, 1).unwrap_err().code(),
        ErrorCode::FencedLeaderEpoch
    );
    drop(dir);
    let (dir, _) = on(&disk.after_power_loss(3), manual());
    for n in 0..3 {
        let log = dir.log(id(n), "t", small()).unwrap();
        assert_eq!(
            log.epoch_entries().unwrap(),
            [(LeaderEpoch(1), 0), (LeaderEpoch(4), 10)]
        );
        assert_eq!(
            log.end_offset_for_epoch(LeaderEpoch(3)).unwrap(),
            Some((LeaderEpoch(1), 10))
        );
        assert_eq!(log.end_offset_for_epoch(LeaderEpoch(5)).unwrap(), None);
        // A truncation past the end still removes epochs (KAFKA-10706).
        assert_eq!(log.truncate_to(10).unwrap(), 10);
        assert_eq!(log.latest_epoch(), LeaderEpoch(1));
        assert_eq!(
            log.truncate_to(3).unwrap(),
            0,
            "to the start of the batch that holds it"
        );
        assert_eq!(log.latest_epoch(), LeaderEpoch::NONE);
    }
}

#[test]
fn duplicates_are_known_after_restart_and_truncation() {
    for clean in [true, false] {
        let disk = FaultStorage::default();
        let (dir, _) = on(&disk, manual());
        let log = dir.log(id(0), "t", small()).unwrap();
        for i in 0..30 {
            let info = log
                .append_as_leader(producer_batch(5, 1, i * 2, 2), lead(0))
                .unwrap();
            assert_eq!((info.base_offset, info.duplicate), (i64::from(i) * 2, false));
        }
        write_and_flush(&dir);
        if clean {
            dir.close(BrokerEpoch(1)).unwrap();
        }
        drop(dir);
        let (dir, _) = on(&disk.after_kill(), manual());
        let log = dir.log(id(0), "t", small()).unwrap();
        for back in 1..=5 {
            let info = log
                .append_as_leader(producer_batch(5, 1, 60 - back * 2, 2), lead(0))
                .unwrap();
            assert_eq!(
                (info.base_offset, info.duplicate),
                (60 - i64::from(back) * 2, true)
            );
        }
        let code = |sequence, epoch| {
            log.append_as_leader(producer_batch(5, epoch, sequence, 2), lead(0))
                .unwrap_err()
                .code()
        };
        assert_eq!(
            code(48, 1),
            ErrorCode::OutOfOrderSequenceNumber,
            "the sixth is forgotten"
        );
        assert_eq!(code(62, 1), ErrorCode::OutOfOrderSequenceNumber);
        assert_eq!(code(60, 0), ErrorCode::InvalidProducerEpoch);
        // After a truncation, the producer state matches the log.
        assert_eq!(log.truncate_to(41).unwrap(), 40);
        assert_eq!(log.producer_states().unwrap()[0].last_sequence, 39);
        assert!(
            log.append_as_leader(producer_batch(5, 1, 36, 2), lead(0))
                .unwrap()
                .duplicate
        );
        let info = log
            .append_as_leader(producer_batch(5, 1, 40, 2), lead(0))
            .unwrap();
        assert_eq!((info.base_offset, info.duplicate), (40, false));
        write_and_flush(&dir);
        assert_eq!(read_all(&log, 42, 100).len(), 21);
    }
}

#[test]
fn aborted_transactions_are_listed() {
    let txn = |id: i64, sequence| {
        let builder = BatchBuilder::new()
            .producer(ProducerId(id), ProducerEpoch(0), sequence)
            .transactional(true);
        fill_batch(builder, 2, 100, 1_000, 1)
    };
    let marker = |id, kind| {
        let marker = ControlMarker {
            kind,
            coordinator_epoch: 0,
        };
        marker.build(ProducerId(id), ProducerEpoch(0), 1_000).unwrap()
    };
    for (clean, damaged) in [(true, false), (false, false), (true, true)] {
        let disk = FaultStorage::default();
        let (dir, _) = on(&disk, manual());
        let log = dir.log(id(0), "t", small()).unwrap();
        let append = |log: &Log, batch| log.append_as_leader(batch, lead(0)).unwrap().base_offset;
        let mut aborted = Vec::new();
        for round in 0..8 {
            let first = append(&log, txn(1, round * 2));
            append(&log, txn(2, round * 2));
            assert_eq!(log.last_stable_offset(first + 2).unwrap(), first);
            let marker_at = append(&log, marker(1, MarkerKind::Abort));
            append(&log, marker(2, MarkerKind::Commit));
            aborted.push((1, first, marker_at));
            write_and_flush(&dir);
        }
        let open = append(&log, txn(3, 0));
        write_and_flush(&dir);
        let list = |log: &Log, from, to| -> Vec<_> {
            let found = log.aborted_transactions(from, to).unwrap().into_iter();
            found
                .map(|txn| (txn.producer_id.get(), txn.first_offset, txn.last_offset))
                .collect()
        };
        let check = |log: &Log| {
            assert_eq!(list(log, 0, open), aborted, "clean {clean}, damaged {damaged}");
            let (_, first, last) = aborted[3];
            assert_eq!(list(log, last, last + 1), [aborted[3]], "the marker alone");
            assert_eq!(list(log, first, first + 1), [aborted[3]]);
            assert_eq!(list(log, last + 1, last + 2), []);
            assert_eq!(log.last_stable_offset(open + 2).unwrap(), open);
        };
        check(&log);
        if clean {
            dir.close(BrokerEpoch(1)).unwrap();
        }
        drop(dir);
        let disk = disk.after_kill();
        if damaged {
            let path = root()
                .join(id(0).to_string())
                .join("00000000000000000000.txnindex");
            disk.rot(&path, 20, 0xff);
        }
        let (dir, _) = on(&disk, manual());
        let log = dir.log(id(0), "t", small()).unwrap();
        check(&log);
        log.mutate(Mutation::TruncateTo(2)).unwrap();
        let files = disk.list(&root().join(id(0).to_string())).unwrap();
        let snapshots = Vec::from_iter(files.iter().filter(|file| file.name.ends_with(".snapshot")));
        assert!(
            snapshots.is_empty(),
            "these describe truncated records: {snapshots:?}"
        );
    }
}

#[test]
fn a_restarted_log_is_not_checked_against_its_old_checkpoint() {
    for delete in [false, true] {
        let disk = FaultStorage::default();
        let (dir, _) = on(&disk, manual());
        let old = dir.log(id(1), "t", LogConfig::default()).unwrap();
        for _ in 0..10 {
            append(&old, 1, 100).unwrap();
        }
        write_and_flush(&dir);
        dir.housekeep().unwrap();
        if delete {
            dir.delete_logs(&[id(1)]).unwrap();
        } else {
            dir.set_aside(&[id(1)], Duration::from_secs(60)).unwrap();
        }
        let new = dir.log(id(1), "t", LogConfig::default()).unwrap();
        append(&new, 1, 100).unwrap();
        write_and_flush(&dir);
        assert_eq!(new.durable_offset(), 1);
        for seed in 0..50 {
            let (dir, _) = on(&disk.after_power_loss(seed), manual());
            let log = dir.log(id(1), "t", LogConfig::default()).unwrap();
            assert!(log.quarantined().is_none(), "{:?}", log.quarantined());
            assert_eq!(log.log_end_offset(), 1, "deleted: {delete}");
        }
    }
}

#[test]
fn leaders_and_followers_expire_idle_producers() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    let config = LogConfig {
        producer_id_expiration_ms: 1_000,
        ..small()
    };
    let (leader, follower) = (
        dir.log(id(0), "t", config).unwrap(),
        dir.log(id(1), "t", config).unwrap(),
    );
    for n in 0..50 {
        let now = WallMs(n * 100);
        let append = producer_batch(n, 0, 0, 1);
        leader
            .append_as_leader(append, LeaderAppend { now, ..lead(0) })
            .unwrap();
        let records = leader.read(n, 1, n + 1, true).unwrap().records;
        follower
            .append_as_follower(&records, FollowerAppend { now, ..follow(0) })
            .unwrap();
    }
    let year_ahead = WallMs(365 * 24 * 3_600_000);
    let retry = LeaderAppend {
        now: year_ahead,
        ..lead(0)
    };
    let retried = leader.append_as_leader(producer_batch(0, 0, 0, 1), retry);
    assert!(retried.unwrap().duplicate, "an append expires no producer");
    for log in [&leader, &follower] {
        log.expire_producers(WallMs(4_900));
        assert_eq!(log.producer_states().unwrap().len(), 10);
    }
}

#[test]
fn first_use_and_truncation_read_little_of_a_long_segment() {
    let disk = FaultStorage::default();
    let open = || {
        let (dir, _) = on(&disk, manual());
        let log = dir.log(id(0), "t", LogConfig::default()).unwrap();
        (dir, log)
    };
    for _ in 0..4 {
        let (dir, log) = open();
        for _ in 0..64 {
            append(&log, 1, 64 << 10).unwrap();
        }
        write_and_flush(&dir);
        dir.close(BrokerEpoch(1)).unwrap();
    }
    let (_dir, log) = open();
    let read_by = |act: &dyn Fn() -> i64| {
        let before = disk.bytes_read();
        (act(), disk.bytes_read() - before)
    };
    let (end, bytes) = read_by(&|| log.log_end_offset() + log.epoch_entries().unwrap()[0].1);
    assert!(end == 256 && bytes < 1 << 20, "opening {end} read {bytes}");
    let (end, bytes) = read_by(&|| log.truncate_to(256).unwrap());
    assert!(end == 256 && bytes == 0, "truncating nothing read {bytes}");
    // The producer state comes from the last snapshot, a quarter of the log earlier, and from the batches after it.
    let (end, bytes) = read_by(&|| log.truncate_to(255).unwrap());
    assert!(end == 255 && bytes < 6 << 20, "truncating to {end} read {bytes}");
}
