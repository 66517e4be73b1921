//! Errors that keep a node from starting or make it stop.

use std::io;

use strom_broker::BrokerError;
use strom_tasks::SupervisorError;
use thiserror::Error;

#[derive(Debug, Error)]
pub enum NodeError {
    #[error("cannot listen on {address}: {source}")]
    Bind { address: String, source: io::Error },
    #[error("cannot start: {0}")]
    Io(#[from] io::Error),
    #[error(transparent)]
    Controller(#[from] strom_controller::BuildError),
    #[error(transparent)]
    Broker(#[from] BrokerError),
    #[error(transparent)]
    Gateway(#[from] strom_gateway::BuildError),
    /// The caller runs the node again.
    #[error(transparent)]
    NeedsRestart(SupervisorError),
    #[error(transparent)]
    Stopped(#[from] SupervisorError),
}
