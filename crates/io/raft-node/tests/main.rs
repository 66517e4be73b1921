//! The integration tests of the Raft node. They share one binary, because each binary takes time to build.

#![allow(clippy::disallowed_methods, reason = "tests damage files")]
#![allow(clippy::unwrap_used)]

mod deterministic;
mod live;
mod store;
