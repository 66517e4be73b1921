//! What a process knows about its links to other nodes, from the pings that it sends them: which path each link takes,
//! which links are bad, and whether a gateway has lost the cluster. See `OVERVIEW.md`.

mod contact;
mod gateway_stance;
mod interruptions;
mod link;
mod links;
mod path;
mod topology;

pub use gateway_stance::GatewayStance;
pub use link::{LinkEffect, PathFailure};
pub use links::{LinkReport, LinkTimes, Links};
pub use path::{PathId, PathRoute};
pub use topology::{Peer, PeerBroker, Topology};
