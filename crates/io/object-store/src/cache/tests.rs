//! Tests of the disk cache with a store in memory.

use std::fs;

use tempfile::TempDir;
use tokio::time::timeout;

use super::*;
use crate::Fault;

const MIB: u64 = 1024 * 1024;

/// 10 MiB, which are three pieces. Every 1,000 bytes differ from the next.
fn content() -> Bytes {
    (0..10 * MIB)
        .map(|at| (at / 1_000) as u8)
        .collect::<Vec<u8>>()
        .into()
}

async fn store(names: &[&str]) -> ObjectStore {
    let store = ObjectStore::in_memory();
    for name in names {
        store.put(name, content()).await.unwrap();
    }
    store
}

fn object(name: &str) -> CachedObject {
    CachedObject {
        name: name.into(),
        bytes: 10 * MIB,
    }
}

fn open(store: &ObjectStore, directory: &TempDir, bytes_max: u64) -> DiskCache {
    let config = CacheConfig {
        folder: directory.path().join("cache"),
        bytes_max,
        disk_free_bytes_min: 0,
        fetches_max: 4,
    };
    DiskCache::open(store.clone(), config)
}

#[tokio::test]
async fn each_piece_is_fetched_once() {
    let directory = TempDir::new().unwrap();
    let cache = open(&store(&["a"]).await, &directory, 100 * MIB);
    let (reader, other) = (cache.reader(), cache.reader());
    let object = object("a");
    let all = 0..10 * MIB;
    let reads = futures::join!(
        reader.read(&object, all.clone()),
        other.read(&object, all.clone()),
        reader.fetch(&object, all),
    );
    assert!(reads.0.unwrap() == content() && reads.1.unwrap() == content());
    reads.2.unwrap();
    for range in [
        0..0,
        0..5,
        4 * MIB - 1..4 * MIB + 1,
        9 * MIB..10 * MIB,
        10 * MIB..10 * MIB,
    ] {
        let expected = content().slice(range.start as usize..range.end as usize);
        assert!(
            other.read(&object, range.clone()).await.unwrap() == expected,
            "{range:?}"
        );
    }
    assert_eq!(cache.metrics().fetches(), 3);
    assert_eq!(cache.bytes(), 10 * MIB);
    assert!(reader.read(&object, 0..10 * MIB + 1).await.is_err());
}

#[tokio::test]
async fn the_folder_stays_within_its_limit() {
    let directory = TempDir::new().unwrap();
    let cache = open(&store(&["a", "b"]).await, &directory, 9 * MIB);
    let reader = cache.reader();
    for name in ["a", "b", "a"] {
        assert!(reader.read(&object(name), 0..10 * MIB).await.unwrap() == content());
    }
    let used = || -> u64 {
        let files = fs::read_dir(directory.path().join("cache")).unwrap();
        // A file may be deleted meanwhile.
        files
            .filter_map(|file| Some(file.ok()?.metadata().ok()?.len()))
            .sum()
    };
    // A piece that was displaced while it was written is deleted a moment later.
    let within_limit = async {
        while used() > 9 * MIB {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(60), within_limit).await.unwrap();
}

#[tokio::test]
async fn pieces_of_an_earlier_process_are_deleted() {
    let directory = TempDir::new().unwrap();
    let folder = directory.path().join("cache");
    fs::create_dir(&folder).unwrap();
    fs::write(folder.join("piece-1"), "half").unwrap();
    fs::write(folder.join("notes"), "mine").unwrap();
    open(&store(&[]).await, &directory, MIB);
    let names: Vec<_> = fs::read_dir(folder)
        .unwrap()
        .map(|file| file.unwrap().file_name())
        .collect();
    assert_eq!(names, ["notes"]);
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_gives_up_finds_its_piece_later() {
    let directory = TempDir::new().unwrap();
    // A file where the folder should be: the disk cannot be used.
    fs::write(directory.path().join("cache"), "").unwrap();
    let slow = store(&["a"])
        .await
        .with_faults(|_| Fault::Delayed(Duration::from_secs(10)));
    let cache = open(&slow, &directory, 100 * MIB);
    let reader = cache.reader();
    let object = object("a");
    for _ in 0..3 {
        let read = reader.read(&object, 0..5);
        assert!(timeout(Duration::from_secs(1), read).await.is_err());
    }
    sleep(Duration::from_secs(10)).await;
    let read = timeout(Duration::from_secs(1), reader.read(&object, 0..5)).await;
    assert_eq!(read.unwrap().unwrap(), content().slice(0..5));
    assert_eq!(cache.metrics().fetches(), 1);

    fs::remove_file(directory.path().join("cache")).unwrap();
    sleep(DISK_PAUSE).await;
    reader.fetch(&object, 4 * MIB..10 * MIB).await.unwrap();
    let deadline = tokio::time::Instant::now() + Duration::from_secs(60);
    while cache.bytes() < 6 * MIB {
        assert!(
            tokio::time::Instant::now() < deadline,
            "the disk is not used again"
        );
        sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn one_reader_fetches_three_pieces_at_a_time() {
    let directory = TempDir::new().unwrap();
    let slow = store(&["a", "b"])
        .await
        .with_faults(|_| Fault::Delayed(Duration::from_secs(10)));
    let cache = open(&slow, &directory, 100 * MIB);
    let (greedy, modest) = (cache.reader(), cache.reader());
    for position in [0, 4 * MIB, 8 * MIB, 10 * MIB] {
        greedy.read_ahead(&object("a"), position);
        greedy.read_ahead(&object("b"), position);
    }
    assert_eq!(cache.metrics().fetches(), 3);
    let object = object("b");
    let read = modest.read(&object, 9 * MIB..10 * MIB);
    assert!(timeout(Duration::from_secs(11), read).await.unwrap().is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_lost_file_is_fetched_again() {
    let directory = TempDir::new().unwrap();
    let cache = open(&store(&["a"]).await, &directory, 100 * MIB);
    let reader = cache.reader();
    let object = object("a");
    for _ in 0..2 {
        assert!(reader.read(&object, 0..10 * MIB).await.unwrap() == content());
        while !cache.0.state.lock().fetching.is_empty() {
            sleep(Duration::from_millis(1)).await;
        }
        for file in fs::read_dir(directory.path().join("cache")).unwrap() {
            fs::remove_file(file.unwrap().path()).unwrap();
        }
    }
    assert_eq!(cache.metrics().fetches(), 6);
    assert_eq!(cache.bytes(), 10 * MIB);
}

#[tokio::test]
async fn a_purge_does_not_wait_for_a_full_disk() {
    let directory = TempDir::new().unwrap();
    let cache = open(&store(&[]).await, &directory, 100 * MIB);
    let piece = directory.path().join("cache/piece-0");
    fs::write(&piece, "purged").unwrap();
    cache.0.pause_disk(&io::ErrorKind::StorageFull.into());
    assert!(cache.purge(&["a".to_owned()]).await);
    assert!(!piece.exists());
}
