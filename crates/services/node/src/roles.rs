//! Starts the roles in the order of their dependencies, and connects them with each other.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use strom_broker::{BrokerConfig, BrokerError, BrokerRecovery, make_starting_room};
use strom_controller::{ControllerConfig, ControllerRecovery, MetadataLog};
use strom_gateway::{GatewayConfig, KafkaListener, SchemaRegistryListener};
use strom_grpc_client::{ControllerClient, LinkMonitor, Peers};
use strom_metadata::{Image, log_directives_of};
use strom_proto::access;
use strom_tasks::{OnFailure, TaskGroup};
use strom_transport::{CallerGuard, GrpcListener, InternalTls, Services};
use strom_types::{BrokerId, MetadataOffset, NodeId};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::info;

use crate::config::{LOCAL_CONTROLLER, NodeConfig};
use crate::controller_vote::keep_voting;
use crate::environment::Environment;
use crate::error::NodeError;
use crate::join_quorum::{OtherControllers, join_quorum};
use crate::known_controllers_file::KnownControllersFile;
use crate::link_service::{self, LinkService, LocalController};
use crate::recovery::{self, RecoveryService};

/// How long a controller waits for a locked database. A killed process holds the lock until its last thread has
/// ended, and so does an earlier node in this process.
const LOCK_WAIT: Duration = Duration::from_secs(10);
const LOCK_RETRY: Duration = Duration::from_millis(5);

pub(crate) struct Stages {
    pub(crate) gateway: TaskGroup,
    pub(crate) broker: TaskGroup,
    pub(crate) grpc: TaskGroup,
    pub(crate) controller: TaskGroup,
}

pub(crate) struct RoleStarter {
    config: NodeConfig,
    environment: Environment,
    admin_address: SocketAddr,
    peers: Peers,
    services: Services,
    broker_id: Option<BrokerId>,
    /// Set if the broker has failed, and can register again after a restart.
    pub(crate) needs_restart: Arc<AtomicBool>,
}

/// Breaks the reference cycle between the roles and the transports through which they call each other, when it is
/// dropped. Otherwise both would outlive the node.
pub(crate) struct LocalServices(Peers);

impl Drop for LocalServices {
    fn drop(&mut self) {
        self.0.end_local_services();
    }
}

impl RoleStarter {
    pub(crate) fn new(config: NodeConfig, environment: Environment, admin_address: SocketAddr) -> Self {
        RoleStarter {
            peers: Peers::of_node(config.tls.clone(), environment.control.clone()),
            broker_id: config.broker.as_ref().map(|broker| broker.broker_id),
            config,
            environment,
            admin_address,
            services: Services::default(),
            needs_restart: Arc::default(),
        }
    }

    pub(crate) fn local_services(&self) -> LocalServices {
        LocalServices(self.peers.clone())
    }

    pub(crate) async fn run(
        mut self,
        stages: &Stages,
        kafka: Vec<KafkaListener>,
        schema_registry: Option<SchemaRegistryListener>,
        grpc: Option<GrpcListener>,
    ) -> Result<(), NodeError> {
        for dir in self.config.broker.iter().flat_map(|broker| &broker.data_dirs) {
            make_starting_room(dir);
        }
        if let Some(listener) = grpc {
            self.serve_grpc(listener, &stages.grpc);
        }
        if let Some(tls) = self.config.tls.clone() {
            tls.register_metrics(&self.environment.metrics);
            watch_certificates(tls, &stages.grpc);
        }
        if self.config.broker.is_some() || self.config.gateway.is_some() {
            self.monitor_links(&stages.grpc);
        }
        let controller = match self.config.controller.take() {
            Some(config) => Some(self.controller(config, &stages.controller).await?),
            None => None,
        };
        let recovery = self.serve_recovery(controller, &stages.grpc);
        if let Some(config) = self.config.broker.take() {
            self.broker(config, recovery, &stages.broker).await?;
        }
        if let Some(config) = self.config.gateway.take() {
            self.gateway(config, kafka, schema_registry, &stages.gateway)?;
        }
        Ok(())
    }

    /// Serves the gRPC socket. This begins before the roles start, since a quorum must form before a broker can
    /// register.
    fn serve_grpc(&self, listener: GrpcListener, stage: &TaskGroup) {
        self.services
            .add(link_service::SERVICES, &LinkService::routes(self.peers.clone()));
        let services = self.services.clone();
        let tls = self.config.tls.clone();
        let guard = tls.map(|tls| CallerGuard::new(tls, access::callers));
        stage.spawn("grpc server", OnFailure::Shutdown, move |stop| async move {
            listener.serve(&services, guard, stop).await
        });
    }

