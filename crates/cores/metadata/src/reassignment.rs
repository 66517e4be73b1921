//! Reassignment of partitions to other brokers (KIP-455).
//!
//! New replicas are added first. When they and enough of the remaining replicas are in sync, the old ones are removed,
//! in the same record as the ISR change that makes this possible. So the partition's state contains everything that a
//! new controller needs.

use strom_types::{BrokerId, DirectoryIndex};

use crate::image::PartitionState;

/// The replicas of a partition during a reassignment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Assignment {
    /// The target replicas in their order, then the replicas to remove.
    pub replicas: Vec<BrokerId>,
    pub adding: Vec<BrokerId>,
    /// A replica in both lists was being added when the target changed. It was in sync, so it stays until it is no
    /// longer needed.
    pub removing: Vec<BrokerId>,
}

impl Assignment {
    /// A reassignment to `target`. It starts with the replicas before a reassignment in progress.
    pub(crate) fn towards(state: &PartitionState, target: &[BrokerId]) -> Self {
        let (origin, added): (Vec<BrokerId>, Vec<BrokerId>) =
            state.replicas.iter().partition(|id| !state.adding.contains(id));
        let has_records = |id: &BrokerId| state.isr.contains(id) || state.elr.contains(id);
        let leaves = |id: &&BrokerId| !target.contains(id);
        let arrive = target.iter().filter(|id| !origin.contains(id));
        let dropped = added.iter().filter(leaves).filter(|id| has_records(id));
        let removing = origin.iter().filter(leaves).chain(dropped.clone());
        Assignment {
            replicas: target.iter().chain(removing.clone()).copied().collect(),
            adding: arrive.chain(dropped).copied().collect(),
            removing: removing.copied().collect(),
        }
    }

    /// Cancels a reassignment.
    pub(crate) fn reverted(state: &PartitionState) -> Self {
        let origin: Vec<BrokerId> = state.settled_replicas().collect();
        Self::towards(state, &origin)
    }
}

impl PartitionState {
    /// Applies an assignment. New replicas start empty and have no directory yet.
    pub(crate) fn assign(&mut self, assignment: &Assignment) {
        let is_new = |id: &&BrokerId| !self.replicas.contains(id);
        let directory_of = |id: &BrokerId| match self.replicas.contains(id) {
            true => self.directory_of(*id),
            false => DirectoryIndex::UNPLACED,
        };
        let directories = assignment.replicas.iter().map(directory_of).collect();
        let started_empty: Vec<BrokerId> = assignment.replicas.iter().filter(is_new).copied().collect();
        self.started_empty.extend(started_empty);
        self.directories = directories;
        self.replicas.clone_from(&assignment.replicas);
        self.adding.clone_from(&assignment.adding);
        self.removing.clone_from(&assignment.removing);
        self.forget_unassigned();
    }

    /// Removes old replicas if enough others are in sync.
    pub(crate) fn complete_reassignment(&mut self) {
        if !self.is_reassigning() || !self.may_complete() {
            return;
        }
        let replicas: Vec<BrokerId> = self.target_replicas().collect();
        self.directories = replicas.iter().map(|id| self.directory_of(*id)).collect();
        self.replicas = replicas;
        self.adding.clear();
        self.removing.clear();
        self.forget_unassigned();
    }

    /// Whether the reassignment can be completed. As in Kafka's `PartitionReassignmentReplicas`, but the ISR must not
    /// fall below its minimum.
    fn may_complete(&self) -> bool {
        let in_sync = |id: &BrokerId| self.isr.contains(id);
        let mut arriving = self.adding.iter().filter(|id| !self.removing.contains(id));
        let leaving = self.removing.iter().filter(|id| !self.adding.contains(id));
        let target = self.target_replicas().count();
        let staying = self.target_replicas().filter(in_sync).count();
        let enough = usize::try_from(self.min_isr).unwrap_or(1).clamp(1, target.max(1));
        // If the number of replicas decreases, all remaining ones must be in sync.
        let shrinks = leaving.count() > arriving.clone().count();
        arriving.all(in_sync) && staying >= enough && (!shrinks || staying == target)
    }

    /// Removes brokers without a replica from all lists.
    fn forget_unassigned(&mut self) {
        let replicas = &self.replicas;
        for list in [
            &mut self.isr,
            &mut self.elr,
            &mut self.last_known_elr,
            &mut self.started_empty,
        ] {
            list.retain(|id| replicas.contains(id));
        }
        let count = i32::try_from(replicas.len()).unwrap_or(i32::MAX);
        self.min_isr = self.min_isr.min(count);
        self.shorten_directories();
    }
}

#[cfg(test)]
mod tests;
