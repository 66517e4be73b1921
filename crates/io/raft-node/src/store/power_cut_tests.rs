//! Power cuts under a running node: any subset of the pages that were not synced reaches the disk.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use strom_datadriven::Random;
use strom_proto::v1::RaftEnvelope;
use strom_types::NodeId;

use super::fault_storage::{InterceptedStore, WriteInterceptor};
use super::{RocksStore, Store, StoreError, wal_records};
use crate::{
    ApplyError, Driver, DriverConfig, Outbox, OutgoingSnapshot, PeerUnreachable, ProposalId, ProposeError,
    RaftId, ReadError, ReadId, RestoreError, StateMachine, StorageId, Tuning,
};

const PAGE: usize = 4096;
const CUTS_PER_WRITE: u64 = 3;

/// Keeps the numbers that it has applied. Each one is a snapshot chunk of several pages.
#[derive(Default)]
struct Numbers(Vec<u64>);

impl StateMachine for Numbers {
    fn apply(&mut self, _index: u64, data: &[u8]) -> Result<(), ApplyError> {
        let number = data.first_chunk().ok_or_else(|| ApplyError("short".into()))?;
        self.0.push(u64::from_be_bytes(*number));
        Ok(())
    }

    fn snapshot(&self) -> Vec<Bytes> {
        self.0.iter().map(|number| padded(*number, 3 * PAGE)).collect()
    }

    fn restore(&mut self, _index: u64, chunks: Vec<Bytes>) -> Result<(), RestoreError> {
        self.0 = chunks
            .iter()
            .filter_map(|chunk| chunk.first_chunk().copied())
            .map(u64::from_be_bytes)
            .collect();
        Ok(())
    }
}

/// Contains no zero byte, so that a missing page is noticed.
fn padded(number: u64, length: usize) -> Bytes {
    let mut bytes = number.to_be_bytes().to_vec();
    bytes.resize(length, 0xa5);
    bytes.into()
}

/// Simulates power cuts: after each write of a store, damages copies of its directory and starts a node on each of
/// them.
struct PowerCuts {
    path: PathBuf,
    /// How much of each WAL file is synced.
    synced: BTreeMap<PathBuf, usize>,
    acknowledged: Arc<AtomicU64>,
    random: Random,
}

impl PowerCuts {
    fn open(path: &Path, acknowledged: &Arc<AtomicU64>, seed: u64) -> InterceptedStore<RocksStore, Self> {
        let store = RocksStore::open(path).unwrap();
        let cuts = PowerCuts {
            path: path.to_owned(),
            synced: lengths(&wal_files(path)),
            acknowledged: acknowledged.clone(),
            random: Random(seed),
        };
        InterceptedStore::with_interceptor(store, cuts)
    }

    /// Simulates a power cut during the write. If each of its records was synced, only the last one may be missing.
    fn cut(&mut self, wal_files: &BTreeMap<PathBuf, Vec<u8>>, each_synced: bool) {
        let copy = tempfile::tempdir().unwrap();
        for file in fs::read_dir(&self.path).unwrap() {
            let file = file.unwrap();
            fs::copy(file.path(), copy.path().join(file.file_name())).unwrap();
        }
        for (name, data) in wal_files {
            let mut durable = self.synced.get(name).copied().unwrap_or(0);
            if each_synced {
                durable = durable.max(wal_records::last_whole(data).0);
            }
            let left = self.some_pages(data, durable);
            fs::write(copy.path().join(name), left).unwrap();
        }
        let acknowledged = self.acknowledged.load(Ordering::Relaxed);
        let store =
            RocksStore::open(copy.path()).unwrap_or_else(|error| panic!("after a power cut: {error}"));
        let mut driver = Driver::open(config(), store, Numbers::default()).unwrap();
        run_until_idle(&mut driver);
        let there = &driver.machine().0;
        let expected: Vec<u64> = (0..u64::try_from(there.len()).unwrap()).collect();
        assert_eq!(there, &expected);
        assert!(
            expected.len() as u64 >= acknowledged,
            "{acknowledged} were acknowledged"
        );
    }

