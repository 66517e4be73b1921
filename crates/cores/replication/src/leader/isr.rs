//! ISR changes. The leader proposes them to the controller, and only the controller's record commits them (KIP-497,
//! KIP-903).

use strom_types::{BrokerEpoch, BrokerId, ErrorCode, Mono, Offset, PartitionEpoch};

use super::Leader;
use super::progress::FollowerProgress;
use crate::effect::{Effect, IsrChange};
use crate::event::AlterPartitionResult;
use crate::log_view::RemoteEnd;
use crate::metadata::{IsrMember, RecoveryState};
use crate::replica_core::{ReplicaCore, StepContext};

/// The proposed change. There is at most one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PendingIsr {
    pub(crate) members: Vec<IsrMember>,
    recovery_state: RecoveryState,
    /// The epoch of the partition record that it changes.
    partition_epoch: PartitionEpoch,
    state: ProposalState,
    /// The unanswered attempts and when they were sent. Each may still reach the controller.
    unanswered: Vec<(u32, Mono)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ProposalState {
    Sent {
        at: Mono,
    },
    BackOff {
        until: Mono,
    },
    /// Accepted by the controller. Only the partition record, which follows, commits the change.
    Accepted,
}

/// Rule F7: whether the records before a follower's log are deleted, or in the object store. Otherwise, they would be
/// lost if it became leader. `None` if that is not known yet.
pub(super) fn begins_early_enough(
    core: &ReplicaCore,
    cx: &StepContext<'_>,
    follower: BrokerId,
    follower_start: Offset,
) -> Option<bool> {
    if follower_start <= core.log.start || !core.rules.join_needs_old_records {
        return Some(true);
    }
    match cx.log.remote_end() {
        // It must copy them, unless producers would wait for that.
        RemoteEnd::NotTiered if cx.log.was_tiered() => {
            let others = core.partition.isr.iter().filter(|id| **id != follower);
            Some(others.count() < core.partition.min_isr)
        }
        // Former leaders have deleted them.
        RemoteEnd::NotTiered => Some(true),
        // Only a replica that started empty may have chosen its start itself. No other waits for the object store.
        RemoteEnd::Unknown => (!core.partition.started_empty.contains(&follower)).then_some(true),
        RemoteEnd::Known(end) => Some(follower_start <= end),
    }
}

impl PendingIsr {
    /// Removes attempts that are too old to still reach the controller.
    fn drop_expired(&mut self, now: Mono, core: &ReplicaCore) {
        self.unanswered
            .retain(|(_, sent)| now < *sent + core.config.alter_expiry);
    }
}

impl Leader {
    /// Proposes one ISR change if one is due: first the end of a recovery, then a shrink, then a new member.
    pub(crate) fn maybe_propose(
        &mut self,
        core: &ReplicaCore,
        cx: &StepContext<'_>,
        effects: &mut Vec<Effect>,
    ) {
        let resting = self.refused_until.is_some_and(|until| cx.at.now < until);
        // A new member could take over before the lease of a former leader has ended.
        let is_early = cx.at.now < core.predecessors_end;
        if self.pending.is_some() || resting || is_early || !self.is_serving() {
            return;
        }
        self.refused_until = None;
        let isr = &core.partition.isr;
        if core.partition.recovery_state == RecoveryState::Recovering {
            let own = [core.config.broker];
            self.propose(core, cx, own.to_vec(), effects);
            return;
        }
        let in_time = |id: &BrokerId| *id == core.config.broker || !self.lags(core, *id, cx.at.now);
        let mut members: Vec<BrokerId> = isr.iter().copied().filter(in_time).collect();
        if members.len() == isr.len() {
            let joiner = self
                .followers
                .iter()
                .find(|one| !isr.contains(&one.id) && in_time(&one.id) && self.may_join(core, cx, one));
            match joiner {
                Some(joiner) => members.push(joiner.id),
                None => match self.next_to_copy_again(core, cx) {
                    Some(leaving) => members.retain(|id| *id != leaving),
                    None => return,
                },
            }
        }
        self.propose(core, cx, members, effects);
    }

    /// Rule F7 after tiering was disabled: a member that has skipped records leaves the ISR, and then copies the whole
    /// log. It does so only while all other replicas are in sync.
    fn next_to_copy_again(&self, core: &ReplicaCore, cx: &StepContext<'_>) -> Option<BrokerId> {
        if core.partition.isr.len() < core.partition.replicas.len() || !cx.log.was_tiered() {
            return None;
        }
        let mut followers = self.followers.iter();
        let late = followers.find(|one| begins_early_enough(core, cx, one.id, one.log_start) == Some(false));
        late.map(|follower| follower.id)
    }

    fn lags(&self, core: &ReplicaCore, id: BrokerId, now: Mono) -> bool {
        self.follower(id)
            .and_then(|follower| follower.lags_from(core))
            .is_some_and(|from| now >= from)
    }

    /// Whether a follower may join the ISR: it must have all committed records and all records from before this
    /// leadership. Stricter than Kafka, only durable records count, since the follower stays eligible after a crash. It
    /// must also have fetched with its registered broker epoch. A demoted broker joins only an ISR that needs it.
    fn may_join(&self, core: &ReplicaCore, cx: &StepContext<'_>, follower: &FollowerProgress) -> bool {
        let is_needed = core.partition.isr.len() < core.partition.min_isr;
        let eligible = core
            .broker(follower.id)
            .is_some_and(|broker| !broker.fenced && !broker.shutting_down && (!broker.demoted || is_needed));
        let enough = follower.counted(core).is_some_and(|reached| {
            reached >= core.high_watermark
                && (reached >= self.start_offset() || !core.rules.join_needs_epoch_start)
        });
        let is_whole = begins_early_enough(core, cx, follower.id, follower.log_start) == Some(true);
        enough && is_whole && (eligible || !core.rules.propose_only_eligible)
    }

