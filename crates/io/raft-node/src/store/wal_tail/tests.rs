use bytes::Bytes;
use protobuf::Message;
use raft::Storage;
use raft::eraftpb::{ConfState, Entry, HardState};
use rocksdb::WriteBatch;

use super::*;
use crate::store::snapshot::SnapshotMeta;
use crate::store::wal_records::{BLOCK, encode};
use crate::store::{RocksStore, Store, Transaction};

fn after_cut(data: &[u8]) -> Result<Vec<u8>, StoreError> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("000012.log");
    fs::write(&path, data).unwrap();
    repair(dir.path()).map(|()| fs::read(path).unwrap())
}

#[test]
fn trailing_zeros_are_removed_and_complete_records_are_kept() {
    let records = [encode(1, b"one"), encode(1, b"")].concat();
    let zeros = [records.clone(), vec![0; 100]].concat();
    assert_eq!(after_cut(&zeros).unwrap(), records);
    // The first part leaves so little space in its block that no header fits.
    let first = encode(2, &vec![7; BLOCK - 2 * HEADER - 3 - 3]);
    let parts = [encode(1, b"one"), first, vec![0; 3], encode(4, b"last")].concat();
    assert_eq!(parts.len(), BLOCK + HEADER + 4);
    for data in [Vec::new(), records, parts] {
        assert_eq!(after_cut(&data).unwrap(), data);
    }
}

#[test]
fn trailing_garbage_is_removed_whatever_its_record_type() {
    let records = encode(1, b"kept");
    for kind in 0..=u8::MAX {
        let garbage = [0x5e, 0x21, 0xac, 0x7f, 9, 0, kind, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10];
        assert_eq!(
            after_cut(&[&records[..], &garbage].concat()).unwrap(),
            records,
            "{kind}"
        );
    }
}

#[test]
fn an_incomplete_batch_is_removed_completely() {
    let kept = encode(1, b"kept");
    let torn = encode(1, b"a record of which the end is missing");
    for length in 1..torn.len() {
        let data = [&kept[..], &torn[..length]].concat();
        assert_eq!(after_cut(&data).unwrap(), kept, "{length}");
    }
    let first = [kept.clone(), encode(2, b"first"), encode(3, b"middle")].concat();
    assert_eq!(after_cut(&first).unwrap(), kept);
}

#[test]
fn a_broken_record_before_complete_ones_is_an_error() {
    let mut data = [encode(1, b"kept"), encode(1, b"damaged"), encode(1, b"sound")].concat();
    data[14] ^= 1;
    assert!(matches!(after_cut(&data), Err(StoreError::Corrupt(_))));
}

/// Older versions wrote chunks without a sync after a synced write.
#[test]
fn lost_pages_of_unsynced_snapshot_chunks_are_repaired() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    let db = crate::store::options::open(&path).unwrap();
    let mut synced = rocksdb::WriteOptions::default();
    synced.set_sync(true);
    db.put_opt("hard_state", "a vote", &synced).unwrap();
    let wal = wal_files(&path).unwrap().pop().unwrap();
    let durable = fs::read(&wal).unwrap().len();
    for number in 0..6 {
        db.put(keys::chunk(9, number), vec![0xa5; 5000]).unwrap();
    }
    drop(db);
    let whole = fs::read(&wal).unwrap();
    let pages = whole.len().div_ceil(PAGE);
    for lost in 1..1u32 << pages {
        let mut data = whole.clone();
        for page in (0..pages).filter(|page| lost >> page & 1 == 1) {
            let (from, to) = ((page * PAGE).max(durable), whole.len().min((page + 1) * PAGE));
            data[from..to].fill(0);
        }
        let left = after_cut(&data).unwrap();
        assert!(left.len() >= durable && whole.starts_with(&left), "{lost:b}");
    }
    fs::write(
        &wal,
        [&whole[..durable], &vec![0; PAGE], &whole[durable + PAGE..]].concat(),
    )
    .unwrap();
    let db = crate::store::options::open(&path).unwrap();
    assert_eq!(db.get("hard_state").unwrap().unwrap(), b"a vote");
}

