//! The events that a log directory reports to its owner.

use std::time::Duration;

use strom_types::{Offset, TopicIdPartition};

use super::CompletedMutation;
use crate::error::LogError;

/// Receives the events of many logs at once, on the directory's own threads. Implementations must not block and must
/// not call [`crate::LogDir::close`].
pub trait LogListener: Send + Sync {
    /// Everything below these offsets has been written to the logs' segments. In page-cache mode it now survives the
    /// end of the process, though not a power loss.
    fn written(&self, logs: &[(TopicIdPartition, Offset)]);
    /// Everything below these offsets is on the disk.
    fn flushed(&self, logs: &[(TopicIdPartition, Offset)]);
    /// The syncs of one group commit took this long. Acknowledgements wait for them.
    fn synced(&self, _took: Duration) {}
    /// Appends to these logs cannot be written because there is no disk space or no file handle. They wait in memory.
    /// They may still be written, or be lost with the process. Called again after each failed attempt.
    fn stalled(&self, logs: &[TopicIdPartition]);
    /// Mutations that [`crate::Log::begin`] requested are done.
    fn mutated(&self, done: &[CompletedMutation]);
    /// A read from this offset has failed, because the segment is damaged. The log stays in service. Called on the
    /// reader's thread.
    fn damaged(&self, _log: TopicIdPartition, _offset: Offset) {}
    /// The directory has failed and stays out of service until the process restarts. Appends are refused, reads
    /// continue. Called once.
    fn failed(&self, error: &LogError);
}
