//! The bounded inbox of the raft thread. It returns everything that has arrived as one batch, peers first.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use strom_locks::{Condvar, Mutex};
use strom_proto::v1::RaftEnvelope;
use strom_types::NodeId;
use tokio::sync::oneshot;

use crate::driver::{IncomingSnapshot, MemberChange, MemberChangeError, NewQuorum};
use crate::error::{ProposeError, ReadError, TransferError};
use crate::identity::RaftId;
use crate::status::QuorumDescription;

/// An event from the network or the transport.
pub(crate) enum PeerEvent {
    Envelope(RaftEnvelope),
    Snapshot(IncomingSnapshot),
    Unreachable(RaftId),
    SnapshotReport { peer: RaftId, delivered: bool },
}

/// A request from this process.
pub(crate) enum Request {
    Propose {
        term: u64,
        data: Bytes,
        reply: oneshot::Sender<Result<u64, ProposeError>>,
    },
    ReadIndex(oneshot::Sender<Result<u64, ReadError>>),
    Describe(oneshot::Sender<QuorumDescription>),
    Transfer(NodeId, oneshot::Sender<Result<(), TransferError>>),
    ChangeMembers(MemberChange, oneshot::Sender<Result<(), MemberChangeError>>),
    StepDown,
    Suspend,
    Restart(NewMember),
}

/// What a node continues as, without its log.
pub(crate) enum NewMember {
    /// The generation that a leader has added.
    Joined(u32),
    SoleVoter(NewQuorum),
}

impl Request {
    /// Fails the request because the node has stopped. A proposal was not written.
    fn refuse(self) {
        // The caller may have given up.
        match self {
            Request::Propose { reply, .. } => drop(reply.send(Err(ProposeError::ShuttingDown))),
            Request::ReadIndex(reply) => drop(reply.send(Err(ReadError::ShuttingDown))),
            Request::Describe(reply) => drop(reply),
            Request::Transfer(_, reply) => drop(reply),
            Request::ChangeMembers(_, reply) => drop(reply),
            Request::StepDown | Request::Suspend | Request::Restart(_) => {}
        }
    }
}

/// Limits on the queued envelopes. Raft resends what is dropped.
const ENVELOPES_MAX: usize = 1024;
const ENVELOPE_BYTES_MAX: usize = 32 << 20;
const REQUESTS_MAX: usize = 8192;
/// Limit on requests and messages per turn. They share one disk write, which must stay short.
const BATCH_MAX: usize = 1024;

#[derive(Default)]
struct Queues {
    peers: VecDeque<PeerEvent>,
    envelopes: usize,
    envelope_bytes: usize,
    requests: VecDeque<Request>,
    closed: bool,
}

/// What the raft thread processes in one turn.
#[derive(Default)]
pub(crate) struct Batch {
    pub(crate) peers: Vec<PeerEvent>,
    pub(crate) requests: Vec<Request>,
    pub(crate) closed: bool,
}

#[derive(Default)]
pub(crate) struct Inbox {
    queues: Mutex<Queues>,
    filled: Condvar,
}

/// Why an item was refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PushError {
    Full,
    Closed,
}

fn message_bytes(envelope: &RaftEnvelope) -> usize {
    envelope.messages.iter().map(Bytes::len).sum()
}

impl Inbox {
    pub(crate) fn push_envelope(&self, envelope: RaftEnvelope) -> Result<(), PushError> {
        let bytes = message_bytes(&envelope);
        let mut queues = self.queues.lock();
        if queues.closed {
            return Err(PushError::Closed);
        }
        if queues.envelopes >= ENVELOPES_MAX || queues.envelope_bytes + bytes > ENVELOPE_BYTES_MAX {
            return Err(PushError::Full);
        }
        queues.envelopes += 1;
        queues.envelope_bytes += bytes;
        queues.peers.push_back(PeerEvent::Envelope(envelope));
        self.filled.notify_one();
        Ok(())
    }

    /// Only one snapshot may be queued.
    pub(crate) fn push_snapshot(&self, snapshot: IncomingSnapshot) -> Result<(), PushError> {
        let mut queues = self.queues.lock();
        if queues.closed {
            return Err(PushError::Closed);
        }
        if queues
            .peers
            .iter()
            .any(|event| matches!(event, PeerEvent::Snapshot(_)))
        {
            return Err(PushError::Full);
        }
        queues.peers.push_back(PeerEvent::Snapshot(snapshot));
        self.filled.notify_one();
        Ok(())
    }

    /// Never refuses a report. There is at most one per failure, and none may be lost.
    fn push_report(&self, report: PeerEvent) {
        let mut queues = self.queues.lock();
        if !queues.closed {
            queues.peers.push_back(report);
            self.filled.notify_one();
        }
    }

    pub(crate) fn push_request(&self, request: Request) -> Result<(), PushError> {
        let mut queues = self.queues.lock();
        if queues.closed {
            return Err(PushError::Closed);
        }
        if queues.requests.len() >= REQUESTS_MAX {
            return Err(PushError::Full);
        }
        queues.requests.push_back(request);
        self.filled.notify_one();
        Ok(())
    }

    /// Closes the inbox and fails the requests that are still queued.
    pub(crate) fn close(&self) {
        let requests = {
            let mut queues = self.queues.lock();
            queues.closed = true;
            std::mem::take(&mut queues.requests)
        };
        self.filled.notify_all();
        requests.into_iter().for_each(Request::refuse);
    }

    /// Waits until something arrives or the time `until` is reached. A snapshot is the last peer event of its batch,
    /// because a turn can install only one.
    pub(crate) fn next_batch(&self, until: Instant) -> Batch {
        let mut queues = self.queues.lock();
        while queues.peers.is_empty() && queues.requests.is_empty() && !queues.closed {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            queues = self.filled.wait_for(queues, left);
        }
        let mut batch = Batch {
            closed: queues.closed,
            ..Batch::default()
        };
        while batch.peers.len() < BATCH_MAX
            && let Some(event) = queues.peers.pop_front()
        {
            let snapshot = matches!(event, PeerEvent::Snapshot(_));
            if let PeerEvent::Envelope(envelope) = &event {
                queues.envelopes -= 1;
                queues.envelope_bytes -= message_bytes(envelope);
            }
            batch.peers.push(event);
            if snapshot {
                break;
            }
        }
        let take = queues.requests.len().min(BATCH_MAX);
        batch.requests.extend(queues.requests.drain(..take));
        batch
    }
}

/// Lets a transport report to raft which peers are unreachable and whether snapshots were delivered.
#[derive(Clone)]
pub struct DeliveryReporter {
    inbox: Arc<Inbox>,
}

impl DeliveryReporter {
    pub(crate) fn new(inbox: Arc<Inbox>) -> Self {
        DeliveryReporter { inbox }
    }

    /// Reports that the connection to a peer broke. Messages sent on it may be lost.
    pub fn unreachable(&self, peer: RaftId) {
        self.inbox.push_report(PeerEvent::Unreachable(peer));
    }

    pub(crate) fn snapshot(&self, peer: RaftId, delivered: bool) {
        self.inbox
            .push_report(PeerEvent::SnapshotReport { peer, delivered });
    }
}

#[cfg(test)]
mod tests;