    fn propose(
        &mut self,
        core: &ReplicaCore,
        cx: &StepContext<'_>,
        members: Vec<BrokerId>,
        effects: &mut Vec<Effect>,
    ) {
        // Members of the committed ISR are in it with their registered broker epoch, because a new registration removes
        // them.
        let named = |broker| IsrMember {
            broker,
            epoch: if broker == core.config.broker {
                core.config.broker_epoch
            } else {
                core.registered_epoch(broker).unwrap_or(BrokerEpoch::NONE)
            },
        };
        self.pending = Some(PendingIsr {
            members: members.into_iter().map(named).collect(),
            recovery_state: RecoveryState::Recovered,
            partition_epoch: core.partition.partition_epoch,
            state: ProposalState::BackOff { until: cx.at.now },
            unanswered: Vec::new(),
        });
        self.retry_proposal(core, cx, effects);
    }

    /// Sends the pending change when it is due. An attempt without an answer for `alter_timeout` counts as failed.
    pub(crate) fn retry_proposal(
        &mut self,
        core: &ReplicaCore,
        cx: &StepContext<'_>,
        effects: &mut Vec<Effect>,
    ) {
        let now = cx.at.now;
        let Some(pending) = &mut self.pending else {
            return;
        };
        let due = match pending.state {
            ProposalState::Sent { at } => now >= at + core.config.alter_timeout,
            ProposalState::BackOff { until } => now >= until,
            ProposalState::Accepted => false,
        };
        if !due {
            return;
        }
        if !core.rules.roll_back_only_when_refused && matches!(pending.state, ProposalState::Sent { .. }) {
            self.pending = None;
            return;
        }
        self.attempts = self.attempts.wrapping_add(1);
        pending.drop_expired(now, core);
        pending.unanswered.push((self.attempts, now));
        pending.state = ProposalState::Sent { at: now };
        effects.push(Effect::AlterPartition(IsrChange {
            partition: core.config.partition,
            leader_epoch: self.epoch,
            partition_epoch: pending.partition_epoch,
            attempt: self.attempts,
            new_isr: pending.members.clone(),
            recovery_state: pending.recovery_state,
        }));
    }

    /// Drops a proposal for an older partition record, because the controller no longer accepts it.
    pub(crate) fn drop_superseded_proposal(&mut self, core: &ReplicaCore) {
        if self
            .pending
            .as_ref()
            .is_some_and(|pending| pending.partition_epoch < core.partition.partition_epoch)
        {
            self.pending = None;
        }
    }

    pub(crate) fn on_alter_result(
        &mut self,
        core: &mut ReplicaCore,
        cx: &StepContext<'_>,
        result: &AlterPartitionResult,
        effects: &mut Vec<Effect>,
    ) {
        let now = cx.at.now;
        let Some(pending) = &mut self.pending else {
            return;
        };
        if result.leader_epoch != self.epoch || result.partition_epoch != pending.partition_epoch {
            return;
        }
        let known = pending.unanswered.len();
        // After a timeout, the controller may still accept the attempt.
        let answered = !matches!(
            result.error,
            ErrorCode::RequestTimedOut | ErrorCode::Indeterminate | ErrorCode::ControllerUnavailable
        );
        if answered {
            pending
                .unanswered
                .retain(|(attempt, _)| *attempt != result.attempt);
            if pending.unanswered.len() == known {
                return;
            }
        }
        let refused = matches!(
            result.error,
            ErrorCode::IneligibleReplica | ErrorCode::OperationNotAttempted
        );
        pending.drop_expired(now, core);
        let open = !pending.unanswered.is_empty();
        if result.error.is_none() {
            pending.state = ProposalState::Accepted;
            return;
        }
        if pending.state == ProposalState::Accepted {
            return;
        }
        // Roll back only if neither this attempt nor an earlier one can still be accepted. Otherwise the maximal ISR
        // stays until the metadata shows the outcome.
        if (refused && !open) || !core.rules.roll_back_only_when_refused {
            self.pending = None;
            self.refused_until = Some(now + core.config.alter_retry_backoff);
            self.maybe_advance_high_watermark(core, cx, effects);
        } else {
            pending.state = ProposalState::BackOff {
                until: now + core.config.alter_retry_backoff,
            };
        }
    }

    /// A broker registration changed, so a follower may have become eligible or may count again.
    pub(crate) fn on_broker_changed(
        &mut self,
        core: &mut ReplicaCore,
        cx: &StepContext<'_>,
        effects: &mut Vec<Effect>,
    ) {
        self.maybe_propose(core, cx, effects);
        self.maybe_advance_high_watermark(core, cx, effects);
    }

    pub(super) fn next_proposal_tick(&self, core: &ReplicaCore) -> Option<Mono> {
        if let Some(pending) = &self.pending {
            return match pending.state {
                ProposalState::Sent { at } => Some(at + core.config.alter_timeout),
                ProposalState::BackOff { until } => Some(until),
                ProposalState::Accepted => None,
            };
        }
        let in_isr = |follower: &&FollowerProgress| core.partition.isr.contains(&follower.id);
        let lagging = self.followers.iter().filter(in_isr);
        let lag = lagging.filter_map(|follower| follower.lags_from(core)).min();
        match (lag, self.refused_until) {
            (Some(lag), Some(rest)) => Some(lag.max(rest)),
            (lag, rest) => lag.or(rest),
        }
    }
}
