//! The state machine that the log is applied to.

use bytes::Bytes;
use thiserror::Error;

/// Why an entry cannot be applied: it is damaged, or was written by a newer version.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{0}")]
pub struct ApplyError(pub String);

/// Why a snapshot cannot be restored: it is damaged, or was written by a newer version.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{0}")]
pub struct RestoreError(pub String);

/// Lives in memory on the raft thread. Only the latest snapshot and the log above it are durable.
///
/// Every member applies the same entries in the same order, so `apply` must be deterministic. It must not depend on a
/// clock, on random numbers or on the node.
pub trait StateMachine: Send + 'static {
    /// Applies one committed entry, exactly once and in index order since the last restore. Entries that raft itself
    /// adds, such as the empty one of a new leader, are left out.
    ///
    /// An error or a panic stops the node, because its state would differ from that of the other members without this
    /// entry. The state machine is not used afterwards, and the next start applies the entry again.
    fn apply(&mut self, index: u64, data: &[u8]) -> Result<(), ApplyError>;

    /// Returns the whole state in chunks, ideally of 64 KiB to 1 MiB. Runs on the raft thread, so it should be fast.
    fn snapshot(&self) -> Vec<Bytes>;

    /// The index up to which entries must not be replayed at the next start. The driver takes a snapshot at once unless
    /// its last one includes this index.
    fn snapshot_needed_at(&self) -> u64 {
        0
    }

    /// Replaces the whole state with the snapshot taken after `index` was applied.
    fn restore(&mut self, index: u64, chunks: Vec<Bytes>) -> Result<(), RestoreError>;
}
