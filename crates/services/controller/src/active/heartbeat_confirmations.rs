//! Sends the replies to heartbeats once it is certain that this node still leads. They renew leases, and a new leader may
//! have given the partitions to other brokers.

use std::time::Duration;

use strom_metadata::unconfirmed_heartbeat;
use strom_proto::v1;
use strom_raft_node::{RaftHandle, RaftRole, RaftStatus};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::sleep;

/// Heartbeats that arrive within this time share a confirmation. So its cost does not grow with the cluster.
const PAUSE: Duration = Duration::from_millis(10);

pub(super) struct UnconfirmedReply {
    /// The term in which the core has made the reply.
    pub(super) term: u64,
    pub(super) reply: v1::BrokerHeartbeatReply,
    pub(super) to: oneshot::Sender<v1::BrokerHeartbeatReply>,
}

/// Runs until the sender is dropped. Each stream of heartbeats has only a few replies in the queue.
pub(super) async fn confirm_heartbeats(
    raft: RaftHandle,
    mut queue: mpsc::UnboundedReceiver<UnconfirmedReply>,
) {
    let (mut replies, mut confirmations) = (Vec::new(), JoinSet::new());
    while queue.recv_many(&mut replies, usize::MAX).await > 0 {
        while confirmations.try_join_next().is_some() {}
        // They overlap, because a grant that waits for two round trips of the quorum may end before it arrives.
        confirmations.spawn(confirm(raft.clone(), std::mem::take(&mut replies)));
        sleep(PAUSE).await;
    }
}

async fn confirm(raft: RaftHandle, replies: Vec<UnconfirmedReply>) {
    let term = replies.last().map_or(0, |last| last.term);
    let leads = still_leads(raft, term).await;
    for one in replies {
        let reply = match leads && one.term == term {
            true => one.reply,
            false => unconfirmed_heartbeat(&one.reply),
        };
        // Sending fails only if the caller has gone.
        let _ = one.to.send(reply);
    }
}

/// Confirms with a majority that this node still leads in `term`.
pub(super) async fn still_leads(raft: RaftHandle, term: u64) -> bool {
    let mut status = raft.status();
    let replaced = |now: &RaftStatus| now.role != RaftRole::Leader || now.term != term;
    tokio::select! {
        biased;
        _ = status.wait_for(replaced) => false,
        read = raft.read_index() => read.is_ok(),
    }
}
