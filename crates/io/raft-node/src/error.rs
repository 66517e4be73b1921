//! Why a request to the node or a message from a peer was refused.

use strom_types::NodeId;
use thiserror::Error;

/// Why a proposal was not acknowledged. All errors except `Indeterminate` mean that nothing was written.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum ProposeError {
    #[error("not the leader")]
    NotLeader { leader: Option<NodeId> },
    /// The node lost its leadership or stopped while the entry was being replicated. The entry may or may not be
    /// applied.
    #[error("it is not known whether the entry was committed")]
    Indeterminate,
    #[error("too many or too large proposals are pending")]
    Overloaded,
    #[error("the proposal is over {bytes_max} bytes")]
    TooLarge { bytes_max: usize },
    #[error("shutting down")]
    ShuttingDown,
}

/// Why there is no read index. A read changes nothing, so it can always be retried.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum ReadError {
    #[error("no quorum confirmed the read in time")]
    Unavailable,
    #[error("too many reads are pending")]
    Overloaded,
    #[error("shutting down")]
    ShuttingDown,
}

/// Why the leadership cannot be transferred.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum TransferError {
    #[error("not the leader")]
    NotLeader { leader: Option<NodeId> },
    #[error("node {0} is not a voter")]
    NotAVoter(NodeId),
    #[error("shutting down")]
    ShuttingDown,
}

/// Why a peer's message was rejected.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum StepError {
    #[error("the message is for another cluster than {0}")]
    OtherCluster(String),
    #[error("the message is for another member than this one, node {0}")]
    NotForMe(NodeId),
    #[error("too many messages are pending")]
    Overloaded,
    #[error("shutting down")]
    ShuttingDown,
}

/// The raft thread has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("the raft node has stopped")]
pub struct NodeStopped;

/// The envelope was dropped, because there is no connection or the peer's queue is full. Raft sends important
/// messages again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("the peer cannot be reached now")]
pub struct PeerUnreachable;
