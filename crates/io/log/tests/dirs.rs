//! Several data directories: their indexes at a start, and the effect of a missing one on the others.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use strom_log::{LogDirConfig, LogDirs, LogError};
use strom_types::{BrokerEpoch, DirectoryIndex, MetadataOffset, MetadataPosition};
use tempfile::TempDir;

use crate::support::{TestListener, manual};

/// Three disks, each mounted at its own directory.
struct Disks(TempDir);

impl Disks {
    fn new() -> Self {
        let disks = Disks(tempfile::tempdir().unwrap());
        for disk in ["a", "b", "c"] {
            fs::create_dir(disks.0.path().join(disk)).unwrap();
        }
        disks
    }

    fn path(&self, disk: &str) -> PathBuf {
        self.0.path().join(disk).join("broker")
    }

    fn open(&self, disks: &str) -> Result<LogDirs, LogError> {
        let paths: Vec<_> = disks.split(',').map(|disk| self.path(disk)).collect();
        let config = LogDirConfig {
            cluster_id: None,
            lock_wait_ms: 0,
            ..manual()
        };
        LogDirs::open(&paths, &config, |_: &Path| Arc::new(TestListener::default()))
    }

    /// Starts and stops the broker. Returns the index of each directory, with `!` for those that are offline.
    fn live(&self, disks: &str, epoch: i64) -> Vec<(u16, String)> {
        let dirs = self.open(disks).unwrap();
        dirs.registered("the-cluster", BrokerEpoch(epoch), false).unwrap();
        let disk = |path: &Path| {
            let disk = path.parent().unwrap().file_name().unwrap();
            disk.to_str().unwrap().to_owned()
        };
        let mut all: Vec<_> = dirs
            .all()
            .iter()
            .map(|dir| (dir.index().get(), disk(dir.path())))
            .collect();
        all.extend(dirs.missing().iter().map(|dir| {
            let (index, _) = dir.identity.unwrap();
            (index.get(), format!("{}!", disk(&dir.path)))
        }));
        all.sort();
        all
    }
}

fn indexes(of: &[(u16, &str)]) -> Vec<(u16, String)> {
    of.iter()
        .map(|(index, disk)| (*index, (*disk).to_owned()))
        .collect()
}

#[test]
fn the_first_directory_keeps_its_index_in_any_order() {
    let disks = Disks::new();
    assert_eq!(disks.live("b", 1), indexes(&[(0, "b")]));
    let meta = fs::read_to_string(disks.path("b").join("meta.properties")).unwrap();
    assert!(
        !meta.contains("directory.index") && !meta.contains("directory.0"),
        "{meta}"
    );
    assert_eq!(disks.live("a,b", 2), indexes(&[(0, "b"), (1, "a")]));
    assert_eq!(disks.live("a,c,b", 3), indexes(&[(0, "b"), (1, "a"), (2, "c")]));
    assert_eq!(disks.live("c,b,a", 4), indexes(&[(0, "b"), (1, "a"), (2, "c")]));
}

#[test]
fn an_unmounted_disk_is_offline_and_not_created_again() {
    let disks = Disks::new();
    disks.live("a,b", 1);
    fs::rename(disks.path("b"), disks.path("c")).unwrap();
    for epoch in [2, 3] {
        assert_eq!(disks.live("a,b", epoch), indexes(&[(0, "a"), (1, "b!")]));
        assert!(!disks.path("b").exists());
    }
    fs::rename(disks.path("c"), disks.path("b")).unwrap();
    assert_eq!(disks.live("a,b", 4), indexes(&[(0, "a"), (1, "b")]));

    fs::rename(disks.path("a"), disks.path("c")).unwrap();
    assert_eq!(disks.live("a,b", 5), indexes(&[(0, "a!"), (1, "b")]));
    assert_eq!(
        disks.live("b,c", 6),
        indexes(&[(0, "c"), (1, "b")]),
        "found under another path"
    );
}

