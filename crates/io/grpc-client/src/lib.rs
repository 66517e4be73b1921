//! Internal clients: connections to other services, calls to the controller quorum, the metadata cache, produce and
//! fetch streams to brokers, pings and tunnels, and the error codes that Kafka clients get for failed calls.

mod alter_partition;
mod attempts;
pub mod codes;
mod connection_budget;
mod connections;
mod controller;
mod data;
mod error;
mod heartbeat;
mod known_controllers;
mod leader_search;
mod link_metrics;
mod link_monitor;
mod long_leases;
mod metadata;
mod peers;
mod routes;
mod shared_links;
mod status_reports;
mod tunnel;
mod unary_calls;
mod watch_state;

pub use alter_partition::{ALTER_PARTITION, alter_partition_outcomes};
pub use attempts::{Attempts, RetrySafety};
pub use connection_budget::ConnectionBudget;
pub use controller::{ControllerClient, connect_error};
pub use data::{
    CatchUpQuery, FetchCall, FetchClient, FetchStreams, ProduceCall, ProduceClient, ProduceClients,
    ProduceStream, ShareCall, ShareClient, StreamCounts, StreamFailure, StreamLimits, StreamName,
};
pub use error::{CallError, EndpointError};
pub use heartbeat::{BrokerSession, HeartbeatAnswer};
pub use known_controllers::KnownControllers;
pub use leader_search::LeaderSearch;
pub use link_monitor::LinkMonitor;
pub use long_leases::{LongLeases, RefusedConnections, WrongNode};
pub use metadata::{MetadataCache, MetadataWatcher};
pub use peers::{LOCAL_SCHEME, Peers, Transport};
pub use shared_links::{BrokerLinks, ControllerLinks, SharedLinks};
pub use status_reports::StatusReporter;
pub use tunnel::{TUNNEL_MESSAGE_BYTES_MAX, TUNNEL_QUEUE, carry_tunnel};
pub use watch_state::{MetadataChange, WatchError, WatchState, WatchTimes};
