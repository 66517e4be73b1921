//! Mirrors: copies topics and group offsets from other Kafka clusters. Each broker copies the partitions that it leads,
//! and the offsets of the groups that it coordinates.

mod broker_mirrors;
mod copier;
mod fetched_batches;
mod forwarder;
mod gate;
mod groups;
mod leaders;
mod metrics;
mod problems;
mod produce_request;
mod reverse_request;
mod reverse_writer;
mod running;
mod source;
mod source_identity;
mod state;
mod status;
mod topics;

pub use broker_mirrors::BrokerMirrors;
