//! Requests that describe and change a cluster, with one or two APIs in each module.

pub mod acls;
pub mod backup;
pub mod cluster;
pub mod configs;
pub mod damage;
mod delete_records;
pub mod groups;
pub mod log_dirs;
pub mod mirrors;
pub mod quotas;
pub mod reassignments;
pub mod replica_counts;
pub mod schema_registry;
pub mod share_groups;
pub mod share_state;
pub mod topic_changes;
pub mod transactions;
pub mod trash;
pub mod units;
pub mod users;
