//! RocksDB's options for a small metadata store that must not lose anything.

use std::ops::Deref;
use std::path::Path;

use rocksdb::{
    BlockBasedOptions, Cache, ColumnFamilyDescriptor, DB, DBCompressionType, DBRecoveryMode, Options,
};

use crate::store::lock::DirectoryLock;
use crate::store::{StoreError, keys, wal_tail};

const WRITE_BUFFER_BYTES: usize = 2 << 20;
const BLOCK_CACHE_BYTES: usize = 1 << 20;
const WAL_BYTES_MAX: u64 = 16 << 20;

/// An open database with the lock on its directory.
pub(crate) struct Database {
    db: DB,
    _lock: DirectoryLock,
}

impl Deref for Database {
    type Target = DB;

    fn deref(&self) -> &DB {
        &self.db
    }
}

fn column_family() -> Options {
    let cache = Cache::new_lru_cache(BLOCK_CACHE_BYTES);
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(&cache);
    table.set_cache_index_and_filter_blocks(true);
    let mut options = Options::default();
    options.set_block_based_table_factory(&table);
    // The default depends on how RocksDB was built, and the library in Strom's packages cannot decompress anything.
    options.set_compression_type(DBCompressionType::None);
    options.set_write_buffer_size(WRITE_BUFFER_BYTES);
    options.set_max_write_buffer_number(2);
    options.set_target_file_size_base(8 << 20);
    options
}

/// Opens the database. Creates it and its column families if they do not exist.
pub(crate) fn open(path: &Path) -> Result<Database, StoreError> {
    let lock = DirectoryLock::acquire(path)?;
    wal_tail::repair(path)?;
    let mut options = column_family();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    // `wal_tail` has removed everything that a power cut can break. Any other broken record was synced before, so it is
    // a sign of disk damage.
    options.set_wal_recovery_mode(DBRecoveryMode::AbsoluteConsistency);
    options.set_paranoid_checks(true);
    options.set_atomic_flush(true);
    options.set_max_total_wal_size(WAL_BYTES_MAX);
    options.set_max_background_jobs(2);
    options.set_max_open_files(64);
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options.set_keep_log_file_num(2);
    options.set_max_log_file_size(1 << 20);
    let families = [
        ColumnFamilyDescriptor::new("default", column_family()),
        ColumnFamilyDescriptor::new(keys::LOG, column_family()),
    ];
    let db = DB::open_cf_descriptors(&options, path, families)?;
    Ok(Database { db, _lock: lock })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_files_are_not_compressed() {
        let dir = tempfile::tempdir().unwrap();
        let db = open(dir.path()).unwrap();
        let zeros = vec![0; 100_000];
        for name in ["default", keys::LOG] {
            let family = db.cf_handle(name).unwrap();
            db.put_cf(family, b"key", &zeros).unwrap();
            db.flush_cf(family).unwrap();
        }
        let files = db.live_files().unwrap();
        assert_eq!(files.len(), 2);
        assert!(files.iter().all(|file| file.size > zeros.len()), "{files:?}");
    }
}
