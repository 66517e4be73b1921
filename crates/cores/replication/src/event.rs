//! The inputs of [`crate::Replica::step`].

use strom_types::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionEpoch, TopicId};

use crate::log_view::EpochEnd;
use crate::metadata::{BrokerState, PartitionState};

/// The state of a follower's log. It is both a fetch request and an acknowledgement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FetchPosition {
    pub leader_epoch: LeaderEpoch,
    /// The follower's log end, which is the next offset that it needs.
    pub fetch_offset: Offset,
    /// The last epoch in the follower's leader-epoch cache. [`LeaderEpoch::NONE`] if the cache is empty.
    pub last_fetched_epoch: LeaderEpoch,
    /// The follower's `LogView::durable_end`, at most `fetch_offset`.
    pub durable_offset: Offset,
    pub log_start: Offset,
}

/// A [`FetchPosition`] as the leader receives it. The transport has verified that the sender is this broker
/// (CVE-2018-1288).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FollowerFetch {
    pub topic_id: TopicId,
    pub follower: BrokerId,
    pub broker_epoch: BrokerEpoch,
    pub position: FetchPosition,
}

/// Describes the records of a reply before they are appended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FetchedRecords {
    pub base_offset: Offset,
    /// Lowest and highest `partitionLeaderEpoch` of the batches. Batches whose epochs are not in order must be reported
    /// as [`ReplyBody::Corrupt`].
    pub first_epoch: LeaderEpoch,
    pub last_epoch: LeaderEpoch,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplyBody {
    /// No records, only a new high watermark or log start.
    Empty,
    Records(FetchedRecords),
    /// Records that are damaged in themselves (CRC, lengths, offsets).
    Corrupt,
    /// The logs diverge. `last_fetched_epoch` repeats that of the request.
    Diverging {
        last_fetched_epoch: LeaderEpoch,
        end: EpochEnd,
    },
    Error(ErrorCode),
}

/// A leader's message to a follower.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FetchReply {
    pub leader_epoch: LeaderEpoch,
    /// The `fetch_offset` of the request. For pushed records, their first offset.
    pub fetch_offset: Offset,
    pub high_watermark: Offset,
    pub log_start: Offset,
    pub body: ReplyBody,
}

/// The controller's answer to an [`crate::IsrChange`]. Repeats its first fields.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AlterPartitionResult {
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    pub attempt: u32,
    /// A transport failure or timeout is [`ErrorCode::RequestTimedOut`]. If the request was definitely never sent, it
    /// is [`ErrorCode::OperationNotAttempted`].
    pub error: ErrorCode,
}

/// Why a partition is removed from this broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Removal {
    /// The topic was deleted.
    Deleted,
    /// This broker is no longer a replica.
    Unassigned,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// A metadata entry with a record of this partition was applied. `brokers` are the registrations of all replicas,
    /// including this broker, as of the same entry. A repeated or older record only updates the brokers.
    MetadataApplied {
        partition: PartitionState,
        brokers: Vec<BrokerState>,
    },
    /// A broker registration changed, but not the record of the partition.
    BrokerChanged(BrokerState),
    /// A metadata entry that the replica gets later has ended its leadership in this epoch. It refuses reads and
    /// appends from now on, but still sends its records to the followers.
    Deposed { epoch: LeaderEpoch },
    /// The leader of this epoch has confirmed that it no longer answers, so its successor need not wait.
    Released { epoch: LeaderEpoch },
    /// The partition was removed from this broker.
    Removed(Removal),

    /// Records were appended or became durable, or the log start moved.
    LogAdvanced,
    /// [`crate::Effect::AssignEpochStart`] is done for this epoch.
    EpochStartPersisted { epoch: LeaderEpoch },
    /// The last requested append, truncation or restart of the log is done. Truncations and restarts are also fsynced.
    LogMutated,
    /// A write or fsync failed. The log directory is offline until the broker restarts.
    LogFailed,
    /// The log has damage that only a new copy can repair. Its other records are usable.
    LogDamaged,
    /// Ends the quarantine after [`Event::LogDamaged`], because no other replica can take over. A new leader epoch must have
    /// begun since.
    Resumed,
    /// [`crate::Effect::Recover`] is done for this epoch.
    RecoveryDone { epoch: LeaderEpoch },

    /// Leader: a follower sent its position.
    FollowerFetch(FollowerFetch),
    /// Leader: the controller answered.
    AlterPartitionResult(AlterPartitionResult),
    /// Follower: the leader answered or pushed records.
    FetchReply(FetchReply),
    /// [`crate::Effect::FindRemoteEnd`] or [`crate::Effect::FindProducers`] is done. `None` = nothing was found.
    RemoteEndFound { epoch: LeaderEpoch, end: Option<Offset> },

    /// Time has passed. Due at [`crate::Replica::next_tick`]. Also due at the end of a pause, see
    /// [`crate::Replica::is_paused`].
    Tick,
    /// The broker closes its logs, in the last step of a controlled shutdown.
    Shutdown,
}
