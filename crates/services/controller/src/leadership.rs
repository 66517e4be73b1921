//! Connects the controller core with raft: changes of leadership, proposals and their outcomes. There are no tasks or
//! channels here, so that the simulator can use it too.

use std::time::Duration;

use strom_metadata::{Answer, ControllerCore, CoreConfig, FIRST_LEVEL, Image, NextBatch};
use strom_proto::convert::service_error;
use strom_raft_node::{ProposeError, RaftRole, RaftStatus};
use strom_types::{ErrorCode, MetadataOffset, Mono, WallMs};

/// Pause after raft has refused a proposal.
const REFUSAL_PAUSE: Duration = Duration::from_millis(50);

/// The controller core and the term in which it leads.
pub struct Leadership {
    core: ControllerCore,
    cluster_id: String,
    /// The last term in which this node led. It leads again only in a higher one.
    term: u64,
    /// There are no proposals before this time.
    pause_until: Mono,
    last_turn: Mono,
    /// The process was paused if there is a longer time between two turns.
    turn_max: Duration,
}

/// The consequences of a new raft status.
#[derive(Debug, Default)]
pub struct RoleChange {
    /// This node has lost the leadership. These answers fail its pending requests.
    pub lost: Option<Vec<Answer>>,
    /// This node is now the active controller.
    pub gained: bool,
}

impl Leadership {
    /// `cluster_id` is the id for a new cluster.
    pub fn new(config: CoreConfig, cluster_id: String, turn_max: Duration, now: Mono) -> Self {
        Leadership {
            core: ControllerCore::new(config),
            cluster_id,
            term: 0,
            pause_until: Mono(0),
            last_turn: now,
            turn_max,
        }
    }

    pub fn core(&mut self) -> &mut ControllerCore {
        &mut self.core
    }

    pub fn is_leading(&self) -> bool {
        self.core.is_leading()
    }

    pub fn term(&self) -> u64 {
        self.term
    }

    /// Call this at least every `turn_max`. A longer interval counts as a pause of this process, which must not fence
    /// brokers.
    pub fn begin_turn(&mut self, now: Mono) {
        if now.since(self.last_turn) > self.turn_max {
            self.core.was_away(now);
        }
        self.last_turn = now;
    }

    /// Applies a new raft status. `image` returns the committed metadata.
    pub fn follow(&mut self, status: &RaftStatus, image: impl FnOnce() -> Image, now: Mono) -> RoleChange {
        let mut change = RoleChange::default();
        let leads = status.role == RaftRole::Leader && status.ready_to_lead;
        if self.core.is_leading() && (!leads || status.term != self.term) {
            change.lost = Some(self.core.lost_leadership());
        }
        if !self.core.is_leading() && leads && status.term > self.term {
            self.term = status.term;
            let level = status.feature_level_max.max(FIRST_LEVEL);
            self.core.became_leader(image(), &self.cluster_id, level, now);
            change.gained = true;
        }
        change
    }

    /// Returns the next entry for raft. Only one entry is in flight at a time.
    pub fn next_batch(&mut self, now: Mono, wall: WallMs) -> NextBatch {
        if now < self.pause_until {
            return NextBatch::default();
        }
        self.core.next_batch(now, wall)
    }

    /// Handles the outcome of the entry that was proposed in `term`, and returns the answers to its requests. If this
    /// node has lost the leadership since, those requests have already been answered.
    pub fn conclude(
        &mut self,
        term: u64,
        outcome: &Result<u64, ProposeError>,
        image: impl FnOnce() -> Image,
        now: Mono,
    ) -> Vec<Answer> {
        if term != self.term || !self.core.is_leading() {
            return Vec::new();
        }
        let refused = match outcome {
            Ok(index) => return self.core.committed(MetadataOffset(*index), &image(), now),
            Err(ProposeError::Indeterminate) => return self.core.lost_leadership(),
            Err(refused) => refused,
        };
        let code = match refused {
            ProposeError::NotLeader { .. } => ErrorCode::NotController,
            ProposeError::ShuttingDown => ErrorCode::ControllerUnavailable,
            ProposeError::TooLarge { .. } => ErrorCode::PolicyViolation,
            ProposeError::Overloaded | ProposeError::Indeterminate => ErrorCode::Overloaded,
        };
        self.pause_until = now + REFUSAL_PAUSE;
        self.core.refused(&service_error(code, refused.to_string()), now)
    }

    /// Longest time until the next turn.
    pub fn idle(&self, now: Mono, at_most: Duration) -> Duration {
        let due = self.core.next_wakeup().map_or(at_most, |due| due.since(now));
        due.max(self.pause_until.since(now)).min(at_most)
    }
}

/// Replaces answers by errors, because this node could not confirm its leadership. The requests have written nothing.
pub fn unconfirmed(answers: Vec<Answer>) -> Vec<Answer> {
    let refuse = |answer: Answer| Answer {
        reply: Err(service_error(
            ErrorCode::NotController,
            "this controller could not confirm that it leads the quorum",
        )),
        ..answer
    };
    answers.into_iter().map(refuse).collect()
}
