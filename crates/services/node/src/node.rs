//! Runs a node: binds its sockets, starts the roles, and stops them in order.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::Ordering;
use std::time::Duration;

use strom_gateway::{KafkaListener, SchemaRegistryListener};
use strom_settings::{HostPort, SCHEMA_REGISTRY_LISTENER};
use strom_tasks::{OnFailure, Supervisor, TaskGroup};
use strom_telemetry::Admin;
use strom_transport::GrpcListener;
use tokio::net::TcpListener;
use tracing::{info, warn};

use crate::config::NodeConfig;
use crate::environment::Environment;
use crate::error::NodeError;
use crate::roles::{RoleStarter, Stages};

const ADMIN_LISTENER: &str = "strom.admin.listener";
/// Time limit for stopping the broker. Topics in page-cache mode may have gigabytes to flush.
const FLUSH_MAX: Duration = Duration::from_secs(120);

/// A node whose sockets are bound, but whose roles have not started yet.
pub struct Node {
    config: NodeConfig,
    environment: Environment,
    kafka: Vec<KafkaListener>,
    schema_registry: Option<SchemaRegistryListener>,
    grpc: Option<GrpcListener>,
    admin: TcpListener,
    admin_address: SocketAddr,
}

impl Node {
    pub async fn bind(config: NodeConfig, environment: Environment) -> Result<Self, NodeError> {
        for warning in config.direct_address_warnings() {
            warn!("{warning}");
        }
        let mut kafka = Vec::new();
        let broker = config.broker.as_ref().map(|broker| broker.broker_id);
        for listener in &config.listeners {
            let advertised = listener.advertised.as_ref();
            kafka.push(KafkaListener {
                name: listener.name.clone(),
                socket: bind(&listener.bind).await?,
                advertised: advertised.map(|address| (address.host.clone(), address.port)),
                direct: broker.zip(listener.direct.clone()),
                broker_ports: config.broker_ports.of(&listener.name).copied(),
                protocol: listener.protocol,
                broker_hosts: config.broker_hosts.of(&listener.name).cloned(),
            });
        }
        let is_default = config.settings.setting(ADMIN_LISTENER).is_none();
        let admin = bind_or_move(&config.admin, is_default, "probes and metrics", ADMIN_LISTENER).await?;
        let admin_address = admin.local_addr().map_err(|source| NodeError::Bind {
            address: config.admin.to_string(),
            source,
        })?;
        let schema_registry = bind_schema_registry(&config).await?;
        let grpc = match &config.grpc {
            Some(endpoint) => {
                let bound = GrpcListener::bind(endpoint).await;
                Some(bound.map_err(|source| NodeError::Bind {
                    address: endpoint.to_string(),
                    source,
                })?)
            }
            None => None,
        };
        Ok(Node {
            config,
            environment,
            kafka,
            schema_registry,
            grpc,
            admin,
            admin_address,
        })
    }

    /// The addresses of the Kafka listeners, with the advertised host if there is one.
    pub fn kafka_addresses(&self) -> Vec<(SocketAddr, Option<String>)> {
        let address = |listener: &KafkaListener| {
            let host = listener.advertised.as_ref().map(|(host, _)| host.clone());
            Some((listener.socket.local_addr().ok()?, host))
        };
        self.kafka.iter().filter_map(address).collect()
    }

    pub fn admin_address(&self) -> SocketAddr {
        self.admin_address
    }

    /// The base URL of the schema registry, for clients on this machine.
    pub fn schema_registry_url(&self) -> Option<String> {
        let listener = self.schema_registry.as_ref()?;
        let mut address = listener.socket.local_addr().ok()?;
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        let scheme = if listener.protocol.has_tls() {
            "https"
        } else {
            "http"
        };
        Some(format!("{scheme}://{address}"))
    }

    /// Starts the roles and serves until the shutdown.
    pub async fn run(self) -> Result<(), NodeError> {
        let Node {
            config,
            environment,
            kafka,
            schema_registry,
            grpc,
            admin,
            admin_address,
        } = self;
        let (shutdown, probes) = (environment.shutdown.clone(), environment.probes.clone());
        let deadline = config.settings.millis("strom.shutdown.timeout.ms");
        let deadline = deadline.unwrap_or(Duration::from_secs(5));
        let mut supervisor = Supervisor::new(shutdown.clone());
        let stages = stages(&mut supervisor, &config, deadline);
        let admin_stage = supervisor.stage("admin");
        let token = config.settings.text("strom.admin.token");
        serve_admin(&admin_stage, admin, &environment, token);
        probes.watch_runtime(&admin_stage);
        let start = RoleStarter::new(config, environment, admin_address);
        let (_local_services, needs_restart) = (start.local_services(), start.needs_restart.clone());
        let started = tokio::select! {
            // After this only the running roles hold references, so that a stopped role releases everything.
            started = start.run(&stages, kafka, schema_registry, grpc) => started,
            () = shutdown.cancelled() => Ok(()),
        };
        if let Err(error) = started {
            shutdown.trigger(error.to_string());
            let _ = supervisor.run(deadline).await;
            return Err(error);
        }
        probes.set_started();
        let outcome = supervisor.run(deadline).await;
        info!(reason = shutdown.reason().unwrap_or_default(), "stopped");
        outcome.map_err(|error| match needs_restart.load(Ordering::Relaxed) {
            true => NodeError::NeedsRestart(error),
            false => NodeError::Stopped(error),
        })
    }
}

