//! Tests of the RocksDB store: it behaves like the memory store, also after reopening, and detects damage and other
//! processes.

#![allow(clippy::field_reassign_with_default, reason = "raft's messages are generated")]

use std::ffi::OsStr;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use bytes::Bytes;
use raft::eraftpb::{ConfState, Entry, HardState};
use raft::{GetEntriesContext, Storage};
use strom_datadriven::Random;
use strom_raft_node::store::{MemoryDisk, RocksStore, Store, StoreError, Transaction};
use strom_raft_node::{StorageId, StorageIdentity};
use strom_types::NodeId;

fn entry(index: u64, term: u64) -> Entry {
    let mut entry = Entry::default();
    entry.index = index;
    entry.term = term;
    entry.data = format!("entry {index} of {term}").into();
    entry
}

fn hard_state(term: u64, commit: u64) -> HardState {
    let mut state = HardState::default();
    state.term = term;
    state.commit = commit;
    state
}

fn bootstrap<St: Store>(store: &mut St) {
    let identity = StorageIdentity {
        node_id: NodeId(1),
        cluster_id: "c".into(),
        storage: StorageId::from_u128(9),
    };
    store.commit(Transaction::new().identity(identity)).unwrap();
    let meta = store
        .stage_snapshot(1, 1, &[Bytes::from_static(b"start")])
        .unwrap();
    let mut conf = ConfState::default();
    conf.set_voters(vec![1, 2, 3]);
    store.commit(Transaction::new().bootstrap(meta, conf)).unwrap();
}

fn all<St: Store>(store: &St, max: Option<u64>) -> Vec<Entry> {
    let (first, last) = (store.first_index().unwrap(), store.last_index().unwrap());
    store
        .entries(first, last + 1, max, GetEntriesContext::empty(false))
        .unwrap()
}

fn assert_same<A: Store, B: Store>(a: &A, b: &B) {
    assert_eq!(a.first_index().unwrap(), b.first_index().unwrap());
    assert_eq!(a.last_index().unwrap(), b.last_index().unwrap());
    assert_eq!(
        a.initial_state().unwrap().hard_state,
        b.initial_state().unwrap().hard_state
    );
    assert_eq!(a.header().snapshot, b.header().snapshot);
    assert_eq!(a.header().conf_state, b.header().conf_state);
    assert_eq!(a.header().identity, b.header().identity);
    for index in a.first_index().unwrap() - 1..=a.last_index().unwrap() {
        assert_eq!(a.term(index).unwrap(), b.term(index).unwrap());
    }
    assert_eq!(all(a, None), all(b, None));
    assert_eq!(all(a, Some(100)), all(b, Some(100)));
    let chunk = |source: &dyn strom_raft_node::SnapshotSource| source.chunk(0).unwrap();
    let (a, b) = (a.snapshot_source().unwrap(), b.snapshot_source().unwrap());
    assert_eq!(chunk(a.as_ref()), chunk(b.as_ref()));
}

/// One random step: an append that may overwrite entries, a compaction, or a snapshot from the leader.
fn random_step(random: &mut Random, term: &mut u64, a: &mut RocksStore, b: &mut impl Store) {
    let (first, last) = (b.first_index().unwrap(), b.last_index().unwrap());
    match random.below(10) {
        0 if last > first => {
            let index = first + random.below(last - first);
            let at = b.term(index).unwrap();
            let cut = first - 1 + random.below(index + 2 - first);
            let cut = (cut, b.term(cut).unwrap());
            let chunk = [Bytes::from(format!("own {index}"))];
            let (on_a, on_b) = (
                a.stage_snapshot(index, at, &chunk).unwrap(),
                b.stage_snapshot(index, at, &chunk).unwrap(),
            );
            let mut conf = b.header().conf_state.clone();
            conf.set_learners(vec![index + 100]);
            let own = |meta| Transaction::new().own_snapshot(meta, conf.clone(), cut);
            a.commit(own(on_a)).unwrap();
            b.commit(own(on_b)).unwrap();
        }
        1 => {
            *term += 1;
            let index = last + 1 + random.below(5);
            let chunk = [Bytes::from(format!("installed {index}"))];
            let meta = a.stage_snapshot(index, *term, &chunk).unwrap();
            assert_eq!(meta, b.stage_snapshot(index, *term, &chunk).unwrap());
            let mut conf = ConfState::default();
            conf.set_voters(vec![1, 2, 3]);
            let entries = vec![entry(index + 1, *term)];
            let install = Transaction::new().install_snapshot(meta, conf).append(entries);
            a.commit(install.clone()).unwrap();
            b.commit(install).unwrap();
        }
        _ => {
            *term += random.below(2);
            let floor = b.header().hard_state.commit.max(first - 1) + 1;
            let from = if last >= floor {
                floor + random.below(last + 2 - floor)
            } else {
                last + 1
            };
            *term = (*term).max(b.term(from - 1).unwrap());
            let entries: Vec<Entry> = (0..=random.below(6))
                .map(|offset| entry(from + offset, *term))
                .collect();
            let commit = b.header().hard_state.commit.max(from - 1);
            let append = Transaction::new()
                .append(entries)
                .hard_state(Some(hard_state(*term, commit)));
            a.commit(append.clone()).unwrap();
            b.commit(append).unwrap();
        }
    }
}

