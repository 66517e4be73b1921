//! Lets a member catch up whose disk has returned from a snapshot, and so lacks entries that it has acknowledged.
//!
//! raft-rs never lowers what a leader knows of a follower's log, so it would not send these entries again.

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::Driver;
use crate::state_machine::StateMachine;
use crate::store::Store;

/// The context of a rejection that withdraws earlier acknowledgements. Older leaders take it for an ordinary rejection.
const ENTRIES_LOST: &[u8] = b"entries lost";

/// A log that ends at this term and index, or later, has the committed entries that this member is known to have lost.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct VoteFloor {
    term: u64,
    index: u64,
}

impl VoteFloor {
    /// Whether the message requests a vote for a log that may lack these entries. That includes this member's own log.
    pub(super) fn bars(self, message: &Message) -> bool {
        let kind = message.get_msg_type();
        matches!(kind, MessageType::MsgRequestVote | MessageType::MsgRequestPreVote)
            && (message.log_term, message.index) < (self.term, self.index)
    }
}

impl<S: StateMachine, St: Store> Driver<S, St> {
    /// Handles a heartbeat that commits entries after the end of the log. A leader sends only a commit index that the
    /// receiver has acknowledged, so no ordinary restart causes this.
    pub(super) fn report_lost_entries(&mut self, mut heartbeat: Message) {
        if heartbeat.term < self.raw.raft.term {
            return;
        }
        let (term, index) = (heartbeat.term, std::mem::take(&mut heartbeat.commit));
        let log_end = self.raw.raft.raft_log.last_index();
        if self.vote_floor == VoteFloor::default() {
            tracing::error!(
                node = %self.config.node_id, acknowledged = index, log_end,
                "this controller's disk is an old copy; it fetches the lost entries from the leader"
            );
        }
        self.vote_floor = self.vote_floor.max(VoteFloor { term, index });
        self.raw.raft.msgs.push(Message {
            msg_type: MessageType::MsgAppendResponse,
            from: heartbeat.to,
            to: heartbeat.from,
            term,
            index,
            reject: true,
            reject_hint: log_end,
            context: ENTRIES_LOST.to_vec().into(),
            ..Message::default()
        });
        // The sender's term and leadership still count.
        let _ = self.raw.step(heartbeat);
        self.set_election_timeout();
    }

    /// Keeps raft-rs from relying on acknowledgements that may no longer hold. Call this before it gets the message.
    pub(super) fn discount_lost_entries(&mut self, message: &mut Message) {
        let raft = &mut self.raw.raft;
        match message.get_msg_type() {
            // An old copy may end with entries that the leader has replaced. Only appends compare the logs.
            MessageType::MsgHeartbeat if raft.raft_log.last_term() < message.term => message.commit = 0,
            MessageType::MsgAppendResponse if message.reject && message.get_context() == ENTRIES_LOST => {
                if raft.state == StateRole::Leader
                    && raft.term == message.term
                    && let Some(progress) = raft.mut_prs().get_mut(message.from)
                    && (1..=progress.matched).contains(&message.index)
                {
                    (progress.matched, progress.committed_index) = (0, 0);
                    progress.become_probe();
                    // The message now rejects the latest probe.
                    progress.next_idx = message.index + 1;
                }
            }
            _ => {}
        }
    }
}
