//! Lookups in the active segment are right while only the files have its index entries.

use std::sync::Arc;

use strom_log::*;
use strom_types::{BrokerEpoch, Offset};

use crate::support::*;

const BATCH_BYTES: u64 = 400;

struct IndexedLog {
    disk: FaultStorage,
    dir: LogDir,
    log: Arc<Log>,
    /// The timestamp of each record.
    timestamps: Vec<i64>,
}

impl IndexedLog {
    fn open(disk: FaultStorage, timestamps: Vec<i64>) -> Self {
        let config = LogDirConfig {
            tail_cache_bytes_max: 0,
            ..manual()
        };
        let (dir, _) = on(&disk, config);
        let config = LogConfig {
            index_interval_bytes: 500,
            ..LogConfig::default()
        };
        let log = dir.log(id(0), "t", config).unwrap();
        IndexedLog {
            disk,
            dir,
            log,
            timestamps,
        }
    }

    /// 100 records, and a checkpoint.
    fn filled() -> Self {
        let mut indexed = Self::open(FaultStorage::default(), Vec::new());
        indexed.append(100, 300, 1_000);
        indexed.dir.housekeep().unwrap();
        indexed
    }

    /// The timestamps rise overall, but not from each record to the next.
    fn append(&mut self, count: i64, size: usize, first_timestamp: i64) {
        for n in 0..count {
            let timestamp = first_timestamp + n * 10 + n % 3 * 25;
            self.log
                .append_as_leader(batch(1, size, timestamp, 3), lead(0))
                .unwrap();
            self.timestamps.push(timestamp);
        }
        write_and_flush(&self.dir);
    }

    fn truncate(&mut self, end: usize) {
        self.log.truncate_to(Offset::try_from(end).unwrap()).unwrap();
        self.timestamps.truncate(end);
    }

    fn assert_lookups(&self) {
        let (log, end) = (&self.log, self.log.log_end_offset());
        let records = Vec::from_iter(self.timestamps.iter().copied().zip(0..));
        assert_eq!(Offset::try_from(records.len()), Ok(end));
        // Backwards, so that no read continues where another one has ended.
        for &(timestamp, offset) in records.iter().rev() {
            assert_eq!(log.read(offset, 1, end, true).unwrap().base_offset, offset);
            assert_eq!(log.timestamp_at(offset, end).unwrap(), Some(timestamp));
            let first = records.iter().copied().find(|(at, _)| *at >= timestamp);
            assert_eq!(log.offset_for_timestamp(timestamp, end).unwrap(), first);
        }
        let newest = records.iter().copied().rev().max_by_key(|(at, _)| *at);
        assert_eq!(log.max_timestamp_offset(end).unwrap(), newest);
    }

    /// Also checks that the index is used.
    fn assert_fast_lookups(&self) {
        self.assert_lookups();
        let before = self.disk.bytes_read();
        self.log.timestamp_at(40, Offset::MAX).unwrap();
        let read = self.disk.bytes_read() - before;
        assert!(read < 15 * BATCH_BYTES, "{read} bytes");
    }
}

#[test]
fn lookups_are_right_after_checkpoints_truncations_and_crashes() {
    for end in [100, 99, 98, 61, 50] {
        let mut indexed = IndexedLog::filled();
        indexed.assert_fast_lookups();
        indexed.append(10, 300, 2_000);
        indexed.truncate(end);
        indexed.assert_fast_lookups();
        // The files still have the entries of the removed batches.
        indexed.append(30, 350, 1_400);
        for has_checkpoint in [false, true] {
            if has_checkpoint {
                indexed.dir.housekeep().unwrap();
            }
            indexed.assert_fast_lookups();
            for disk in [indexed.disk.after_kill(), indexed.disk.after_power_loss(7)] {
                IndexedLog::open(disk, indexed.timestamps.clone()).assert_lookups();
            }
        }
        indexed.dir.close(BrokerEpoch(1)).unwrap();
        IndexedLog::open(indexed.disk.after_kill(), indexed.timestamps.clone()).assert_fast_lookups();
    }
}

#[test]
fn lookups_and_truncations_are_right_if_the_files_are_damaged_while_the_log_is_open() {
    for (suffix, entry_len) in [("index", 8), ("timeindex", 12)] {
        for at in 5 * entry_len..6 * entry_len {
            let mut indexed = IndexedLog::filled();
            let path = root().join(format!("{}/{:020}.{suffix}", id(0), 0));
            indexed.disk.rot(&path, at, 0x10);
            indexed.assert_lookups();
            indexed.truncate(50);
            indexed.assert_fast_lookups();
            indexed.dir.housekeep().unwrap();
            indexed.assert_fast_lookups();
        }
    }
}
