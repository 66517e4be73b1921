//! Requests to share groups (KIP-932), from members, partition leaders and administrators.

use strom_types::{ErrorCode, LeaderEpoch, Offset, TopicIdPartition};

use crate::delivery_state::{SharePartitionState, ShareStateBatch};
use crate::replies::{ConsumerGroupHeartbeatReply, Reply};

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ShareGroupRequest {
    Heartbeat(ShareGroupHeartbeat),
    /// Partition leaders read delivery states before they serve a partition. The reply is [`Reply::ShareStates`].
    /// With [`LeaderEpoch::NONE`], it has the committed state, and no leader is fenced.
    ReadStates(Vec<(TopicIdPartition, LeaderEpoch)>),
    /// Each state contains the epoch of the leader that writes it. The reply is [`Reply::ShareErrors`], as for the
    /// other requests.
    WriteStates(Vec<(TopicIdPartition, SharePartitionState)>),
    /// Creates the group if it does not exist.
    AlterOffsets(Vec<ShareOffset>),
    /// Names of topics.
    DeleteOffsets(Vec<String>),
}

/// A `ShareGroupHeartbeat` request. `None` means unchanged since the member's last request.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ShareGroupHeartbeat {
    /// Chosen by the client.
    pub member_id: String,
    /// 0 = the member joins, -1 = it leaves.
    pub member_epoch: i32,
    pub rack_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub subscribed_topic_names: Option<Vec<String>>,
}

/// The first offset that a share group is to read in a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareOffset {
    pub topic: String,
    pub partition: i32,
    /// -1 = to be determined by `share.auto.offset.reset`.
    pub start_offset: Offset,
    /// The later records that the group has received in the source cluster of a mirror. Otherwise empty.
    pub batches: Vec<ShareStateBatch>,
}

impl ShareGroupHeartbeat {
    /// Total length of the strings in the request.
    pub(crate) fn bytes(&self) -> usize {
        let topics = self.subscribed_topic_names.iter().flatten();
        let texts = self.rack_id.iter().chain(topics);
        let texts = texts.chain([&self.member_id, &self.client_id, &self.client_host]);
        texts.map(String::len).sum()
    }
}

impl ShareGroupRequest {
    /// The member that sends the request, which is empty for administrators. `None` = the request comes from a
    /// partition leader, and need not wait for changes of the group.
    pub(crate) fn member_id(&self) -> Option<&str> {
        match self {
            ShareGroupRequest::Heartbeat(heartbeat) => Some(&heartbeat.member_id),
            ShareGroupRequest::AlterOffsets(_) | ShareGroupRequest::DeleteOffsets(_) => Some(""),
            ShareGroupRequest::ReadStates(_) | ShareGroupRequest::WriteStates(_) => None,
        }
    }

    /// The reply to a request that fails as a whole.
    pub(crate) fn refused(&self, error: ErrorCode) -> Reply {
        match self {
            ShareGroupRequest::Heartbeat(_) => ConsumerGroupHeartbeatReply::failed(error, None),
            ShareGroupRequest::ReadStates(_) => Reply::ShareStates(Err(error)),
            ShareGroupRequest::WriteStates(_)
            | ShareGroupRequest::AlterOffsets(_)
            | ShareGroupRequest::DeleteOffsets(_) => Reply::ShareErrors(Err(error)),
        }
    }
}
