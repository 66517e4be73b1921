//! Share groups (KIP-932): the coordinator assigns partitions to members, several members may read the same partition,
//! and the leaders of the partitions keep the delivery state of their records here.

mod describe;
mod group;
mod heartbeat;
mod offsets;
mod partitions;
mod state;
mod target;

pub use describe::{ShareGroupDescription, ShareGroupMemberDescription, SharePartitionOffset};
pub(crate) use group::ShareGroup;
pub(crate) use heartbeat::{JOIN, LEAVE};