#[test]
fn a_database_opens_whatever_bytes_follow_the_last_record() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    for kind in [1, 5, 6, 7, 8, 11, 131, 200] {
        let db = crate::store::options::open(&path).unwrap();
        let mut synced = rocksdb::WriteOptions::default();
        synced.set_sync(true);
        db.put_opt([kind], b"value", &synced).unwrap();
        drop(db);
        let wal = wal_files(&path).unwrap().pop().unwrap();
        let mut data = fs::read(&wal).unwrap();
        data.extend([
            0x5e, 0x21, 0xac, 0x7f, 9, 0, kind, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12,
        ]);
        fs::write(&wal, data).unwrap();
    }
    let db = crate::store::options::open(&path).unwrap();
    assert_eq!(db.get([131]).unwrap().unwrap(), b"value");
    assert_eq!(db.get([1]).unwrap().unwrap(), b"value");
}

const SNAPSHOT: SnapshotMeta = SnapshotMeta {
    index: 3,
    term: 2,
    chunks: 5,
    bytes: 25_000,
};

fn hard_state(commit: u64) -> HardState {
    HardState {
        term: 2,
        vote: 7,
        commit,
        ..HardState::default()
    }
}

fn entry(index: u64) -> Entry {
    Entry {
        index,
        term: 2,
        data: vec![0xa5; 100].into(),
        ..Entry::default()
    }
}

/// Fills a store with a vote, entries up to 3, and `more`, all synced. Returns its only WAL file.
fn synced(path: &Path, more: Transaction) -> PathBuf {
    let mut store = RocksStore::open(path).unwrap();
    let meta = store
        .stage_snapshot(1, 1, &[Bytes::from_static(b"start")])
        .unwrap();
    let bootstrap = Transaction::new().bootstrap(meta, ConfState::default());
    let entries = Transaction::new()
        .append(vec![entry(2), entry(3)])
        .hard_state(Some(hard_state(1)));
    for transaction in [bootstrap, entries, more] {
        if !transaction.is_empty() {
            store.commit(transaction).unwrap();
        }
    }
    wal_files(path).unwrap().pop().unwrap()
}

/// Returns the batch that the store writes for `transaction`.
fn written(transaction: Transaction) -> Vec<u8> {
    let dir = tempfile::tempdir().unwrap();
    let wal = fs::read(synced(dir.path(), transaction)).unwrap();
    batches(&wal, 0).pop().unwrap().data
}

fn batch(fill: impl FnOnce(&mut WriteBatch)) -> Vec<u8> {
    let mut batch = WriteBatch::default();
    fill(&mut batch);
    batch.data().to_vec()
}

fn lone_commit(commit: u64) -> Vec<u8> {
    let value = keys::seal(&hard_state(commit).write_to_bytes().unwrap());
    batch(|batch| batch.put(keys::HARD_STATE, value))
}

fn chunk(number: u32) -> Vec<u8> {
    batch(|batch| batch.put(keys::chunk(SNAPSHOT.index, number), keys::seal(&[0xa5; 5000])))
}

fn extend(wal: &mut Vec<u8>, sequence: &mut u64, batches: Vec<Vec<u8>>) {
    for mut batch in batches {
        batch[..8].copy_from_slice(&sequence.to_le_bytes());
        *sequence += 10;
        append(wal, &batch);
    }
}

/// Two consecutive WAL files of an older version. Only the first `durable` bytes are synced.
struct UnsyncedWal {
    wal_files: [Vec<u8>; 2],
    durable: usize,
}

impl UnsyncedWal {
    fn new(synced: Vec<u8>, last: Option<Vec<u8>>) -> Self {
        let (durable, mut sequence) = (synced.len(), 1000);
        let mut wal_files = [synced, Vec::new()];
        let clear = batch(|batch| batch.delete_range(keys::chunk(3, 0), keys::chunk(4, 0)));
        let mut older = vec![lone_commit(2); 80];
        older.extend([clear, chunk(0), chunk(1)]);
        let mut newer = vec![chunk(2), chunk(3), chunk(4)];
        newer.extend(last);
        extend(&mut wal_files[0], &mut sequence, older);
        extend(&mut wal_files[1], &mut sequence, newer);
        UnsyncedWal { wal_files, durable }
    }

