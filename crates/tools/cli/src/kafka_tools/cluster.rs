//! `kafka-cluster`: shows the cluster id and the endpoints, and unregisters brokers.

use clap::{Args, Subcommand};

use crate::exit::Error;
use crate::kafka::Client;
use crate::output::{Block, Output};
use crate::verbs::broker::{describe_cluster, unregister};

#[derive(Args, Clone, Debug)]
pub(super) struct ClusterTool {
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand, Clone, Debug)]
enum Action {
    /// Show the cluster's id
    ClusterId,
    /// Unregister a broker
    Unregister {
        #[arg(long, short, value_name = "ID")]
        id: i32,
    },
    /// List the brokers and their addresses
    ListEndpoints,
}

impl ClusterTool {
    pub(super) async fn run(&self, client: &Client, output: &mut Output) -> Result<(), Error> {
        match self.action {
            Action::ClusterId => {
                let found = describe_cluster(client).await?;
                output.block(Block::Line(format!("Cluster ID: {}", found.cluster_id.as_str())))?;
            }
            Action::Unregister { id } => {
                unregister(client, id).await?;
                output.block(Block::Line(format!("Broker {id} is no longer registered.")))?;
            }
            Action::ListEndpoints => {
                let mut brokers = describe_cluster(client).await?.brokers;
                brokers.sort_by_key(|broker| broker.broker_id);
                let row = |id: &str, host: &str, port: &str, rack: &str, state: &str, kind: &str| {
                    format!("{id:<10} {host:<9} {port:<10} {rack:<10} {state:<10} {kind:<15}")
                };
                let header = row("ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE");
                output.block(Block::Line(header))?;
                for broker in brokers {
                    let rack = broker.rack.as_ref().map_or("null", |rack| rack.as_str());
                    let state = if broker.is_fenced { "fenced" } else { "unfenced" };
                    let (id, port) = (broker.broker_id.to_string(), broker.port.to_string());
                    let line = row(&id, broker.host.as_str(), &port, rack, state, "broker");
                    output.block(Block::Line(line))?;
                }
            }
        }
        output.flush()
    }
}
