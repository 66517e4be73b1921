//! The records of `__transaction_state`.
//!
//! The broker encodes them as Kafka's `TransactionLogKey` and `TransactionLogValue` (version 1). A tombstone has no
//! value.

use std::sync::Arc;

use strom_types::{ProducerId, WallMs};

use crate::partitions::Partitions;
use crate::producer::{Producer, TransactionVersion};
use crate::state::TransactionState;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Record {
    Transaction {
        transactional_id: Arc<str>,
        value: Arc<TransactionMetadata>,
    },
    Tombstone {
        transactional_id: Arc<str>,
    },
}

impl Record {
    pub fn transactional_id(&self) -> &Arc<str> {
        match self {
            Record::Transaction { transactional_id, .. } | Record::Tombstone { transactional_id } => {
                transactional_id
            }
        }
    }
}

/// The state of a transactional id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionMetadata {
    /// The producer that may use the transactional id. While a transaction ends, its markers have this id and epoch.
    pub producer: Producer,
    /// The producer id and epoch that the client had before `producer`. If it repeats its InitProducerId with them,
    /// because it missed the reply, it gets `producer`. `None` once `producer` has been used, and if the previous epoch
    /// is fenced.
    pub previous: Option<Producer>,
    /// The producer id for the next transaction, if the current id has no epochs left.
    pub next_producer_id: Option<ProducerId>,
    pub timeout_ms: i32,
    pub state: TransactionState,
    /// Empty if there is no transaction.
    pub partitions: Partitions,
    pub last_update: WallMs,
    /// When the last transaction began. `None` if there was none since the last InitProducerId.
    pub started: Option<WallMs>,
    pub client_version: TransactionVersion,
}

impl TransactionMetadata {
    /// The producer id and epoch with which the client continues after the transaction that is ending.
    pub(crate) fn successor(&self) -> Producer {
        self.next_producer_id.map_or(self.producer, Producer::first)
    }
}
