//! Configures a test cluster.

use std::path::PathBuf;

use strom_gateway::GatewayConfig;
use strom_settings::{DIRECT_LISTENERS, SCHEMA_REGISTRY_LISTENER};
use strom_transport::Endpoint;
use strom_types::{BrokerId, NodeId};
use tempfile::TempDir;

use crate::certificates::Authority;
use crate::cluster::{Cluster, ClusterLayout};
use crate::port::Port;
use crate::process::Process;
use crate::spec::ProcessSpec;

/// How the roles are distributed over processes, and how they communicate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wiring {
    /// Like `strom standalone` and Kafka's combined mode: process `n` runs the n-th controller, broker and gateway.
    /// Roles in the same process communicate without a socket.
    InProcess,
    /// Each role has its own process. They use gRPC over unix sockets.
    Grpc,
    /// Each role has its own process. They use gRPC over TCP with mutual TLS.
    Mtls,
}

/// The first id of controllers in separate processes, so that they do not conflict with the ids of brokers.
const CONTROLLER_ID_BASE: i32 = 9000;
const CLUSTER_ID: &str = "c3Ryb20tdGVzdC1jbHVzdA";

/// See [`Cluster::builder`].
#[derive(Clone, Debug)]
pub struct ClusterBuilder {
    wiring: Wiring,
    controllers: u16,
    brokers: u16,
    gateways: u16,
    late_brokers: u16,
    settings: Vec<(String, String)>,
    allowed_logs: Vec<String>,
    broker_dir: Option<PathBuf>,
    log_dirs: u16,
    has_racks: bool,
    has_direct_addresses: bool,
    /// The name of its listener.
    schema_registry: Option<&'static str>,
    tune_gateway: Option<fn(&mut GatewayConfig)>,
}

impl Cluster {
    /// Builds a cluster. By default, one process runs a controller, a broker and a gateway.
    pub fn builder() -> ClusterBuilder {
        ClusterBuilder::new()
    }
}

impl ClusterBuilder {
    fn new() -> Self {
        ClusterBuilder {
            wiring: Wiring::InProcess,
            controllers: 1,
            brokers: 1,
            gateways: 1,
            late_brokers: 0,
            settings: Vec::new(),
            allowed_logs: Vec::new(),
            broker_dir: None,
            log_dirs: 1,
            has_racks: false,
            has_direct_addresses: false,
            schema_registry: None,
            tune_gateway: None,
        }
    }

    #[must_use]
    pub fn wiring(mut self, wiring: Wiring) -> Self {
        self.wiring = wiring;
        self
    }

    #[must_use]
    pub fn controllers(mut self, count: u16) -> Self {
        self.controllers = count;
        self
    }

    #[must_use]
    pub fn brokers(mut self, count: u16) -> Self {
        self.brokers = count;
        self
    }

    /// Does not start the last `count` brokers. The test starts them with [`Cluster::restart_broker`].
    #[must_use]
    pub fn late_brokers(mut self, count: u16) -> Self {
        self.late_brokers = count;
        self
    }

    #[must_use]
    pub fn gateways(mut self, count: u16) -> Self {
        self.gateways = count;
        self
    }

    /// Sets a configuration key for every process. Overrides the defaults of the test kit.
    #[must_use]
    pub fn setting(mut self, key: &str, value: &str) -> Self {
        self.settings.push((key.to_owned(), value.to_owned()));
        self
    }

    /// Allows warnings and errors that contain `text`. All others fail the test.
    #[must_use]
    pub fn allow_log(mut self, text: &str) -> Self {
        self.allowed_logs.push(text.to_owned());
        self
    }

