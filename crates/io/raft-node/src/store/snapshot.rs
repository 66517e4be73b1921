//! Reads stored snapshots chunk by chunk.

use bytes::Bytes;

use crate::store::StoreError;

/// Describes a stored snapshot: the state after the entry at `index`, which has `term`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SnapshotMeta {
    pub index: u64,
    pub term: u64,
    pub chunks: u32,
    pub bytes: u64,
}

/// Reads one stored snapshot, from any thread. Fails once a newer snapshot has replaced it.
pub trait SnapshotSource: Send + Sync {
    fn meta(&self) -> SnapshotMeta;

    /// Reads a chunk and checks its CRC. `None` after the last chunk.
    fn chunk(&self, number: u32) -> Result<Option<Bytes>, StoreError>;
}

/// Reads all chunks into memory.
pub(crate) fn read_snapshot(source: &dyn SnapshotSource) -> Result<Vec<Bytes>, StoreError> {
    let mut chunks = Vec::new();
    while let Some(chunk) = source.chunk(u32::try_from(chunks.len()).unwrap_or(u32::MAX))? {
        chunks.push(chunk);
    }
    Ok(chunks)
}
