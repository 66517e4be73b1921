//! The input of the coordinator: requests, the outcomes of appends and markers, and ticks.

use std::sync::Arc;

pub use strom_types::{AppendToken, RequestId};
use strom_types::{ErrorCode, LeaderEpoch, ProducerId};

use crate::producer::{Producer, TransactionVersion};

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    InitProducerId(RequestId, InitProducerId),
    AddPartitionsToTxn(RequestId, AddPartitionsToTxn),
    AddOffsetsToTxn(RequestId, AddOffsetsToTxn),
    EndTxn(RequestId, EndTxn),
    /// The records of this append are committed: the high watermark has passed them.
    Appended {
        token: AppendToken,
    },
    /// The records of this append are definitely not in the log. An unknown outcome is not a failure: send nothing
    /// until it is known, or unload the coordinator when leadership is lost.
    AppendFailed {
        token: AppendToken,
        error: ErrorCode,
    },
    /// The outcome of [`crate::Effect::WriteMarker`] for some or all of its partitions. Report each partition once.
    MarkersWritten {
        transactional_id: Arc<str>,
        token: MarkerToken,
        partitions: Vec<(TopicPartition, MarkerOutcome)>,
    },
    /// The reply to [`crate::Effect::AllocateProducerIds`]: ids that no producer has used.
    ProducerIds(Vec<ProducerId>),
    /// Time has passed; due no later than [`crate::Coordinator::next_deadline`].
    Tick,
}

/// An `InitProducerId` request with a transactional id.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct InitProducerId {
    pub transactional_id: String,
    pub timeout_ms: i32,
    /// The current producer id and epoch of the client (KIP-360, v3+). `None` = a new instance, which fences all
    /// others.
    pub producer: Option<Producer>,
    /// KIP-939 (v6, not released). Refused.
    pub enable_two_phase_commit: bool,
    /// KIP-939. Refused.
    pub keep_prepared_txn: bool,
}

/// One transaction in an `AddPartitionsToTxn` request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AddPartitionsToTxn {
    pub transactional_id: String,
    pub producer: Producer,
    pub partitions: Vec<TopicPartition>,
    /// Only checks whether the partitions are in the transaction. Partition leaders do this before a producer's first
    /// batch.
    pub verify_only: bool,
    /// [`TransactionVersion::V2`] from v4 on, which partition leaders send on behalf of clients.
    pub version: TransactionVersion,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AddOffsetsToTxn {
    pub transactional_id: String,
    pub producer: Producer,
    pub group_id: String,
    /// Number of partitions of `__consumer_offsets`.
    pub offsets_partitions: i32,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EndTxn {
    pub transactional_id: String,
    pub producer: Producer,
    pub committed: bool,
    /// [`TransactionVersion::V2`] from v5 on.
    pub version: TransactionVersion,
}

/// A partition, identified by the name of its topic.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TopicPartition {
    pub topic: String,
    pub partition: i32,
}

/// Identifies the end of one transaction. The tokens of a transactional id grow, so that a partition leader can
/// distinguish a late marker from one for the producer's next transaction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct MarkerToken {
    /// Leader epoch of the coordinator's partition when the marker was sent.
    pub coordinator_epoch: LeaderEpoch,
    pub number: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MarkerOutcome {
    /// The marker is committed in the partition's log.
    Written,
    /// The topic or partition no longer exists. This is certain only if the metadata is newer than the transaction. A
    /// partition that is left out by mistake blocks its readers permanently.
    Deleted,
    /// The marker may or may not have been written.
    Failed(ErrorCode),
}
