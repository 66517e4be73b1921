//! Starts a gateway: watches the metadata, registers with the controllers, and opens the listeners.

use std::future::pending;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::try_join;
use strom_grpc_client::{
    ControllerClient, MetadataCache, MetadataWatcher, Peers, StatusReporter, StreamLimits,
};
use strom_links::GatewayStance;
use strom_settings::SecurityProtocol;
use strom_tasks::{Clock, Shutdown};
use strom_telemetry::{CertificateExpiries, GatewayReports, MetricsExporter, PastTraces, Probes};
use tokio::sync::{Notify, watch};
use tracing::warn;
use uuid::Uuid;

use crate::backup_report::backup_report;
use crate::brokers::Brokers;
use crate::client_telemetry::ClientTelemetry;
use crate::config::GatewayConfig;
use crate::error::{BuildError, RunError};
use crate::gateway_state::{GatewayParts, GatewayState};
use crate::kafka_listener::{KafkaListener, SchemaRegistryListener};
use crate::listener_settings::keys_of_unknown_listeners;
use crate::metrics::Metrics;
use crate::quota_reports;
use crate::rack_coverage::RackCoverage;
use crate::readiness;
use crate::registration;
use crate::server::{BoundListener, Listeners};
use crate::stance;
use crate::status_reports::StatusSources;

const COMPONENT: &str = "gateway";

/// What a gateway needs from its process.
pub struct Environment {
    pub clock: Clock,
    pub probes: Probes,
    pub metrics: strom_telemetry::Metrics,
    /// Receives the gateway's reports.
    pub reports: GatewayReports,
    /// Where the admin server offers them.
    pub admin_address: SocketAddr,
    pub past_traces: PastTraces,
    /// Receives the metrics that clients push.
    pub metrics_exporter: MetricsExporter,
    pub peers: Peers,
    pub controller: ControllerClient,
}

/// A gateway that is ready to run.
pub struct App {
    gateway: Arc<GatewayState>,
    watcher: MetadataWatcher,
    admin_address: SocketAddr,
    certificates: CertificateExpiries,
    probes: Probes,
    listeners: Vec<BoundListener>,
}

impl App {
    pub fn build(
        config: GatewayConfig,
        listeners: Vec<KafkaListener>,
        schema_registry: Option<SchemaRegistryListener>,
        environment: Environment,
    ) -> Result<Self, BuildError> {
        if listeners.is_empty() {
            return Err(BuildError::NoListener);
        }
        let Environment {
            clock,
            probes,
            metrics,
            reports,
            admin_address,
            past_traces,
            metrics_exporter,
            peers,
            controller,
        } = environment;
        probes.set_not_ready(COMPONENT, "waiting for the metadata");
        let (watcher, metadata) = MetadataWatcher::new(controller.clone(), COMPONENT.into());
        let listeners = bind_security(&config, listeners, schema_registry)?;
        warn_of_ineffective_keys(&config, &listeners);
        let securities = BoundListener::securities(&listeners).into_iter();
        let tls: Vec<_> = securities
            .filter_map(|security| security.tls().cloned())
            .collect();
        for tls in &tls {
            let shown = tls.clone();
            metrics
                .certificates()
                .watch(tls.listener(), move || shown.expires());
        }
        let authorizer = config.authorizer()?;
        let is_open = |listener: &BoundListener| listener.security.protocol() == SecurityProtocol::Plaintext;
        let gateway = Arc::new(GatewayState::new(GatewayParts {
            has_audit: authorizer.is_some() || !listeners.iter().all(is_open),
            metrics: Metrics::new(&metrics, clock.clone()),
            authorizer,
            schema_registry: listeners.iter().find_map(BoundListener::schema_registry),
            tls,
            client_telemetry: ClientTelemetry::new(
                clock.clone(),
                config.telemetry_bytes_max,
                metrics_exporter,
                &metrics,
            ),
            config,
            metadata,
            controller,
            brokers: Brokers::new(peers, StreamLimits::default(), clock.clone()),
            past_traces,
            clock,
        }));
        register_reports(&reports, &gateway);
        register_metrics(&metrics, &gateway);
        Ok(App {
            gateway,
            watcher,
            admin_address,
            certificates: metrics.certificates().clone(),
            probes,
            listeners,
        })
    }

