//! The roles of a replica.

use strom_types::{ErrorCode, LeaderEpoch};

use crate::event::Removal;
use crate::follower::Follower;
use crate::leader::Leader;

pub(crate) enum Role {
    /// The replica has no role yet, the partition has no leader, or a role change waits for the log.
    Idle,
    Leader(Leader),
    Follower(Follower),
    /// Final, unless a quarantined replica is [resumed](crate::Event::Resumed).
    Stopped(StopReason),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StopReason {
    Quarantined,
    Removed(Removal),
    ShutDown,
}

impl StopReason {
    pub(crate) fn error(self) -> ErrorCode {
        match self {
            StopReason::Quarantined => ErrorCode::KafkaStorageError,
            StopReason::Removed(Removal::Deleted) => ErrorCode::UnknownTopicOrPartition,
            // Other brokers still have the partition.
            StopReason::Removed(Removal::Unassigned) => ErrorCode::NotLeaderOrFollower,
            StopReason::ShutDown => ErrorCode::NotLeaderOrFollower,
        }
    }
}

/// The current role, for callers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RoleKind {
    Idle,
    /// Leader according to the metadata, but not serving yet.
    LeaderPreparing,
    Leader,
    Follower,
    Quarantined,
    Removed,
    ShutDown,
}

impl Role {
    /// The leader epoch in which the role started.
    pub(crate) fn epoch(&self) -> Option<LeaderEpoch> {
        match self {
            Role::Leader(leader) => Some(leader.epoch()),
            Role::Follower(follower) => Some(follower.epoch()),
            Role::Idle | Role::Stopped(_) => None,
        }
    }
}
