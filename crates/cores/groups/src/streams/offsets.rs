//! Which offset commits a Streams group accepts from its members.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use strom_types::ErrorCode;

use super::group::StreamsGroup;
use crate::event::OffsetCommit;
use crate::record::{CurrentTasks, StreamsTask, TaskId, TaskRole};
use crate::state::GroupState;

impl StreamsGroup {
    /// Checks a commit against the latest state, committed or not, since a member must not commit offsets of tasks that
    /// it has given up.
    pub(crate) fn check_commit(&self, commit: &OffsetCommit) -> Result<(), ErrorCode> {
        if self.state() == GroupState::Dead {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        // A simple consumer or an admin client.
        if commit.generation < 0 && self.latest.members.is_empty() {
            return Ok(());
        }
        let member = self.member(&commit.member_id);
        let (_, member) = member.ok_or(ErrorCode::UnknownMemberId)?;
        match commit.generation.cmp(&member.current.member_epoch) {
            Ordering::Equal => Ok(()),
            // The member does not know its new epoch yet, but has had the tasks since the commit's epoch (KIP-1251).
            Ordering::Less if self.has_held(&member.current, commit) => Ok(()),
            _ => Err(ErrorCode::StaleMemberEpoch),
        }
    }

    /// Whether the member has processed all partitions of the commit since its epoch or before.
    fn has_held(&self, current: &CurrentTasks, commit: &OffsetCommit) -> bool {
        let parts = self.latest.topology.iter();
        let parts = parts.flat_map(|topology| &topology.subtopologies);
        let readers = parts.flat_map(|(id, part)| part.read_topics().map(move |name| (&**name, id)));
        let readers: BTreeMap<&str, &Arc<str>> = readers.collect();
        commit.partitions.iter().all(|partition| {
            let task = readers.get(&*partition.topic).map(|id| StreamsTask {
                role: TaskRole::Active,
                id: TaskId {
                    subtopology_id: Arc::clone(id),
                    partition: partition.partition,
                },
            });
            let since = task.and_then(|task| current.held_since(&task));
            since.is_some_and(|since| since <= commit.generation)
        })
    }

    /// Checks whether a member may fetch offsets.
    pub(crate) fn check_fetch(&self, member_id: &str, member_epoch: i32) -> Result<(), ErrorCode> {
        let member = self.committed.members.get(member_id);
        let member = member.ok_or(ErrorCode::UnknownMemberId)?;
        match member.current.member_epoch == member_epoch {
            true => Ok(()),
            false => Err(ErrorCode::StaleMemberEpoch),
        }
    }
}
