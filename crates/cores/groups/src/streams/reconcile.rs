//! The next step of a member towards its target. It first revokes the tasks that it has to give up, then moves to the
//! new epoch, in which it gets the tasks that others have released (Kafka's `CurrentAssignmentBuilder`).

use std::collections::{BTreeMap, BTreeSet};

use super::state::{StreamsGroupMember, StreamsGroupState};
use crate::record::{CurrentTasks, MemberState, StreamsTask, TaskRole};

/// Tasks, each with the epoch in which the member got it.
type TaskEpochs = BTreeMap<StreamsTask, i32>;

impl StreamsGroupState {
    /// The member's tasks after its request. `None` if they do not change, because the member has to wait or has
    /// reached its target. `owned` contains the tasks that the member has now. `None` = unchanged since its last
    /// report.
    pub(super) fn reconcile(
        &self,
        member_id: &str,
        member: &StreamsGroupMember,
        owned: Option<&BTreeSet<StreamsTask>>,
    ) -> Option<CurrentTasks> {
        let current = &*member.current;
        let has_any_of = |revoked: &TaskEpochs| match owned {
            Some(owned) => revoked.keys().any(|task| owned.contains(task)),
            None => !revoked.is_empty(),
        };
        let epoch = match current.state {
            MemberState::Stable if current.member_epoch == self.assignment_epoch => return None,
            MemberState::UnrevokedPartitions if has_any_of(&current.pending_revocation) => return None,
            // Revoking tasks ends the epoch, even if the member has to revoke more.
            MemberState::UnrevokedPartitions => {
                let next = current.member_epoch.saturating_add(1);
                next.min(self.assignment_epoch)
            }
            _ => current.member_epoch,
        };
        let kept = |(task, since): (&StreamsTask, &i32)| (task.clone(), *since);
        let (mut assigned, revoked): (TaskEpochs, TaskEpochs) = current
            .assigned
            .iter()
            .map(kept)
            .partition(|(task, _)| member.target.contains(task));
        let next = if has_any_of(&revoked) {
            CurrentTasks {
                member_epoch: epoch,
                state: MemberState::UnrevokedPartitions,
                assigned,
                pending_revocation: revoked,
                ..CurrentTasks::default()
            }
        } else {
            let mut state = MemberState::Stable;
            for task in &*member.target {
                if assigned.contains_key(task) {
                    continue;
                }
                if self.is_free(member_id, member, task) {
                    assigned.insert(task.clone(), self.assignment_epoch);
                } else {
                    state = MemberState::UnreleasedPartitions;
                }
            }
            CurrentTasks {
                member_epoch: self.assignment_epoch,
                state,
                assigned,
                ..CurrentTasks::default()
            }
        };
        let next = CurrentTasks {
            // It changes only with the epoch, because a member that missed a reply still sends it.
            previous_member_epoch: match next.member_epoch == current.member_epoch {
                true => current.previous_member_epoch,
                false => current.member_epoch,
            },
            ..next
        };
        (next != *current).then_some(next)
    }

    /// Whether the member can get the task: no other member processes it, and no other member of the same process uses
    /// its state directory.
    fn is_free(&self, member_id: &str, member: &StreamsGroupMember, task: &StreamsTask) -> bool {
        let mut others = self.other_holders(&task.id, member_id);
        !others.any(|(other, role)| {
            let are_both_active = role == TaskRole::Active && task.role == TaskRole::Active;
            are_both_active || other.metadata.process_id == member.metadata.process_id
        })
    }
}
