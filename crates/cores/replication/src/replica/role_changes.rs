//! Changes the role of a replica when the metadata changes (rules E1-E4 in `OVERVIEW.md`).

use strom_types::{BrokerEpoch, BrokerId, ErrorCode, PartitionEpoch};

use super::Replica;
use crate::effect::{Alarm, Effect, FetchAnswer};
use crate::event::FollowerFetch;
use crate::follower::{Follower, mixes_leaders};
use crate::invariants;
use crate::leader::Leader;
use crate::lease::TimeWithLease;
use crate::metadata::{BrokerState, PartitionState};
use crate::replica_core::{ReplicaCore, StepContext};
use crate::role::Role;

/// The role that the metadata assigns to this replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TargetRole {
    Nothing,
    Lead,
    Follow(BrokerId),
}

impl ReplicaCore {
    fn target_role(&self) -> TargetRole {
        let me = self.config.broker;
        // Rule E2: metadata from before this process's registration may name this broker as the leader, or a leader
        // that this log has already moved past. After the registration, the metadata is newer than anything that the
        // previous process knew.
        let present = self.registered_epoch(me) == Some(self.config.broker_epoch);
        if !present && self.rules.act_only_when_registered {
            return TargetRole::Nothing;
        }
        match self.partition.leader {
            Some(leader) if leader == me => TargetRole::Lead,
            Some(_) if self.pauses_copy() => TargetRole::Nothing,
            Some(leader) => TargetRole::Follow(leader),
            None => TargetRole::Nothing,
        }
    }

    /// Rule F6 would restart a log that must be kept. So the replica does not follow, but it can still be elected.
    fn pauses_copy(&self) -> bool {
        let other = self
            .partition
            .leader
            .filter(|leader| *leader != self.config.broker);
        self.partition.may_be_only_copy && other.is_some_and(|leader| mixes_leaders(self, leader))
    }

    /// Rule L2: notes until when former leaders may answer, before the next partition record is applied.
    fn await_predecessors(&mut self, at: &TimeWithLease, next: &PartitionState) {
        let PartitionState {
            leader, leader_epoch, ..
        } = self.partition;
        let is_other = leader.is_some_and(|leader| leader != self.config.broker);
        let is_deposed = is_other && leader != next.leader && leader_epoch != self.released_epoch;
        // The leaders of skipped epochs are unknown. This includes the first record after a start.
        let has_skipped = next.leader_epoch.get() - leader_epoch.get() > 1;
        if (is_deposed || has_skipped) && self.rules.wait_for_predecessors {
            self.predecessors_end = at.now + at.lease.predecessor_wait();
        }
    }

    /// Updates whether the log is an incomplete copy, and of which leader, before the next partition record is applied.
    fn update_copy_state(&mut self, next: &PartitionState) {
        let me = self.config.broker;
        let is_complete = next.isr.contains(&me) || next.elr.contains(&me);
        self.is_partial = (self.is_partial || next.started_empty.contains(&me)) && !is_complete;
        // If records were skipped, this replica may have been removed and added again. A removal has its own record and
        // starts a leader epoch.
        let records = next.partition_epoch.get() - self.partition.partition_epoch.get();
        if records > 1 && next.leader_epoch > self.partition.leader_epoch {
            self.copied_from = None;
        }
    }
}

impl Replica {
    pub(crate) fn apply_metadata(
        &mut self,
        cx: &StepContext<'_>,
        partition: PartitionState,
        brokers: Vec<BrokerState>,
        effects: &mut Vec<Effect>,
    ) {
        self.core.brokers = brokers;
        let old = (
            self.core.partition.partition_epoch,
            self.core.partition.leader_epoch,
        );
        // Rule E1: each record is applied once and in order. A restarted metadata watch repeats records.
        if partition.partition_epoch > old.0 && partition.leader_epoch >= old.1 {
            debug_assert!(invariants::record_is_sound(&partition), "{partition:?}");
            let was_paused = self.core.pauses_copy();
            self.core.await_predecessors(cx.at, &partition);
            self.core.update_copy_state(&partition);
            self.core.partition = partition;
            if self.core.pauses_copy() && !was_paused {
                effects.push(Effect::Raise {
                    alarm: Alarm::CopyPaused,
                });
            }
        }
        if matches!(self.role, Role::Stopped(_)) {
            return;
        }
        if self.core.partition.partition_epoch > PartitionEpoch(-1)
            && !self.core.partition.replicas.contains(&self.core.config.broker)
        {
            self.remove_unassigned(effects);
            return;
        }
        self.assume_role(cx, effects);
        match &mut self.role {
            Role::Leader(leader) => leader.on_partition_changed(&mut self.core, cx, effects),
            Role::Follower(follower) => follower.on_partition_changed(&self.core, cx, effects),
            Role::Idle | Role::Stopped(_) => {}
        }
    }

