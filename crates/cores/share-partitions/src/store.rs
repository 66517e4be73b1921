//! Writes of the state to the group coordinator.

use strom_types::{ErrorCode, Mono};

use crate::effect::Effect;
use crate::share_partition::SharePartition;
use crate::state::{PartitionState, StateBatch};
use crate::writes::Changes;

impl SharePartition {
    /// The state to write with `WriteSharePartitions`, after [`Effect::WriteNeeded`]. `None`: the last write is still
    /// under way, or none is needed.
    pub fn begin_write(&mut self) -> Option<PartitionState> {
        if self.is_closed || !self.writes.begin() {
            return None;
        }
        self.version += 1;
        Some(self.state())
    }

    /// The outcome of a write. An error means that it failed or that its outcome is unknown.
    pub fn written(&mut self, now: Mono, outcome: ErrorCode, effects: &mut Vec<Effect>) {
        let Some(changes) = self.writes.end() else {
            return;
        };
        if self.is_closed {
            return;
        }
        let is_fenced = matches!(
            outcome,
            ErrorCode::FencedLeaderEpoch
                | ErrorCode::FencedStateEpoch
                | ErrorCode::GroupIdNotFound
                | ErrorCode::UnknownTopicOrPartition
        );
        let reply = match outcome {
            ErrorCode::None => ErrorCode::None,
            _ if is_fenced => ErrorCode::NotLeaderOrFollower,
            error if error.is_retriable() => ErrorCode::CoordinatorNotAvailable,
            _ => ErrorCode::UnknownServerError,
        };
        let requests = changes.requests.iter();
        effects.extend(requests.map(|request| Effect::Reply(*request, reply)));
        if is_fenced {
            self.close(effects);
            effects.push(Effect::Fenced);
        } else if outcome.is_none() {
            self.stored(now, &changes, effects);
        } else {
            self.not_stored(now, &changes);
        }
        self.finish(now, effects);
    }

    fn stored(&mut self, now: Mono, changes: &Changes, effects: &mut Vec<Effect>) {
        self.writes.end_retry_delay();
        if self
            .awaited_version
            .is_some_and(|awaited| awaited <= self.version)
        {
            self.awaited_version = None;
            self.fetches.add_news();
        }
        for (first, last) in &changes.acknowledged {
            self.commit(*first, *last, now);
        }
        self.copy_dead_letters(&changes.acknowledged, effects);
        self.copy_dead_letters(&changes.dead_letters, effects);
    }

    fn not_stored(&mut self, now: Mono, changes: &Changes) {
        self.writes.failed(now);
        for (first, last) in &changes.acknowledged {
            self.roll_back(*first, *last, now);
        }
        self.writes.next.dead_letters.extend(&changes.dead_letters);
    }

    /// What the next leader would start with.
    fn state(&self) -> PartitionState {
        let mut state = PartitionState {
            state_epoch: self.state_epoch,
            version: self.version,
            start_offset: None,
            batches: Vec::new(),
        };
        for piece in self.window.all() {
            let (delivery_state, delivery_count) = piece.record.stored();
            let is_start = state.start_offset.is_none();
            if is_start && delivery_state.is_finished() {
                continue;
            }
            state.start_offset.get_or_insert(piece.first);
            let batch = StateBatch {
                first_offset: piece.first,
                last_offset: piece.last,
                delivery_state,
                delivery_count,
            };
            state.push(batch);
        }
        state.start_offset.get_or_insert(self.window.end());
        state
    }
}
