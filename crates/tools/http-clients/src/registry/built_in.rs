//! The registry that Strom's gateways serve. It is called with the login and the certificates for Kafka.

use rustls::ClientConfig;
use strom_certificates::{client_config, without_authorities};
use strom_kafka_client::ClientSecurity;
use strom_kafka_client::admin::schema_registry::RegistryListener;

use super::settings::SchemaRegistry;
use crate::client::{RestClient, direct};
use crate::login::Login;

impl SchemaRegistry {
    /// If the login cannot be passed on, every request fails with the reason.
    pub fn built_in(listener: RegistryListener, security: &ClientSecurity) -> Result<Self, String> {
        let (scheme, tls) = match (listener.has_tls, security.tls_config()) {
            (true, Some(config)) => ("https", ClientConfig::clone(config)),
            (true, None) => ("https", client_config(|_| None)?),
            (false, _) => ("http", without_authorities()?),
        };
        let http = direct(tls).build().map_err(|error| error.to_string())?;
        let servers = vec![format!("{scheme}://{}", listener.address)];
        let client = RestClient::new(http, servers, Login::KafkaUser(security.clone(), listener));
        Ok(SchemaRegistry { client })
    }

    /// `None` if the registry has a configured URL.
    pub fn built_in_listener(&self) -> Option<&RegistryListener> {
        match &self.client.login {
            Login::Configured(_) => None,
            Login::KafkaUser(_, listener) => Some(listener),
        }
    }
}

#[cfg(test)]
mod tests;
