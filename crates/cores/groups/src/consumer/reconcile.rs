//! The next step of a member towards its target. It first revokes the partitions that are assigned to other members,
//! then moves to the new epoch, in which it gets the partitions that others have revoked (Kafka's
//! `CurrentAssignmentBuilder`).

use std::collections::BTreeMap;

use strom_types::{TopicId, TopicIdPartition};

use super::state::{ConsumerGroupMember, ConsumerGroupState};
use crate::assignor::Partitions;
use crate::record::{CurrentAssignment, MemberState};
use crate::topics::Topics;

/// What a member reports in its request.
#[derive(Default, Debug)]
pub(crate) struct MemberReport {
    /// The partitions that the member has now. `None` = unchanged since its last report.
    pub(crate) owned: Option<Partitions>,
    /// The subscription has changed, so the member may have partitions of topics that it no longer reads.
    pub(crate) has_resubscribed: bool,
}

/// Partitions, each with the epoch in which the member got it.
type PartitionEpochs = BTreeMap<TopicIdPartition, i32>;

impl MemberReport {
    fn has_any_of(&self, revoked: &PartitionEpochs) -> bool {
        match &self.owned {
            Some(owned) => revoked.keys().any(|partition| owned.contains(partition)),
            None => !revoked.is_empty(),
        }
    }
}

impl ConsumerGroupState {
    /// The member's assignment after its request. `None` if it does not change, because the member has to wait or has
    /// reached its target.
    pub(crate) fn reconcile(
        &self,
        member_id: &str,
        member: &ConsumerGroupMember,
        report: &MemberReport,
        topics: &Topics,
    ) -> Option<CurrentAssignment> {
        let current = &*member.current;
        let target_epoch = self.assignment_epoch;
        // The previous epoch changes only with the epoch, because a member that missed a reply still sends it.
        let previous = |epoch| match epoch == current.member_epoch {
            true => current.previous_member_epoch,
            false => current.member_epoch,
        };
        let mut reads: BTreeMap<TopicId, bool> = BTreeMap::new();
        let mut is_read = |partition: &TopicIdPartition| {
            let name = || topics.name_of(partition.topic_id);
            *reads
                .entry(partition.topic_id)
                .or_insert_with(|| name().is_some_and(|name| self.reads(&member.metadata, name)))
        };
        let epoch = match current.state {
            MemberState::Stable if current.member_epoch == target_epoch && !report.has_resubscribed => {
                return None;
            }
            MemberState::UnrevokedPartitions if report.has_any_of(&current.pending_revocation) => {
                let give_up_more = || without_unread(current, is_read);
                return report.has_resubscribed.then(give_up_more).flatten();
            }
            // Revoking partitions ends the epoch, even if the member has to revoke more: commits for the revoked ones
            // are refused.
            MemberState::UnrevokedPartitions => target_epoch.min(current.member_epoch.saturating_add(1)),
            _ => current.member_epoch,
        };
        let wanted: Partitions = member.target.iter().copied().filter(|p| is_read(p)).collect();
        let (mut assigned, revoked): (PartitionEpochs, PartitionEpochs) = current
            .assigned
            .iter()
            .map(|(partition, since)| (*partition, *since))
            .partition(|(partition, _)| wanted.contains(partition));
        if report.has_any_of(&revoked) {
            return Some(CurrentAssignment {
                member_epoch: epoch,
                previous_member_epoch: previous(epoch),
                state: MemberState::UnrevokedPartitions,
                assigned,
                pending_revocation: revoked,
            });
        }
        let mut state = MemberState::Stable;
        for partition in wanted {
            if assigned.contains_key(&partition) {
                continue;
            }
            match self.owners.get(&partition) {
                Some(owner) if **owner != *member_id => state = MemberState::UnreleasedPartitions,
                _ => {
                    assigned.insert(partition, target_epoch);
                }
            }
        }
        let next = CurrentAssignment {
            member_epoch: target_epoch,
            previous_member_epoch: previous(target_epoch),
            state,
            assigned,
            pending_revocation: PartitionEpochs::new(),
        };
        (next != *current).then_some(next)
    }
}

/// A member that is still revoking partitions also has to revoke those of topics that it no longer reads. `None` if
/// there are none.
fn without_unread(
    current: &CurrentAssignment,
    mut is_read: impl FnMut(&TopicIdPartition) -> bool,
) -> Option<CurrentAssignment> {
    let mut next = current.clone();
    let unread = next.assigned.extract_if(.., |partition, _| !is_read(partition));
    next.pending_revocation.extend(unread);
    (next != *current).then_some(next)
}
