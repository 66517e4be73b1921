//! The integration tests of the test clusters. They share one binary, because each binary takes time to build.
#![allow(clippy::unwrap_used)]

mod logs;
mod restarts;
