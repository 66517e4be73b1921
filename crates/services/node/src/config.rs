//! Converts settings to the configuration of a node.

mod controllers;
mod per_listener;
mod security;

use std::path::{Path, PathBuf};

use strom_broker::BrokerConfig;
use strom_controller::ControllerConfig;
use strom_gateway::{GatewayConfig, ListenerSecurityError, UnsafeSetting, check_listener, ignored_classes};
use strom_settings::{
    AddressError, DIRECT_LISTENERS, HostPort, Listener, ListenerError, Listeners, SCHEMA_REGISTRY_LISTENER,
    SecurityProtocol, Settings,
};
use strom_transport::{Endpoint, EndpointError, InternalTls, TlsError};
use strom_types::{BrokerId, NodeId, Role};
use thiserror::Error;

pub use per_listener::PerListener;

/// The endpoints of this process's own roles, which are called without a socket.
pub(crate) const LOCAL_CONTROLLER: &str = "local:controller";
const LOCAL_BROKER: &str = "local:broker";
const DATA_DIR: &str = "strom-data";
const CONTROLLER_DIR: &str = "controller";
const OBJECT_STORE: &str = "strom.object.store.url";

#[derive(Debug, Error)]
pub enum ConfigError {
    #[error(transparent)]
    Listener(#[from] ListenerError),
    #[error("{key} is not set, but the {role} needs it")]
    Missing { key: &'static str, role: &'static str },
    #[error("strom.controller.bootstrap: {0:?} does not have the form ID@ADDRESS, which a controller needs")]
    Voter(String),
    #[error("strom.kafka.broker.ports: {0:?} does not have the form PORT or LISTENER:PORT")]
    BrokerPorts(String),
    #[error(
        "{DIRECT_LISTENERS} is set, but this process runs no broker: unset it, or set process.roles=broker,gateway"
    )]
    DirectWithoutBroker,
    #[error("process.roles: unknown role {0:?}; the roles are controller, broker and gateway")]
    Role(String),
    #[error("strom.grpc.listener: {0}")]
    Endpoint(#[from] EndpointError),
    #[error("strom.admin.listener: {0}")]
    Admin(#[from] AddressError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(
        "connections between services would leave this machine without encryption ({0}): set strom.grpc.tls.*, or \
        strom.grpc.security.protocol=PLAINTEXT if everyone on that network can be trusted"
    )]
    Plaintext(String),
    #[error(
        "{0} is true, but {OBJECT_STORE} is not set: set it to the place for the records, such as s3://bucket/prefix"
    )]
    ObjectStore(&'static str),
}

/// The configuration of a node.
#[derive(Debug)]
pub struct NodeConfig {
    pub settings: Settings,
    /// This process is the whole cluster.
    pub alone: bool,
    /// Contains the controller's data, and the broker's if no other directory is configured.
    pub data_dir: PathBuf,
    pub controller: Option<ControllerConfig>,
    pub broker: Option<BrokerConfig>,
    pub gateway: Option<GatewayConfig>,
    /// The gateway's listeners for Kafka clients.
    pub listeners: Vec<Listener>,
    pub schema_registry: Option<Listener>,
    /// The port for broker id 0. The port for broker id N is higher by N.
    pub broker_ports: PerListener<u16>,
    /// The hosts of the brokers. `{id}` stands for the broker id.
    pub broker_hosts: PerListener<String>,
    /// Address of the HTTP server for probes and metrics.
    pub admin: HostPort,
    /// The endpoint where other processes call this one's controller and broker.
    pub grpc: Option<Endpoint>,
    /// TLS between the services. `None` = plain text.
    pub tls: Option<InternalTls>,
    /// The controllers' endpoints for this process.
    pub controllers: Vec<String>,
    /// The configured controllers that have an id.
    pub controller_ids: Vec<(NodeId, String)>,
}

impl NodeConfig {
    /// Checks the listeners' security configuration as at the start: keystores, users, principal mapping rules.
    pub fn check_security(&self) -> Result<Vec<UnsafeSetting>, ListenerSecurityError> {
        let mut all = ignored_classes(&self.settings);
        for listener in self.listeners.iter().chain(&self.schema_registry) {
            for setting in check_listener(&self.settings, &listener.name, listener.protocol)? {
                // The schema registry may have the name of another listener.
                if !all.contains(&setting) {
                    all.push(setting);
                }
            }
        }
        Ok(all)
    }

