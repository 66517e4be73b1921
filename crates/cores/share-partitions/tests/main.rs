//! The integration tests of share partitions. They share one binary, because each binary takes time to build.

mod behaviour;
mod harness;
mod random;
