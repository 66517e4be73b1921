//! Messages between processes: raft, calls to controllers, replication, and requests of clients.

mod address;

use bytes::Bytes;
use strom_backup::{BackupObjectId, FullLogUploadId, IncrementSection, RestorePoint, RestorePointId};
use strom_groups as groups;
use strom_proto::v1;
use strom_raft_node::{IncomingSnapshot, RaftId};
use strom_replication::{Acks, EpochEnd, FetchReply, FollowerFetch};
use strom_transactions as transactions;
use strom_types::{
    BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, MetadataOffset, Offset, ProducerBatch, ProducerId,
    TopicIdPartition, WallMs,
};

use crate::disk::Entries;
pub(crate) use address::{Addr, PingPath, Route};

#[derive(Clone, Debug)]
pub(crate) enum Body {
    Raft(v1::RaftEnvelope),
    Snapshot(IncomingSnapshot),
    /// Reports to the sender whether a snapshot was delivered.
    SnapshotFate {
        peer: RaftId,
        delivered: bool,
    },
    ControllerRequest {
        call: u64,
        request: ControllerRequest,
    },
    ControllerReply {
        call: u64,
        reply: ControllerReply,
    },
    /// From a follower to its leader.
    Position {
        partition: i32,
        fetch: FollowerFetch,
        restart: bool,
    },
    /// From a leader to a follower. `entries` are the records of the reply.
    Leader {
        key: TopicIdPartition,
        reply: FetchReply,
        entries: Entries,
    },
    Request {
        call: u64,
        request: Request,
    },
    Answer {
        call: u64,
        answer: Answer,
    },
    BucketRequest {
        call: u64,
        request: BucketRequest,
    },
    BucketAnswer {
        call: u64,
        answer: BucketAnswer,
    },
    /// From a broker to the one that writes the restore point.
    RestorePointPart(v1::RestorePointPart),
    Ping {
        path: PingPath,
        request: v1::PingRequest,
    },
    PingReply {
        path: PingPath,
        reply: v1::PingReply,
    },
    /// To a former leader with this broker epoch, about the partitions that it has lost up to `index`.
    AwaitRelease {
        call: u64,
        epoch: BrokerEpoch,
        index: MetadataOffset,
    },
    ReleaseReply {
        call: u64,
        is_released: bool,
    },
}

