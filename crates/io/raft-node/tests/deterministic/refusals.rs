//! A state machine that rejects a committed entry. The node stops at this entry at each start.

use std::time::Duration;

use bytes::Bytes;
use raft::Storage;
use raft::eraftpb::MessageType;
use strom_raft_node::store::{MemoryDisk, MemoryStore, Store};
use strom_raft_node::{
    ApplyError, Driver, DriverConfig, DriverError, RestoreError, StateMachine, StorageId, Tuning,
};
use strom_types::NodeId;

use crate::deterministic::hostile::{follower, incoming, message};
use crate::deterministic::null_outbox::NullOutbox;

/// Keeps all data. The old version rejects the record type "new" and panics on "odd".
struct VersionedMachine {
    old: bool,
    applied: Vec<Bytes>,
}

impl VersionedMachine {
    fn new(old: bool) -> Self {
        VersionedMachine {
            old,
            applied: Vec::new(),
        }
    }
}

impl StateMachine for VersionedMachine {
    fn apply(&mut self, _index: u64, data: &[u8]) -> Result<(), ApplyError> {
        if self.old && data == b"new" {
            return Err(ApplyError("unknown record type".into()));
        }
        assert!(!self.old || data != b"odd", "an odd record");
        self.applied.push(Bytes::copy_from_slice(data));
        Ok(())
    }

    fn snapshot(&self) -> Vec<Bytes> {
        self.applied.clone()
    }

    fn restore(&mut self, _index: u64, chunks: Vec<Bytes>) -> Result<(), RestoreError> {
        if self.old && chunks.iter().any(|chunk| chunk == "new") {
            return Err(RestoreError("unknown record type".into()));
        }
        self.applied = chunks;
        Ok(())
    }
}

fn open(disk: &MemoryDisk, old: bool) -> Driver<VersionedMachine, MemoryStore> {
    let config = DriverConfig {
        node_id: NodeId(0),
        cluster_id: "refusals".into(),
        voters: vec![NodeId(0)],
        new_storage: StorageId::from_u128(1),
        seed: 1,
        incarnation: 1,
        tick: Duration::from_millis(50),
        tuning: Tuning {
            snapshot_every_entries: 2,
            keep_entries: 1,
            ..Tuning::default()
        },
        features: Default::default(),
    };
    Driver::open(config, disk.open(), VersionedMachine::new(old)).unwrap()
}

fn run_until_idle(driver: &mut Driver<VersionedMachine, MemoryStore>) -> Result<(), DriverError> {
    while driver.has_ready() {
        driver.on_ready(&mut NullOutbox)?;
    }
    Ok(())
}

#[test]
fn a_rejected_entry_stops_every_start_until_a_version_accepts_it() {
    for (refused, reason) in [("new", "unknown record type"), ("odd", "panicked: an odd record")] {
        let disk = MemoryDisk::new();
        let mut driver = open(&disk, true);
        run_until_idle(&mut driver).unwrap();
        let before = driver.status().applied;
        let all = ["a", "b", "c", refused, "d", "e", "f"];
        for data in all {
            let term = driver.status().term;
            driver.propose(term, Bytes::from(data)).unwrap();
        }
        for start in 0..4 {
            let stopped = run_until_idle(&mut driver).unwrap_err();
            let DriverError::Apply { index, .. } = &stopped else {
                panic!("start {start}: {stopped}");
            };
            assert_eq!(*index, before + 4);
            assert!(stopped.to_string().contains(reason), "{stopped}");
            assert_eq!(driver.status().applied, before + 3);
            assert!(disk.open().header().snapshot.unwrap().index < before + 4);
            driver = open(&disk, true);
        }
        let mut driver = open(&disk, false);
        run_until_idle(&mut driver).unwrap();
        assert_eq!(driver.machine().applied, all);
    }
}

#[test]
fn a_rejected_snapshot_does_not_replace_the_stored_one() {
    let disk = MemoryDisk::new();
    let mut driver = follower(VersionedMachine::new(true), &disk);
    let last = disk.open().last_index().unwrap();
    let mut snapshot = message(MessageType::MsgSnapshot, 2, 2);
    let metadata = snapshot.mut_snapshot().mut_metadata();
    metadata.index = 9;
    metadata.term = 2;
    metadata.mut_conf_state().set_voters(vec![1, 2, 3]);
    driver
        .install_snapshot(incoming(&snapshot, vec![Bytes::from("new")]))
        .unwrap();
    let stopped = driver.on_ready(&mut NullOutbox).unwrap_err();
    assert!(
        stopped.to_string().contains("snapshot at 9 cannot be restored"),
        "{stopped}"
    );
    let store = disk.open();
    assert_eq!(store.header().snapshot.unwrap().index, 1);
    assert_eq!(store.last_index().unwrap(), last);
}
