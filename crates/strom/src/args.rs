//! The command line: the services are defined here, the administration commands in `strom-cli`.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use strom_console::{
    Address, Bootstrap, ClientConfig, ClientSecurity, ClusterFile, ConnectAddress, Mask, Properties,
};
use strom_settings::HostPort;

use crate::completion::{CompleteArgs, CompletionArgs};

/// A distributed log that speaks Kafka's protocol: runs its services and administers clusters
#[derive(Debug, Parser)]
#[command(name = "strom", version, about, propagate_version = true)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    #[command(flatten)]
    Role(Role),
    Console(ConsoleArgs),
    #[command(flatten)]
    Verb(strom_cli::Verb),
    Completion(CompletionArgs),
    Complete(CompleteArgs),
    InitialUsers(InitialUsersArgs),
}

/// Store the users of a new cluster, for the image's kafka-storage
#[derive(Debug, Args)]
#[command(hide = true)]
pub(crate) struct InitialUsersArgs {
    /// Data directory of the controller
    #[arg(value_name = "DIR")]
    pub directory: PathBuf,
    /// Values of --add-scram
    #[arg(value_name = "USER", required = true)]
    pub users: Vec<String>,
}

/// The service that this process runs.
#[derive(Debug, Subcommand)]
pub(crate) enum Role {
    /// Run a complete node (controller, broker and gateway) that needs no configuration
    Standalone(StandaloneArgs),
    /// Run a controller, a member of the metadata quorum
    Controller(ControllerArgs),
    /// Run a broker, which stores partitions, or manage brokers with a subcommand
    Broker(BrokerArgs),
    /// Run a gateway, which serves Kafka clients
    Gateway(GatewayArgs),
    /// Run the roles in process.roles, configured like a Kafka node by files and environment variables
    Server(ServerArgs),
}