#[test]
fn rocksdb_and_memory_store_behave_alike_also_after_reopening() {
    for seed in 1..=6 {
        let dir = tempfile::tempdir().unwrap();
        let mut random = Random(seed * 7919);
        let mut rocks = RocksStore::open(dir.path()).unwrap();
        let mut memory = MemoryDisk::new().open();
        bootstrap(&mut rocks);
        bootstrap(&mut memory);
        let mut term = 1;
        for step in 0..150 {
            random_step(&mut random, &mut term, &mut rocks, &mut memory);
            assert_same(&rocks, &memory);
            if step % 25 == 24 {
                drop(rocks);
                rocks = RocksStore::open(dir.path()).unwrap();
                assert_same(&rocks, &memory);
            }
        }
    }
}

#[test]
fn gaps_and_writes_to_compacted_entries_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = RocksStore::open(dir.path()).unwrap();
    bootstrap(&mut store);
    let append = |entries: Vec<Entry>| Transaction::new().append(entries);
    for bad in [
        vec![entry(3, 1)],
        vec![entry(1, 1)],
        vec![entry(2, 2), entry(4, 2)],
        vec![entry(2, 2), entry(3, 1)],
    ] {
        assert!(matches!(store.commit(append(bad)), Err(StoreError::Hole { .. })));
    }
    store.commit(append(vec![entry(2, 1)])).unwrap();
    assert!(matches!(
        store.term(0),
        Err(raft::Error::Store(raft::StorageError::Compacted))
    ));
    assert!(matches!(
        store.term(3),
        Err(raft::Error::Store(raft::StorageError::Unavailable))
    ));
    assert_eq!(store.term(1).unwrap(), 1);
}

/// Changes the raw database without the store.
fn tamper(path: &Path, change: impl FnOnce(&rocksdb::DB, &rocksdb::ColumnFamily)) {
    let db = rocksdb::DB::open_cf(&rocksdb::Options::default(), path, ["default", "log"]).unwrap();
    change(&db, db.cf_handle("log").unwrap());
}

#[test]
fn opening_detects_damage() {
    type Tamper = fn(&rocksdb::DB, &rocksdb::ColumnFamily);
    let tampers: [(&str, Tamper); 4] = [
        ("a flipped bit", |db, log| {
            let mut value = db.get_cf(log, 4u64.to_be_bytes()).unwrap().unwrap();
            value[30] ^= 1;
            db.put_cf(log, 4u64.to_be_bytes(), value).unwrap();
        }),
        ("a missing entry", |db, log| {
            db.delete_cf(log, 4u64.to_be_bytes()).unwrap();
        }),
        ("a moved entry", |db, log| {
            let value = db.get_cf(log, 5u64.to_be_bytes()).unwrap().unwrap();
            db.put_cf(log, 4u64.to_be_bytes(), value).unwrap();
        }),
        ("a lost tail below the commit index", |db, log| {
            db.delete_cf(log, 6u64.to_be_bytes()).unwrap();
        }),
    ];
    for (what, change) in tampers {
        let dir = tempfile::tempdir().unwrap();
        let mut store = RocksStore::open(dir.path()).unwrap();
        bootstrap(&mut store);
        let entries = (2..=6).map(|index| entry(index, 1)).collect();
        store
            .commit(
                Transaction::new()
                    .append(entries)
                    .hard_state(Some(hard_state(1, 6))),
            )
            .unwrap();
        drop(store);
        assert!(RocksStore::open(dir.path()).is_ok());
        tamper(dir.path(), change);
        assert!(
            matches!(RocksStore::open(dir.path()), Err(StoreError::Corrupt(_))),
            "{what} was not detected"
        );
    }
}

