//! A small Kafka client for the tools and for mirrors. It works with any Kafka cluster.

pub mod address;
pub mod admin;
mod client;
mod connection;
pub mod consume;
mod deadline;
pub mod error;
pub mod produce;

pub use address::{Address, Bootstrap};
pub use client::topics::{PartitionView, TopicView};
pub use client::{Client, ClusterCheck, Options, Target};
pub use connection::Connection;
pub use connection::properties::Properties;
pub use connection::reply::Reply;
pub use connection::sasl_credentials::BearerToken;
pub use connection::security::{ClientSecurity, UserSecurity};
pub use connection::versions::{STROM_VERSION, supported_versions};
pub use deadline::Deadline;
pub use error::{CertificateFault, KafkaError, OtherProtocol};
pub use strom_types::TopicPartition;
