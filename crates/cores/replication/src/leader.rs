//! The leader role in one leader epoch.

mod fetch;
mod handover;
mod high_watermark;
mod isr;
mod progress;

use strom_types::{LeaderEpoch, Mono, Offset};

use crate::effect::Effect;
use crate::log_view::RemoteEnd;
use crate::metadata::RecoveryState;
use crate::replica_core::{LogMutation, ReplicaCore, StepContext};

pub(crate) use isr::PendingIsr;
pub(crate) use progress::FollowerProgress;

/// The phase of a leadership.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// After an unclean election, the caller compares the log with the records in the object store.
    SeekingStart,
    /// The log restarts after these records.
    Restarting,
    /// The start of the epoch is being persisted.
    PersistingEpoch,
    /// After an unclean election, open transactions are being aborted.
    Recovering,
    Serving,
}

pub(crate) struct Leader {
    epoch: LeaderEpoch,
    /// The start offset of the leader epoch: the log end when it began.
    start_offset: Offset,
    phase: Phase,
    followers: Vec<FollowerProgress>,
    pending: Option<PendingIsr>,
    attempts: u32,
    /// The controller refused the last ISR change. No other one is proposed before this time.
    refused_until: Option<Mono>,
    /// Whether the high watermark could not advance because all leaders of the broker were paused.
    is_paused: bool,
    /// When to try again, if it could not advance because a grant was missing.
    lease_check: Option<Mono>,
    /// Whether a tick is due when the leases of former leaders have ended.
    waits_for_predecessors: bool,
}

impl Leader {
    /// Starts the leader role. Only an uncleanly elected leader can lack records that the object store has. The state
    /// `Recovering` lasts until a leader has served, so the comparison is repeated after a crash.
    pub(crate) fn begin(
        core: &mut ReplicaCore,
        cx: &StepContext<'_>,
        known_followers: Vec<FollowerProgress>,
        effects: &mut Vec<Effect>,
    ) -> Self {
        let mut leader = Leader {
            epoch: core.partition.leader_epoch,
            start_offset: core.log.end,
            phase: Phase::SeekingStart,
            followers: known_followers,
            pending: None,
            attempts: 0,
            refused_until: None,
            is_paused: false,
            lease_check: None,
            waits_for_predecessors: cx.at.now < core.predecessors_end,
        };
        leader.adopt_replicas(core, cx.at.now);
        let is_unclean = core.partition.recovery_state == RecoveryState::Recovering;
        if is_unclean && cx.log.remote_end() != RemoteEnd::NotTiered {
            effects.push(Effect::FindRemoteEnd { epoch: leader.epoch });
        } else {
            leader.start_epoch(core, cx, effects);
        }
        leader
    }

    /// The log restarts at `start`, since older records are in the object store. Without it, the log stays as it is.
    pub(crate) fn on_remote_end(
        &mut self,
        core: &mut ReplicaCore,
        cx: &StepContext<'_>,
        epoch: LeaderEpoch,
        start: Option<Offset>,
        effects: &mut Vec<Effect>,
    ) {
        if epoch != self.epoch || self.phase != Phase::SeekingStart {
            return;
        }
        match start {
            Some(start) => {
                self.phase = Phase::Restarting;
                core.restart_log(start, effects);
            }
            None => self.start_epoch(core, cx, effects),
        }
    }

    /// A change of the log is done.
    pub(crate) fn on_mutated(
        &mut self,
        core: &mut ReplicaCore,
        cx: &StepContext<'_>,
        effects: &mut Vec<Effect>,
    ) {
        if self.phase == Phase::Restarting {
            self.start_epoch(core, cx, effects);
        }
    }

    /// Nothing else is being written (rule E3), so the epoch starts at the log end.
    fn start_epoch(&mut self, core: &mut ReplicaCore, cx: &StepContext<'_>, effects: &mut Vec<Effect>) {
        let (epoch, offset) = (self.epoch, core.log.end);
        (self.phase, self.start_offset) = (Phase::PersistingEpoch, offset);
        if core.rules.persist_epoch_start {
            core.mutation = Some(LogMutation::EpochStart { epoch });
            effects.push(Effect::AssignEpochStart { epoch, offset });
        } else {
            self.on_epoch_start_persisted(core, cx, epoch, effects);
        }
    }

