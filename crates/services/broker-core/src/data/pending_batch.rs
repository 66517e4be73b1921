//! A produced batch on its way from the stream to the partition's log.

use std::sync::Arc;

use strom_records::ReceivedBatch;

use super::pending_reply::PendingReply;
use crate::partition::{Partition, PartitionJoin, ProduceError, ProduceOptions, ValidatedBatch};

/// One partition's records in a produce request.
pub(super) struct PendingBatch {
    pub partition: Arc<Partition>,
    pub received: ReceivedBatch,
    pub options: ProduceOptions,
    pub transaction: Option<TransactionJoin>,
    pub pending_reply: Arc<PendingReply>,
    /// Index of the partition in the reply.
    pub index: usize,
}

/// The transaction of a produce request, and how partitions join it.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct TransactionJoin {
    pub(super) transactional_id: Arc<str>,
    pub(super) joins: PartitionJoin,
}

pub(super) type ValidationResult = Result<ValidatedBatch, ProduceError>;

/// The next batch to append, or to reject with the error.
pub(super) type CheckedBatch = (PendingBatch, ValidationResult);
