//! The replication state machine of one partition replica: leader epochs, in-sync replicas, high watermark, truncation
//! and lease. It is pure: it takes events, the time and facts about the log, and returns effects. See `OVERVIEW.md`.

mod conditional_append;
mod dir_move;
mod divergence;
mod effect;
mod event;
mod follower;
mod grants;
pub mod invariants;
mod leader;
mod lease;
mod log_view;
mod metadata;
mod query;
mod replica;
mod replica_core;
mod role;
mod rules;
mod sending;

#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod rule_tests;
#[cfg(test)]
mod toy_log;

pub use conditional_append::AppendTarget;
pub use dir_move::{DirMove, MoveState, MovingLog};
pub use divergence::{PrefixCheck, check_prefix, end_offset_for, truncation_point};
pub use effect::{Alarm, Effect, FetchAnswer, IsrChange, step_and_carry_out};
pub use event::{
    AlterPartitionResult, Event, FetchPosition, FetchReply, FetchedRecords, FollowerFetch, Removal, ReplyBody,
};
pub use grants::{Grant, Grantor, Grants};
pub use lease::{Lease, LeaseState, LeaseTimes, TimeWithLease};
pub use log_view::{EpochEnd, EpochStart, LogPosition, LogUnreadable, LogView, RemoteEnd};
pub use metadata::{BrokerState, IsrMember, PartitionState, RecoveryState, ReplicaConfig};
pub use query::{AckWait, Acks, AcksState, FetchBounds};
pub use replica::Replica;
pub use role::RoleKind;
pub use rules::Rules;
pub use sending::{FollowerRead, SendAction, SendPosition, SendProgress, Watermarks};
