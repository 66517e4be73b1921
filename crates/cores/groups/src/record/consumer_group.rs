//! The records of consumer groups (Kafka's key versions 3 to 8 and 16). A missing value is a tombstone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use strom_types::{TopicIdPartition, WallMs};

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConsumerGroupRecord {
    /// `ConsumerGroupMetadata`. Its tombstone deletes the group.
    Metadata(Option<GroupEpoch>),
    /// `ConsumerGroupPartitionMetadata`, which Kafka wrote before 4.1 instead of [`GroupEpoch::metadata_hash`]. Only
    /// its existence matters: it has to be deleted.
    PartitionMetadata { exists: bool },
    /// `ConsumerGroupMemberMetadata`
    Member {
        member_id: Arc<str>,
        value: Option<Arc<ConsumerMemberMetadata>>,
    },
    /// `ConsumerGroupTargetAssignmentMetadata`
    TargetEpoch(Option<TargetEpoch>),
    /// `ConsumerGroupTargetAssignmentMember`
    Target {
        member_id: Arc<str>,
        value: Option<Arc<BTreeSet<TopicIdPartition>>>,
    },
    /// `ConsumerGroupCurrentMemberAssignment`
    Current {
        member_id: Arc<str>,
        value: Option<Arc<CurrentAssignment>>,
    },
    /// `ConsumerGroupRegularExpression`
    RegularExpression {
        regex: Arc<str>,
        value: Option<Arc<ResolvedRegex>>,
    },
}

impl ConsumerGroupRecord {
    pub(crate) fn is_tombstone(&self) -> bool {
        match self {
            ConsumerGroupRecord::Metadata(value) => value.is_none(),
            ConsumerGroupRecord::PartitionMetadata { exists } => !exists,
            ConsumerGroupRecord::Member { value, .. } => value.is_none(),
            ConsumerGroupRecord::TargetEpoch(value) => value.is_none(),
            ConsumerGroupRecord::Target { value, .. } => value.is_none(),
            ConsumerGroupRecord::Current { value, .. } => value.is_none(),
            ConsumerGroupRecord::RegularExpression { value, .. } => value.is_none(),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GroupEpoch {
    pub epoch: i32,
    /// Hash of the topics that the group reads. A different one requires a new assignment.
    pub metadata_hash: i64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TargetEpoch {
    /// The group epoch for which the assignment was computed.
    pub assignment_epoch: i32,
    pub timestamp: WallMs,
}

#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ConsumerMemberMetadata {
    pub instance_id: Option<Arc<str>>,
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    /// Sorted, without duplicates.
    pub subscribed_topic_names: Vec<Arc<str>>,
    pub subscribed_topic_regex: Option<Arc<str>>,
    pub rebalance_timeout_ms: i32,
    pub server_assignor: Option<Arc<str>>,
    /// Set if the member uses the classic protocol.
    pub classic: Option<ClassicMemberMetadata>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClassicMemberMetadata {
    pub session_timeout_ms: i32,
    pub protocols: Vec<Protocol>,
}

/// An assignment strategy that a classic member supports, with its opaque subscription.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Protocol {
    pub name: String,
    pub metadata: Bytes,
}

/// The partitions that a member has or has to revoke, each with the epoch in which the member got it (KIP-1251).
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct CurrentAssignment {
    /// -2 = a static member that has left and may return.
    pub member_epoch: i32,
    pub previous_member_epoch: i32,
    pub state: MemberState,
    pub assigned: BTreeMap<TopicIdPartition, i32>,
    pub pending_revocation: BTreeMap<TopicIdPartition, i32>,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum MemberState {
    #[default]
    Stable,
    /// The member has to revoke partitions or tasks before it can move to the next epoch.
    UnrevokedPartitions,
    /// The member waits for partitions or tasks that other members have not revoked yet.
    UnreleasedPartitions,
}

#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ResolvedRegex {
    /// The topics that match.
    pub topics: BTreeSet<Arc<str>>,
    pub timestamp: WallMs,
}

impl CurrentAssignment {
    /// The epoch in which the member got the partition. `None` if it does not have it.
    pub(crate) fn held_since(&self, partition: &TopicIdPartition) -> Option<i32> {
        let held = self.assigned.get(partition);
        held.or_else(|| self.pending_revocation.get(partition)).copied()
    }

    pub(crate) fn partitions(&self) -> impl Iterator<Item = &TopicIdPartition> {
        self.assigned.keys().chain(self.pending_revocation.keys())
    }
}
