//! Selects the schema registry: the configured one, or else the one that the cluster serves.

use clap::Args;
use strom_http_clients::registry::SchemaRegistry;

use super::ConnectionArgs;
use crate::exit::Error;
use crate::kafka::admin::schema_registry::registry_listener;
use crate::kafka::{Client, Properties};

#[derive(Args, Clone, Debug)]
pub(crate) struct RegistryArgs {
    /// URL of the schema registry [default: schema.registry.url, or the cluster's built-in registry]
    #[arg(
        long,
        value_name = "URL",
        env = "STROM_SCHEMA_REGISTRY",
        hide_env_values = true,
        global = true
    )]
    schema_registry: Option<String>,
}

impl RegistryArgs {
    pub(crate) async fn open(
        &self,
        connect: &ConnectionArgs,
        client: &Client,
    ) -> Result<SchemaRegistry, Error> {
        match self.configured(connect.properties())? {
            Some(registry) => Ok(registry),
            None => Self::built_in(client).await,
        }
    }

    pub(crate) fn configured(&self, properties: &Properties) -> Result<Option<SchemaRegistry>, Error> {
        let url = self.schema_registry.as_deref().filter(|url| !url.is_empty());
        SchemaRegistry::of(url, properties).map_err(Error::Usage)
    }

    pub(crate) async fn built_in(client: &Client) -> Result<SchemaRegistry, Error> {
        let listener = registry_listener(client).await?.ok_or_else(|| {
            let message = "no schema registry is set, and the cluster does not serve one; use --schema-registry URL, or \
                           schema.registry.url in the file of --command-config";
            Error::Usage(message.to_owned())
        })?;
        SchemaRegistry::built_in(listener, client.security()).map_err(Error::Usage)
    }
}
