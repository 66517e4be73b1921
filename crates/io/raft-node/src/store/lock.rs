//! Locks a database directory for one process, from before its WAL files are repaired until the database is closed.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::path::Path;

use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;

use crate::store::StoreError;

/// RocksDB ignores this file, since it has no files with such a name.
const LOCK_FILE: &str = "strom.lock";
/// RocksDB's own lock, the only one that older versions of Strom take.
const ROCKSDB_LOCK_FILE: &str = "LOCK";
const HOLDER_BYTES_MAX: u64 = 200;

/// The lock is released when this is dropped.
pub(super) struct DirectoryLock {
    _file: File,
}

impl DirectoryLock {
    /// Creates the directory if it does not exist.
    pub(super) fn acquire(database: &Path) -> Result<Self, StoreError> {
        Self::try_acquire(database)
            .map_err(|source| StoreError::Io {
                path: database.to_owned(),
                source,
            })?
            .map_err(|holder| StoreError::Locked {
                path: database.to_owned(),
                holder,
            })
    }

    /// The inner error describes the process that holds the lock.
    #[expect(clippy::disallowed_methods, reason = "empties a lock file")]
    fn try_acquire(database: &Path) -> io::Result<Result<Self, String>> {
        fs::create_dir_all(database)?;
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(database.join(LOCK_FILE))?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let mut holder = String::new();
                file.take(HOLDER_BYTES_MAX).read_to_string(&mut holder)?;
                return Ok(Err(holder));
            }
            Err(TryLockError::Error(error)) => return Err(error),
        }
        if older_version_runs(database)? {
            return Ok(Err("a process of an older version".to_owned()));
        }
        file.set_len(0)?;
        file.rewind()?;
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        write!(file, "process {} on {host}", std::process::id())?;
        Ok(Ok(DirectoryLock { _file: file }))
    }
}

/// Must not run while this process has the database open, because closing the file releases all locks of this process
/// on it.
fn older_version_runs(database: &Path) -> io::Result<bool> {
    let file = match OpenOptions::new()
        .write(true)
        .open(database.join(ROCKSDB_LOCK_FILE))
    {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(error),
    };
    match fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(false),
        Err(Errno::AGAIN | Errno::ACCESS) => Ok(true),
        Err(error) => Err(error.into()),
    }
}
