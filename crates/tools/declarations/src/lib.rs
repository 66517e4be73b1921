//! Changes the topics, users, ACLs and quotas of a Kafka cluster to match declarations in the format of Strimzi.
//!
//! `strom apply` and the operator take the same steps:
//!
//! 1. [`Declarations`] are parsed from files or from a resource of Kubernetes. Each value keeps its location for
//!    errors. [`Management`] and [`TopicClaim`] decide which resources are skipped.
//! 2. [`ClusterState`] is fetched from the cluster.
//! 3. [`Comparison`] creates the [`Plan`]. It does no I/O.
//! 4. [`Plan::validate`] lets the cluster validate the whole plan. Callers change nothing if the plan has refusals.
//! 5. [`Plan::execute`] makes the changes.
//!
//! [`ClusterState::export`] converts in the other direction. This crate prints nothing. It reads files and environment
//! variables only for the passwords that declarations refer to.

mod cluster_state;
mod comparison;
mod declarations;
mod document;
mod error;
mod execute;
mod export;
mod fields;
mod ownership;
mod plan;
mod topic_batches;

pub use cluster_state::{ClusterState, ExportedKind, TopicState};
pub use comparison::{Comparison, PruneKind};
pub use declarations::{Declarations, TOPIC, USER};
pub use error::Error;
pub use ownership::{
    CLUSTER_LABEL, ClaimError, Management, TopicClaim, TopicOwners, topic_owners, user_names,
};
pub use plan::{Change, Plan};
