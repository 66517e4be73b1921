//! The records of a replica, on its disk and in the object store. Nothing here needs the partition's lock.

mod lent_segment;
mod read;

use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use strom_config::TopicConfig;
use strom_log::Log;
use strom_replication::EpochEnd;
use strom_types::{ErrorCode, LeaderEpoch, Offset};

pub(crate) use read::FetchedPartition;
pub use read::PartitionRead;

use crate::remote_log::RemotePartition;

/// The local log together with its older records in the object store, like Kafka's `UnifiedLog`.
pub struct UnifiedLog {
    local: ArcSwap<Log>,
    remote: RemotePartition,
}

impl UnifiedLog {
    pub(super) fn new(local: Arc<Log>, config: &TopicConfig) -> Self {
        UnifiedLog {
            local: ArcSwap::new(local),
            remote: RemotePartition::new(config),
        }
    }

    pub(super) fn local(&self) -> Guard<Arc<Log>> {
        self.local.load()
    }

    /// Call this under the partition's lock, when the replica has moved to another log directory.
    pub(super) fn replace_local(&self, log: Arc<Log>) {
        self.local.store(log);
    }

    pub(super) fn remote(&self) -> &RemotePartition {
        &self.remote
    }

    /// The log start offset that clients see: that of the object store, if the topic is tiered. Fails while it is
    /// unknown.
    pub fn log_start_offset(&self) -> Result<Offset, ErrorCode> {
        self.remote.log_start(self.local().log_start_offset())
    }

    /// Whether the object store has the record at `offset`, and this replica no longer does.
    pub fn is_only_remote(&self, offset: Offset) -> Result<bool, ErrorCode> {
        let local_start = self.local().log_start_offset();
        Ok(offset < local_start && offset >= self.remote.log_start(local_start)?)
    }

    /// The end of the records that a read_committed reader sees. May read the log's files.
    pub fn last_stable_offset(&self, high_watermark: Offset) -> Result<Offset, ErrorCode> {
        let stable = self.local().last_stable_offset(high_watermark);
        stable.map_err(|e| e.code())
    }

    /// The same from memory. It is the high watermark until the log's files have been read after a clean start.
    pub(super) fn known_last_stable_offset(&self, high_watermark: Offset) -> Offset {
        let known = self.local().known_last_stable_offset(high_watermark);
        known.unwrap_or(high_watermark)
    }

    /// Timestamp of the record that a consumer at `offset` reads next. -1 if there is none before `end`. May read
    /// from disk.
    pub fn next_timestamp(&self, offset: Offset, end: Offset) -> i64 {
        let found = self.local().timestamp_at(offset, end);
        found.ok().flatten().unwrap_or(-1)
    }

    /// The leader epoch of the record at `offset`.
    pub(super) fn epoch_at(&self, offset: Offset) -> LeaderEpoch {
        let entries = self.local().epoch_entries().unwrap_or_default();
        let local = entries.iter().rev().find(|(_, start)| *start <= offset);
        let remote = || self.remote.query(|remote| remote.epoch_at(offset)).ok().flatten();
        local
            .map(|(epoch, _)| *epoch)
            .or_else(remote)
            .unwrap_or(LeaderEpoch::NONE)
    }

    /// The end of a leader epoch that is older than this replica's log. `None` = the local log knows it, or there is no
    /// older record.
    pub(super) fn remote_epoch_end(&self, epoch: LeaderEpoch) -> Result<Option<EpochEnd>, ErrorCode> {
        let oldest = self.local().oldest_epoch().map_err(|error| error.code())?;
        if epoch == LeaderEpoch::NONE || epoch >= oldest {
            return Ok(None);
        }
        let end = self.remote.query(|remote| remote.end_offset_for_epoch(epoch))?;
        Ok(end
            .flatten()
            .map(|(epoch, end_offset)| EpochEnd { epoch, end_offset }))
    }
}
