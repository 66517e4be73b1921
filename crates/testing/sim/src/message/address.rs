//! The addresses of processes, and the routes to them.

use strom_links::PathId;

/// The address of a process. Each kind calls only its own kind and earlier ones, and the object store.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Addr {
    Controller(usize),
    Broker(usize),
    Gateway(usize),
    Client(usize),
    /// The object store.
    Bucket,
}

impl Addr {
    /// The broker or the controller at an endpoint.
    pub(crate) fn at(endpoint: &str) -> Addr {
        let number = endpoint.trim_start_matches(['b', 'c']).trim_end_matches(":1");
        let index = number.parse().unwrap_or(usize::MAX);
        match endpoint.starts_with('b') {
            true => Addr::Broker(index),
            false => Addr::Controller(index),
        }
    }

    /// Only brokers and controllers have one.
    pub(crate) fn endpoint(self) -> String {
        match self {
            Addr::Controller(index) => format!("c{index}:1"),
            Addr::Broker(index) => format!("b{index}:1"),
            _ => String::new(),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Route {
    #[default]
    Direct,
    /// Through this relay.
    Tunnel(Addr),
    /// The caller has given up, so its calls fail at once.
    Closed,
}

/// A connection for pings. It has a route of its own.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PingPath {
    /// The process that the caller wants to reach.
    pub peer: Addr,
    pub id: PathId,
    pub route: Route,
}
