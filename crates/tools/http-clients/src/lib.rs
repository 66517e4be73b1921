//! HTTP clients for schema registries, Kafka Connect, and the admin ports of Strom's nodes.
//!
//! They only call the configured addresses, and the registry on the host of a gateway. Every request has a deadline and a
//! limit for its response, because these services may hang or return more than fits into memory.

pub mod admin;
mod client;
pub mod connect;
mod error;
mod login;
pub mod registry;
mod settings;

#[cfg(test)]
mod tests;

pub use client::{Limits, RestClient};
pub use error::{ErrorBody, RestError};