    pub(crate) fn on_epoch_start_persisted(
        &mut self,
        core: &mut ReplicaCore,
        cx: &StepContext<'_>,
        epoch: LeaderEpoch,
        effects: &mut Vec<Effect>,
    ) {
        if epoch != self.epoch || self.phase != Phase::PersistingEpoch {
            return;
        }
        if core.partition.recovery_state == RecoveryState::Recovering {
            self.phase = Phase::Recovering;
            effects.push(Effect::Recover { epoch });
        } else {
            self.serve(core, cx, effects);
        }
    }

    /// Called after the open transactions have been aborted. The leader starts to serve and proposes the state
    /// `Recovered`.
    pub(crate) fn on_recovery_done(
        &mut self,
        core: &mut ReplicaCore,
        cx: &StepContext<'_>,
        epoch: LeaderEpoch,
        effects: &mut Vec<Effect>,
    ) {
        if epoch == self.epoch && self.phase == Phase::Recovering {
            self.serve(core, cx, effects);
        }
    }

    fn serve(&mut self, core: &mut ReplicaCore, cx: &StepContext<'_>, effects: &mut Vec<Effect>) {
        self.phase = Phase::Serving;
        effects.push(Effect::LeaderReady { epoch: self.epoch });
        self.maybe_propose(core, cx, effects);
        self.maybe_advance_high_watermark(core, cx, effects);
    }

    /// Handles a newer partition record with the same leader epoch.
    pub(crate) fn on_partition_changed(
        &mut self,
        core: &mut ReplicaCore,
        cx: &StepContext<'_>,
        effects: &mut Vec<Effect>,
    ) {
        self.adopt_replicas(core, cx.at.now);
        self.drop_superseded_proposal(core);
        // The high watermark advances first, since replicas that the record removed no longer hold it back.
        self.maybe_advance_high_watermark(core, cx, effects);
        self.maybe_propose(core, cx, effects);
    }

    pub(crate) fn on_tick(
        &mut self,
        core: &mut ReplicaCore,
        cx: &StepContext<'_>,
        effects: &mut Vec<Effect>,
    ) {
        self.waits_for_predecessors = cx.at.now < core.predecessors_end;
        self.retry_proposal(core, cx, effects);
        self.maybe_propose(core, cx, effects);
        self.maybe_advance_high_watermark(core, cx, effects);
    }

    /// Adds and removes followers, so that there is one for each other replica.
    fn adopt_replicas(&mut self, core: &ReplicaCore, now: Mono) {
        let others = |id| core.partition.replicas.contains(&id) && id != core.config.broker;
        self.followers.retain(|follower| others(follower.id));
        for &id in &core.partition.replicas {
            if others(id) && self.follower(id).is_none() {
                let in_sync = core.partition.isr.contains(&id);
                self.followers
                    .push(FollowerProgress::unseen(id, in_sync.then_some(now)));
            }
        }
    }

    pub(crate) fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    pub(crate) fn start_offset(&self) -> Offset {
        self.start_offset
    }

    /// Whether it is still open where the epoch starts.
    pub(crate) fn seeks_start(&self) -> bool {
        matches!(self.phase, Phase::SeekingStart | Phase::Restarting)
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.phase == Phase::Serving
    }

    pub(crate) fn next_tick(&self, core: &ReplicaCore) -> Option<Mono> {
        match self.waits_for_predecessors {
            true => Some(core.predecessors_end),
            false => self
                .next_proposal_tick(core)
                .into_iter()
                .chain(self.lease_check)
                .min(),
        }
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.is_paused
    }

    pub(crate) fn into_progress(self) -> Vec<FollowerProgress> {
        self.followers
    }
}