/// Declares the stages in the order in which they stop.
fn stages(supervisor: &mut Supervisor, config: &NodeConfig, deadline: Duration) -> Stages {
    let (gateway, broker);
    if config.has_direct_address() && !config.alone {
        // Clients know no other way to this broker, so the gateway serves them until its partitions have other leaders.
        broker = supervisor.stage_with_grace("broker", FLUSH_MAX);
        // The gateway answers requests in flight for up to half of the deadline, however long the broker has taken.
        gateway = supervisor.stage_with_grace("gateway", deadline / 2);
    } else {
        gateway = supervisor.stage("gateway");
        broker = supervisor.stage_with_grace("broker", FLUSH_MAX);
    }
    Stages {
        gateway,
        broker,
        grpc: supervisor.stage("grpc"),
        controller: supervisor.stage("controller"),
    }
}

fn serve_admin(stage: &TaskGroup, listener: TcpListener, environment: &Environment, token: Option<String>) {
    let admin = Admin {
        probes: environment.probes.clone(),
        metrics: environment.metrics.clone(),
        gateway: environment.gateway_reports.clone(),
        replication: environment.replication_report.clone(),
        token,
    };
    stage.spawn("admin server", OnFailure::Log, move |stop| {
        admin.run(listener, stop)
    });
}

async fn bind_schema_registry(config: &NodeConfig) -> Result<Option<SchemaRegistryListener>, NodeError> {
    let Some(listener) = &config.schema_registry else {
        return Ok(None);
    };
    let is_default = config.settings.is_preset(SCHEMA_REGISTRY_LISTENER);
    Ok(Some(SchemaRegistryListener {
        name: listener.name.clone(),
        socket: bind_or_move(
            &listener.bind,
            is_default,
            "the schema registry",
            SCHEMA_REGISTRY_LISTENER,
        )
        .await?,
        protocol: listener.protocol,
    }))
}

/// Uses a free port if a default one is taken. Kafka has no such ports, so configurations for several nodes on one
/// machine do not set them.
async fn bind_or_move(
    address: &HostPort,
    is_default: bool,
    purpose: &str,
    key: &str,
) -> Result<TcpListener, NodeError> {
    match bind(address).await {
        Err(NodeError::Bind { source, .. }) if is_default && source.kind() == io::ErrorKind::AddrInUse => {
            let host = address.host.clone();
            let listener = bind(&HostPort { host, port: 0 }).await?;
            let free = listener.local_addr()?;
            warn!(taken = %address, %free, "the default port for {purpose} is taken, using a free one; {key} sets the port");
            Ok(listener)
        }
        bound => bound,
    }
}

async fn bind(address: &HostPort) -> Result<TcpListener, NodeError> {
    let bound = strom_transport::bind(address).await;
    bound.map_err(|source| NodeError::Bind {
        address: address.to_string(),
        source,
    })
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use strom_tasks::Shutdown;

    use super::*;
    use crate::config::tests::config;

    async fn first_to_stop(settings: &str) -> &'static str {
        let (shutdown, deadline) = (Shutdown::new(), Duration::from_secs(60));
        let mut supervisor = Supervisor::new(shutdown.clone());
        let stages = stages(&mut supervisor, &config(settings).unwrap(), deadline);
        let (sender, stopped) = channel();
        for (role, stage) in [("gateway", &stages.gateway), ("broker", &stages.broker)] {
            let sender = sender.clone();
            stage.spawn(role, OnFailure::Log, move |stop| async move {
                stop.cancelled().await;
                sender.send(role).unwrap();
                Ok::<_, !>(())
            });
        }
        shutdown.trigger("the test");
        supervisor.run(deadline).await.unwrap();
        stopped.recv().unwrap()
    }

    #[tokio::test]
    async fn a_gateway_with_a_direct_address_outlasts_its_broker() {
        let both = "node.id=0 process.roles=broker,gateway strom.controller.bootstrap=1@127.0.0.1:1";
        let direct = "strom.kafka.direct.listeners=PLAINTEXT://b0:9092";
        assert_eq!(first_to_stop(both).await, "gateway");
        assert_eq!(first_to_stop(&format!("{both} {direct}")).await, "broker");
        assert_eq!(
            first_to_stop(direct).await,
            "gateway",
            "no other broker can take over"
        );
    }
}