#[test]
fn an_incomplete_last_record_of_the_wal_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = RocksStore::open(dir.path()).unwrap();
    bootstrap(&mut store);
    for index in 2..=5 {
        store
            .commit(Transaction::new().append(vec![entry(index, 1)]))
            .unwrap();
    }
    drop(store);
    let wal = wal(dir.path());
    let length = std::fs::metadata(&wal).unwrap().len();
    std::fs::OpenOptions::new()
        .write(true)
        .open(&wal)
        .unwrap()
        .set_len(length - 3)
        .unwrap();
    let store = RocksStore::open(dir.path()).unwrap();
    assert_eq!(store.last_index().unwrap(), 4);
    assert_eq!(all(&store, None).len(), 3);
}

fn wal(database: &Path) -> PathBuf {
    std::fs::read_dir(database)
        .unwrap()
        .map(|file| file.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
        .max()
        .unwrap()
}

#[test]
fn opening_a_locked_database_leaves_its_wal_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let mut first = RocksStore::open(dir.path()).unwrap();
    bootstrap(&mut first);
    // The first process may be in the middle of writing a record when the second one opens the database.
    let wal = wal(dir.path());
    let mut data = std::fs::read(&wal).unwrap();
    data.extend([7; 5]);
    std::fs::write(&wal, &data).unwrap();
    let refused = RocksStore::open(dir.path()).err().unwrap();
    assert!(matches!(refused, StoreError::Locked { .. }), "{refused}");
    let holder = format!("in use by process {} on ", std::process::id());
    assert!(refused.to_string().contains(&holder), "{refused}");
    assert_eq!(std::fs::read(&wal).unwrap(), data);
}

const HELD_BY_CHILD: &str = "STROM_TEST_HELD_DATABASE";

/// Runs in a process of its own, which ends when its standard input closes.
fn hold_database_as_older_versions_do(path: &OsStr) {
    let _db = rocksdb::DB::open_default(path).unwrap();
    println!("open");
    std::io::stdin().read_to_end(&mut Vec::new()).unwrap();
}

#[test]
fn a_running_process_of_an_older_version_is_detected() {
    // The child process runs this test, too.
    if let Some(path) = std::env::var_os(HELD_BY_CHILD) {
        return hold_database_as_older_versions_do(&path);
    }
    let dir = tempfile::tempdir().unwrap();
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args([
            "--exact",
            "--nocapture",
            "store::a_running_process_of_an_older_version_is_detected",
        ])
        .env(HELD_BY_CHILD, dir.path())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut said = BufReader::new(child.stdout.take().unwrap()).lines();
    assert!(
        said.by_ref()
            .map_while(Result::ok)
            .any(|line| line.ends_with("open"))
    );
    let refused = RocksStore::open(dir.path()).err().unwrap();
    drop(child.stdin.take());
    assert!(child.wait().unwrap().success());
    assert!(matches!(refused, StoreError::Locked { .. }), "{refused}");
}

#[test]
fn a_failure_to_create_the_directory_is_not_reported_as_a_held_lock() {
    let dir = tempfile::tempdir().unwrap();
    // The path contains RocksDB's message for a held lock, and every error names the path.
    let file = dir.path().join("While lock file");
    std::fs::write(&file, "not a directory").unwrap();
    assert!(matches!(
        RocksStore::open(&file.join("raft")),
        Err(StoreError::Io { .. })
    ));
}

#[test]
fn replaced_snapshots_cannot_be_read_and_stale_chunks_are_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = RocksStore::open(dir.path()).unwrap();
    bootstrap(&mut store);
    store
        .commit(Transaction::new().append(vec![entry(2, 1), entry(3, 1)]))
        .unwrap();
    let old = store.snapshot_source().unwrap();
    assert_eq!(old.chunk(0).unwrap().unwrap(), "start");
    assert_eq!(old.chunk(1).unwrap(), None);
    // Staged twice, as after a crash in between. The second one replaces the first.
    store
        .stage_snapshot(3, 1, &[Bytes::from_static(b"a"), Bytes::from_static(b"b")])
        .unwrap();
    let meta = store.stage_snapshot(3, 1, &[Bytes::from_static(b"c")]).unwrap();
    store
        .commit(Transaction::new().own_snapshot(meta, ConfState::default(), (2, 1)))
        .unwrap();
    assert!(matches!(old.chunk(0), Err(StoreError::NoSnapshot(1))));
    store
        .stage_snapshot(9, 1, &[Bytes::from_static(b"orphan")])
        .unwrap();
    drop((store, old));
    let store = RocksStore::open(dir.path()).unwrap();
    let source = store.snapshot_source().unwrap();
    assert_eq!(
        (source.chunk(0).unwrap().unwrap(), source.chunk(1).unwrap()),
        (Bytes::from_static(b"c"), None)
    );
}
