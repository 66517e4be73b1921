//! Advances the high watermark, below which every replica that may become leader has all records.

use std::time::Duration;

use strom_types::{BrokerId, Offset};

use super::Leader;
use crate::effect::Effect;
use crate::lease::LeaseState;
use crate::replica_core::{ReplicaCore, StepContext};

/// No event announces that a lease is valid again, so a leader whose records wait for it looks after these times.
const GAP_CHECK: Duration = Duration::from_millis(20);
const EXPIRED_CHECK: Duration = Duration::from_millis(500);

impl Leader {
    /// Advances the high watermark, if the leader serves, has a valid lease and the committed ISR is large enough, and
    /// no restore point is being taken.
    pub(crate) fn maybe_advance_high_watermark(
        &mut self,
        core: &mut ReplicaCore,
        cx: &StepContext<'_>,
        effects: &mut Vec<Effect>,
    ) {
        if !self.is_serving() {
            return;
        }
        let lease = self.lease_state(core, cx.at);
        let has_lease = lease == LeaseState::Valid || !core.rules.lease_fences_acks;
        let wait = if lease == LeaseState::Pending {
            GAP_CHECK
        } else {
            EXPIRED_CHECK
        };
        self.is_paused = cx.at.pauses_leaders();
        let waits = !has_lease && !self.is_paused && core.high_watermark < core.log.end;
        self.lease_check = waits.then(|| cx.at.now + wait);
        if !has_lease || !cx.at.high_watermarks_move() {
            return;
        }
        if core.rules.hw_needs_min_isr && core.partition.isr.len() < core.partition.min_isr {
            return;
        }
        if let Some(reached) = self.reached_by_all(core) {
            core.raise_high_watermark(reached, effects);
        }
    }

    /// The lowest offset in the maximal ISR. `None` while a member does not count.
    ///
    /// A proposed member counts until the controller refuses it, even if it is fenced or stopping. It could still be
    /// accepted, and must then have everything that was committed in the meantime. A follower that is not proposed yet
    /// never holds back the high watermark (KAFKA-15021).
    fn reached_by_all(&self, core: &ReplicaCore) -> Option<Offset> {
        let proposed = self.pending.as_ref().map(|pending| pending.members.as_slice());
        let is_proposed = |id: &BrokerId| proposed.is_none_or(|all| all.iter().any(|one| one.broker == *id));
        // Without this rule, the leader treats its proposals as committed.
        let maximal = core.rules.hw_over_maximal_isr;
        let committed = core.partition.isr.iter().copied();
        let committed = committed.filter(|id| maximal || is_proposed(id));
        let joining = proposed.unwrap_or_default().iter().map(|member| member.broker);
        let mut least = core.counted_end();
        for id in committed.chain(joining.filter(|_| maximal)) {
            if id != core.config.broker {
                least = least.min(self.follower(id)?.counted(core)?);
            }
        }
        Some(least)
    }

    /// The follower that holds back the high watermark: the slowest one in the maximal ISR, if it has fewer records
    /// than the leader.
    pub(crate) fn slowest_follower(&self, core: &ReplicaCore) -> Option<BrokerId> {
        let reached = |id: &BrokerId| self.follower(*id).and_then(|follower| follower.counted(core));
        let mut members = self.maximal_isr(core);
        members.retain(|id| *id != core.config.broker);
        let last = members.into_iter().min_by_key(reached)?;
        (reached(&last) < Some(core.counted_end())).then_some(last)
    }

    /// The committed and the proposed ISR members. All of them may become leader.
    pub(crate) fn maximal_isr(&self, core: &ReplicaCore) -> Vec<BrokerId> {
        let mut members = core.partition.isr.clone();
        for member in self.pending.iter().flat_map(|pending| &pending.members) {
            if !members.contains(&member.broker) {
                members.push(member.broker);
            }
        }
        members
    }
}
