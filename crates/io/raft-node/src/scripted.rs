//! A handle whose raft node is controlled by a test, which decides when and in which order proposals complete.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Instant;

use bytes::Bytes;
use strom_types::NodeId;
use tokio::sync::{oneshot, watch};

use crate::error::ProposeError;
use crate::handle::RaftHandle;
use crate::inbox::{Inbox, Request};
use crate::status::RaftStatus;

/// A proposal that waits for its outcome.
#[derive(Debug)]
pub struct ScriptedProposal {
    pub term: u64,
    pub data: Bytes,
    reply: oneshot::Sender<Result<u64, ProposeError>>,
}

impl ScriptedProposal {
    pub fn end(self, outcome: Result<u64, ProposeError>) {
        // The caller may have given up.
        let _ = self.reply.send(outcome);
    }
}

/// The test's side of the handle.
pub struct ScriptedRaft {
    inbox: Arc<Inbox>,
    status: watch::Sender<RaftStatus>,
}

impl ScriptedRaft {
    pub fn new(status: RaftStatus) -> (Self, RaftHandle) {
        let inbox = Arc::new(Inbox::default());
        let (status, watched) = watch::channel(status);
        let handle = RaftHandle {
            inbox: inbox.clone(),
            status: watched,
            id: Arc::new(AtomicU64::new(1)),
            node_id: NodeId(0),
            cluster_id: "scripted".into(),
            snapshot_bytes_max: 0,
        };
        (ScriptedRaft { inbox, status }, handle)
    }

    pub fn set_status(&self, status: RaftStatus) {
        self.status.send_replace(status);
    }

    /// Returns the next proposal, if there is one. Requests for a read index that came before it are answered at once.
    pub fn proposal(&self) -> Option<ScriptedProposal> {
        let requests = self.inbox.next_batch(Instant::now()).requests;
        let mut proposals = requests.into_iter().filter_map(|request| match request {
            Request::Propose { term, data, reply } => Some(ScriptedProposal { term, data, reply }),
            Request::ReadIndex(reply) => {
                let _ = reply.send(Ok(self.status.borrow().applied));
                None
            }
            _ => None,
        });
        proposals.next()
    }
}