    pub(crate) fn apply_broker(
        &mut self,
        cx: &StepContext<'_>,
        broker: BrokerState,
        effects: &mut Vec<Effect>,
    ) {
        match self.core.brokers.iter_mut().find(|known| known.id == broker.id) {
            Some(known) => *known = broker,
            None if self.core.partition.replicas.contains(&broker.id) => self.core.brokers.push(broker),
            None => return,
        }
        self.assume_role(cx, effects);
        if let Role::Leader(leader) = &mut self.role {
            leader.on_broker_changed(&mut self.core, cx, effects);
        }
    }

    /// Takes the role that the metadata assigns, unless the replica already has it or the log is being changed. Each
    /// new leader epoch is a new role, even with the same leader or if epochs were skipped (E4, KAFKA-7164).
    pub(crate) fn assume_role(&mut self, cx: &StepContext<'_>, effects: &mut Vec<Effect>) {
        if matches!(self.role, Role::Stopped(_)) {
            return;
        }
        let target_role = self.core.target_role();
        let epoch = self.core.partition.leader_epoch;
        let held = match (&self.role, target_role) {
            (Role::Idle, TargetRole::Nothing) => true,
            (Role::Leader(_), TargetRole::Lead) | (Role::Follower(_), TargetRole::Follow(_)) => {
                self.role.epoch() == Some(epoch)
            }
            _ => false,
        };
        if held {
            return;
        }
        self.leave_role(effects);
        if self.core.mutation.is_some() {
            return;
        }
        self.role = match target_role {
            TargetRole::Nothing => Role::Idle,
            TargetRole::Lead => {
                let known_followers = std::mem::take(&mut self.kept_progress);
                Role::Leader(Leader::begin(&mut self.core, cx, known_followers, effects))
            }
            TargetRole::Follow(leader) => {
                Role::Follower(Follower::begin(&mut self.core, cx, leader, effects))
            }
        };
    }

    /// Ends the current role. The replica becomes idle.
    pub(crate) fn leave_role(&mut self, effects: &mut Vec<Effect>) {
        match std::mem::replace(&mut self.role, Role::Idle) {
            Role::Leader(leader) => {
                if !self.core.rules.clear_follower_state {
                    self.kept_progress = leader.into_progress();
                }
                if self.core.rules.fail_waiters_of_old_epochs {
                    effects.push(Effect::FailWaiters);
                }
            }
            Role::Follower(_) => {
                effects.push(Effect::StopFetching);
                // Consumers that wait at a follower (KIP-392) must find the new leader.
                if self.core.rules.fail_waiters_of_old_epochs {
                    effects.push(Effect::FailWaiters);
                }
            }
            Role::Idle => {}
            stopped @ Role::Stopped(_) => self.role = stopped,
        }
    }

    /// Answers a fetch on a replica that does not lead.
    pub(crate) fn refuse_fetch(&self, fetch: &FollowerFetch, effects: &mut Vec<Effect>) {
        let error = match &self.role {
            Role::Stopped(reason) => reason.error(),
            _ if fetch.position.leader_epoch > self.core.partition.leader_epoch => {
                ErrorCode::UnknownLeaderEpoch
            }
            _ => ErrorCode::NotLeaderOrFollower,
        };
        effects.push(Effect::AnswerFetch {
            follower: fetch.follower,
            answer: FetchAnswer::Refuse {
                fetch_offset: fetch.position.fetch_offset,
                error,
                log_start: self.core.log.start,
            },
        });
    }

    /// The broker epoch that this replica was created in.
    pub fn broker_epoch(&self) -> BrokerEpoch {
        self.core.config.broker_epoch
    }
}
