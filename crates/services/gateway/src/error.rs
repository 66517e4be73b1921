//! Errors that prevent a gateway from starting or from serving clients.

use std::io;

use strom_grpc_client::WatchError;
use strom_security::InvalidPrincipal;
use thiserror::Error;

use crate::login::SaslError;
use crate::server::ListenerSecurityError;

#[derive(Debug, Error)]
pub enum BuildError {
    #[error("the gateway has no Kafka listener")]
    NoListener,
    #[error("cannot look up the address of the listener {name}")]
    Listener { name: String, source: io::Error },
    #[error(transparent)]
    ListenerSecurity(#[from] ListenerSecurityError),
    #[error("super.users: {0}")]
    SuperUsers(#[from] InvalidPrincipal),
    #[error("strom.kafka.broker.hosts: {0:?} must contain {{id}}, and its listener must use TLS")]
    BrokerHosts(String),
}

#[derive(Debug, Error)]
pub enum RunError {
    #[error("the controllers belong to cluster {found}, but strom.cluster.id is {wanted}")]
    OtherCluster { wanted: String, found: String },
    #[error(transparent)]
    Metadata(WatchError),
    #[error(transparent)]
    Login(#[from] SaslError),
}
