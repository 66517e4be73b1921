//! The durable raft state: in RocksDB in production, and in memory, with simulated crashes, in tests and the simulator.

#[cfg(any(test, feature = "fault-storage"))]
mod fault_storage;
mod header;
mod keys;
mod lock;
mod log_index;
mod memory;
mod options;
mod recover;
mod rocks;
mod snapshot;
mod transaction;
mod wal_records;
mod wal_tail;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use raft::Storage;
use raft::eraftpb::Entry;
use thiserror::Error;

#[cfg(any(test, feature = "fault-storage"))]
pub use fault_storage::{FailAt, FailingStore};
pub use header::Header;
pub use memory::{MemoryDisk, MemoryStore};
pub use rocks::RocksStore;
pub(crate) use snapshot::read_snapshot;
pub use snapshot::{SnapshotMeta, SnapshotSource};
pub use transaction::Transaction;

/// A store has failed or is damaged. Every such error stops the node, and a restart recovers what is durable.
#[derive(Debug, Error)]
pub enum StoreError {
    #[error("rocksdb: {0}")]
    Rocks(#[from] rocksdb::Error),
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("{} is in use by {holder}", path.display())]
    Locked { path: PathBuf, holder: String },
    #[error("the database is damaged: {0}")]
    Corrupt(String),
    #[error("entries from {first} do not continue a log that spans {log_first}..={log_last}")]
    Hole {
        first: u64,
        log_first: u64,
        log_last: u64,
    },
    #[error("snapshot {0} is not stored or was replaced")]
    NoSnapshot(u64),
    #[error("a snapshot chunk of {0} bytes is over the limit")]
    ChunkTooLarge(usize),
    #[error("codec: {0}")]
    Codec(#[from] protobuf::ProtobufError),
    #[error("injected failure")]
    Injected,
}

impl From<StoreError> for raft::Error {
    fn from(error: StoreError) -> Self {
        raft::Error::Store(raft::StorageError::Other(Box::new(error)))
    }
}

/// Limit on the size of a snapshot chunk, which is sent as one message.
pub(crate) const SNAPSHOT_CHUNK_BYTES_MAX: usize = 16 << 20;

/// What the driver needs in addition to raft-rs's `Storage`. A [`Store::commit`] is atomic, and durable when it
/// returns. The one exception is a transaction that changes only the commit index: it is written with the next commit,
/// since a node that loses the commit index learns it again.
pub trait Store: Storage + Send + 'static {
    fn header(&self) -> &Header;

    /// Writes the chunks of a snapshot at `index`, without making it the current snapshot.
    fn stage_snapshot(&mut self, index: u64, term: u64, chunks: &[Bytes])
    -> Result<SnapshotMeta, StoreError>;

    fn commit(&mut self, transaction: Transaction) -> Result<(), StoreError>;

    /// Reads the current snapshot.
    fn snapshot_source(&self) -> Option<Arc<dyn SnapshotSource>>;
}

/// Checks entries before they are appended: they must leave no gap, overwrite no compacted entry, and follow each
/// other.
fn check_chain(entries: &[Entry], log_first: u64, log_last: u64) -> Result<(), StoreError> {
    let Some(first) = entries.first() else {
        return Ok(());
    };
    let hole = StoreError::Hole {
        first: first.index,
        log_first,
        log_last,
    };
    if first.index < log_first || first.index > log_last.saturating_add(1) {
        return Err(hole);
    }
    for pair in entries.windows(2) {
        if let [a, b] = pair
            && (b.index != a.index + 1 || b.term < a.term)
        {
            return Err(hole);
        }
    }
    Ok(())
}

/// Admits entries until their total size exceeds the limit. Always admits the first one.
struct SizeLimit {
    left: Option<u64>,
    any: bool,
}

impl SizeLimit {
    fn new(bytes_max: Option<u64>) -> Self {
        SizeLimit {
            left: bytes_max,
            any: false,
        }
    }

    fn admits(&mut self, entry: &Entry) -> bool {
        let size = u64::from(protobuf::Message::compute_size(entry));
        let Some(left) = self.left.as_mut() else {
            return true;
        };
        if size > *left && self.any {
            return false;
        }
        *left = left.saturating_sub(size);
        self.any = true;
        true
    }
}

#[cfg(test)]
mod power_cut_tests;