    /// Sets the data directory of broker 0's process.
    #[must_use]
    pub fn data_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.broker_dir = Some(dir.into());
        self
    }

    /// Sets the number of log directories of each broker. See [`Cluster::log_dir`].
    #[must_use]
    pub fn log_dirs(mut self, count: u16) -> Self {
        self.log_dirs = count;
        self
    }

    /// Puts the n-th process of each role into the rack `rack-n`. After the last broker's rack, they start again at 0.
    #[must_use]
    pub fn racks(mut self) -> Self {
        self.has_racks = true;
        self
    }

    /// Sends clients to the gateway in each broker's process. Needs [`Wiring::InProcess`].
    #[must_use]
    pub fn direct_addresses(mut self) -> Self {
        self.has_direct_addresses = true;
        self
    }

    /// Serves the schema registry on each gateway, with a listener of this name.
    #[must_use]
    pub fn schema_registry(mut self, listener: &'static str) -> Self {
        self.schema_registry = Some(listener);
        self
    }

    /// Changes gateway settings that have no configuration key, such as connection timeouts.
    #[must_use]
    pub fn tune_gateway(mut self, tune: fn(&mut GatewayConfig)) -> Self {
        self.tune_gateway = Some(tune);
        self
    }

    /// Starts the cluster and waits until it serves clients.
    pub async fn start(self) -> Cluster {
        let late = self.brokers - self.late_brokers..self.brokers;
        let mut cluster = self.build();
        cluster.start_all_but(late);
        cluster.wait_ready().await;
        cluster
    }

    /// Creates the cluster without starting it.
    fn build(self) -> Cluster {
        let dir = tempfile::Builder::new()
            .prefix("strom-")
            .tempdir()
            .expect("a directory");
        let ports: Vec<Port> = (0..self.gateways)
            .map(|_| Port::reserve().expect("a port"))
            .collect();
        let mut reserved = Vec::new();
        let mut specs = match self.wiring {
            Wiring::InProcess => self.combined_processes(&dir, &ports),
            Wiring::Grpc => self.separate_processes(&ports, &dir, |name| socket(&dir, name)),
            Wiring::Mtls => self.separate_processes(&ports, &dir, |_| {
                let port = Port::reserve().expect("a port");
                let address = port.address();
                reserved.push(port);
                Endpoint::tcp(address.ip().to_string(), address.port())
            }),
        };
        let mut registry_ports = Vec::new();
        for spec in &mut specs {
            let routing = self.routing_settings(spec);
            spec.settings.extend(routing);
            if let Some((name, _)) = self.schema_registry.zip(spec.gateway) {
                let port = Port::reserve().expect("a port");
                let listener = format!("{name}://{}", port.address());
                spec.settings
                    .push((SCHEMA_REGISTRY_LISTENER.to_owned(), listener));
                registry_ports.push(port);
            }
        }
        let authority = Authority::new(dir.path(), "authority");
        if self.wiring == Wiring::Mtls {
            for spec in &mut specs {
                let credentials = authority.issue(&spec.name, &spec.identities());
                spec.settings.extend(credentials.settings());
            }
        }
        Cluster::new(ClusterLayout {
            dir,
            ports,
            registry_ports,
            reserved,
            processes: specs.into_iter().map(Process::new).collect(),
            authority,
            allowed_logs: self.allowed_logs,
        })
    }

    fn routing_settings(&self, spec: &ProcessSpec) -> Vec<(String, String)> {
        let mut settings = Vec::new();
        if self.has_racks {
            let n: Option<u16> = spec.name.rsplit('-').next().and_then(|n| n.parse().ok());
            let rack = n.expect("a name that ends with a number") % self.brokers;
            settings.push(("broker.rack".to_owned(), format!("rack-{rack}")));
        }
        if let (true, Some(_), Some(address)) = (self.has_direct_addresses, spec.broker, spec.gateway) {
            settings.push((DIRECT_LISTENERS.to_owned(), format!("PLAINTEXT://{address}")));
        }
        settings
    }

    fn combined_processes(&self, dir: &TempDir, ports: &[Port]) -> Vec<ProcessSpec> {
        let count = self.controllers.max(self.brokers).max(self.gateways);
        let alone = count == 1;
        let id = i32::from;
        let voters: Vec<_> = (0..self.controllers)
            .filter(|_| !alone)
            .map(|n| (NodeId(id(n)), socket(dir, &format!("node-{n}"))))
            .collect();
        (0..count)
            .map(|n| {
                let name = format!("node-{n}");
                ProcessSpec {
                    controller: (n < self.controllers).then_some(NodeId(id(n))),
                    broker: (n < self.brokers).then_some(BrokerId(id(n))),
                    gateway: ports.get(usize::from(n)).map(Port::address),
                    voters: voters.clone(),
                    grpc: (!alone).then(|| socket(dir, &name)),
                    data_dir: self.data_of(dir, &name, n == 0),
                    more_dirs: self.more_dirs(dir, &name),
                    settings: self.settings_of(Some(id(n))),
                    tune_gateway: self.tune_gateway,
                    name,
                }
            })
            .collect()
    }

    fn separate_processes(
        &self,
        ports: &[Port],
        dir: &TempDir,
        mut endpoint: impl FnMut(&str) -> Endpoint,
    ) -> Vec<ProcessSpec> {
        let voters: Vec<_> = (0..self.controllers)
            .map(|n| {
                (
                    NodeId(CONTROLLER_ID_BASE + i32::from(n)),
                    endpoint(&format!("controller-{n}")),
                )
            })
            .collect();
        let spec = |name: String, id: Option<i32>, first_broker: bool| ProcessSpec {
            controller: None,
            broker: None,
            gateway: None,
            voters: voters.clone(),
            grpc: None,
            data_dir: self.data_of(dir, &name, first_broker),
            more_dirs: Vec::new(),
            settings: self.settings_of(id),
            tune_gateway: self.tune_gateway,
            name,
        };
        let mut specs = Vec::new();
        for (n, (id, endpoint)) in voters.iter().enumerate() {
            let mut controller = spec(format!("controller-{n}"), Some(id.get()), false);
            controller.controller = Some(*id);
            controller.grpc = Some(endpoint.clone());
            specs.push(controller);
        }
        for n in 0..self.brokers {
            let mut broker = spec(format!("broker-{n}"), Some(i32::from(n)), n == 0);
            broker.broker = Some(BrokerId(i32::from(n)));
            broker.more_dirs = self.more_dirs(dir, &broker.name);
            broker.grpc = Some(endpoint(&broker.name));
            specs.push(broker);
        }
        for (n, port) in ports.iter().enumerate() {
            let mut gateway = spec(format!("gateway-{n}"), None, false);
            gateway.gateway = Some(port.address());
            specs.push(gateway);
        }
        specs
    }

    fn data_of(&self, dir: &TempDir, name: &str, first_broker: bool) -> PathBuf {
        let given = self.broker_dir.clone().filter(|_| first_broker);
        given.unwrap_or_else(|| dir.path().join(name))
    }

    fn more_dirs(&self, dir: &TempDir, name: &str) -> Vec<PathBuf> {
        (1..self.log_dirs)
            .map(|n| dir.path().join(format!("{name}-disk-{n}")))
            .collect()
    }

    fn settings_of(&self, node_id: Option<i32>) -> Vec<(String, String)> {
        let copies = self.brokers.clamp(1, 3).to_string();
        let mut settings: Vec<(String, String)> = [
            ("strom.cluster.id", CLUSTER_ID),
            ("offsets.topic.replication.factor", &copies),
            ("transaction.state.log.replication.factor", &copies),
            ("transaction.state.log.min.isr", "1"),
            // Enough to give each broker some. The default of 50 is slow to create in a debug build.
            ("offsets.topic.num.partitions", "6"),
            ("transaction.state.log.num.partitions", "6"),
            // Tests do not wait for further group members.
            ("group.initial.rebalance.delay.ms", "0"),
            // Disks of test machines may be slow.
            ("strom.shutdown.timeout.ms", "30000"),
        ]
        .into_iter()
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect();
        settings.extend(node_id.map(|id| ("node.id".to_owned(), id.to_string())));
        for (key, value) in &self.settings {
            settings.retain(|(set, _)| set != key);
            settings.push((key.clone(), value.clone()));
        }
        settings
    }
}

fn socket(dir: &TempDir, name: &str) -> Endpoint {
    Endpoint::Unix(dir.path().join(format!("{name}.sock")))
}