    /// Returns the files without the pages whose bits are set in `lost`.
    fn after_power_cut(&self, mut lost: u32) -> [Vec<u8>; 2] {
        let mut left = self.wal_files.clone();
        for (wal, durable) in left.iter_mut().zip([self.durable, 0]) {
            for page in durable / PAGE..wal.len().div_ceil(PAGE) {
                let (from, to) = ((page * PAGE).max(durable), wal.len().min((page + 1) * PAGE));
                if lost & 1 == 1 {
                    wal[from..to].fill(0);
                }
                lost >>= 1;
            }
        }
        left
    }
}

fn reopened(base: &Path, wal: &Path, left: &[Vec<u8>; 2]) -> Result<RocksStore, StoreError> {
    let copy = tempfile::tempdir().unwrap();
    for file in fs::read_dir(base).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), copy.path().join(file.file_name())).unwrap();
    }
    fs::write(copy.path().join(wal.file_name().unwrap()), &left[0]).unwrap();
    fs::write(copy.path().join("000900.log"), &left[1]).unwrap();
    RocksStore::open(copy.path())
}

#[test]
fn writes_that_older_versions_did_not_sync_may_be_missing_from_any_wal_file() {
    let dir = tempfile::tempdir().unwrap();
    let wal = synced(dir.path(), Transaction::new());
    let before = fs::read(&wal).unwrap();
    let append = Transaction::new()
        .append(vec![entry(4)])
        .hard_state(Some(hard_state(3)));
    let switch = Transaction::new()
        .own_snapshot(SNAPSHOT, Default::default(), (2, 2))
        .hard_state(Some(hard_state(3)));
    let lasts = [
        None,
        Some(lone_commit(3)),
        Some(written(append)),
        Some(written(switch)),
    ];
    for (number, last) in lasts.into_iter().enumerate() {
        let unsynced = UnsyncedWal::new(before.clone(), last);
        let pages: usize = unsynced
            .wal_files
            .iter()
            .map(|wal| wal.len().div_ceil(PAGE))
            .sum();
        let every = (0..pages).map(|page| 1 << page);
        for lost in every.chain((0..1 << pages).step_by(409)) {
            let store = reopened(dir.path(), &wal, &unsynced.after_power_cut(lost))
                .unwrap_or_else(|error| panic!("{number}, {lost:b}: {error}"));
            let known = &store.header().hard_state;
            assert_eq!((known.term, known.vote), (2, 7), "{number}, {lost:b}");
            assert!(store.last_index().unwrap() >= 3, "{number}, {lost:b}");
            let snapshot = store.snapshot_source().unwrap();
            for chunk in 0..snapshot.meta().chunks {
                assert!(snapshot.chunk(chunk).unwrap().is_some(), "{number}, {lost:b}");
            }
        }
    }
}

#[test]
fn broken_synced_batches_in_an_earlier_wal_file_are_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let wal = synced(dir.path(), Transaction::new());
    let before = fs::read(&wal).unwrap();
    let entries = batches(&before, 0).pop().unwrap();
    let unsynced = UnsyncedWal::new(before, None);
    // The first file has a flipped bit in an entry. The other has a complete vote and complete entries behind lost
    // pages, which only synced batches follow.
    let [mut flipped, newer] = unsynced.wal_files.clone();
    flipped[entries.begin + 60] ^= 1;
    let mut followed = unsynced.after_power_cut(2);
    extend(
        &mut followed[1],
        &mut 5000,
        vec![entries.data.clone(), entries.data],
    );
    for left in [[flipped.clone(), newer], [flipped, Vec::new()], followed] {
        assert!(matches!(
            reopened(dir.path(), &wal, &left),
            Err(StoreError::Corrupt(_))
        ));
    }
}
