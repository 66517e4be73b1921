//! Skipping a damaged batch loses no other batch, and changes the outcome of no transaction.

use bytes::Bytes;
use strom_log::*;
use strom_records::{BatchBuilder, ControlMarker, MarkerKind};
use strom_types::{Offset, ProducerEpoch, ProducerId};

use crate::support::*;

const END: Offset = 6;

/// Three transactions with one record each. The second is aborted.
fn transactions() -> Vec<Bytes> {
    let (producer, epoch) = (ProducerId(7), ProducerEpoch(0));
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

#[test]
fn a_follower_copies_past_any_skipped_batch_and_finds_the_same_transactions() {
    let (folder, mut position) = (root().join(id(0).to_string()), 0);
    for (lost, damaged) in (0..END).zip(transactions()) {
        let disk = FaultStorage::default();
        let (dir, _) = on(&disk, manual());
        let log = dir.log(id(0), "t", small()).unwrap();
        for batch in transactions() {
            log.append_as_leader(batch, lead(0)).unwrap();
        }
        write_and_flush(&dir);
        position += damaged.len();
        disk.rot(&folder.join(format!("{:020}.log", 0)), position - 2, 1);
        assert!(!log.repair().lacks(&(0..END)).unwrap());
        let ranges = log.repair().find_exact_damage(0).unwrap();
        assert_eq!(Vec::from_iter(ranges[0].offsets.clone()), [lost]);
        assert!(log.repair().lacks(&ranges[0].offsets).unwrap());
        assert!(matches!(
            skip_damage(&log, &ranges, END - 1),
            Err(SkipError::Busy)
        ));
        write_and_flush(&dir);
        skip_damage(&log, &ranges, END).unwrap();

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
