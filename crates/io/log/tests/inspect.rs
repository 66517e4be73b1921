//! Inspects files without a broker: undamaged files pass, and damage is reported at its position.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use strom_log::LogDir;
use strom_log::inspect::{Contents, VerifyReport, entries, open, partitions, topic_of, verify};
use strom_types::BrokerEpoch;
use tempfile::TempDir;

use crate::support::*;

/// A log of several segments and one producer, after a clean stop.
fn stored() -> (TempDir, PathBuf) {
    let tmp = tempfile::tempdir().unwrap();
    let dir = LogDir::open(tmp.path(), manual(), Arc::new(TestListener::default())).unwrap();
    let log = dir.log(id(0), "orders", small()).unwrap();
    for n in 0..30 {
        // Each batch is newer than the one before it, so that the time index has several entries.
        let batch = fill_batch(producer(n), 2, 50, 1_000 * i64::from(n + 1), 3);
        log.append_as_leader(batch, lead(0)).unwrap();
        write_and_flush(&dir);
    }
    dir.close(BrokerEpoch(1)).unwrap();
    let found = partitions(tmp.path()).unwrap();
    assert_eq!(found, [tmp.path().join(id(0).to_string())]);
    (tmp, found.into_iter().next().unwrap())
}

fn producer(n: i32) -> strom_records::BatchBuilder {
    strom_records::BatchBuilder::new().producer(
        strom_types::ProducerId(7),
        strom_types::ProducerEpoch(0),
        n * 2,
    )
}

fn files(partition: &Path, suffix: &str) -> Vec<PathBuf> {
    let all = entries(partition).unwrap().into_iter();
    all.filter(|path| path.extension().is_some_and(|found| found == suffix))
        .collect()
}

#[test]
fn undamaged_files_are_read_and_consistent() {
    let (_tmp, partition) = stored();
    assert_eq!(topic_of(&partition).as_deref(), Some("orders"));
    let verified = verify(&partition).unwrap();
    let logs = files(&partition, "log");
    assert!(logs.len() > 2, "{logs:?}");
    let bytes = logs.iter().map(|log| fs::metadata(log).unwrap().len()).sum();
    let expected = VerifyReport {
        segments: logs.len() as u64,
        batches: 30,
        records: 60,
        bytes,
        ..VerifyReport::default()
    };
    assert_eq!(verified, expected);
    let Some(Contents::Offsets(offsets)) = open(&files(&partition, "index")[0]).unwrap() else {
        panic!("no offset index");
    };
    assert!(
        offsets
            .iter()
            .all(|(offset, position)| offset % 2 == 1 && *position > 0)
    );
    let snapshot = files(&partition, "snapshot").pop().unwrap();
    let Some(Contents::Producers(producers)) = open(&snapshot).unwrap() else {
        panic!("no producers");
    };
    // There is one record for each offset before the snapshot, whose name is the next offset.
    let next: i32 = snapshot.file_stem().unwrap().to_str().unwrap().parse().unwrap();
    assert_eq!(producers[0].last_sequence, next - 1);
    let Some(Contents::Epochs(epochs)) = open(&partition.join("leader-epoch-checkpoint")).unwrap() else {
        panic!("no epochs");
    };
    assert_eq!(epochs, [(strom_types::LeaderEpoch(0), 0)]);
    assert!(open(&partition.join("partition.metadata")).unwrap().is_none());
}

#[test]
fn damage_is_reported_at_its_position() {
    for suffix in ["log", "index", "timeindex", "seal", "snapshot"] {
        let (_tmp, partition) = stored();
        let path = files(&partition, suffix).swap_remove(0);
        let mut bytes = fs::read(&path).unwrap();
        let last = bytes.len() - 1;
        bytes[last] ^= 1;
        fs::write(&path, &bytes).unwrap();
        let faults = verify(&partition).unwrap().faults;
        assert!(
            faults.iter().any(|fault| fault.path == path),
            "{suffix}: {faults:?}"
        );
        let message = faults[0].to_string();
        assert!(
            message.starts_with(&format!("{}: byte ", path.display())),
            "{message}"
        );
    }
}

#[test]
fn a_missing_segment_is_damage() {
    let count = files(&stored().1, "log").len();
    for at in 1..count {
        let (_tmp, partition) = stored();
        let logs = files(&partition, "log");
        fs::remove_file(&logs[at]).unwrap();
        let faults = verify(&partition).unwrap().faults;
        let next = logs.get(at + 1).unwrap_or(&logs[at - 1]);
        assert!(faults.iter().any(|fault| fault.path == *next), "{at}: {faults:?}");
    }
}

#[test]
fn a_torn_tail_above_the_synced_offset_is_not_damage() {
    let (tmp, partition) = stored();
    let cut = |path: &Path| {
        let bytes = fs::read(path).unwrap();
        fs::write(path, &bytes[..bytes.len() - 1]).unwrap();
        let verified = verify(&partition).unwrap();
        assert_eq!(verified.batches, 29);
        verified
    };
    let last = files(&partition, "log").pop().unwrap();
    let found = cut(&last);
    assert_eq!(
        (found.faults[0].path.as_path(), found.torn_tail),
        (last.as_path(), None)
    );
    fs::remove_file(tmp.path().join("flushed-ends")).unwrap();
    let found = verify(&partition).unwrap();
    assert_eq!(found.faults, []);
    assert_eq!(found.torn_tail.unwrap().path, last);
}
