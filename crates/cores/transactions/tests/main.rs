//! The integration tests of the transaction coordinator.
//! They share one binary, because each binary takes time to build.

mod bounds;
mod harness;
mod random;
mod scenarios;