impl Body {
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Body::Raft(_) => "raft",
            Body::Snapshot(_) => "snapshot",
            Body::SnapshotFate { .. } => "snapshot-fate",
            Body::ControllerRequest { request, .. } => request.kind(),
            Body::ControllerReply { .. } => "controlled",
            Body::Position { .. } => "position",
            Body::Leader { .. } => "leader",
            Body::Request { request, .. } => request.kind(),
            Body::Answer { .. } => "answer",
            Body::BucketRequest { request, .. } => match request {
                BucketRequest::Put(..) => "put",
                BucketRequest::Get(_) => "get",
                BucketRequest::List => "list",
                BucketRequest::Delete(_) => "delete",
            },
            Body::BucketAnswer { .. } => "stored",
            Body::RestorePointPart(_) => "restore-point-part",
            Body::Ping { .. } => "ping",
            Body::PingReply { .. } => "ping-reply",
            Body::AwaitRelease { .. } => "await-release",
            Body::ReleaseReply { .. } => "release",
        }
    }

    /// Whether a message between two brokers goes to the one that has opened the connection.
    pub(crate) fn is_reply(&self) -> bool {
        matches!(
            self,
            Body::Leader { .. } | Body::Answer { .. } | Body::PingReply { .. } | Body::ReleaseReply { .. }
        )
    }

    /// Whether the message uses a connection, so that it arrives in order and only once. That is so for client requests,
    /// metadata updates, and the streams for restore points. All other messages may be reordered and repeated, including
    /// requests between brokers.
    pub(crate) fn is_ordered(&self) -> bool {
        match self {
            Body::Request { .. } | Body::Answer { .. } => true,
            Body::ControllerRequest { request, .. } => matches!(request, ControllerRequest::RestorePoint(_)),
            Body::ControllerReply { reply, .. } => {
                matches!(
                    reply,
                    ControllerReply::Updates(_) | ControllerReply::RestorePoint(_)
                )
            }
            _ => false,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum ObjectName {
    Backup(BackupObjectId),
    Copy(TopicIdPartition, FullLogUploadId),
}

impl ObjectName {
    pub(crate) fn restore_point(&self) -> Option<RestorePointId> {
        match self {
            ObjectName::Backup(BackupObjectId::RestorePoint(id)) => Some(*id),
            _ => None,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Object {
    /// A restore point or a copy of the metadata, in its format.
    Encoded(Bytes),
    Increments(Vec<(IncrementSection, Entries)>),
    /// A copy of a compacted log.
    Copy(Entries),
}

impl Object {
    pub(crate) fn restore_point(&self) -> Option<RestorePoint> {
        match self {
            Object::Encoded(content) => RestorePoint::decode(content).ok(),
            Object::Increments(_) | Object::Copy(_) => None,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) enum BucketRequest {
    Put(ObjectName, Object),
    Get(ObjectName),
    List,
    Delete(Vec<ObjectName>),
}

#[derive(Clone, Debug)]
pub(crate) enum BucketAnswer {
    Done,
    Found(Option<Object>),
    /// All objects with their modification times.
    Listed(Vec<(ObjectName, WallMs)>),
}

impl BucketAnswer {
    pub(crate) fn restore_point(&self) -> Option<RestorePoint> {
        match self {
            BucketAnswer::Found(found) => found.as_ref()?.restore_point(),
            BucketAnswer::Done | BucketAnswer::Listed(_) => None,
        }
    }
}

/// Requests to controllers.
#[derive(Clone, Debug)]
pub(crate) enum ControllerRequest {
    Register(v1::RegisterBrokerRequest),
    Heartbeat(v1::BrokerHeartbeatRequest),
    AlterPartition(v1::AlterPartitionRequest),
    AllocateProducerIds(v1::AllocateProducerIdsRequest),
    CreateTopics(v1::CreateTopicsRequest),
    DeleteTopics(v1::DeleteTopicsRequest),
    ElectLeaders(v1::ElectLeadersRequest),
    Reassign(v1::AlterPartitionReassignmentsRequest),
    RegisterGateway(v1::RegisterGatewayRequest),
    UpdateFeatures(v1::UpdateFeaturesRequest),
    EndSafeMode,
    /// Opens a stream of metadata updates.
    Watch(v1::WatchMetadataRequest),
    RestorePoint(v1::RestorePointReport),
    Load(v1::ReportLoadRequest),
}

impl ControllerRequest {
    pub(crate) fn reassign(partition: v1::PartitionReassignment) -> Self {
        ControllerRequest::Reassign(v1::AlterPartitionReassignmentsRequest {
            partitions: vec![partition],
            keep_replication_factor: false,
        })
    }

    fn kind(&self) -> &'static str {
        match self {
            ControllerRequest::Register(_) => "register",
            ControllerRequest::Heartbeat(_) => "heartbeat",
            ControllerRequest::AlterPartition(_) => "alter-partition",
            ControllerRequest::AllocateProducerIds(_) => "allocate-ids",
            ControllerRequest::CreateTopics(_) => "create-topics",
            ControllerRequest::DeleteTopics(_) => "delete-topics",
            ControllerRequest::ElectLeaders(_) => "elect-leaders",
            ControllerRequest::Reassign(_) => "reassign",
            ControllerRequest::RegisterGateway(_) => "register-gateway",
            ControllerRequest::UpdateFeatures(_) => "update-features",
            ControllerRequest::EndSafeMode => "end-safe-mode",
            ControllerRequest::Watch(_) => "watch",
            ControllerRequest::RestorePoint(_) => "restore-point",
            ControllerRequest::Load(_) => "load",
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) enum ControllerReply {
    Reply(strom_metadata::Reply),
    Refused(v1::ServiceError),
    Heartbeat(v1::BrokerHeartbeatReply),
    /// Further updates of the stream that the call opened.
    Updates(Updates),
    RestorePoint(v1::RestorePointCommand),
}

/// Metadata updates.
pub(crate) type Updates = Vec<v1::metadata_update::Update>;

pub(crate) type TransactionalId = &'static str;

/// The share group of [`crate::Scenario::Shares`].
pub(crate) const SHARE_GROUP: &str = "s";

/// Requests of clients to gateways, of gateways to brokers, and between brokers.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "messages are moved, seldom copied")]
pub(crate) enum Request {
    Produce {
        key: TopicIdPartition,
        acks: Acks,
        id: u64,
        producer: Option<ProducerBatch>,
        transaction: Option<TransactionalId>,
    },
    Fetch {
        key: TopicIdPartition,
        offset: Offset,
        epoch: Option<LeaderEpoch>,
        last_epoch: LeaderEpoch,
        /// Whether records of open and aborted transactions are left out.
        read_committed: bool,
    },
    Earliest {
        key: TopicIdPartition,
        epoch: Option<LeaderEpoch>,
    },
    Latest {
        key: TopicIdPartition,
        epoch: Option<LeaderEpoch>,
    },
    DeleteRecords {
        key: TopicIdPartition,
    },
    ProducerId,
    /// Asks a gateway for the leader epoch that it knows.
    Metadata {
        key: TopicIdPartition,
    },
    Group {
        group: String,
        request: GroupRequest,
    },
    Transaction {
        id: TransactionalId,
        request: TransactionRequest,
    },
    /// A request of a share group's member to the leader of a partition.
    Share {
        key: TopicIdPartition,
        /// The member and its session.
        member: u64,
        request: ShareRequest,
    },
    /// Writes a transaction marker to a partition.
    Marker {
        key: TopicIdPartition,
        end: groups::EndTransaction,
    },
}

/// ShareFetch and ShareAcknowledge.
#[derive(Clone, Debug)]
pub(crate) enum ShareRequest {
    Fetch,
    /// Records and their acknowledge types.
    Acknowledge(Vec<(Offset, i8)>),
    /// The member's connection is gone.
    EndSession,
}

impl ShareRequest {
    pub(crate) const ACCEPT: i8 = 1;
    pub(crate) const RELEASE: i8 = 2;
    pub(crate) const REJECT: i8 = 3;
}

/// Requests to transaction coordinators.
#[derive(Clone, Debug)]
pub(crate) enum TransactionRequest {
    Init(transactions::InitProducerId),
    /// From the leader of a partition that receives a transaction's first batch.
    AddPartitions(transactions::AddPartitionsToTxn),
    End(transactions::EndTxn),
}

#[derive(Clone, Debug)]
pub(crate) enum GroupRequest {
    /// From a member of a group with the consumer protocol.
    ConsumerHeartbeat(groups::ConsumerGroupHeartbeat),
    /// From members of a share group, and from the leaders of its partitions.
    Share(groups::ShareGroupRequest),
    Join(groups::JoinGroup),
    Sync(groups::SyncGroup),
    Heartbeat(groups::Heartbeat),
    Leave(groups::LeaveGroup),
    Commit(groups::OffsetCommit),
    CommitInTransaction {
        id: TransactionalId,
        producer: groups::Producer,
        commit: groups::OffsetCommit,
    },
    Offsets(Vec<groups::RequestedOffset>),
    /// Offsets that no open transaction can change, for a member in its epoch.
    StableOffsets {
        partitions: Vec<groups::RequestedOffset>,
        member: (String, i32),
    },
}

impl Request {
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Request::Produce { .. } => "produce",
            Request::Fetch { .. } => "fetch",
            Request::Earliest { .. } => "earliest",
            Request::Latest { .. } => "latest",
            Request::DeleteRecords { .. } => "delete-records",
            Request::ProducerId => "producer-id",
            Request::Metadata { .. } => "metadata",
            Request::Group { request, .. } => match request {
                GroupRequest::Join(_) => "join",
                GroupRequest::Sync(_) => "sync",
                GroupRequest::Heartbeat(_) => "group-heartbeat",
                GroupRequest::Leave(_) => "leave",
                GroupRequest::ConsumerHeartbeat(_) => "consumer-heartbeat",
                GroupRequest::Share(_) => "share-group",
                GroupRequest::Commit(_) => "commit",
                GroupRequest::CommitInTransaction { .. } => "txn-commit",
                GroupRequest::Offsets(_) | GroupRequest::StableOffsets { .. } => "offsets",
            },
            Request::Transaction { request, .. } => match request {
                TransactionRequest::Init(_) => "init-transactions",
                TransactionRequest::AddPartitions(_) => "join-transaction",
                TransactionRequest::End(_) => "end-transaction",
            },
            Request::Share { .. } => "share",
            Request::Marker { .. } => "marker",
        }
    }

    /// The partition whose leader serves the request.
    pub(crate) fn partition(&self) -> Option<TopicIdPartition> {
        match self {
            Request::Produce { key, .. }
            | Request::Fetch { key, .. }
            | Request::Earliest { key, .. }
            | Request::Latest { key, .. }
            | Request::Marker { key, .. }
            | Request::Share { key, .. }
            | Request::DeleteRecords { key } => Some(*key),
            Request::ProducerId
            | Request::Metadata { .. }
            | Request::Group { .. }
            | Request::Transaction { .. } => None,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Answer {
    /// `epoch` is the leader epoch of the broker that refused the request, if a broker did.
    Error {
        code: ErrorCode,
        epoch: LeaderEpoch,
    },
    Produced {
        offset: Offset,
        epoch: LeaderEpoch,
    },
    Fetched {
        entries: Entries,
        epoch: LeaderEpoch,
        /// For read_committed: the aborted transactions in this range, by their first offsets.
        aborted: Vec<(Offset, ProducerId)>,
    },
    Diverging(EpochEnd),
    Offset {
        offset: Offset,
        epoch: LeaderEpoch,
    },
    /// Records were deleted, a transaction was ended, or acknowledgements were stored.
    Done,
    /// The offsets of the records that a member of a share group gets.
    Shared(Vec<Offset>),
    ProducerId(i64),
    Epoch(LeaderEpoch),
    Group(groups::Reply),
    Transaction(transactions::Reply),
    /// Committed offsets by partition. -1 = none.
    Offsets(Vec<(i32, Offset)>),
}

impl Answer {
    pub(crate) fn error(code: ErrorCode) -> Answer {
        Answer::Error {
            code,
            epoch: LeaderEpoch::NONE,
        }
    }
}

/// A broker process that has died, for fast fencing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Death {
    pub broker: BrokerId,
    pub epoch: BrokerEpoch,
}
