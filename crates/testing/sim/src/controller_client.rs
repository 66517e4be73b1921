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
    format!("c{controller}:1")
}

pub(crate) fn controller(endpoint: &str) -> Addr {
    let number = endpoint.trim_start_matches('c').trim_end_matches(":1");
    Addr::Controller(number.parse().unwrap_or(usize::MAX))
}
