//! Changes of a log that must be durable before its replica continues, and their outcomes.

use std::sync::Arc;

use bytes::Bytes;
use strom_types::{LeaderEpoch, Offset};

use super::Log;
use crate::config::FollowerAppend;
use crate::error::LogError;

/// A change for [`Log::begin`] or [`Log::mutate`].
#[derive(Clone, Debug)]
pub enum Mutation {
    /// Removes every batch that contains the offset or follows it, and every epoch that begins at the offset or later.
    /// The producer state becomes what it was at that offset. Epochs are removed even if the offset is at or past the
    /// log's end (KAFKA-10706). If the offset is below the log start, the log restarts empty at the offset, as in
    /// Kafka. A gap at the start of the log, whose epoch is unknown, is removed too. The outcome is the new log end.
    TruncateTo(Offset),
    /// Drops everything and restarts the log, empty, at the offset. Used when the leader's log start lies past this
    /// log's end.
    RestartAt(Offset),
    /// Appends the first batches to an empty log whose start offset lies inside a batch, because that is where the
    /// leader's log starts. That batch is kept whole, as in Kafka (UnexpectedAppendOffsetException). The outcome is the
    /// log end, which has not moved if the records were refused.
    AppendAcrossStart { records: Bytes, by: FollowerAppend },
    /// Deletes records below the offset, for DeleteRecords and retention, and removes segments that lie wholly below
    /// it, except the active one. An offset at or below the current log start changes nothing. An offset past the log's
    /// end is an error. The caller keeps the offset at or below the high watermark, and requests this while nothing
    /// else can change the log. A truncation to below the offset cancels it unless it is done. The outcome is the log
    /// start.
    AdvanceStart(Offset),
    /// Starts the leader epoch at the log's end, even if no record ever follows (KAFKA-7415). This must be durable
    /// before the new leader's first append. The outcome is the epoch's start offset.
    AssignEpoch(LeaderEpoch),
}

/// A mutation that is durable, or has failed permanently.
#[derive(Clone, Debug)]
pub struct CompletedMutation {
    pub log: Arc<Log>,
    pub mutation: Mutation,
    pub outcome: Result<Offset, LogError>,
}
