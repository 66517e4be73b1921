//! What a broker knows of a log that it led at a restore point.

use std::ops::Range;

use strom_types::{LeaderEpoch, MetadataOffset, Offset};

/// How the backup keeps the records of a log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogKind {
    /// In segments, and the newest ones in increments.
    Segmented,
    /// In a copy of the whole log, and all increments since.
    Compacted,
    /// Not at all (`strom.backup.disable`).
    LeftOut,
}

/// A led log while high watermarks stand still.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HeldLog {
    pub leader_epoch: LeaderEpoch,
    pub kind: LogKind,
    /// As clients see it.
    pub log_start: Offset,
    /// Everything that clients have seen is below. The high watermark may have yet to reach it.
    pub end: Offset,
}

/// The questions about a log that are too expensive to answer for all logs at each restore point.
pub trait LogDetails {
    type Error;

    /// Where the leader epochs of the held records begin.
    fn leader_epochs(&self) -> Result<Vec<(LeaderEpoch, Offset)>, Self::Error>;
    /// About how many bytes these records have.
    fn bytes(&self, offsets: Range<Offset>) -> Result<u64, Self::Error>;
    /// Only the records below it can be uploaded as segments.
    fn last_stable_offset(&self) -> Offset;
    /// See [`RemoteLog::segments_reach`](strom_remote_log::RemoteLog::segments_reach).
    fn segments_reach(&self, from: Offset, at: MetadataOffset) -> Offset;
    /// See [`RemoteLog::gaps_end`](strom_remote_log::RemoteLog::gaps_end).
    fn gaps_end(&self) -> Offset;
    /// See [`LocalLog::compacted_end`](strom_remote_log::LocalLog::compacted_end).
    fn compacted_end(&self) -> Offset;
    /// The same for any replica, including the one that this log was copied from.
    fn replicas_compacted_end(&self) -> Offset {
        self.compacted_end()
    }
    /// Whether the log knows a producer with transactions. `None` unless a mirror copies it.
    fn has_copied_transactions(&self) -> Result<Option<bool>, Self::Error> {
        Ok(None)
    }
}
