//! What the coordinator asks the broker to do: send replies, write records, and log and count state changes.

use std::sync::Arc;

use strom_types::{AppendToken, RequestId, TopicIdPartition};

use crate::record::Record;
use crate::replies::Reply;
use crate::state::GroupState;
use crate::transactions::{EndTransaction, Producer};

#[derive(Clone, PartialEq, Debug)]
pub enum Effect {
    Reply {
        request: RequestId,
        reply: Reply,
    },
    /// Write the records in the order of the tokens. Send [`crate::Event::Appended`] when all of them are committed.
    /// They may be split into several batches.
    Append {
        token: AppendToken,
        records: Arc<[Record]>,
    },
    /// As `Append`, in batches of the producer's transaction.
    AppendInTransaction {
        token: AppendToken,
        producer: Producer,
        records: Arc<[Record]>,
    },
    /// Write the marker in the same order as the appends.
    WriteMarker {
        token: AppendToken,
        marker: EndTransaction,
    },
    /// A reset or a deletion has removed records of a share group that waited for their dead letters.
    DeadLettersDropped {
        group: Arc<str>,
        partition: TopicIdPartition,
        records: u64,
    },
    /// A group changed its state. For logs and metrics.
    Transition {
        group: Arc<str>,
        from: GroupState,
        to: GroupState,
        /// The group epoch if it is a consumer group.
        generation: i32,
        reason: String,
    },
}