    pub fn metadata(&self) -> MetadataCache {
        self.gateway.metadata().clone()
    }

    /// Serves until shutdown.
    pub async fn run(self, shutdown: Shutdown) -> Result<(), RunError> {
        let App {
            gateway,
            watcher,
            admin_address,
            certificates,
            probes,
            listeners,
        } = self;
        let (id, stance) = (Uuid::new_v4(), watch::Sender::new(GatewayStance::Serving));
        let request = registration::request(id, gateway.config(), &listeners);
        let status = StatusSources {
            gateway: &gateway,
            registration: request.clone(),
            admin_address,
            listener_addresses: listeners.iter().map(|listener| listener.bound).collect(),
            securities: BoundListener::securities(&listeners),
            stance: stance.subscribe(),
        };
        let reports = quota_reports::report(&gateway, request.gateway_id.clone());
        let prepared = Notify::new();
        // Other gateways send clients to registered ones, so the registration ends before the listeners close.
        let registered = async {
            let register = async {
                // With a direct address, clients have no other gateway to try.
                if !request.direct_addresses.is_empty() {
                    prepared.notified().await;
                }
                let (controller, metadata) = (gateway.controller().clone(), gateway.metadata().clone());
                registration::register(controller, metadata, request, stance.subscribe()).await;
            };
            tokio::select! {
                () = shutdown.cancelled() => {}
                () = register => {}
            }
            pending::<!>().await
        };
        // The watch does not stop at shutdown, because requests in flight still need the metadata.
        let watch = watcher.run(Shutdown::new());
        let serve = serve(&gateway, listeners, &probes, &prepared, &stance, &shutdown);
        let (controller, metadata) = (gateway.controller().clone(), gateway.metadata().clone());
        let clock = gateway.clock().clone();
        let reporter = StatusReporter::new(controller, metadata, certificates, probes.clone(), clock);
        let statuses = status.report(reporter, shutdown.clone());
        tokio::select! {
            served = try_join(serve, statuses.map(Ok)) => served.map(drop),
            watched = watch => watched.map_err(RunError::Metadata),
            never = registered => match never {},
            never = stance::follow(&gateway, id, &stance) => match never {},
            never = reports => match never {},
            never = gateway.schema_registry().topic.follow() => match never {},
            never = gateway.client_telemetry().run() => match never {},
        }
    }
}

/// Until the metadata arrives, clients wait in the listen queue. `prepared` is notified before they are accepted.
async fn serve(
    gateway: &Arc<GatewayState>,
    listeners: Vec<BoundListener>,
    probes: &Probes,
    prepared: &Notify,
    stance: &watch::Sender<GatewayStance>,
    shutdown: &Shutdown,
) -> Result<(), RunError> {
    let metadata = gateway.metadata();
    let mut changes = metadata.changes();
    while !can_serve(metadata) {
        tokio::select! {
            () = shutdown.cancelled() => return Ok(()),
            changed = changes.changed() => if changed.is_err() { return Ok(()) },
        }
    }
    check_cluster(gateway.config(), metadata.peek().cluster_id())?;
    warn_of_missing_acls(gateway);
    for security in BoundListener::securities(&listeners) {
        security.prepare().await?;
    }
    if gateway.schema_registry().listener.is_some() {
        gateway.schema_registry().topic.start_following();
    }
    prepared.notify_one();
    let served = Listeners::new(gateway.clone()).run(listeners, stance.subscribe(), shutdown.clone());
    tokio::select! {
        () = served => Ok(()),
        never = readiness::report(gateway, probes, COMPONENT, stance.subscribe()) => match never {},
    }
}

