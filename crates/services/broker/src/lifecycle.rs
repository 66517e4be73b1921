//! The broker's lifecycle with the controllers (Kafka's `BrokerLifecycleManager`): registration, heartbeats and
//! lease, leader changes, ISR changes, controlled shutdown.

mod alter_partition;
mod grants;
mod handover;
mod heartbeat;
mod registration;

pub(crate) use alter_partition::AlterPartitions;
pub(crate) use grants::{BrokerPings, ask_for_grants, end_fetches_without_contact};
pub(crate) use handover::Handovers;
pub(crate) use heartbeat::{BrokerStatus, Heartbeat};
pub(crate) use registration::{AWAITS_RECOVERY, directory_positions, register};
