//! The integration tests of what every process needs.
//! They share one binary, because each binary takes time to build.

mod admin;
mod config;
mod listeners;
mod signals;
mod supervisor;
