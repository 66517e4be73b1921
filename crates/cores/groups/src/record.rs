//! The records of `__consumer_offsets` that the coordinator writes and replays.
//!
//! The broker encodes them as Kafka's `OffsetCommitKey/Value` (key version 1), `GroupMetadataKey/Value` (key version 2)
//! and those of [`ConsumerGroupRecord`], [`ShareGroupRecord`] and [`StreamsGroupRecord`]. A tombstone has no value.

mod consumer_group;
mod share_group;
mod streams_group;

use std::sync::Arc;

use bytes::Bytes;
use strom_types::{LeaderEpoch, Offset, TopicId, WallMs};

pub use consumer_group::{
    ClassicMemberMetadata, ConsumerGroupRecord, ConsumerMemberMetadata, CurrentAssignment, GroupEpoch,
    MemberState, Protocol, ResolvedRegex, TargetEpoch,
};
pub use share_group::{ShareAssignment, ShareGroupRecord, ShareMemberMetadata};
pub use streams_group::{
    CurrentTasks, InternalTopicSettings, StreamsEndpoint, StreamsGroupEpoch, StreamsGroupRecord,
    StreamsMemberMetadata, StreamsTask, StreamsTopology, Subtopology, TaskId, TaskRole,
};

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Record {
    OffsetCommit {
        key: OffsetKey,
        value: OffsetCommitValue,
    },
    OffsetTombstone {
        key: OffsetKey,
    },
    /// A copy of an offset of the deleted topic `topic_id`. Kafka has no such record.
    TrashedOffset {
        key: OffsetKey,
        topic_id: TopicId,
        /// Its topic id names the restored topic that last got the offset, or is zero. `None` = a tombstone.
        value: Option<OffsetCommitValue>,
    },
    /// An offset of the group in the source cluster of a mirror. Kafka has no such record.
    SourceOffset {
        key: OffsetKey,
        /// `None` = a tombstone.
        offset: Option<SourceOffsetValue>,
    },
    GroupMetadata {
        group: Arc<str>,
        value: GroupMetadataValue,
    },
    GroupTombstone {
        group: Arc<str>,
    },
    ConsumerGroup {
        group: Arc<str>,
        record: ConsumerGroupRecord,
    },
    ShareGroup {
        group: Arc<str>,
        record: ShareGroupRecord,
    },
    StreamsGroup {
        group: Arc<str>,
        record: StreamsGroupRecord,
    },
}

impl Record {
    pub fn group(&self) -> &Arc<str> {
        match self {
            Record::OffsetCommit { key, .. }
            | Record::OffsetTombstone { key }
            | Record::TrashedOffset { key, .. }
            | Record::SourceOffset { key, .. } => &key.group,
            Record::GroupMetadata { group, .. }
            | Record::GroupTombstone { group }
            | Record::ConsumerGroup { group, .. }
            | Record::ShareGroup { group, .. }
            | Record::StreamsGroup { group, .. } => group,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SourceOffsetValue {
    /// -1 = the source cluster has none.
    pub offset: Offset,
    /// A client outside the group has committed a newer offset here.
    pub is_superseded: bool,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct OffsetKey {
    pub group: Arc<str>,
    pub topic: Arc<str>,
    pub partition: i32,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OffsetCommitValue {
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
    pub metadata: Arc<str>,
    pub commit_timestamp: WallMs,
    /// Set only if the client named a retention time. The value is then written in version 1.
    pub expire_timestamp: Option<WallMs>,
    /// [`TopicId::ZERO`] when unknown.
    pub topic_id: TopicId,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupMetadataValue {
    /// Empty = none.
    pub protocol_type: Arc<str>,
    pub generation: i32,
    pub protocol: Option<Arc<str>>,
    pub leader: Option<Arc<str>>,
    /// -1 on disk when absent.
    pub current_state_timestamp: Option<WallMs>,
    pub members: Vec<MemberMetadata>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberMetadata {
    pub member_id: Arc<str>,
    pub group_instance_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    /// -1 (value version 0) = the session timeout.
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    /// The member's metadata for the group's protocol.
    pub subscription: Bytes,
    pub assignment: Bytes,
}
