//! The parts of a description that consumer groups and share groups have in common.

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_types::{ErrorCode, TopicId, TopicIdPartition};

use crate::state::GroupState;
use crate::topics::Topics;

/// `M` describes a member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ModernGroupDescription<M> {
    /// GROUP_ID_NOT_FOUND for unknown groups and groups of other protocols.
    pub error: ErrorCode,
    pub error_message: String,
    pub group_id: String,
    pub state: GroupState,
    pub group_epoch: i32,
    pub assignment_epoch: i32,
    pub assignor_name: &'static str,
    pub members: Vec<M>,
}

impl<M> ModernGroupDescription<M> {
    pub(crate) fn not_found(group_id: &str, error_message: String) -> Self {
        ModernGroupDescription {
            error: ErrorCode::GroupIdNotFound,
            error_message,
            group_id: group_id.to_owned(),
            state: GroupState::Dead,
            group_epoch: 0,
            assignment_epoch: 0,
            assignor_name: "",
            members: Vec::new(),
        }
    }
}

/// The partitions of one topic. Deleted topics are omitted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DescribedAssignment {
    pub topic_id: TopicId,
    pub topic_name: Arc<str>,
    pub partitions: Vec<i32>,
}

pub(crate) fn describe_partitions<'a>(
    partitions: impl Iterator<Item = &'a TopicIdPartition>,
    topics: &Topics,
) -> Vec<DescribedAssignment> {
    let mut by_topic: BTreeMap<TopicId, Vec<i32>> = BTreeMap::new();
    for partition in partitions {
        by_topic
            .entry(partition.topic_id)
            .or_default()
            .push(partition.partition);
    }
    let described = by_topic.into_iter().filter_map(|(topic_id, partitions)| {
        Some(DescribedAssignment {
            topic_id,
            topic_name: Arc::clone(topics.name_of(topic_id)?),
            partitions,
        })
    });
    described.collect()
}
