//! `kafka-client-metrics`: lists, shows, changes and deletes client metrics subscriptions.

use clap::{ArgGroup, Args};
use strom_types::kafka_uuid;
use uuid::Uuid;

use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::admin::configs::{Alteration, ConfigChange, Resource, ResourceKind};
use crate::output::{Block, Output};

#[derive(Args, Clone, Debug)]
#[command(
    group = ArgGroup::new("action").required(true).args(["alter", "delete", "describe", "list"]),
    group = ArgGroup::new("change").multiple(true).args(["interval", "selectors", "metrics"])
        .conflicts_with_all(["delete", "describe", "list"]),
)]
pub(super) struct ClientMetrics {
    /// Create or change a subscription
    #[arg(long)]
    alter: bool,
    /// Delete a subscription
    #[arg(long, requires = "name")]
    delete: bool,
    /// Show the configs of one subscription, or of all
    #[arg(long)]
    describe: bool,
    /// List the names of all subscriptions
    #[arg(long, conflicts_with = "name")]
    list: bool,
    /// Name of the subscription
    #[arg(long)]
    name: Option<String>,
    /// Generate a name
    #[arg(long, requires = "alter", conflicts_with = "name")]
    generate_name: bool,
    /// Interval in milliseconds at which clients push their metrics; empty for the default
    #[arg(long, value_name = "MS")]
    interval: Option<String>,
    /// Clients to select, such as client_id=a.*,client_software_name=b; empty for all
    #[arg(long = "match", value_name = "NAME=PATTERN,…")]
    selectors: Option<String>,
    /// Prefixes of metric names; empty for none
    #[arg(long, value_name = "PREFIX,…")]
    metrics: Option<String>,
}

fn subscription(name: &str) -> Resource {
    Resource {
        kind: ResourceKind::ClientMetrics,
        name: name.to_owned(),
    }
}

impl ClientMetrics {
    pub(super) async fn run(&self, client: &Client, output: &mut Output) -> Result<(), Error> {
        let lines = if self.alter {
            vec![self.alter(client).await?]
        } else if self.list {
            client.client_metrics_subscriptions().await?
        } else if self.delete {
            vec![delete(client, self.name.as_deref().unwrap_or_default()).await?]
        } else {
            self.describe(client).await?
        };
        for line in lines {
            output.block(Block::Line(line))?;
        }
        output.flush()
    }

    async fn alter(&self, client: &Client) -> Result<String, Error> {
        let name = match &self.name {
            Some(name) => name.clone(),
            None if self.generate_name => kafka_uuid(Uuid::new_v4()),
            None => {
                let message = "One of --name or --generate-name must be specified with --alter.";
                return Err(Error::Usage(message.to_owned()));
            }
        };
        let values = [
            ("interval.ms", &self.interval),
            ("metrics", &self.metrics),
            ("match", &self.selectors),
        ];
        let given = values
            .into_iter()
            .filter_map(|(key, value)| Some((key, value.as_ref()?)));
        let alterations: Vec<Alteration> = given
            .map(|(key, value)| match value.is_empty() {
                true => (ConfigChange::Delete, key.to_owned(), None),
                false => (ConfigChange::Set, key.to_owned(), Some(value.clone())),
            })
            .collect();
        client
            .alter_configs(&subscription(&name), &alterations, false)
            .await?;
        Ok(format!("Altered client metrics config for {name}."))
    }

    async fn describe(&self, client: &Client) -> Result<Vec<String>, Error> {
        let mut names = client.client_metrics_subscriptions().await?;
        if let Some(name) = &self.name {
            names.retain(|known| known == name);
            if names.is_empty() {
                let missing = "doesn't exist and doesn't have dynamic config.";
                return Ok(vec![format!("The client metric resource {name} {missing}")]);
            }
        }
        let mut lines = Vec::new();
        for name in names {
            lines.push(format!("Client metrics configs for {name} are:"));
            let configs = client.describe_configs(&subscription(&name)).await?;
            let shown = configs.iter().map(|config| {
                let value = config.value.as_deref().unwrap_or_default();
                format!("  {}={value}", config.key)
            });
            lines.extend(shown);
        }
        Ok(lines)
    }
}

/// A subscription without configs does not exist.
async fn delete(client: &Client, name: &str) -> Result<String, Error> {
    let keys = ["interval.ms", "match", "metrics"];
    let alterations = keys.map(|key| (ConfigChange::Delete, key.to_owned(), None));
    client
        .alter_configs(&subscription(name), &alterations, false)
        .await?;
    Ok(format!("Deleted client metrics config for {name}."))
}
