//! The broker service: replicas and their logs, produce and fetch, and the coordinators of groups and transactions.

mod app;
mod append_backpressure;
mod backup;
mod broker;
mod broker_context;
mod config;
mod coordinator;
mod damaged_logs;
mod data;
mod disk_space;
mod end_offsets;
mod error;
mod expiry_clock;
mod exposition;
mod fetch_outbox;
mod groups;
mod grpc;
mod lifecycle;
mod log_events;
mod metrics;
mod mirror;
mod partition;
mod partitions;
mod producer_ids;
mod remote_log;
mod replication;
mod replication_quota;
mod restore;
mod restore_progress;
mod share;
mod tasks;
mod throttle;
mod tick_queue;
mod tiering;
mod transactions;

pub use app::{App, Environment, SERVICES};
pub use config::BrokerConfig;
pub use coordinator::{
    ActiveCoordinator, BatchKind, Core as CoordinatorCore, CurrentTime, Host as CoordinatorHost, KeyValue,
    replay_record,
};
pub use error::BrokerError;
pub use groups::{ClusterEvents, GroupCore, GroupMetrics};
pub use partitions::{broker_state, metadata_applied};
pub use transactions::{Task as TransactionTask, TransactionCore, TransactionMetrics};