    /// One for each listener whose direct address also stands for other brokers.
    pub fn direct_address_warnings(&self) -> impl Iterator<Item = String> {
        let ambiguous = self.listeners.iter().filter(|listener| {
            listener.direct.is_some()
                && !self.alone
                && self.broker_ports.of(&listener.name).is_none()
                && self.broker_hosts.of(&listener.name).is_none()
        });
        ambiguous.map(|listener| {
            format!(
                "the listener {} cannot distinguish requests for its own broker from those for others; set \
                 strom.kafka.broker.ports",
                listener.name
            )
        })
    }

    /// `alone` = the cluster has no other process, so no address for other services is needed.
    pub fn from_settings(mut settings: Settings, alone: bool) -> Result<Self, ConfigError> {
        let roles = Roles::from_settings(&settings)?;
        let voters = controllers::from_settings(&settings)?;
        controllers::check(&settings, &voters, alone, roles)?;
        let data_dirs = data_dirs(&settings);
        let own = settings.text("metadata.log.dir").map(PathBuf::from);
        let data_dir = controllers_dir(own.iter().chain(&data_dirs));
        if alone {
            set_node_id(&mut settings, &data_dir.join(CONTROLLER_DIR));
        }
        let node_id = settings.node_id().map(NodeId);
        let id_of = |role| node_id.ok_or(ConfigError::Missing { key: "node.id", role });
        let mut config = NodeConfig {
            alone,
            data_dir,
            controller: None,
            broker: None,
            gateway: None,
            listeners: Vec::new(),
            schema_registry: None,
            broker_ports: PerListener::from_settings(&settings, "strom.kafka.broker.ports")
                .map_err(ConfigError::BrokerPorts)?,
            broker_hosts: PerListener::from_settings(&settings, "strom.kafka.broker.hosts")
                .map_err(ConfigError::BrokerPorts)?,
            admin: admin(&settings)?,
            grpc: None,
            tls: None,
            controllers: controllers::endpoints(&voters, node_id, roles.controller),
            controller_ids: controllers::with_ids(&voters),
            settings,
        };
        let advertised = config.listen_to_services(roles)?;
        let endpoint = |local: &str| advertised.clone().unwrap_or_else(|| local.to_owned());
        if roles.broker {
            check_object_store(&config.settings)?;
            let id = BrokerId(id_of("broker")?.get());
            let dirs = data_dirs.iter().map(|dir| dir.join("broker")).collect();
            let broker = BrokerConfig::from_settings(&config.settings, id, endpoint(LOCAL_BROKER), dirs);
            config.broker = Some(broker);
        }
        if roles.controller {
            let dir = config.data_dir.join(CONTROLLER_DIR);
            config.controller = Some(ControllerConfig::from_settings(
                &config.settings,
                id_of("controller")?,
                endpoint(LOCAL_CONTROLLER),
                dir,
                config.controller_ids.clone(),
            ));
        }
        if roles.gateway {
            config.listeners = Listeners::from_settings(&config.settings)?.clients;
            config.schema_registry = schema_registry(&config.settings, &config.listeners)?;
            config.gateway = Some(GatewayConfig::from_settings(&config.settings));
            if config.has_direct_address() && !roles.broker {
                return Err(ConfigError::DirectWithoutBroker);
            }
        }
        if !alone {
            config.secure(&voters)?;
        }
        Ok(config)
    }

    /// Sets the gRPC endpoint, and returns the advertised one. `None` if other processes do not call this one.
    fn listen_to_services(&mut self, roles: Roles) -> Result<Option<String>, ConfigError> {
        if self.alone || !(roles.controller || roles.broker) {
            return Ok(None);
        }
        let listener = self.settings.text("strom.grpc.listener").unwrap_or_default();
        let endpoint = match listener.parse::<HostPort>() {
            // Unlike the address of another process, the address to listen on may have no host.
            Ok(address) if address.host.is_empty() => Endpoint::Tcp(address),
            _ => listener.parse()?,
        };
        let advertised = self.settings.text("strom.grpc.advertised");
        let advertised = advertised.unwrap_or_else(|| match &endpoint {
            Endpoint::Tcp(address) => address.or_machine().to_string(),
            Endpoint::Unix(_) => endpoint.to_string(),
        });
        self.grpc = Some(endpoint);
        Ok(Some(advertised))
    }

    pub(crate) fn has_direct_address(&self) -> bool {
        self.listeners.iter().any(|listener| listener.direct.is_some())
    }

    pub fn running_roles(&self) -> Vec<Role> {
        let runs = |role: &Role| match role {
            Role::Controller => self.controller.is_some(),
            Role::Broker => self.broker.is_some(),
            Role::Gateway => self.gateway.is_some(),
        };
        Role::ALL.into_iter().filter(runs).collect()
    }

