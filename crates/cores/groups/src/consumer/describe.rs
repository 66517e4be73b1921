//! The description of a consumer group for ConsumerGroupDescribe, from its committed state.

use std::sync::Arc;

use strom_types::ErrorCode;

use super::group::ConsumerGroup;
use super::state::ConsumerGroupMember;
use super::target::preferred_assignor;
use crate::config::Config;
use crate::modern_group::{DescribedAssignment, ModernGroupDescription, describe_partitions};
use crate::topics::Topics;

pub type ConsumerGroupDescription = ModernGroupDescription<ConsumerGroupMemberDescription>;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsumerGroupMemberDescription {
    pub member_id: Arc<str>,
    pub instance_id: Option<Arc<str>>,
    pub rack_id: Option<Arc<str>>,
    pub member_epoch: i32,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub subscribed_topic_names: Vec<Arc<str>>,
    pub subscribed_topic_regex: Option<Arc<str>>,
    pub assignment: Vec<DescribedAssignment>,
    pub target_assignment: Vec<DescribedAssignment>,
    pub member_type: MemberType,
}

/// The numbers are those of ConsumerGroupDescribe v1.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberType {
    Classic = 0,
    Consumer = 1,
}

impl ConsumerGroup {
    pub(crate) fn describe(&self, config: &Config, topics: &Topics) -> ConsumerGroupDescription {
        let state = &self.committed;
        let members = state.members.iter();
        ConsumerGroupDescription {
            error: ErrorCode::None,
            error_message: String::new(),
            group_id: self.id.to_string(),
            state: state.group_state(),
            group_epoch: state.epoch,
            assignment_epoch: state.assignment_epoch,
            assignor_name: preferred_assignor(state, config).name(),
            members: members.map(|(id, member)| member.describe(id, topics)).collect(),
        }
    }
}

impl ConsumerGroupMember {
    fn describe(&self, id: &Arc<str>, topics: &Topics) -> ConsumerGroupMemberDescription {
        let metadata = &*self.metadata;
        ConsumerGroupMemberDescription {
            member_id: Arc::clone(id),
            instance_id: metadata.instance_id.clone(),
            rack_id: metadata.rack_id.clone(),
            member_epoch: self.current.member_epoch,
            client_id: Arc::clone(&metadata.client_id),
            client_host: Arc::clone(&metadata.client_host),
            subscribed_topic_names: metadata.subscribed_topic_names.clone(),
            subscribed_topic_regex: metadata.subscribed_topic_regex.clone(),
            assignment: describe_partitions(self.current.assigned.keys(), topics),
            target_assignment: describe_partitions(self.target.iter(), topics),
            member_type: match self.is_classic() {
                true => MemberType::Classic,
                false => MemberType::Consumer,
            },
        }
    }
}
