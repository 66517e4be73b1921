//! The broker's lifecycle with the controllers (Kafka's `BrokerLifecycleManager`): registration, heartbeats and
//! lease, ISR changes, controlled shutdown.

mod alter_partition;
mod heartbeat;
mod registration;

pub(crate) use alter_partition::AlterPartitions;
pub(crate) use heartbeat::{BrokerStatus, Heartbeat};
pub(crate) use registration::register;