    /// The roles' names, comma-separated.
    pub fn roles(&self) -> String {
        Vec::from_iter(self.running_roles().into_iter().map(Role::name)).join(",")
    }
}

/// The roles in `process.roles`.
#[derive(Clone, Copy, Default)]
struct Roles {
    controller: bool,
    broker: bool,
    gateway: bool,
}

impl Roles {
    fn from_settings(settings: &Settings) -> Result<Self, ConfigError> {
        let mut roles = Roles::default();
        let named = settings.list("process.roles");
        for role in &named {
            match role.trim() {
                "controller" => roles.controller = true,
                "broker" => roles.broker = true,
                "gateway" => roles.gateway = true,
                other => return Err(ConfigError::Role(other.to_owned())),
            }
        }
        if named.is_empty() {
            (roles.controller, roles.broker) = (true, true);
        }
        // Kafka's brokers serve clients themselves, so a node with both of Kafka's roles also gets a gateway.
        roles.gateway |= roles.controller && roles.broker;
        Ok(roles)
    }
}

/// Controllers also have these keys, but only brokers use the object store.
fn check_object_store(settings: &Settings) -> Result<(), ConfigError> {
    let url = settings.setting(OBJECT_STORE).filter(|url| !url.value.is_empty());
    let users = ["remote.log.storage.system.enable", "strom.backup.enable"];
    match users.into_iter().find(|key| settings.bool(key)) {
        Some(key) if url.is_none() => Err(ConfigError::ObjectStore(key)),
        _ => Ok(()),
    }
}

/// A role's preset has no login, so it only applies to a node that is open anyway.
fn schema_registry(settings: &Settings, kafka: &[Listener]) -> Result<Option<Listener>, ListenerError> {
    let listener = Listener::of_schema_registry(settings);
    let is_open = kafka
        .iter()
        .all(|listener| listener.protocol == SecurityProtocol::Plaintext);
    match settings.is_preset(SCHEMA_REGISTRY_LISTENER) {
        true => Ok(listener.ok().flatten().filter(|_| is_open)),
        false => listener,
    }
}

fn admin(settings: &Settings) -> Result<HostPort, ConfigError> {
    let address = settings.text("strom.admin.listener").unwrap_or_default();
    Ok(address.parse()?)
}

fn data_dirs(settings: &Settings) -> Vec<PathBuf> {
    let set = settings.setting("log.dirs").is_some() || settings.setting("log.dir").is_some();
    match settings.log_dirs() {
        dirs if set && !dirs.is_empty() => dirs,
        _ => vec![PathBuf::from(DATA_DIR)],
    }
}

/// The directory with the controller's data, at any position in the list. A new controller uses the first directory.
fn controllers_dir<'a>(mut dirs: impl Iterator<Item = &'a PathBuf> + Clone) -> PathBuf {
    let used = dirs.clone().find(|dir| dir.join(CONTROLLER_DIR).exists());
    used.or_else(|| dirs.next()).cloned().unwrap_or_default()
}

