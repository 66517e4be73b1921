//! The integration tests of whole clusters in one process.
//! They share one binary, because each binary takes time to build.

#![allow(clippy::disallowed_methods, reason = "tests damage files")]
#![allow(clippy::unwrap_used)]

mod backups;
mod behaviour;
mod certificates;
mod command_line;
mod docs;
mod mirrors;
mod mtls;
mod recovery;
mod restore_points;
mod schema_registry;
mod share_groups;
mod tiered_storage;
mod trash;
