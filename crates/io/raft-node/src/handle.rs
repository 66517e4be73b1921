//! The handle through which the rest of the process uses the node: propose, read, watch, describe, and deliver peers'
//! messages.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use strom_proto::v1::RaftEnvelope;
use strom_types::NodeId;
use tokio::sync::{oneshot, watch};

use crate::driver::{IncomingSnapshot, MemberChange, MemberChangeError, NewQuorum};
use crate::error::{NodeStopped, ProposeError, ReadError, StepError, TransferError};
use crate::inbox::{Inbox, NewMember, PushError, Request};
use crate::status::{QuorumDescription, RaftStatus};

/// Cheap to clone. Every call fails with `ShuttingDown` or [`NodeStopped`] once the node has stopped.
#[derive(Clone)]
pub struct RaftHandle {
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) status: watch::Receiver<RaftStatus>,
    /// Changes when the node becomes a new member.
    pub(crate) id: Arc<AtomicU64>,
    pub(crate) node_id: NodeId,
    pub(crate) cluster_id: Arc<str>,
    pub(crate) snapshot_bytes_max: u64,
}

impl fmt::Debug for RaftHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RaftHandle")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

impl RaftHandle {
    /// Commits `data` and returns the index at which this member has applied it. `term` is the term in which the caller
    /// made its decision. In any other term the proposal is refused, because other leaders may have written to the log
    /// since. Empty data is a barrier: it is committed, but the state machine does not see it. Dropping the future does
    /// not withdraw the proposal.
    pub async fn propose(&self, term: u64, data: Bytes) -> Result<u64, ProposeError> {
        let (reply, outcome) = oneshot::channel();
        self.inbox
            .push_request(Request::Propose { term, data, reply })
            .map_err(|refused| match refused {
                PushError::Full => ProposeError::Overloaded,
                PushError::Closed => ProposeError::ShuttingDown,
            })?;
        outcome.await.unwrap_or(Err(ProposeError::Indeterminate))
    }

    /// Returns an index that covers every proposal acknowledged before this call on any member, and that is already
    /// applied here.
    pub async fn read_index(&self) -> Result<u64, ReadError> {
        let (reply, outcome) = oneshot::channel();
        self.inbox
            .push_request(Request::ReadIndex(reply))
            .map_err(|refused| match refused {
                PushError::Full => ReadError::Overloaded,
                PushError::Closed => ReadError::ShuttingDown,
            })?;
        outcome.await.unwrap_or(Err(ReadError::ShuttingDown))
    }

    pub fn status(&self) -> watch::Receiver<RaftStatus> {
        self.status.clone()
    }

    pub async fn describe(&self) -> Result<QuorumDescription, NodeStopped> {
        let (reply, description) = oneshot::channel();
        self.inbox
            .push_request(Request::Describe(reply))
            .map_err(|_| NodeStopped)?;
        description.await.map_err(|_| NodeStopped)
    }

    /// Starts to transfer the leadership to `node`. [`RaftHandle::status`] shows when the transfer is done.
    pub async fn transfer_leadership(&self, node: NodeId) -> Result<(), TransferError> {
        let (reply, outcome) = oneshot::channel();
        self.inbox
            .push_request(Request::Transfer(node, reply))
            .map_err(|_| TransferError::ShuttingDown)?;
        outcome.await.unwrap_or(Err(TransferError::ShuttingDown))
    }

    /// See [`crate::Driver::step_down`]. The status shows the result.
    pub fn step_down(&self) {
        let _ = self.inbox.push_request(Request::StepDown);
    }

    /// Proposes a membership change. [`RaftHandle::describe`] shows when it is done.
    pub async fn change_members(&self, change: MemberChange) -> Result<(), MemberChangeError> {
        let (reply, outcome) = oneshot::channel();
        self.inbox
            .push_request(Request::ChangeMembers(change, reply))
            .map_err(|_| MemberChangeError::ShuttingDown)?;
        outcome.await.unwrap_or(Err(MemberChangeError::ShuttingDown))
    }

    /// Makes this node the new member of this generation, which the leader has added to the quorum. The node's log and
    /// state start from nothing.
    pub fn join(&self, generation: u32) -> Result<(), NodeStopped> {
        self.request(Request::Restart(NewMember::Joined(generation)))
    }

    /// See [`crate::Driver::suspend`].
    pub fn suspend(&self) -> Result<(), NodeStopped> {
        self.request(Request::Suspend)
    }

    /// See [`crate::Driver::become_sole_voter`]. The status shows when the node leads.
    pub fn become_sole_voter(&self, start: NewQuorum) -> Result<(), NodeStopped> {
        self.request(Request::Restart(NewMember::SoleVoter(start)))
    }

    fn request(&self, request: Request) -> Result<(), NodeStopped> {
        self.inbox.push_request(request).map_err(|_| NodeStopped)
    }

    /// Delivers a peer's envelope. The raft thread checks the contents, and drops and counts invalid messages.
    pub fn step(&self, envelope: RaftEnvelope) -> Result<(), StepError> {
        self.check_addresses(&envelope.cluster_id, envelope.to)?;
        self.inbox.push_envelope(envelope).map_err(refused)
    }

    /// Delivers a snapshot whose chunks are complete and verified.
    pub fn install_snapshot(&self, snapshot: IncomingSnapshot) -> Result<(), StepError> {
        self.check_addresses(&snapshot.envelope.cluster_id, snapshot.envelope.to)?;
        self.inbox.push_snapshot(snapshot).map_err(refused)
    }

    pub(crate) fn check_addresses(&self, cluster_id: &str, to: u64) -> Result<(), StepError> {
        if cluster_id != &*self.cluster_id {
            return Err(StepError::OtherCluster(self.cluster_id.to_string()));
        }
        if to != self.id.load(Ordering::Acquire) {
            return Err(StepError::NotForMe(self.node_id));
        }
        Ok(())
    }
}

fn refused(refused: PushError) -> StepError {
    match refused {
        PushError::Full => StepError::Overloaded,
        PushError::Closed => StepError::ShuttingDown,
    }
}
