//! Builds the configuration of a node from the command line, files and environment variables.

use std::ffi::OsString;

use strom_node::NodeConfig;
use strom_settings::{Settings, Sources, load};

use crate::args::{BrokerArgs, CommonArgs, ControllerArgs, GatewayArgs, Role, ServerArgs, StandaloneArgs};
use crate::error::ProcessError;
use crate::{kafka_quorum, sandbox};

/// Variables of the command line tools, which do not configure a node.
const IGNORED_ENV: &[&str] = &[
    "STROM_BOOTSTRAP_SERVERS",
    "STROM_COMMAND_CONFIG",
    "STROM_PROFILE",
    "STROM_USER_PASSWORD",
    "STROM_ADMIN",
    "STROM_SCHEMA_REGISTRY",
    "STROM_CONNECT",
    "STROM_OIDC_CLIENT_SECRET",
    "KUBERNETES_SERVICE_HOST",
    "KUBERNETES_SERVICE_PORT",
    "STROM_BIN",
    "STROM_CACHE_DIR",
];
/// A single node cannot have more than one replica of a partition.
const ALONE_PRESETS: &[(&str, &str)] = &[
    ("process.roles", "controller,broker,gateway"),
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
];
const STANDALONE_LISTENERS: (&str, &str) = ("listeners", "PLAINTEXT://127.0.0.1:9092");
const STANDALONE_SCHEMA_REGISTRY: (&str, &str) =
    ("strom.schema.registry.listener", "PLAINTEXT://127.0.0.1:8081");

/// The configuration of the node that runs this service.
pub(crate) fn node_config(role: Role) -> Result<NodeConfig, ProcessError> {
    let sources = match role {
        Role::Standalone(args) => return configure(load(&standalone(args))?, true),
        Role::Server(args) => return server_config(server(args)),
        Role::Controller(args) => controller(args),
        Role::Broker(args) => broker(args),
        Role::Gateway(args) => gateway(args),
    };
    configure(load(&sources)?, false)
}

/// The configuration of a node that is set up with Kafka's keys. A single node that is its own controller needs no
/// other settings.
pub(crate) fn server_config(mut sources: Sources) -> Result<NodeConfig, ProcessError> {
    let settings = load(&sources)?;
    if !settings.list("strom.controller.bootstrap").is_empty() {
        return configure(settings, false);
    }
    if let Some(cluster) = kafka_quorum::translate(&settings)? {
        sources.presets = cluster.presets;
        let roles = cluster.roles.map(|roles| ("process.roles".to_owned(), roles));
        sources.flags.extend(roles);
        return configure(load(&sources)?, false);
    }
    sources.presets = owned(ALONE_PRESETS);
    configure(load(&sources)?, true)
}

fn configure(settings: Settings, alone: bool) -> Result<NodeConfig, ProcessError> {
    let obstacles = sandbox::obstacles(&sandbox::paths(&settings, &environment()));
    NodeConfig::from_settings(settings, alone)
        .map_err(|error| ProcessError::from(error).with_obstacles(&obstacles))
}

fn standalone(args: StandaloneArgs) -> Sources {
    let mut flags = Flags::default();
    flags.put("log.dirs", args.data_dir.map(|dir| dir.display().to_string()));
    flags.put("listeners", args.kafka.as_deref().map(plaintext));
    let presets = [ALONE_PRESETS, &[STANDALONE_LISTENERS, STANDALONE_SCHEMA_REGISTRY]].concat();
    sources(&presets, flags, args.common)
}

fn controller(args: ControllerArgs) -> Sources {
    let mut flags = Flags::default();
    flags.put("node.id", args.node_id.map(|id| id.to_string()));
    flags.put("log.dirs", args.data_dir.map(|dir| dir.display().to_string()));
    flags.put("strom.grpc.listener", args.grpc);
    flags.put("strom.controller.bootstrap", args.voters);
    flags.put("strom.cluster.id", args.cluster_id);
    sources(&[("process.roles", "controller")], flags, args.common)
}

fn broker(args: BrokerArgs) -> Sources {
    let mut flags = Flags::default();
    flags.put("node.id", args.node_id.map(|id| id.to_string()));
    flags.put("log.dirs", args.data_dir.map(|dir| dir.display().to_string()));
    flags.put("strom.grpc.listener", args.grpc);
    flags.put("strom.controller.bootstrap", args.controllers);
    flags.put("strom.cluster.id", args.cluster_id);
    sources(&[("process.roles", "broker")], flags, args.common)
}

fn gateway(args: GatewayArgs) -> Sources {
    let mut flags = Flags::default();
    flags.put("listeners", args.kafka.as_deref().map(plaintext));
    let ports = args.broker_ports.map(|port| port.to_string());
    flags.put("strom.kafka.broker.ports", ports);
    flags.put("strom.controller.bootstrap", args.controllers);
    flags.put("strom.cluster.id", args.cluster_id);
    sources(&[("process.roles", "gateway")], flags, args.common)
}

fn server(args: ServerArgs) -> Sources {
    let mut flags = Flags::default();
    flags.put("process.roles", args.roles);
    sources(&[], flags, args.common)
}

fn plaintext(address: &str) -> String {
    format!("PLAINTEXT://{address}")
}

/// Keys that were set by flags.
#[derive(Default)]
struct Flags(Vec<(String, String)>);

impl Flags {
    fn put(&mut self, key: &str, value: Option<String>) {
        self.0.extend(value.map(|value| (key.to_owned(), value)));
    }
}

fn sources(presets: &[(&str, &str)], mut flags: Flags, common: CommonArgs) -> Sources {
    flags.put("strom.admin.listener", common.admin);
    flags.0.extend(common.set);
    with_environment(Sources {
        presets: owned(presets),
        toml: common.config,
        properties: common.properties,
        flags: flags.0,
        ..Sources::default()
    })
}

pub(crate) fn with_environment(sources: Sources) -> Sources {
    Sources {
        env: environment(),
        ignored_env: IGNORED_ENV.iter().map(|name| (*name).to_owned()).collect(),
        ..sources
    }
}

fn owned(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    let pairs = pairs.iter();
    pairs
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
        .collect()
}

/// The environment variables of this process. Invalid UTF-8 is replaced, so that an unrelated variable does not stop
/// the process.
pub(crate) fn environment() -> Vec<(String, String)> {
    let text = |text: OsString| text.to_string_lossy().into_owned();
    std::env::vars_os()
        .map(|(name, value)| (text(name), text(value)))
        .collect()
}

#[cfg(test)]
mod tests {
    use clap::{Command, CommandFactory};

    use super::IGNORED_ENV;
    use crate::args::Arguments;

    fn variables(command: &Command) -> Vec<String> {
        let own = command.get_arguments().filter_map(|argument| argument.get_env());
        let own = own.map(|name| name.to_string_lossy().into_owned());
        own.chain(command.get_subcommands().flat_map(variables)).collect()
    }

    #[test]
    fn variables_of_the_command_line_tools_do_not_configure_a_node() {
        let variables = variables(&Arguments::command());
        assert!(variables.contains(&"STROM_BOOTSTRAP_SERVERS".to_owned()));
        for name in variables {
            assert!(IGNORED_ENV.contains(&name.as_str()), "{name}");
        }
    }
}