    /// This begins before the broker starts, since it cannot register without a quorum.
    fn serve_recovery(&self, controller: Option<ControllerRecovery>, stage: &TaskGroup) -> BrokerRecovery {
        let broker = BrokerRecovery::default();
        let service = RecoveryService::new(
            controller,
            self.broker_id.map(|_| broker.clone()),
            self.config.tls.clone(),
        );
        self.services.add(recovery::SERVICES, &service.routes());
        if let Some(coordinator) = service.coordinator() {
            let probes = self.environment.probes.clone();
            stage.spawn("recovery", OnFailure::Log, move |stop| async move {
                Box::pin(coordinator.run(probes, stop)).await;
                Ok::<(), !>(())
            });
        }
        broker
    }

    fn monitor_links(&self, stage: &TaskGroup) {
        let has_tunnels = self.config.settings.bool("strom.network.tunnels.enable");
        let monitor = LinkMonitor::new(self.peers.clone(), self.environment.clock.clone(), has_tunnels);
        self.environment
            .metrics
            .register(|registry| registry.register_collector(Box::new(monitor.metrics())));
        self.on_control_threads(|| {
            stage.spawn("links", OnFailure::Shutdown, move |stop| async move {
                monitor.run(stop).await;
                Ok::<(), !>(())
            });
        });
    }

    async fn controller(
        &self,
        config: ControllerConfig,
        stage: &TaskGroup,
    ) -> Result<ControllerRecovery, NodeError> {
        let deadline = Instant::now() + LOCK_WAIT;
        let mut is_logged = false;
        let app = loop {
            let environment = strom_controller::Environment {
                clock: self.environment.clock.clone(),
                probes: self.environment.probes.clone(),
                metrics: self.environment.metrics.clone(),
                tls: self.config.tls.clone(),
            };
            match self.on_control_threads(|| strom_controller::App::build(config.clone(), environment)) {
                Err(error) if error.is_locked() && Instant::now() < deadline => {
                    if !std::mem::replace(&mut is_logged, true) {
                        info!(%error, "another process uses the controller's data directory; waiting until it ends");
                    }
                    sleep(LOCK_RETRY).await;
                }
                built => break built?,
            }
        };
        self.peers.serve_local(LOCAL_CONTROLLER, app.routes());
        self.peers
            .links()
            .set_controller(Arc::new(LocalController(app.pings())));
        self.services.add(strom_controller::SERVICES, &app.routes());
        if self.broker_id.is_none() {
            let metadata = app.metadata();
            self.follow_log_levels(stage, metadata.changes(), move || Arc::new(metadata.image()));
        }
        self.vote_on_settings(config.node_id, app.metadata(), stage);
        let admission = app.admission();
        let recovery = admission.recovery().clone();
        self.on_control_threads(|| {
            stage.spawn("controller", OnFailure::Shutdown, move |stop| app.run(stop));
        });
        if !self.config.alone {
            let mut others = self.config.controllers.clone();
            others.retain(|endpoint| endpoint != LOCAL_CONTROLLER || self.config.controllers.len() == 1);
            let others = OtherControllers::new(&self.peers, &others);
            let votes = self.config.settings.bool("controller.quorum.auto.join.enable");
            stage.spawn("joining the quorum", OnFailure::Log, move |stop| async move {
                join_quorum(admission, others, votes, stop).await;
                Ok::<(), !>(())
            });
        }
        Ok(recovery)
    }

    fn vote_on_settings(&self, node: NodeId, metadata: MetadataLog, stage: &TaskGroup) {
        let file = self.config.settings.static_layer().clone();
        let controllers = ControllerClient::new(self.peers.clone(), self.config.controllers.clone());
        stage.spawn("cluster settings", OnFailure::Log, move |stop| async move {
            keep_voting(node, file, metadata, controllers, stop).await;
            Ok::<(), !>(())
        });
    }

    /// Runs `start` so that the tasks that it spawns run on the control runtime, where client requests do not delay
    /// them.
    fn on_control_threads<T>(&self, start: impl FnOnce() -> T) -> T {
        let _entered = self.environment.control.enter();
        start()
    }

