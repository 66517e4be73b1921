//! Remembers what has happened recently: to nodes, disks and metadata, to the requests of clients, and to consumer groups.
//!
//! The services keep these records, so a tool that has just started has the same facts as one that has been watching.
//! `strom-diagnosis` draws the conclusions.

mod client_problems;
mod disk_trend;
mod error_class;
mod event_history;
mod follower_history;
mod group_history;
mod node_history;
mod text;

pub use client_problems::{ClientEvent, ClientProblems};
pub use disk_trend::DiskTrend;
pub use error_class::ErrorClass;
pub use event_history::{EventHistory, UnstoredEvents, is_same_event};
pub use follower_history::{FollowerHistory, ReplicaLag};
pub use group_history::{
    DepartureSample, GroupHistory, GroupSample, Ownership, PartitionSample, RESTART_MS_MAX, Skip,
};
pub use node_history::{NodeHistory, NodeName};
