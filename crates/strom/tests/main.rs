//! The integration tests of the binary. They share one binary, because each binary takes time to build.

mod command_line;
mod node;
mod package;
mod slow_requests;
mod start;
mod telemetry;
