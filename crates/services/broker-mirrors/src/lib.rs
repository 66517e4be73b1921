//! Mirrors: copies topics and group offsets from other Kafka clusters. Each broker copies the partitions that it leads,
//! and the offsets of the groups that it coordinates.

mod broker_mirrors;
mod copier;
mod fetched_batches;
mod gate;
mod groups;
mod leaders;
mod metrics;
mod problems;
mod producer;
mod reverse_request;
mod running;
mod source;
mod state;
mod status;
mod topics;

pub use broker_mirrors::BrokerMirrors;
