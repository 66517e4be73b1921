//! Names the causes of a cluster's problems. [`diagnose`] is a pure function of the [`Facts`], and all tools use it, so
//! they agree with each other.
//!
//! The rules run from the cluster to its clients. A rule adds its problem as a symptom to an earlier finding if that
//! explains it, and only otherwise as a finding of its own. `OVERVIEW.md` lists the limits.

mod facts;
mod finding;
mod inventory;
mod pace;
mod rules;
#[cfg(test)]
mod tests;
mod text;

pub use facts::{
    AddressFault, BalancerObstacle, BrokerFacts, DirectoryFacts, Facts, GroupFacts, MirrorFacts, MoveFacts,
    OpenTransaction, Owner, PartitionFacts, Placement, ProcessFacts, QuorumFacts, is_nearly_full,
};
pub use finding::{Finding, FindingKind, Severity, Subject};
pub use inventory::{
    BrokerInventory, FeatureFacts, HangingTransaction, Inventory, RegistryFacts, ReplicationSettings,
};
pub use pace::{Pace, waits_at_stable_offset};
pub use rules::diagnose;
pub use rules::gateways::{GatewaySummary, gateways};
pub use rules::processes::{NodeProcess, processes, unknown_processes};
pub use rules::restores::describe_loss;
pub use rules::services::CERTIFICATE_MS_MIN;
