//! The transaction coordinator of one `__transaction_state` partition: a pure state machine.
//!
//! [`Coordinator::step`] takes an [`Event`] (a request, the outcome of an append or of markers, a tick) and adds
//! [`Effect`]s (replies, records to write, markers to send). The broker around it owns the log, the clock and the
//! sockets. The rules are those of KIP-98, KIP-360 and KIP-890. See `OVERVIEW.md`.

mod add_partitions;
mod appends;
mod config;
mod coordinator;
mod counts;
mod deferred_additions;
mod describe;
mod effect;
mod end_txn;
mod event;
mod expiry;
mod id_pattern;
mod init_producer_id;
mod list;
mod markers;
mod partitions;
mod producer;
mod producer_ids;
mod record;
mod replay;
mod restored;
mod rules;
mod state;
mod timers;
mod transaction;

pub use config::{Config, Limits};
pub use coordinator::Coordinator;
pub use counts::TransactionCounts;
pub use describe::TransactionDescription;
pub use effect::{AbortReason, Effect, Reply, TxnMarker};
pub use event::{
    AddOffsetsToTxn, AddPartitionsToTxn, AppendToken, EndTxn, Event, InitProducerId, MarkerOutcome,
    MarkerToken, RequestId, TopicPartition,
};
pub use id_pattern::{IdPattern, InvalidIdPattern};
pub use list::{ListedTransaction, TransactionFilter};
pub use partitions::Partitions;
pub use producer::{Producer, TransactionVersion};
pub use record::{Record, TransactionMetadata};
pub use restored::{RestoredCoordinators, RestoredOutcome, RestoredTransaction};
pub use rules::Rules;
pub use state::TransactionState;
