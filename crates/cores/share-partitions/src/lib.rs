//! The records of one topic partition that a share group has in flight (KIP-932): a pure state machine.
//!
//! The leader of the partition keeps one [`SharePartition`] for each share group that consumes it. Methods take the
//! time, and add [`Effect`]s for the caller to carry out. See `OVERVIEW.md` for the order of calls.

mod acknowledge;
mod acquire;
mod completion;
mod config;
mod dead_letter_queue;
mod effect;
mod fetch_slot;
mod key_order;
mod quota;
mod record;
mod request;
mod share_partition;
mod state;
mod store;
mod window;
mod writes;

pub use config::Config;
pub use dead_letter_queue::{CopyAttempt, CopyOutcome, DeadLetter, DeadLetterQueue};
pub use effect::{DeadLetterReason, DeadLetters, Effect};
pub use request::{
    AcknowledgeRequest, AcknowledgementBatch, AcquireMode, AcquireRequest, AcquiredRecords, BatchContent,
    FetchPlan, FetchedBatch, LogOffsets, RecordKey, SessionEnd, SessionId,
};
pub use share_partition::{Progress, SharePartition};
pub use state::{DeliveryState, InvalidState, PartitionState, StateBatch};
pub use strom_types::RequestId;
