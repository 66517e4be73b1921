//! Transfers the quorum's leadership before a controller stops or loses its vote.

use std::time::Duration;

use strom_raft_node::{RaftHandle, RaftRole};
use tokio::time::timeout;

/// How long a leader waits for another voter to take over.
pub(crate) const HAND_OVER_MAX: Duration = Duration::from_secs(1);

/// Transfers the leadership to the voter that can take over soonest, if one answers.
pub(crate) async fn hand_over(raft: &RaftHandle) {
    let mut status = raft.status();
    if status.borrow().role != RaftRole::Leader {
        return;
    }
    let Ok(quorum) = raft.describe().await else {
        return;
    };
    let Some(next) = quorum.successor else {
        return;
    };
    if raft.transfer_leadership(next).await.is_ok() {
        let handed = status.wait_for(|now| now.role != RaftRole::Leader && now.leader.is_some());
        // If the transfer fails, the other voters elect a leader.
        let _ = timeout(HAND_OVER_MAX, handed).await;
    }
}
