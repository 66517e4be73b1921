//! Removes logs on a disk that refuses some of the renames.

use std::sync::Arc;
use std::time::Duration;

use strom_log::*;

use crate::support::gated::GatedStorage;
use crate::support::*;

#[test]
fn a_log_whose_directory_cannot_be_renamed_stays_and_others_are_deleted() {
    for sets_aside in [false, true] {
        let disk = GatedStorage::default();
        let ear = Arc::new(TestListener::default());
        let dir = LogDir::open_on(Arc::new(disk.clone()), &root(), with_wal(), ear.clone()).unwrap();
        let ids = [0, 1, 2].map(id);
        for id in ids {
            append(&dir.log(id, "t", LogConfig::default()).unwrap(), 3, 10).unwrap();
        }
        write_and_flush(&dir);
        let remove = || match sets_aside {
            true => dir.set_aside(&ids, Duration::ZERO),
            false => dir.delete_logs(&ids),
        };
        disk.refuse_to_rename(Some(id(1).to_string()));
        remove().unwrap_err();
        dir.housekeep().unwrap();
        let logs_on_disk = || {
            let mut entries = disk.list(&root()).unwrap();
            entries.retain(|entry| entry.is_dir && entry.name.len() > 30);
            entries.into_iter().map(|entry| entry.name).collect::<Vec<_>>()
        };
        assert_eq!(logs_on_disk(), [id(1).to_string()]);
        assert_eq!(dir.partition_ids(), [id(1)]);
        // The next start finds it like any other log.
        let kept = dir.log(id(1), "t", LogConfig::default()).unwrap();
        assert_eq!(read_all(&kept, 3, 1_000).len(), 1);
        disk.refuse_to_rename(None);
        remove().unwrap();
        dir.housekeep().unwrap();
        assert!(logs_on_disk().is_empty());
        assert!(ear.0.lock().failures.is_empty());
    }
}
