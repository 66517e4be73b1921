//! Logs that had durable records, and whose directories are gone although the broker did not remove them.
//!
//! The marks in `flushed-ends` show this, because a removal empties the mark durably before it renames the directory. The
//! checkpoint does not: it is written after a removal, so a crash leaves the entry of a deleted log in it.

use std::collections::HashSet;

use strom_types::{Offset, TopicIdPartition};

use super::LogDir;
use crate::durable_offsets::DurableOffsetMarks;
use crate::error::LogError;
use crate::format::log_checkpoint::Checkpoint;
use crate::partition_dirs::{Partitions, create_partition};

impl LogDir {
    /// Whether the log had durable records, but has no directory. [`log`](Self::log) returns it quarantined until it is
    /// deleted or set aside.
    pub fn is_missing(&self, id: TopicIdPartition) -> bool {
        !self.holds(id) && self.has_flushed(id)
    }

    /// Whether records of the log became durable in this directory. That is not so for a log that was moved here by hand.
    pub fn has_flushed(&self, id: TopicIdPartition) -> bool {
        self.flushed_end(id) > 0
    }

    /// The offset up to which the log is known to be durable here. It need not be open.
    pub fn flushed_end(&self, id: TopicIdPartition) -> Offset {
        self.shared.durable_offsets.end_of(id).unwrap_or(0)
    }

    /// All logs that are [missing](Self::is_missing).
    pub fn missing_logs(&self) -> Vec<TopicIdPartition> {
        let mut ids = self.shared.durable_offsets.marked_logs();
        ids.retain(|id| !self.holds(*id));
        ids
    }

    /// Gives a missing log a directory without segments. Its mark stays, so every recovery finds it damaged.
    pub(super) fn recreate_missing(&self, id: TopicIdPartition, topic: &str) -> Result<(), LogError> {
        let path = self.shared.path.join(id.to_string());
        tracing::error!(partition = %id, topic, path = %path.display(), "the directory of a log is missing");
        create_partition(&*self.shared.storage, &path, id, topic)
            .map_err(|error| LogError::io("create", &path, error))?;
        self.shared.root_dirty();
        self.inner.on_disk.lock().insert(id, Some(topic.into()));
        Ok(())
    }
}

/// Takes the entries of logs without a directory out of the checkpoint, and returns their ids. If the marks were lost
/// too, these entries are the only trace of the logs, and become their marks.
pub(super) fn take_entries_without_logs(
    checkpoint: &mut Checkpoint,
    on_disk: &Partitions,
    marks: &DurableOffsetMarks,
) -> Result<HashSet<TopicIdPartition>, LogError> {
    let taken = Vec::from_iter(checkpoint.logs.extract_if(|id, _| !on_disk.contains_key(id)));
    if marks.is_new() && !taken.is_empty() {
        for (id, entry) in &taken {
            marks.record(*id, entry.recovery.offset);
        }
        marks.sync_lowered()?;
    }
    Ok(taken.into_iter().map(|(id, _)| id).collect())
}
