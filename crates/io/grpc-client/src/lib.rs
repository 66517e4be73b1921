//! Internal clients: connections to other services, calls to the controller quorum, the metadata cache, produce and
//! fetch streams to brokers, and the error codes that Kafka clients get for failed calls.

mod alter_partition;
mod attempts;
pub mod codes;
mod connections;
mod controller;
mod data;
mod error;
mod heartbeat;
mod known_controllers;
mod leader_search;
mod metadata;
mod no_leader_proof;
mod peers;
mod refused_connections;
mod status_reports;
mod unary_calls;
mod watch_state;
mod wrong_node;

pub use alter_partition::{ALTER_PARTITION, alter_partition_outcomes};
pub use attempts::{Attempts, RetrySafety};
pub use controller::{ControllerClient, connect_error};
pub use data::{
    CatchUpQuery, FetchCall, FetchClient, FetchStreams, ProduceCall, ProduceClient, ProduceStream, ShareCall,
    ShareClient, StreamFailure, StreamLimits, StreamName,
};
pub use error::{CallError, EndpointError};
pub use heartbeat::{BrokerSession, HeartbeatAnswer};
pub use known_controllers::KnownControllers;
pub use leader_search::LeaderSearch;
pub use metadata::{MetadataCache, MetadataWatcher};
pub use no_leader_proof::NoLeaderProof;
pub use peers::{LOCAL_SCHEME, Peers, Transport};
pub use refused_connections::RefusedConnections;
pub use status_reports::StatusReporter;
pub use watch_state::{MetadataChange, WatchError, WatchState, WatchTimes};
pub use wrong_node::WrongNode;
