//! Keeps two leaders of a partition from answering at the same time (rules L1-L3 in `OVERVIEW.md`).

use strom_types::{BrokerId, LeaderEpoch};

use super::Leader;
use crate::lease::{LeaseState, TimeWithLease};
use crate::replica_core::ReplicaCore;

impl Leader {
    pub(crate) fn lease_state(&self, core: &ReplicaCore, at: &TimeWithLease) -> LeaseState {
        let state = at.lease.state_among(at.now, self.successors(core));
        match at.now < core.predecessors_end {
            true => state.min(LeaseState::Pending),
            false => state,
        }
    }

    /// Rule L1: the replicas that the controller could elect without this leader's knowledge. Those outside the ISR and
    /// the ELR count if they are in service, because the topic may allow unclean elections. That does not hold
    /// if either broker is demoted: the grant may never come in time, and the partition would stop.
    fn successors<'a>(&'a self, core: &'a ReplicaCore) -> impl Iterator<Item = BrokerId> + 'a {
        let is_demoted = core.broker(core.config.broker).is_some_and(|own| own.demoted);
        let may_lead = move |id: &BrokerId| {
            let mut proposed = self.pending.iter().flat_map(|pending| &pending.members);
            let is_eligible = core.partition.elr.contains(id) && core.rules.lease_needs_elr;
            core.partition.isr.contains(id)
                || is_eligible
                || proposed.any(|member| member.broker == *id)
                || (!is_demoted
                    && core
                        .broker(*id)
                        .is_some_and(|broker| !broker.fenced && !broker.demoted))
        };
        self.followers.iter().map(|follower| follower.id).filter(may_lead)
    }

    /// Whether metadata that the replica has not applied yet has ended this leadership.
    pub(crate) fn has_resigned(&self, core: &ReplicaCore) -> bool {
        self.epoch <= core.resigned_epoch
    }

    /// Whether these replicas have all records, or cannot get them in `epoch`.
    pub(crate) fn has_sent_all(&self, core: &ReplicaCore, epoch: LeaderEpoch, to: &[BrokerId]) -> bool {
        if !self.is_serving() || self.epoch != epoch {
            return true;
        }
        let mut followers = to.iter().filter_map(|id| self.follower(*id));
        core.counted_end() >= core.log.end
            && followers.all(|follower| follower.counted(core) >= Some(core.log.end))
    }
}