    async fn broker(
        &self,
        mut config: BrokerConfig,
        recovery: BrokerRecovery,
        stage: &TaskGroup,
    ) -> Result<(), NodeError> {
        config.log_filter = self.environment.log_filter.configured().map(str::to_owned);
        let configured = self.config.controllers.clone();
        let known_file = KnownControllersFile::read(&self.config.data_dir);
        let controller = self.controllers(known_file.after_configured(&configured));
        if !self.config.alone {
            let client = controller.clone();
            stage.spawn("known controllers", OnFailure::Log, move |stop| async move {
                known_file.update(client, configured, stop).await;
                Ok::<(), !>(())
            });
        }
        let environment = strom_broker::Environment {
            clock: self.environment.clock.clone(),
            probes: self.environment.probes.clone(),
            metrics: self.environment.metrics.clone(),
            peers: self.peers.clone(),
            controller,
            recovery,
            control: self.environment.control.clone(),
        };
        let shutdown = self.environment.shutdown.clone();
        let endpoint = config.endpoint.clone();
        config.has_local_gateway = self.config.gateway.is_some();
        let app = strom_broker::App::build(config, environment, shutdown).await?;
        app.register_report(&self.environment.replication_report);
        self.peers.serve_local(&endpoint, app.routes());
        self.peers.links().set_broker(app.links());
        self.services.add(strom_broker::SERVICES, &app.routes());
        let metadata = app.metadata();
        self.follow_log_levels(stage, metadata.changes(), move || metadata.image());
        let needs_restart = self.needs_restart.clone();
        stage.spawn("broker", OnFailure::Shutdown, move |stop| async move {
            let outcome = Box::pin(app.run(stop)).await;
            let is_lost = matches!(outcome, Err(BrokerError::RegistrationLost));
            needs_restart.store(is_lost, Ordering::Relaxed);
            outcome
        });
        Ok(())
    }

    fn gateway(
        &self,
        config: GatewayConfig,
        listeners: Vec<KafkaListener>,
        schema_registry: Option<SchemaRegistryListener>,
        stage: &TaskGroup,
    ) -> Result<(), NodeError> {
        let environment = strom_gateway::Environment {
            clock: self.environment.clock.clone(),
            probes: self.environment.probes.clone(),
            metrics: self.environment.metrics.clone(),
            reports: self.environment.gateway_reports.clone(),
            admin_address: self.admin_address,
            past_traces: self.environment.past_traces.clone(),
            metrics_exporter: self.environment.metrics_exporter.clone(),
            peers: self.peers.clone(),
            controller: self.controllers(self.config.controllers.clone()),
        };
        let app = strom_gateway::App::build(config, listeners, schema_registry, environment)?;
        if self.broker_id.is_none() {
            let metadata = app.metadata();
            self.follow_log_levels(stage, metadata.changes(), move || metadata.image());
        }
        stage.spawn("gateway", OnFailure::Shutdown, move |stop| app.run(stop));
        Ok(())
    }

    /// Applies the log levels that operators set at run time to the log of this process.
    fn follow_log_levels(
        &self,
        stage: &TaskGroup,
        mut changes: watch::Receiver<MetadataOffset>,
        image: impl Fn() -> Arc<Image> + Send + 'static,
    ) {
        let (filter, broker) = (self.environment.log_filter.clone(), self.broker_id);
        stage.spawn("log levels", OnFailure::Log, move |stop| async move {
            let mut applied = String::new();
            loop {
                let directives = log_directives_of(&image(), broker);
                if directives != applied {
                    filter.extend(&directives);
                    applied = directives;
                }
                tokio::select! {
                    () = stop.cancelled() => break,
                    changed = changes.changed() => if changed.is_err() { break },
                }
            }
            Ok::<(), !>(())
        });
    }

    fn controllers(&self, endpoints: Vec<String>) -> ControllerClient {
        let has_own = endpoints.iter().any(|known| known == LOCAL_CONTROLLER);
        let client =
            ControllerClient::new(self.peers.clone(), endpoints).with_ids(self.config.controller_ids.clone());
        let client = match self.config.settings.node_id() {
            Some(node) if has_own => client.with_local_controller(NodeId(node), LOCAL_CONTROLLER),
            _ => client,
        };
        // The first metadata may need a tunnel.
        client.follow(&Image::empty());
        client
    }
}

fn watch_certificates(tls: InternalTls, stage: &TaskGroup) {
    stage.spawn("certificates", OnFailure::Log, move |stop| async move {
        tls.watch(stop).await;
        Ok::<(), !>(())
    });
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Other processes cannot call a service that is missing in the lists.
    #[test]
    fn all_services_are_offered_to_other_processes() {
        let offered = [
            strom_broker::SERVICES,
            strom_controller::SERVICES,
            link_service::SERVICES,
            recovery::SERVICES,
        ]
        .concat();
        let names: BTreeSet<String> = offered.iter().map(|name| (*name).to_owned()).collect();
        assert_eq!(names, access::services());
        assert_eq!(names.len(), offered.len(), "one role has each service");
    }
}