    /// Returns `data` without some of the pages behind `durable`. The file may have kept its old length.
    fn some_pages(&mut self, data: &[u8], durable: usize) -> Vec<u8> {
        let mut left = data.to_vec();
        for page in durable / PAGE..data.len().div_ceil(PAGE) {
            let (from, to) = ((page * PAGE).max(durable), data.len().min((page + 1) * PAGE));
            if self.random.below(2) == 0 {
                left[from..to].fill(0);
            }
        }
        if self.random.below(3) == 0 {
            let lost = self.random.below((data.len() - durable) as u64 + 1);
            left.truncate(data.len() - usize::try_from(lost).unwrap());
        }
        left
    }
}

impl WriteInterceptor<RocksStore> for PowerCuts {
    fn intercept<T>(
        &mut self,
        store: &mut RocksStore,
        write: impl FnOnce(&mut RocksStore) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let before = store.wal_writes_and_syncs();
        let result = write(store);
        let after = store.wal_writes_and_syncs();
        let (writes, syncs) = (after.0 - before.0, after.1 - before.1);
        let wal_files = wal_files(&self.path);
        for _ in 0..CUTS_PER_WRITE * writes.min(1) {
            self.cut(&wal_files, syncs == writes);
        }
        if syncs > 0 {
            self.synced = lengths(&wal_files);
        }
        result
    }
}

fn lengths(wal_files: &BTreeMap<PathBuf, Vec<u8>>) -> BTreeMap<PathBuf, usize> {
    let lengths = wal_files.iter().map(|(name, data)| (name.clone(), data.len()));
    lengths.collect()
}

fn wal_files(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    fs::read_dir(path)
        .unwrap()
        .map(|file| file.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
        .map(|path| (path.file_name().unwrap().into(), fs::read(&path).unwrap()))
        .collect()
}

struct NullOutbox;

impl Outbox for NullOutbox {
    fn send(&mut self, _to: RaftId, _envelope: RaftEnvelope) -> Result<(), PeerUnreachable> {
        Err(PeerUnreachable)
    }
    fn send_snapshot(&mut self, _snapshot: OutgoingSnapshot) {}
    fn proposed(&mut self, _id: ProposalId, outcome: Result<u64, ProposeError>) {
        outcome.unwrap();
    }
    fn read_ready(&mut self, _id: ReadId, _outcome: Result<u64, ReadError>) {}
}

fn config() -> DriverConfig {
    DriverConfig {
        node_id: NodeId(0),
        cluster_id: "power".into(),
        voters: vec![NodeId(0)],
        new_storage: StorageId::from_u128(1),
        seed: 1,
        incarnation: 1,
        tick: Duration::from_millis(50),
        tuning: Tuning {
            snapshot_every_entries: 6,
            keep_entries: 2,
            ..Tuning::default()
        },
        features: Default::default(),
    }
}

fn run_until_idle<St: Store>(driver: &mut Driver<Numbers, St>) {
    while driver.has_ready() {
        driver.on_ready(&mut NullOutbox).unwrap();
    }
}

#[test]
fn a_node_keeps_every_acknowledged_entry_whatever_pages_a_power_cut_loses() {
    let dir = tempfile::tempdir().unwrap();
    let acknowledged = Arc::new(AtomicU64::new(0));
    for start in 0..2 {
        let store = PowerCuts::open(dir.path(), &acknowledged, start);
        let mut driver = Driver::open(config(), store, Numbers::default()).unwrap();
        run_until_idle(&mut driver);
        for number in start * 10..(start + 1) * 10 {
            let length = 8 + usize::try_from(number * 1111).unwrap();
            let term = driver.status().term;
            driver.propose(term, padded(number, length)).unwrap();
            run_until_idle(&mut driver);
            acknowledged.store(number + 1, Ordering::Relaxed);
        }
    }
}