/// Options of every service.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct CommonArgs {
    /// Address of the HTTP server for probes and metrics [strom.admin.listener]
    #[arg(long, value_name = "HOST:PORT")]
    pub admin: Option<String>,
    /// Configuration key to set; may be repeated
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = key_value)]
    pub set: Vec<(String, String)>,
    /// TOML configuration file; may be repeated, later files take precedence
    #[arg(long = "config", value_name = "FILE")]
    pub config: Vec<PathBuf>,
    /// Kafka server.properties file; may be repeated, later files take precedence
    #[arg(long = "properties", value_name = "FILE")]
    pub properties: Vec<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct StandaloneArgs {
    /// Directory for all data [log.dirs]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Address for Kafka clients [listeners]
    #[arg(long, value_name = "HOST:PORT")]
    pub kafka: Option<String>,
    /// Address of the web console, or none to disable it [default: 127.0.0.1:8080, or another port if that one is in
    /// use]
    #[arg(long, value_name = "HOST:PORT")]
    pub console: Option<String>,
    #[command(flatten)]
    pub common: CommonArgs,
}

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct ControllerArgs {
    /// Without a subcommand, the controller runs.
    #[command(subcommand)]
    pub verb: Option<ControllerVerb>,
    /// Id of this controller [node.id]
    #[arg(long)]
    pub node_id: Option<i32>,
    /// Directory for the metadata [log.dirs]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Address for other nodes: host:port or unix:///path [strom.grpc.listener]
    #[arg(long, value_name = "ADDRESS")]
    pub grpc: Option<String>,
    /// All controllers of the quorum as ID@ADDRESS, comma-separated [strom.controller.bootstrap]
    #[arg(long, value_name = "ID@ADDRESS,...")]
    pub voters: Option<String>,
    /// Id of the cluster, the same on all nodes [strom.cluster.id]
    #[arg(long, allow_hyphen_values = true)] // one base64url id in 64 starts with a hyphen
    pub cluster_id: Option<String>,
    #[command(flatten)]
    pub common: CommonArgs,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ControllerVerb {
    /// Recover the metadata quorum from one stopped controller after a majority was lost permanently
    #[command(after_help = RECOVER_HELP)]
    Recover(RecoverArgs),
}

const RECOVER_HELP: &str = "\
From feature level 10, prefer strom cluster recover, which first shows what may be lost.
This command requests the same recovery for the controller's next start.

Below level 10, only the metadata on this disk survives. The command explains the steps before it asks.";

#[derive(Debug, Args)]
pub(crate) struct RecoverArgs {
    /// Data directory of the stopped controller [log.dirs]
    #[arg(long, value_name = "DIR")]
    pub data_dir: PathBuf,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
}

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct BrokerArgs {
    /// Without a subcommand, the broker runs.
    #[command(subcommand)]
    pub verb: Option<strom_cli::BrokerVerb>,
    /// Id of this broker, as clients see it [node.id]
    #[arg(long)]
    pub node_id: Option<i32>,
    /// Directories for the partitions' logs, comma-separated, each on its own disk [log.dirs]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Address for other nodes: host:port or unix:///path [strom.grpc.listener]
    #[arg(long, value_name = "ADDRESS")]
    pub grpc: Option<String>,
    /// Controllers as [ID@]ADDRESS, comma-separated [strom.controller.bootstrap]
    #[arg(long, value_name = "ADDRESS,...")]
    pub controllers: Option<String>,
    /// Id of the cluster that this broker must belong to [strom.cluster.id]
    #[arg(long, allow_hyphen_values = true)] // one base64url id in 64 starts with a hyphen
    pub cluster_id: Option<String>,
    #[command(flatten)]
    pub common: CommonArgs,
}

#[derive(Debug, Args)]
pub(crate) struct GatewayArgs {
    /// Address for Kafka clients [listeners]
    #[arg(long, value_name = "HOST:PORT")]
    pub kafka: Option<String>,
    /// First port of the brokers: clients reach broker N at this port + N [strom.kafka.broker.ports]
    #[arg(long, value_name = "PORT")]
    pub broker_ports: Option<u16>,
    /// Controllers as [ID@]ADDRESS, comma-separated [strom.controller.bootstrap]
    #[arg(long, value_name = "ADDRESS,...")]
    pub controllers: Option<String>,
    /// Id of the cluster that this gateway must belong to [strom.cluster.id]
    #[arg(long, allow_hyphen_values = true)] // one base64url id in 64 starts with a hyphen
    pub cluster_id: Option<String>,
    #[command(flatten)]
    pub common: CommonArgs,
}

#[derive(Debug, Args)]
pub(crate) struct ServerArgs {
    /// Roles of this process: controller, broker, gateway [process.roles]
    #[arg(long, value_name = "ROLE,...")]
    pub roles: Option<String>,
    #[command(flatten)]
    pub common: CommonArgs,
}

/// Run the web console, to browse topics and messages, reset groups and move replicas
#[derive(Debug, Args)]
#[command(after_help = CONSOLE_EXAMPLES)]
pub(crate) struct ConsoleArgs {
    /// Kafka servers to connect to first, comma-separated [default: 127.0.0.1:9092, unless --cluster is set]
    #[arg(
        long,
        short = 'b',
        visible_alias = "bootstrap",
        value_name = "HOST:PORT",
        env = "STROM_BOOTSTRAP_SERVERS",
        hide_env_values = true
    )]
    pub bootstrap_server: Option<Bootstrap>,
    /// Name of a cluster and its file with client properties, which include bootstrap.servers; may be repeated. The
    /// options for a single cluster apply to the first one
    #[arg(long, value_name = "NAME=FILE")]
    pub cluster: Vec<ClusterFile>,
    /// File with client properties for a secured cluster: security.protocol, sasl.mechanism, ssl.* with PEM files.
    /// With SASL, users log in to the console and have their own permissions. The file may also configure the schema
    /// registry: schema.registry.url, basic.auth.user.info, schema.registry.ssl.*
    #[arg(long, value_name = "FILE", value_parser = ClientConfig::read)]
    pub command_config: Option<ClientConfig>,
    /// File with client properties that contain a login. With it, the console also records traffic and lag while no user
    /// is logged in
    #[arg(long, value_name = "FILE", value_parser = ClientSecurity::read)]
    pub history_config: Option<ClientSecurity>,
    /// File with the identity provider for single sign-on: oidc.issuer, oidc.client.id, oidc.redirect.url and others. The
    /// variable STROM_OIDC_CLIENT_SECRET can contain the client secret
    #[arg(long, value_name = "FILE", value_parser = Properties::read)]
    pub oidc_config: Option<Properties>,
    /// URL of the schema registry, to manage schemas and to show Avro and Protobuf messages as JSON
    /// [default: schema.registry.url, or the cluster's built-in registry]
    #[arg(long, value_name = "URL")]
    pub schema_registry: Option<String>,
    /// Name of a Kafka Connect cluster and URLs of its workers, comma-separated; may be repeated [connect.NAME.url]
    #[arg(long, value_name = "NAME=URL,...")]
    pub connect: Vec<ConnectAddress>,
    /// Admin HTTP servers of the gateways, comma-separated, to show connected clients, slow requests and traffic;
    /// add those of the brokers to show the traffic between racks
    #[arg(
        long,
        value_name = "HOST:PORT",
        env = "STROM_ADMIN",
        hide_env_values = true,
        value_delimiter = ','
    )]
    pub admin: Vec<Address>,
    /// File with the strom.admin.token of the gateways [default: the variable STROM_ADMIN_TOKEN]
    #[arg(long, value_name = "FILE")]
    pub admin_token_file: Option<PathBuf>,
    /// Address to listen on for browsers
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:8080")]
    pub listen: HostPort,
    /// PEM file with the certificate and its intermediate certificates, to serve HTTPS; renewed files are reloaded
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    pub tls_certificate: Option<PathBuf>,
    /// PEM file with the unencrypted private key of the certificate
    #[arg(long, value_name = "FILE", requires = "tls_certificate")]
    pub tls_key: Option<PathBuf>,
    /// Allow changes, within the permissions of each user [default: true if users log in, otherwise false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub allow_changes: Option<bool>,
    /// Field to hide in JSON messages at any depth, for one topic or * for all topics; may be repeated
    #[arg(long, value_name = "TOPIC:FIELD")]
    pub mask: Vec<Mask>,
    /// Host name that browsers use for the console, besides localhost and the name of this machine; may be repeated
    #[arg(long, value_name = "NAME")]
    pub host_name: Vec<String>,
}

const CONSOLE_EXAMPLES: &str = "\
Examples:
  strom console                    for the node on this machine, at http://127.0.0.1:8080
  strom console --allow-changes
  strom console -b kafka-1:9092 --command-config sasl.properties --mask '*:password'
  strom console --listen :8443 --tls-certificate console.crt --tls-key console.key
  strom console --cluster prod=prod.properties --cluster test=test.properties --oidc-config company.properties";

fn key_value(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.trim().to_owned(), value.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_id_may_begin_with_a_hyphen() {
        for role in ["controller", "broker", "gateway"] {
            Arguments::try_parse_from(["strom", role, "--cluster-id", "-M5nXvEyTkKMbT5m5sXzXg"]).expect(role);
        }
    }
}
