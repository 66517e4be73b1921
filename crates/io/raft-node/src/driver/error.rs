//! Why a driver cannot be opened or has failed.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;

use bytes::Bytes;
use thiserror::Error;

use crate::config::ConfigError;
use crate::identity::IdentityError;
use crate::state_machine::{ApplyError, RestoreError, StateMachine};
use crate::store::StoreError;

/// Why a node cannot start on its storage.
#[derive(Debug, Error)]
pub enum OpenError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error("cannot use the controller's directory {path}: {source}")]
    Directory { path: PathBuf, source: IdentityError },
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Restore(#[from] SnapshotRejected),
    #[error("raft: {0}")]
    Raft(#[from] raft::Error),
    #[error(transparent)]
    Apply(Box<DriverError>),
    #[error(
        "the quorum was started with the voters {stored:?} and has not formed yet, but {configured:?} are configured: start it with \
         the same voters, or all of them with empty directories"
    )]
    VotersChanged { stored: Vec<u64>, configured: Vec<u64> },
}

/// The state machine rejected a snapshot.
#[derive(Debug, Error)]
#[error(
    "the snapshot at {index} cannot be restored: {reason}. Start the version that wrote it, or a later one"
)]
pub struct SnapshotRejected {
    pub index: u64,
    pub reason: RestoreError,
}

/// Why a node had to stop. Only a restart can help.
#[derive(Debug, Error)]
pub enum DriverError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Restore(#[from] SnapshotRejected),
    #[error(
        "the committed entry {index} cannot be applied: {reason}. Nothing after it was applied, and a restart tries it \
         again: start the version that wrote it, or a later one"
    )]
    Apply { index: u64, reason: ApplyError },
    #[error("raft: {0}")]
    Raft(#[from] raft::Error),
    #[error("entry {0} changes the membership in a way that this version does not know")]
    MembershipChange(u64),
    #[error("cannot start as a new member: {0}")]
    Join(Box<OpenError>),
    #[error("raft accepted a snapshot at {0} whose chunks are missing")]
    SnapshotLost(u64),
}

pub(crate) fn restore(
    machine: &mut impl StateMachine,
    index: u64,
    chunks: Vec<Bytes>,
) -> Result<(), SnapshotRejected> {
    machine
        .restore(index, chunks)
        .map_err(|reason| SnapshotRejected { index, reason })
}

/// Applies one entry. A panic is reported like an error, so that the message names the entry. The state machine is not
/// used afterwards.
pub(crate) fn apply(machine: &mut impl StateMachine, index: u64, data: &[u8]) -> Result<(), DriverError> {
    let reason = match catch_unwind(AssertUnwindSafe(|| machine.apply(index, data))) {
        Ok(Ok(())) => return Ok(()),
        Ok(Err(refusal)) => refusal,
        Err(panic) => ApplyError(format!(
            "the state machine panicked: {}",
            panic_text(panic.as_ref())
        )),
    };
    Err(DriverError::Apply { index, reason })
}

pub(crate) fn panic_text(panic: &(dyn Any + Send)) -> String {
    match (panic.downcast_ref::<&str>(), panic.downcast_ref::<String>()) {
        (Some(text), _) => (*text).to_owned(),
        (_, Some(text)) => text.clone(),
        _ => "without a message".to_owned(),
    }
}