/// Reads the security settings of each listener.
fn bind_security(
    config: &GatewayConfig,
    kafka: Vec<KafkaListener>,
    schema_registry: Option<SchemaRegistryListener>,
) -> Result<Vec<BoundListener>, BuildError> {
    let bound = kafka
        .into_iter()
        .map(|listener| listener.into_bound(&config.settings));
    let mut bound: Vec<BoundListener> = bound.collect::<Result<_, _>>()?;
    if let Some(listener) = schema_registry {
        bound.push(listener.into_bound(&config.settings, &bound)?);
    }
    Ok(bound)
}

/// Adds the gateway's reports to the admin server.
fn register_reports(reports: &GatewayReports, gateway: &Arc<GatewayState>) {
    let slow = gateway.slow_requests().clone();
    reports.slow_requests.answer_with(move || slow.report());
    let (telemetry, connected) = (gateway.client_telemetry().clone(), gateway.clients().clone());
    reports
        .clients
        .answer_with(move || telemetry.report(&connected.all()));
    let traffic = gateway.record_traffic().clone();
    let (metrics, metadata) = (gateway.metrics().clone(), gateway.metadata().clone());
    let has_rack = gateway.config().rack.is_some();
    reports.traffic.answer_with(move || {
        let registered = metadata.peek().gateways().count();
        traffic.report(has_rack.then(|| metrics.cross_rack_total()), registered)
    });
    let reader = Arc::downgrade(gateway);
    reports.backup.answer_later(move || backup_report(reader.clone()));
}

fn register_metrics(metrics: &strom_telemetry::Metrics, gateway: &GatewayState) {
    let schemas = gateway.schema_registry();
    metrics.register(|registry| schemas.metrics.register(registry, schemas.topic.clone()));
    if gateway.config().reads_from_own_rack {
        let coverage = RackCoverage {
            metadata: gateway.metadata().clone(),
            has_rack: gateway.config().rack.is_some(),
        };
        metrics.register(|registry| registry.register_collector(Box::new(coverage)));
    }
}

fn warn_of_ineffective_keys(config: &GatewayConfig, listeners: &[BoundListener]) {
    let names: Vec<&str> = listeners
        .iter()
        .map(|listener| listener.address.name.as_str())
        .collect();
    for key in keys_of_unknown_listeners(&config.settings, &names) {
        warn!(key, "this configuration key names an unknown listener");
    }
    if config.reads_from_own_rack && config.rack.is_none() {
        warn!("strom.fetch.from.own.rack is set, but this gateway has no broker.rack");
    }
}

/// Refuses to serve a cluster other than `strom.cluster.id`.
fn check_cluster(config: &GatewayConfig, found: &str) -> Result<(), RunError> {
    match config.settings.text("strom.cluster.id") {
        Some(wanted) if wanted != found => Err(RunError::OtherCluster {
            wanted,
            found: found.to_owned(),
        }),
        _ => Ok(()),
    }
}

/// Earlier versions ignored `authorizer.class.name` and allowed everything.
fn warn_of_missing_acls(gateway: &GatewayState) {
    let is_closed = gateway
        .authorizer()
        .is_some_and(|authorizer| !authorizer.allow_if_no_acl);
    if is_closed && gateway.metadata().peek().access_rules().is_empty() {
        warn!("authorizer.class.name is set, but the cluster has no ACLs: only super.users have access");
    }
}

/// Whether the metadata has a cluster id and a live broker.
fn can_serve(metadata: &MetadataCache) -> bool {
    let image = metadata.peek();
    !image.cluster_id().is_empty() && image.live_brokers().next().is_some()
}

#[cfg(test)]
mod tests {
    use strom_settings::{Sources, load};

    use super::*;

    #[test]
    fn a_gateway_with_a_cluster_id_serves_no_other_cluster() {
        let config = |flags: &[(&str, &str)]| {
            let flags = flags
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            let settings = load(&Sources {
                flags: flags.collect(),
                ..Sources::default()
            });
            GatewayConfig::from_settings(&settings.unwrap())
        };
        let ours = config(&[("strom.cluster.id", "ours")]);
        assert!(check_cluster(&ours, "ours").is_ok());
        assert!(check_cluster(&ours, "theirs").is_err());
        assert!(check_cluster(&config(&[]), "theirs").is_ok());
    }
}
