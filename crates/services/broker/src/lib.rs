//! The broker service: starts `strom-broker-core` with mirrors, backups and tiered storage, and serves it over gRPC.
//! See `OVERVIEW.md`.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests damage files"))]

mod app;
mod disk_space;
mod error;
mod exposition;
mod grpc;
mod lifecycle;
mod recovery;
mod stored_metadata;
mod tasks;
mod tiering;

#[cfg(test)]
mod tests;

pub use app::{App, Environment, SERVICES};
pub use error::BrokerError;
pub use recovery::BrokerRecovery;
pub use strom_broker_core::config::BrokerConfig;
pub use strom_log::{MetadataFile, make_starting_room};
