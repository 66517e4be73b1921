//! Descriptions of a share group and its offsets, from the committed state.

use std::sync::Arc;

use strom_types::{ErrorCode, LeaderEpoch, Offset, TopicIdPartition};

use super::group::ShareGroup;
use crate::modern_group::{DescribedAssignment, ModernGroupDescription, describe_partitions};
use crate::topics::Topics;

/// The only assignor.
const ASSIGNOR_NAME: &str = "simple";

pub type ShareGroupDescription = ModernGroupDescription<ShareGroupMemberDescription>;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareGroupMemberDescription {
    pub member_id: Arc<str>,
    pub rack_id: Option<Arc<str>>,
    pub member_epoch: i32,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub subscribed_topic_names: Vec<Arc<str>>,
    pub assignment: Vec<DescribedAssignment>,
}

/// The progress of a share group in one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SharePartitionOffset {
    pub partition: TopicIdPartition,
    pub topic: Arc<str>,
    /// -1 = the group has not read the partition yet.
    pub start_offset: Offset,
    /// [`LeaderEpoch::NONE`] = no leader has served the group yet.
    pub leader_epoch: LeaderEpoch,
    /// Number of records above the start offset that the group has finished with.
    pub finished_count: i64,
    /// Number of records that wait for their dead letters.
    pub archiving_count: i64,
}

impl ShareGroup {
    pub(crate) fn describe(&self, topics: &Topics) -> ShareGroupDescription {
        let state = &self.committed;
        let members = state
            .members
            .iter()
            .map(|(id, member)| ShareGroupMemberDescription {
                member_id: Arc::clone(id),
                rack_id: member.metadata.rack_id.clone(),
                member_epoch: member.current.member_epoch,
                client_id: Arc::clone(&member.metadata.client_id),
                client_host: Arc::clone(&member.metadata.client_host),
                subscribed_topic_names: member.metadata.subscribed_topic_names.clone(),
                assignment: describe_partitions(member.current.partitions.iter(), topics),
            });
        ShareGroupDescription {
            error: ErrorCode::None,
            error_message: String::new(),
            group_id: self.id.to_string(),
            state: self.state(),
            group_epoch: state.epoch,
            assignment_epoch: state.assignment_epoch,
            assignor_name: ASSIGNOR_NAME,
            members: members.collect(),
        }
    }

    /// Topic, partition and first offset that is not finished, sorted. Without partitions that the group has not read.
    pub(crate) fn start_offsets(&self, topics: &Topics) -> Vec<(Arc<str>, i32, Offset)> {
        let offsets = self.describe_offsets(topics).into_iter();
        let read = offsets.filter(|offset| offset.start_offset >= 0);
        let read = read.map(|offset| (offset.topic, offset.partition.partition, offset.start_offset));
        let mut offsets: Vec<_> = read.collect();
        offsets.sort_unstable();
        offsets
    }

    /// The offsets of all partitions, except those of deleted topics.
    pub(crate) fn describe_offsets(&self, topics: &Topics) -> Vec<SharePartitionOffset> {
        let offsets = self.partitions.committed().filter_map(|(partition, state)| {
            Some(SharePartitionOffset {
                partition,
                topic: Arc::clone(topics.name_of(partition.topic_id)?),
                start_offset: state.start_offset,
                leader_epoch: state.leader_epoch,
                finished_count: state.finished_count(),
                archiving_count: state.archiving_count(Offset::MAX),
            })
        });
        offsets.collect()
    }
}
