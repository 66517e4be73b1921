//! A member of the controllers' metadata quorum: raft-rs on RocksDB behind a small, checked API. See `OVERVIEW.md`.

mod config;
mod driver;
mod error;
mod handle;
mod identity;
mod inbox;
mod node;
#[cfg(feature = "scripted")]
mod scripted;
mod state_machine;
mod status;
pub mod store;
pub mod transport;
mod unsafe_recovery;

pub use config::{ConfigError, RaftConfig, Tuning};
pub use driver::{
    Driver, DriverConfig, DriverError, IncomingSnapshot, MemberChange, MemberChangeError, NewQuorum,
    OpenError, Outbox, OutgoingSnapshot, ProposalId, ReadId, SnapshotRejected,
};
pub use error::{NodeStopped, PeerUnreachable, ProposeError, ReadError, StepError, TransferError};
pub use handle::RaftHandle;
pub use identity::{IdentityError, RaftId, StorageId, StorageIdentity, read_marker};
pub use inbox::DeliveryReporter;
pub use node::{RaftNode, RunError};
#[cfg(feature = "scripted")]
pub use scripted::{ScriptedProposal, ScriptedRaft};
pub use state_machine::{ApplyError, RestoreError, StateMachine};
pub use status::{Member, QuorumDescription, RaftRole, RaftStatus};
pub use store::{SnapshotMeta, SnapshotSource};
pub use unsafe_recovery::UnsafeRecovery;
