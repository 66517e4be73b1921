//! The web console: pages, and an HTTP API that uses the cluster like any other Kafka client.
//!
//! The console has no rights of its own. It connects to the cluster with the credentials of the user. See
//! `OVERVIEW.md`.

mod api;
mod app;
mod cached;
mod clusters;
mod config;
mod connect;
mod connections;
mod cookies;
mod drains;
mod error;
mod files;
mod gateway_reports;
mod groups;
mod guard;
mod history;
mod input;
mod listing;
mod logins;
mod messages;
mod mirrors;
mod oidc;
mod overview;
mod query;
mod rights;
mod routes;
mod schemas;
mod server;
mod service_error;
mod sessions;
mod tls;
mod user;

#[cfg(test)]
mod tests;

pub use config::{ClientConfig, ClusterFile, Config, Mask};
pub use gateway_reports::Gateways;
pub use oidc::OidcConfig;
pub use server::Console;
pub use strom_http_clients::connect::{ConnectAddress, ConnectCluster};
pub use strom_http_clients::registry::SchemaRegistry;
pub use strom_kafka_client::{Address, Bootstrap, ClientSecurity, Properties, UserSecurity};
pub use tls::{ConsoleTls, TlsError};
