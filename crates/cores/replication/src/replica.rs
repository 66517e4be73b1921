//! The replica of one partition on one broker, which passes events on to its current role.

mod role_changes;

use strom_types::{LeaderEpoch, Mono, Offset};

use crate::effect::{Alarm, Effect};
use crate::event::{Event, Removal};
use crate::invariants;
use crate::leader::FollowerProgress;
use crate::lease::TimeWithLease;
use crate::log_view::{LogPosition, LogView};
use crate::metadata::{PartitionState, ReplicaConfig};
use crate::replica_core::{LogMutation, ReplicaCore, StepContext};
use crate::role::{Role, StopReason};
use crate::rules::Rules;

/// The replica of a partition on this broker. Each step runs under the partition's lock, as do appends and truncations.
/// The queries in `query.rs` are cheap enough for the data path.
pub struct Replica {
    pub(crate) core: ReplicaCore,
    pub(crate) role: Role,
    /// What an earlier leadership knew of its followers. Always empty unless the rule `clear_follower_state` is off.
    kept_progress: Vec<FollowerProgress>,
}

impl Replica {
    /// Creates a replica for a recovered log. `checkpointed_hw` may be too low, or 0 if it is unknown.
    pub fn new(config: ReplicaConfig, log: &dyn LogView, checkpointed_hw: Offset) -> Self {
        Self::build(config, log, checkpointed_hw, Rules::default())
    }

    /// Creates a replica that breaks the rules that are switched off, for mutation tests.
    #[cfg(any(test, feature = "mutants"))]
    pub fn with_rules(
        config: ReplicaConfig,
        log: &dyn LogView,
        checkpointed_hw: Offset,
        rules: Rules,
    ) -> Self {
        Self::build(config, log, checkpointed_hw, rules)
    }

    fn build(config: ReplicaConfig, log: &dyn LogView, checkpointed_hw: Offset, rules: Rules) -> Self {
        let log = LogPosition::of(log);
        Replica {
            core: ReplicaCore {
                config,
                rules,
                partition: PartitionState::unknown(),
                brokers: Vec::new(),
                high_watermark: checkpointed_hw.min(log.end).max(log.start),
                is_partial: log.latest_epoch == LeaderEpoch::NONE,
                copied_from: None,
                predecessors_end: Mono(0),
                released_epoch: LeaderEpoch::NONE,
                resigned_epoch: LeaderEpoch::NONE,
                log,
                mutation: None,
            },
            role: Role::Idle,
            kept_progress: Vec::new(),
        }
    }

    /// Handles one event and appends the resulting effects, which must be carried out in order before the next step.
    pub fn step(&mut self, at: &TimeWithLease, log: &dyn LogView, event: Event, effects: &mut Vec<Effect>) {
        let cx = StepContext { at, log };
        let hw_before = self.core.high_watermark;
        self.observe_log(&cx);
        match event {
            Event::MetadataApplied { partition, brokers } => {
                self.apply_metadata(&cx, partition, brokers, effects);
            }
            Event::BrokerChanged(broker) => self.apply_broker(&cx, broker, effects),
            Event::Deposed { epoch } => self.core.resigned_epoch = epoch.max(self.core.resigned_epoch),
            Event::Released { epoch } => self.core.released_epoch = epoch,
            Event::Removed(removal) => self.remove(removal, effects),
            Event::LogMutated => self.finish_mutation(&cx, effects),
            Event::EpochStartPersisted { epoch } => self.finish_epoch_start(&cx, epoch, effects),
            Event::LogFailed => self.quarantine(Alarm::LogFailed, effects),
            Event::LogDamaged => self.quarantine(Alarm::LogDamaged, effects),
            Event::Resumed => self.resume(&cx, effects),
            Event::Shutdown => self.shut_down(effects),
            other => self.step_in_role(&cx, &other, effects),
        }
        self.assert_invariants(hw_before);
    }

    fn step_in_role(&mut self, cx: &StepContext<'_>, event: &Event, effects: &mut Vec<Effect>) {
        let core = &mut self.core;
        match &mut self.role {
            Role::Leader(leader) => match event {
                Event::LogAdvanced => leader.maybe_advance_high_watermark(core, cx, effects),
                Event::RemoteEndFound { epoch, end } => leader.on_remote_end(core, cx, *epoch, *end, effects),
                Event::RecoveryDone { epoch } => leader.on_recovery_done(core, cx, *epoch, effects),
                Event::FollowerFetch(fetch) => {
                    if let Some(alarm) = leader.on_follower_fetch(core, cx, fetch, effects) {
                        self.quarantine(alarm, effects);
                    }
                }
                Event::AlterPartitionResult(result) => leader.on_alter_result(core, cx, result, effects),
                Event::Tick => leader.on_tick(core, cx, effects),
                _ => {}
            },
            Role::Follower(follower) => match event {
                Event::LogAdvanced => follower.on_log_advanced(core, effects),
                Event::FollowerFetch(fetch) => self.refuse_fetch(fetch, effects),
                Event::RemoteEndFound { epoch, end } => follower.on_remote_end(core, *epoch, *end, effects),
                Event::FetchReply(reply) => {
                    if let Some(alarm) = follower.on_reply(core, cx, reply, effects) {
                        self.quarantine(alarm, effects);
                    }
                }
                _ => {}
            },
            Role::Idle | Role::Stopped(_) => {
                if let Event::FollowerFetch(fetch) = event {
                    self.refuse_fetch(fetch, effects);
                }
            }
        }
    }

