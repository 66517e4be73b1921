//! The integration tests of the simulators. They share one binary, because each binary takes time to build.
#![allow(clippy::unwrap_used)]

mod mirrors;
mod seeds;
