//! The configuration of a process of the cluster.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use strom_gateway::GatewayConfig;
use strom_node::{ConfigError, Environment, Node, NodeConfig, NodeError};
use strom_settings::{LoadError, Sources, load};
use strom_transport::Endpoint;
use strom_types::{BrokerId, Identity, NodeId};
use thiserror::Error;

#[derive(Debug, Error)]
pub(crate) enum RunError {
    #[error(transparent)]
    Settings(#[from] LoadError),
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Node(#[from] NodeError),
}

/// Does not change when the process restarts.
#[derive(Clone, Debug)]
pub(crate) struct ProcessSpec {
    pub name: String,
    pub controller: Option<NodeId>,
    pub broker: Option<BrokerId>,
    pub gateway: Option<SocketAddr>,
    /// All controllers with their addresses. Empty if the only controller runs in this process.
    pub voters: Vec<(NodeId, Endpoint)>,
    /// The address at which other processes reach this one.
    pub grpc: Option<Endpoint>,
    pub data_dir: PathBuf,
    /// Further log directories.
    pub more_dirs: Vec<PathBuf>,
    pub settings: Vec<(String, String)>,
    /// Changes settings that have no configuration key.
    pub tune_gateway: Option<fn(&mut GatewayConfig)>,
}

impl ProcessSpec {
    /// The identities of the process in its certificate.
    pub(crate) fn identities(&self) -> Vec<Identity> {
        [
            self.controller.map(|_| Identity::Controller),
            self.broker.map(Identity::Broker),
            self.gateway.map(|_| Identity::Gateway),
        ]
        .into_iter()
        .flatten()
        .collect()
    }

    /// Returns the configuration of another controller for the same quorum.
    pub(crate) fn another_controller(&self, n: u16) -> ProcessSpec {
        let first = self.voters.first().map(|(id, _)| id.get());
        let id = first.expect("a quorum that others reach") + i32::from(n);
        let name = format!("controller-{n}");
        let beside = |path: &Path| path.with_file_name(&name);
        let mut another = self.clone();
        another.controller = Some(NodeId(id));
        another.data_dir = beside(&self.data_dir);
        another.grpc = match &self.grpc {
            Some(Endpoint::Unix(path)) => Some(Endpoint::Unix(beside(path).with_extension("sock"))),
            other => panic!("cannot derive an address from {other:?}"),
        };
        another.settings.retain(|(key, _)| key != "node.id");
        another.settings.push(("node.id".to_owned(), id.to_string()));
        another.name = name;
        another
    }

    /// Starts the roles and runs until the shutdown.
    pub(crate) async fn run(self, environment: Environment) -> Result<(), RunError> {
        let node = Node::bind(self.node_config()?, environment).await?;
        Ok(Box::pin(node.run()).await?)
    }

    fn node_config(&self) -> Result<NodeConfig, RunError> {
        let mut flags = self.placement();
        flags.extend(self.settings.iter().cloned());
        let settings = load(&Sources {
            flags,
            ..Sources::default()
        })?;
        let mut config = NodeConfig::from_settings(settings, self.voters.is_empty())?;
        if self.gateway.is_none() {
            // By default, a process with a broker and a controller also has a gateway.
            config.gateway = None;
            config.listeners.clear();
        }
        if let Some(controller) = config.controller.as_mut() {
            // It would slow down the start of every test.
            controller.first_broker_delay = Duration::ZERO;
        }
        if let Some(gateway) = &mut config.gateway {
            // Otherwise, a slow test with racks would lose its first connections.
            gateway.load_balancer_delay = Duration::MAX;
            if let Some(tune) = self.tune_gateway {
                tune(gateway);
            }
        }
        Ok(config)
    }

    /// The configuration keys for the roles, addresses and directories.
    fn placement(&self) -> Vec<(String, String)> {
        let roles = [
            self.controller.map(|_| "controller"),
            self.broker.map(|_| "broker"),
            self.gateway.map(|_| "gateway"),
        ];
        let voter = |(id, endpoint): &(NodeId, Endpoint)| format!("{}@{endpoint}", id.get());
        let voters: Vec<String> = self.voters.iter().map(voter).collect();
        let roles: Vec<&str> = roles.into_iter().flatten().collect();
        let dirs = std::iter::once(&self.data_dir).chain(&self.more_dirs);
        let dirs: Vec<String> = dirs.map(|dir| dir.display().to_string()).collect();
        let mut keys = vec![
            ("process.roles", roles.join(",")),
            ("strom.controller.bootstrap", voters.join(",")),
            ("strom.admin.listener", "127.0.0.1:0".to_owned()),
            ("log.dirs", dirs.join(",")),
        ];
        let listener = self.gateway.map(|address| format!("PLAINTEXT://{address}"));
        keys.extend(listener.map(|listener| ("listeners", listener)));
        let grpc = self.grpc.as_ref().map(Endpoint::to_string);
        keys.extend(grpc.map(|endpoint| ("strom.grpc.listener", endpoint)));
        keys.into_iter()
            .map(|(key, value)| (key.to_owned(), value))
            .collect()
    }
}
