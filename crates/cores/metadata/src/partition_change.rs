//! All changes of a partition's state: epochs, leader election, ISR and ELR.

#[cfg(test)]
mod tests;

use strom_types::{BrokerId, LeaderEpoch, PartitionEpoch};

use crate::election::{Candidates, ElectedLeader, ElectionKind, elect};
use crate::image::PartitionState;
use crate::reassignment::Assignment;

/// A requested change. [`PartitionChange::default`] only elects a leader if the current one cannot lead.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PartitionChange {
    /// New replicas. `None` = unchanged.
    pub assignment: Option<Assignment>,
    /// The new ISR. `None` = unchanged.
    pub isr: Option<Vec<BrokerId>>,
    /// Replicas that may have lost committed records. They leave the ISR and the ELR.
    pub unclean: Vec<BrokerId>,
    /// Replicas that start on an empty disk.
    pub started_empty: Vec<BrokerId>,
    /// Begins a new leader epoch, which invalidates all reports from the current one.
    pub new_leader_epoch: bool,
    /// The preferred leader takes over, if possible.
    pub prefer_first: bool,
    /// Allows an unclean election.
    pub allow_unclean: bool,
    /// Also allows a leader that is still being added and has only the beginning of the log.
    pub allow_incomplete: bool,
    /// The leader has finished its recovery after an unclean election.
    pub recovered: bool,
    /// The only replica in the new ISR has all records of the backup.
    pub restored: bool,
    /// Sets [`PartitionState::awaits_replicas`].
    pub awaits_replicas: bool,
    /// The new effective `min.insync.replicas`.
    pub min_isr: Option<i32>,
}

/// The result of a change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChangedPartition {
    pub state: PartitionState,
    /// The new leader may lack committed records.
    pub unclean: bool,
}

/// Applies a change. Returns `None` if nothing changes. `live` returns whether a broker may lead: it is not fenced,
/// does not shut down, and its log directory is online.
///
/// Every change increases the partition epoch. The leader epoch increases on request, and whenever the leader changes,
/// including changes from and to no leader. A restarted leader has left the ISR with its registration, so it never
/// continues its old epoch.
pub fn change_partition(
    old: &PartitionState,
    change: &PartitionChange,
    live: impl Fn(BrokerId) -> bool,
) -> Option<ChangedPartition> {
    let mut new = before_election(old, change);
    let mut elr: Vec<BrokerId> = old.elr.clone();
    elr.retain(|id| !change.unclean.contains(id));
    // Replicas that leave the ISR with this change count as ELR members in the election, so that an empty ISR does not
    // block it.
    let leavers = old.isr.iter().filter(|id| !change.unclean.contains(id));
    elr.extend(leavers.filter(|id| !new.isr.contains(id)));
    let candidates = Candidates {
        replicas: &new.replicas,
        isr: &new.isr,
        elr: &elr,
        last_known_elr: &old.last_known_elr,
        started_empty: &new.started_empty,
        incomplete: if change.allow_incomplete {
            &[]
        } else if new.awaits_replicas {
            new.replicas.as_slice()
        } else {
            new.adding.as_slice()
        },
        current: old.leader,
        prefer_first: change.prefer_first,
        allow_unclean: change.allow_unclean,
    };
    // The replicas of a partition that is being restored have no records, or only a part of them.
    let elected = elect(candidates, live).filter(|_| !new.restoring);
    let unclean = elected.is_some_and(|elected| elected.kind == ElectionKind::Unclean);
    new.leader = elected.map(|elected| elected.leader);
    if let Some(ElectedLeader { leader, kind }) = elected
        && kind != ElectionKind::InSync
    {
        new.isr = vec![leader];
        new.complete_reassignment();
    }
    if unclean {
        // The new leader's log is now authoritative, so replicas with the old log are no longer eligible.
        new.recovering = true;
        new.elr.clear();
        new.last_known_elr.clear();
    } else {
        update_elr(old, change, &mut new);
    }
    if new.min_isr_in_force() != old.min_isr_in_force() && !new.isr.is_empty() {
        // With a new min ISR the leader may commit without the ELR. If the ISR is empty nothing is committed, and the
        // ELR contains the only candidates.
        new.elr.clear();
        new.last_known_elr.clear();
    }
    new.started_empty.retain(|id| !new.isr.contains(id));
    update_restore(&mut new, unclean);
    if new == *old && !change.new_leader_epoch {
        return None;
    }
    // The leader's knowledge of a removed replica must not count when the replica is added again, empty.
    let removed = old.replicas.iter().any(|id| !new.replicas.contains(id));
    new.partition_epoch = PartitionEpoch(old.partition_epoch.get() + 1);
    if new.leader != old.leader || unclean || change.new_leader_epoch || removed {
        new.leader_epoch = LeaderEpoch(old.leader_epoch.get() + 1);
    }
    if unclean {
        new.unclean_epoch = Some(new.leader_epoch);
    }
    Some(ChangedPartition { state: new, unclean })
}

/// Replicas and ISR after a change, before the election.
pub(crate) fn before_election(old: &PartitionState, change: &PartitionChange) -> PartitionState {
    let mut new = old.clone();
    if let Some(assignment) = &change.assignment {
        new.assign(assignment);
    }
    if let Some(isr) = &change.isr {
        new.isr.clone_from(isr);
    }
    new.isr.retain(|id| !change.unclean.contains(id));
    if change.recovered {
        new.recovering = false;
    }
    new.restoring &= !change.restored;
    new.awaits_replicas |= change.awaits_replicas;
    new.min_isr = change.min_isr.unwrap_or(new.min_isr);
    new.started_empty.extend(
        change
            .started_empty
            .iter()
            .filter(|id| !old.started_empty.contains(id)),
    );
    new.complete_reassignment();
    new
}

/// A restore ends at the minimum ISR. It begins again if no replica has all records before that.
fn update_restore(new: &mut PartitionState, unclean: bool) {
    new.awaits_replicas &= new.is_below_min_isr() && !unclean;
    new.restoring |= new.awaits_replicas && new.replicas.iter().all(|id| new.started_empty.contains(id));
}

/// Updates the ELR (KIP-966). Below the min ISR nothing is committed, so members of the old ISR and ELR stay eligible
/// unless they may have lost records. Otherwise only the ISR is eligible.
fn update_elr(old: &PartitionState, change: &PartitionChange, new: &mut PartitionState) {
    let in_sync = i32::try_from(new.isr.len()).unwrap_or(i32::MAX);
    if in_sync >= new.min_isr_in_force() {
        new.elr.clear();
        new.last_known_elr.clear();
        return;
    }
    let was_eligible = |id: &BrokerId| old.isr.contains(id) || old.elr.contains(id);
    let of_replicas = |keep: &dyn Fn(&BrokerId) -> bool| -> Vec<BrokerId> {
        new.replicas
            .iter()
            .copied()
            .filter(|id| !new.isr.contains(id) && keep(id))
            .collect()
    };
    let elr = of_replicas(&|id| was_eligible(id) && !change.unclean.contains(id));
    let last_known =
        of_replicas(&|id| !elr.contains(id) && (was_eligible(id) || old.last_known_elr.contains(id)));
    new.elr = elr;
    new.last_known_elr = last_known;
}
