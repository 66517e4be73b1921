//! Calls to the controllers and the metadata watch. `strom-grpc-client` makes the decisions, and the virtual network
//! carries the messages.

mod call;
mod watcher;

pub(crate) use call::Call;
pub(crate) use watcher::Watcher;

use crate::message::Addr;

pub(crate) const CLUSTER_ID: &str = "sim";

/// The configured endpoints of all controllers.
pub(crate) fn endpoints(controllers: usize) -> Vec<String> {
    (0..controllers).map(endpoint).collect()
}

pub(crate) fn endpoint(controller: usize) -> String {
    Addr::Controller(controller).endpoint()
}
