//! Which offset commits a consumer group accepts from its members.

use std::cmp::Ordering;

use strom_types::{ErrorCode, TopicIdPartition};

use super::group::ConsumerGroup;
use crate::event::{OffsetCommit, OffsetCommitPartition};
use crate::state::GroupState;
use crate::topics::Topics;

impl ConsumerGroup {
    /// Checks a commit against the latest state, committed or not, since a member must not commit offsets of partitions
    /// that it is revoking.
    pub(crate) fn check_commit(&self, commit: &OffsetCommit, topics: &Topics) -> Result<(), ErrorCode> {
        if self.state() == GroupState::Dead {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        // A simple consumer or an admin client.
        if commit.generation < 0 && self.latest.members.is_empty() {
            return Ok(());
        }
        let (_, member) = self.check_member(&commit.member_id, commit.group_instance_id.as_deref())?;
        let current = &member.current;
        let is_held = |partition: &OffsetCommitPartition| {
            let known = topics.get(&partition.topic).map(|topic| topic.id);
            let id = Some(partition.topic_id).filter(|id| !id.is_zero()).or(known);
            let partition = id.map(|id| TopicIdPartition::new(id, partition.partition));
            let since = partition.and_then(|partition| current.held_since(&partition));
            since.is_some_and(|since| since <= commit.generation)
        };
        match commit.generation.cmp(&current.member_epoch) {
            Ordering::Equal => Ok(()),
            _ if member.is_classic() => Err(ErrorCode::IllegalGeneration),
            // The member does not know its new epoch yet, but has had the partitions since the commit's epoch (KIP-1251).
            Ordering::Less if commit.partitions.iter().all(is_held) => Ok(()),
            _ => Err(ErrorCode::StaleMemberEpoch),
        }
    }
}