/// Sets the id of a lone node without `node.id`. Existing data directories keep their id, since some belong to node 0
/// although `broker.id` has another value. An unreadable marker is ignored here, and makes the controller fail to
/// start.
fn set_node_id(settings: &mut Settings, controller_dir: &Path) {
    if settings.setting("node.id").is_some() {
        return;
    }
    let Some(broker_id) = settings.node_id() else {
        return settings.set_node_id(0, "the role");
    };
    let marker = strom_controller::read_marker(controller_dir).ok().flatten();
    if let Some(stored) = marker.map(|marker| marker.node_id.get())
        && stored != broker_id
    {
        settings.set_node_id(stored, "the data directory, which broker.id does not renumber");
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use strom_settings::{Sources, load};

    use super::*;

    /// The configuration for the settings `KEY=VALUE …`.
    pub(crate) fn config(set: &str) -> Result<NodeConfig, ConfigError> {
        let flags = set.split_whitespace().map(|entry| {
            let (key, value) = entry.split_once('=').unwrap();
            (key.to_owned(), value.to_owned())
        });
        let sources = Sources {
            flags: flags.collect(),
            ..Sources::default()
        };
        let settings = load(&sources).unwrap();
        let alone = settings.list("strom.controller.bootstrap").is_empty();
        NodeConfig::from_settings(settings, alone)
    }

    #[test]
    fn the_controller_stays_in_its_directory_when_others_are_listed_before_it() {
        let disks = tempfile::tempdir().unwrap();
        let [a, b] = ["a", "b"].map(|disk| disks.path().join(disk));
        let named = |first: &Path, second: &Path| {
            let set = format!("node.id=0 log.dirs={},{}", first.display(), second.display());
            config(&set).unwrap()
        };
        assert_eq!(named(&a, &b).data_dir, a);
        std::fs::create_dir_all(a.join(CONTROLLER_DIR)).unwrap();
        let config = named(&b, &a);
        assert_eq!(config.data_dir, a);
        let dirs = config.broker.unwrap().data_dirs;
        assert_eq!(dirs, [b.join("broker"), a.join("broker")]);
    }

    #[test]
    fn a_new_controller_uses_the_directory_for_metadata() {
        let disks = tempfile::tempdir().unwrap();
        let [own, logs] = ["own", "logs"].map(|disk| disks.path().join(disk));
        let set = format!(
            "node.id=0 metadata.log.dir={} log.dirs={}",
            own.display(),
            logs.display()
        );
        assert_eq!(config(&set).unwrap().data_dir, own);
        std::fs::create_dir_all(logs.join(CONTROLLER_DIR)).unwrap();
        let config = config(&set).unwrap();
        assert_eq!(config.data_dir, logs, "existing metadata is found");
        assert_eq!(config.broker.unwrap().data_dirs, [logs.join("broker")]);
    }

    #[test]
    fn a_broker_with_tiered_storage_needs_an_object_store() {
        const ENABLED: &str = "node.id=1 remote.log.storage.system.enable=true";
        for broker in [
            "",
            "process.roles=broker strom.controller.bootstrap=1@127.0.0.1:1",
        ] {
            let refused = config(&format!("{ENABLED} {broker}")).unwrap_err();
            assert!(matches!(refused, ConfigError::ObjectStore(_)), "{refused}");
            assert!(
                refused.to_string().contains("strom.object.store.url is not set"),
                "{refused}"
            );
        }
        let controller = "process.roles=controller strom.controller.bootstrap=1@127.0.0.1:1";
        config(&format!("{ENABLED} {controller}")).unwrap();
    }

    #[test]
    fn a_direct_address_needs_a_broker_and_a_listener() {
        let with = |roles: &str, direct: &str| {
            let cluster = "node.id=0 strom.controller.bootstrap=1@127.0.0.1:1";
            config(&format!(
                "{cluster} process.roles={roles} {DIRECT_LISTENERS}={direct}"
            ))
        };
        let direct = with("broker,gateway", "plaintext://b0:9092")
            .unwrap()
            .listeners
            .remove(0)
            .direct;
        assert_eq!(direct.unwrap().to_string(), "b0:9092");
        for (roles, direct, cause) in [
            ("gateway", "PLAINTEXT://b0:9092", "runs no broker"),
            ("broker,gateway", "OTHER://b0:9092", "no listener OTHER"),
            (
                "broker,gateway",
                "PLAINTEXT://0.0.0.0:9092",
                "clients cannot connect",
            ),
            ("broker,gateway", "b0:9092", "not of the form"),
        ] {
            let refused = with(roles, direct).unwrap_err().to_string();
            assert!(
                refused.starts_with(DIRECT_LISTENERS) && refused.contains(cause),
                "{refused}"
            );
        }
    }

    #[test]
    fn a_direct_address_without_broker_ports_causes_a_warning() {
        let warnings = |set: &str| {
            let node = "node.id=0 process.roles=broker,gateway strom.controller.bootstrap=1@127.0.0.1:1";
            config(&format!("{node} {set}"))
                .unwrap()
                .direct_address_warnings()
                .count()
        };
        let direct = format!("{DIRECT_LISTENERS}=PLAINTEXT://b0:9092");
        assert_eq!(warnings(""), 0);
        assert_eq!(warnings(&direct), 1);
        assert_eq!(warnings(&format!("{direct} strom.kafka.broker.ports=9100")), 0);
    }

    #[test]
    fn kafkas_two_roles_serve_clients() {
        let roles = |set: &str| config(set).unwrap().roles();
        assert_eq!(roles("node.id=0"), "controller,broker,gateway");
        assert_eq!(
            roles("node.id=0 process.roles=broker,controller"),
            "controller,broker,gateway"
        );
        let apart = "node.id=0 process.roles=broker strom.controller.bootstrap=1@127.0.0.1:1";
        assert_eq!(roles(apart), "broker");
    }
}