#[test]
fn a_replaced_disk_gets_the_old_index_once_its_directory_exists() {
    let disks = Disks::new();
    disks.live("a,b", 1);
    let old = disks.open("a,b").unwrap().all()[1].directory_id();
    fs::remove_dir_all(disks.path("b")).unwrap();
    assert_eq!(disks.live("a,b", 2), indexes(&[(0, "a"), (1, "b!")]));
    fs::create_dir(disks.path("b")).unwrap();
    assert_eq!(disks.live("a,b", 3), indexes(&[(0, "a"), (1, "b")]));
    let new = disks.open("a,b").unwrap().all()[1].directory_id();
    assert_ne!(old, new);
}

#[test]
fn a_damaged_directory_leaves_the_others_in_service() {
    let disks = Disks::new();
    disks.live("a,b", 1);
    let meta = disks.path("b").join("meta.properties");
    fs::write(&meta, "junk").unwrap();
    assert_eq!(disks.live("a,b", 2), indexes(&[(0, "a"), (1, "b!")]));
    fs::remove_file(&meta).unwrap();
    fs::write(disks.path("b").join("somebodys"), "data").unwrap();
    assert_eq!(disks.live("a,b", 3), indexes(&[(0, "a"), (1, "b!")]));
    assert!(disks.open("b").is_ok(), "a single directory counts as new");
}

#[test]
fn ambiguous_directories_are_refused() {
    let disks = Disks::new();
    disks.live("a", 1);
    disks.live("b", 1);
    let error = disks.open("a,b").err().unwrap().to_string();
    assert!(error.contains("both are directory 0"), "{error}");
    let error = disks.open("a,a").err().unwrap().to_string();
    assert!(error.contains("cannot be used together"), "{error}");
    // A new directory beside one that may hold all data of this broker.
    fs::write(disks.path("a").join("meta.properties"), "junk").unwrap();
    assert!(matches!(disks.open("a,c"), Err(LogError::Malformed { .. })));
    assert!(!disks.path("c").exists());
}

#[test]
fn each_directory_is_locked() {
    let disks = Disks::new();
    let _running = disks.open("a,b").unwrap();
    for again in ["a,b", "b", "c,b"] {
        assert!(
            matches!(disks.open(again), Err(LogError::Locked { .. })),
            "{again}"
        );
    }
}

#[test]
fn a_stop_is_clean_only_if_it_is_clean_in_all_directories() {
    let disks = Disks::new();
    let dirs = disks.open("a,b").unwrap();
    dirs.all()
        .iter()
        .for_each(|dir| dir.close(BrokerEpoch(4)).unwrap());
    drop(dirs);
    let dirs = disks.open("a,b").unwrap();
    assert_eq!(dirs.clean_shutdown_epoch(), Some(BrokerEpoch(4)));
    assert_eq!(dirs.by_index(DirectoryIndex(1)).unwrap().path(), disks.path("b"));
    dirs.all()[0].close(BrokerEpoch(5)).unwrap();
    drop(dirs);
    assert_eq!(disks.open("a,b").unwrap().clean_shutdown_epoch(), None);
}

#[test]
fn the_metadata_position_survives_one_damaged_file() {
    let position = MetadataPosition {
        leadership: 7,
        index: MetadataOffset(20),
    };
    let files = ["metadata-position", "metadata-position-copy"];
    for (damaged, expected) in [
        (&files[..1], Some(position)),
        (&files[1..], Some(position)),
        (&files[..], None),
    ] {
        let disks = Disks::new();
        disks.open("a").unwrap().all()[0].store_metadata_position(position);
        for name in damaged {
            let path = disks.path("a").join(name);
            let mut bytes = fs::read(&path).unwrap();
            bytes[30] ^= 1;
            fs::write(&path, bytes).unwrap();
        }
        let dirs = disks.open("a").unwrap();
        assert_eq!(dirs.all()[0].metadata_position(), expected, "{damaged:?}");
    }
}
