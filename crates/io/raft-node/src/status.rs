//! What a member reports about itself and about the quorum.

use std::time::Duration;

use strom_proto::v1::FeatureRange;
use strom_types::NodeId;

use crate::identity::{RaftId, StorageId};

/// The role of a member in the quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RaftRole {
    Follower,
    Candidate,
    Leader,
}

/// The state of a member as it sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RaftStatus {
    pub role: RaftRole,
    pub term: u64,
    pub leader: Option<NodeId>,
    pub commit: u64,
    pub applied: u64,
    /// The node is a voter or a learner. A removed node is not, even if it still knows a leader.
    pub is_member: bool,
    /// The member leads and has applied an entry of its own term, so its state machine contains everything acknowledged
    /// before.
    pub ready_to_lead: bool,
    /// The highest feature level that every member supports. 0 until all members have reported theirs.
    pub feature_level_max: i32,
}

/// A member as the described node sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    pub node: NodeId,
    pub raft_id: RaftId,
    /// The disk that the member belongs to. Known once the member has sent a message or has been added.
    pub storage: Option<StorageId>,
    /// The last index known to be on the member's disk. Only the leader knows this of other members.
    pub matched: Option<u64>,
    /// Time since the member's last message, in whole ticks. For a leader, requests for pre-votes do not count.
    pub last_contact: Option<Duration>,
    /// The feature levels that the member supports. Empty if its version does not report any.
    pub features: Option<FeatureRange>,
}

/// The quorum as the described node sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QuorumDescription {
    pub status: RaftStatus,
    /// The node that the described node has voted for in this term.
    pub vote: Option<NodeId>,
    /// The described node itself, and its disk.
    pub id: RaftId,
    pub storage: Option<StorageId>,
    pub voters: Vec<Member>,
    pub learners: Vec<Member>,
    /// The voter that a leader should hand over to: among those that respond, the one with most of the log. `None` on a
    /// follower.
    pub successor: Option<NodeId>,
    /// Whether a membership change may be in progress, or some voters may not know the last one yet.
    pub has_pending_change: bool,
    pub log_end: u64,
    pub snapshot: u64,
    /// Whether this node takes part in the quorum. A first voter does so once all other first voters have pinned its
    /// storage.
    pub is_admitted: bool,
    /// The first voters that have not yet confirmed that they pinned this node's storage.
    pub unconfirmed_by: Vec<NodeId>,
    /// Dropped messages by reason.
    pub dropped: Vec<(&'static str, u64)>,
}
