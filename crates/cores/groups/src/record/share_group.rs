//! The records of share groups (Kafka's key versions 10 to 14, and one of Strom's own). A missing value is a tombstone.

use std::collections::BTreeSet;
use std::sync::Arc;

use strom_types::TopicIdPartition;

use super::consumer_group::{GroupEpoch, TargetEpoch};
use crate::delivery_state::SharePartitionState;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ShareGroupRecord {
    /// `ShareGroupMetadata`. Its tombstone deletes the group.
    Metadata(Option<GroupEpoch>),
    /// `ShareGroupMemberMetadata`
    Member {
        member_id: Arc<str>,
        value: Option<Arc<ShareMemberMetadata>>,
    },
    /// `ShareGroupTargetAssignmentMetadata`
    TargetEpoch(Option<TargetEpoch>),
    /// `ShareGroupTargetAssignmentMember`
    Target {
        member_id: Arc<str>,
        value: Option<Arc<BTreeSet<TopicIdPartition>>>,
    },
    /// `ShareGroupCurrentMemberAssignment`
    Current {
        member_id: Arc<str>,
        value: Option<Arc<ShareAssignment>>,
    },
    /// The delivery state of a partition. Kafka keeps it in another topic, `__share_group_state`.
    Partition {
        partition: TopicIdPartition,
        value: Option<Arc<SharePartitionState>>,
    },
}

#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ShareMemberMetadata {
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    /// Sorted, without duplicates.
    pub subscribed_topic_names: Vec<Arc<str>>,
}

/// The partitions that a member reads.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ShareAssignment {
    pub member_epoch: i32,
    pub previous_member_epoch: i32,
    pub partitions: Arc<BTreeSet<TopicIdPartition>>,
}

impl ShareGroupRecord {
    pub(crate) fn is_tombstone(&self) -> bool {
        match self {
            ShareGroupRecord::Metadata(value) => value.is_none(),
            ShareGroupRecord::Member { value, .. } => value.is_none(),
            ShareGroupRecord::TargetEpoch(value) => value.is_none(),
            ShareGroupRecord::Target { value, .. } => value.is_none(),
            ShareGroupRecord::Current { value, .. } => value.is_none(),
            ShareGroupRecord::Partition { value, .. } => value.is_none(),
        }
    }
}
