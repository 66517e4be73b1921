//! What the coordinator asks the broker to do: send replies, write records, send markers and allocate producer ids.

use std::sync::Arc;

use strom_types::ErrorCode;

use crate::event::{AppendToken, MarkerToken, RequestId};
use crate::partitions::Partitions;
use crate::producer::{Producer, TransactionVersion};
use crate::record::Record;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    Reply {
        request: RequestId,
        reply: Reply,
    },
    /// Write the records in the order of the tokens. Send [`crate::Event::Appended`] when all of them are committed.
    Append {
        token: AppendToken,
        records: Arc<[Record]>,
    },
    /// Send the marker to the leaders of its partitions, and report the outcome with [`crate::Event::MarkersWritten`].
    WriteMarker(TxnMarker),
    /// Send [`crate::Event::ProducerIds`], however long it takes.
    AllocateProducerIds {
        count: usize,
    },
    /// The coordinator aborts a transaction that its client has not ended. For logs and metrics.
    Aborting {
        transactional_id: Arc<str>,
        producer: Producer,
        reason: AbortReason,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AbortReason {
    /// The transaction has lasted longer than its client's `transaction.timeout.ms`.
    TimedOut,
    /// The client, or another one with its transactional id, has sent InitProducerId.
    ProducerInitialized,
}

/// A transaction marker for several partitions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TxnMarker {
    pub token: MarkerToken,
    pub transactional_id: Arc<str>,
    pub producer: Producer,
    pub committed: bool,
    pub partitions: Partitions,
    /// With [`TransactionVersion::V2`], `producer` has a higher epoch than the transaction's records.
    pub version: TransactionVersion,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reply {
    /// PRODUCER_FENCED is for v4 and later. Older versions get INVALID_PRODUCER_EPOCH instead.
    InitProducerId(Result<Producer, ErrorCode>),
    /// One error per partition, in the order of the request. PRODUCER_FENCED is for v2 and later.
    AddPartitionsToTxn(Vec<ErrorCode>),
    /// PRODUCER_FENCED is for v2 and later.
    AddOffsetsToTxn(ErrorCode),
    /// The producer id and epoch with which the client continues. v5 and later return them. PRODUCER_FENCED is for v2
    /// and later.
    EndTxn(Result<Producer, ErrorCode>),
}

impl Reply {
    /// The reply to the same request if it fails.
    pub(crate) fn with_error(self, error: ErrorCode) -> Reply {
        match self {
            Reply::InitProducerId(_) => Reply::InitProducerId(Err(error)),
            Reply::AddPartitionsToTxn(errors) => Reply::AddPartitionsToTxn(vec![error; errors.len()]),
            Reply::AddOffsetsToTxn(_) => Reply::AddOffsetsToTxn(error),
            Reply::EndTxn(_) => Reply::EndTxn(Err(error)),
        }
    }
}