    fn observe_log(&mut self, cx: &StepContext<'_>) {
        let before = self.core.log.end;
        self.core.log = LogPosition::of(cx.log);
        if let Role::Leader(leader) = &mut self.role
            && self.core.log.end > before
        {
            leader.record_append(&self.core, before, cx.at.now);
        }
    }

    fn finish_mutation(&mut self, cx: &StepContext<'_>, effects: &mut Vec<Effect>) {
        let Some(mutation) = self.core.mutation else {
            return;
        };
        match mutation {
            LogMutation::Append { .. } => {}
            // A log removes whole batches, so it may end before the offset that was asked for.
            LogMutation::Truncate => {
                self.core.high_watermark = self.core.high_watermark.min(self.core.log.end);
            }
            LogMutation::Restart => self.core.raise_high_watermark(self.core.log.start, effects),
            LogMutation::EpochStart { .. } => return,
        }
        self.core.mutation = None;
        // A role change may have waited for this.
        self.assume_role(cx, effects);
        // If the new role has started another change of the log, the position is sent when that change is done.
        if self.core.mutation.is_some() {
            return;
        }
        match &mut self.role {
            Role::Follower(follower) => follower.on_mutated(&mut self.core, mutation, effects),
            Role::Leader(leader) => leader.on_mutated(&mut self.core, cx, effects),
            Role::Idle | Role::Stopped(_) => {}
        }
    }

    fn finish_epoch_start(&mut self, cx: &StepContext<'_>, epoch: LeaderEpoch, effects: &mut Vec<Effect>) {
        if self.core.mutation != Some(LogMutation::EpochStart { epoch }) {
            return;
        }
        self.core.mutation = None;
        self.assume_role(cx, effects);
        if let Role::Leader(leader) = &mut self.role {
            leader.on_epoch_start_persisted(&mut self.core, cx, epoch, effects);
        }
    }

    pub(crate) fn quarantine(&mut self, alarm: Alarm, effects: &mut Vec<Effect>) {
        if matches!(self.role, Role::Stopped(_)) {
            return;
        }
        self.leave_role(effects);
        self.role = Role::Stopped(StopReason::Quarantined);
        effects.push(Effect::Quarantine { alarm });
    }

    fn resume(&mut self, cx: &StepContext<'_>, effects: &mut Vec<Effect>) {
        if matches!(self.role, Role::Stopped(StopReason::Quarantined)) {
            self.role = Role::Idle;
            self.assume_role(cx, effects);
        }
    }

    fn remove(&mut self, removal: Removal, effects: &mut Vec<Effect>) {
        if matches!(self.role, Role::Stopped(StopReason::Removed(_))) {
            return;
        }
        let reason = StopReason::Removed(removal);
        self.leave_role(effects);
        self.role = Role::Stopped(reason);
        effects.push(Effect::DeleteLog { removal });
    }

    pub(crate) fn remove_unassigned(&mut self, effects: &mut Vec<Effect>) {
        self.remove(Removal::Unassigned, effects);
    }

    fn shut_down(&mut self, effects: &mut Vec<Effect>) {
        if matches!(self.role, Role::Stopped(_)) {
            return;
        }
        self.leave_role(effects);
        self.role = Role::Stopped(StopReason::ShutDown);
        effects.push(Effect::CloseLog);
    }

    fn assert_invariants(&self, hw_before: Offset) {
        let core = &self.core;
        // During a truncation, the log may be shorter than the core expects.
        if core.mutation.is_some() || !core.all_rules_are_on() {
            return;
        }
        // A log that could not be loaded has no end, so no offset can be compared with it.
        if !matches!(self.role, Role::Stopped(_)) {
            debug_assert!(invariants::log_is_ordered(&core.log), "{:?}", core.log);
            debug_assert!(
                invariants::hw_is_in_the_log(core.high_watermark, &core.log),
                "high watermark {} outside {:?}",
                core.high_watermark,
                core.log
            );
        }
        debug_assert!(
            invariants::hw_is_monotonic(hw_before, core.high_watermark, core.predates_unclean_election()),
            "high watermark fell from {hw_before} to {}",
            core.high_watermark
        );
        if let Role::Leader(leader) = &self.role {
            debug_assert!(
                invariants::quorum_is_superset(&core.partition, &leader.maximal_isr(core)),
                "maximal ISR lacks a candidate of {:?}",
                core.partition
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use strom_types::{BrokerEpoch, BrokerId, TopicId, TopicIdPartition};

    use super::*;
    use crate::toy_log::ToyLog;

    /// The high watermark is 4. The log starts at 2 and has no end.
    fn with_unloaded_log(role: Role) -> Replica {
        let key = TopicIdPartition::new(TopicId::from_bytes([7; 16]), 0);
        let config = ReplicaConfig::new(key, BrokerId(1), BrokerEpoch(1));
        let mut replica = Replica::new(config, &ToyLog::of(&[(1, 4)]), 4);
        (
            replica.core.log.start,
            replica.core.log.durable,
            replica.core.log.end,
        ) = (2, 0, 0);
        replica.role = role;
        replica
    }

    #[test]
    fn the_log_of_a_stopped_replica_may_have_no_end() {
        with_unloaded_log(Role::Stopped(StopReason::Quarantined)).assert_invariants(4);
    }

    #[test]
    #[should_panic(expected = "start: 2, end: 0")]
    fn the_log_of_any_other_replica_must_be_ordered() {
        with_unloaded_log(Role::Idle).assert_invariants(4);
    }

    #[test]
    #[should_panic(expected = "high watermark fell from 5 to 4")]
    fn the_high_watermark_of_a_stopped_replica_must_not_fall() {
        with_unloaded_log(Role::Stopped(StopReason::Quarantined)).assert_invariants(5);
    }
}
