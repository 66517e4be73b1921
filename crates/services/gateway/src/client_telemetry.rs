//! Receives the metrics that clients push (KIP-714), forwards them to an OpenTelemetry collector, and remembers how
//! each client fares.

mod client_health;
mod client_labels;
mod forwarder;
mod instances;
mod otlp;
mod report;
mod subscriptions;

use std::sync::Arc;

use prometheus_client::metrics::gauge::Gauge;
use strom_kafka_codec::messages::PushTelemetryRequest;
use strom_locks::Mutex;
use strom_metadata::Image;
use strom_records::{Codec, CompressionError, decompress};
use strom_tasks::Clock;
use strom_telemetry::MetricsExporter;
use strom_types::{ErrorCode, kafka_uuid};
use tokio::time::sleep;
use tracing::debug;
use uuid::Uuid;

use self::client_health::ClientHealth;
use self::client_labels::ClientLabels;
use self::forwarder::Forwarder;
use self::instances::{ClientInstances, SWEEP_INTERVAL};
use self::otlp::{OtlpError, with_attributes};
pub(crate) use self::subscriptions::RequestedMetrics;
use self::subscriptions::Subscriptions;
use crate::net::ConnectionInfo;

/// Kafka's reserved ids: 0, and the id of the metadata topic.
const RESERVED_IDS: [Uuid; 2] = [Uuid::nil(), Uuid::from_u128(1)];

pub(crate) struct ClientTelemetry {
    clock: Clock,
    /// `telemetry.max.bytes`, for compressed and decompressed metrics.
    bytes_max: usize,
    state: Mutex<State>,
    /// Number of clients in `state`.
    tracked: Gauge,
    forwarder: Forwarder,
}

#[derive(Default)]
struct State {
    subscriptions: Arc<Subscriptions>,
    instances: ClientInstances,
}

impl ClientTelemetry {
    pub(crate) fn new(
        clock: Clock,
        bytes_max: usize,
        exporter: MetricsExporter,
        registry: &strom_telemetry::Metrics,
    ) -> Self {
        let tracked = Gauge::default();
        registry.register(|registry| {
            registry.register(
                "strom_gateway_client_metrics_instances",
                "Clients that push metrics, or have asked whether they should",
                tracked.clone(),
            );
        });
        ClientTelemetry {
            clock,
            bytes_max,
            state: Mutex::default(),
            tracked,
            forwarder: Forwarder::new(exporter, registry),
        }
    }

    pub(crate) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Returns the id of the client, which is new if it had none, and the metrics that it should push.
    pub(crate) fn subscribe(
        &self,
        connection: &ConnectionInfo,
        image: &Image,
        id: Uuid,
    ) -> Result<(Uuid, RequestedMetrics), ErrorCode> {
        let id = if id.is_nil() { Uuid::new_v4() } else { id };
        let port = self.with_instance(connection, image, id, |instance, now| {
            instance.subscribe(now)?;
            Ok(instance.selected.port)
        })?;
        let subscriptions = self.state.lock().subscriptions.clone();
        let requested = subscriptions.requested_from(&ClientLabels::of(connection), port, id);
        Ok((id, requested))
    }

    /// Accepts the metrics of a client. That they cannot be forwarded is not an error for the client, because it would
    /// stop sending metrics until it is restarted.
    pub(crate) fn push(
        &self,
        connection: &ConnectionInfo,
        image: &Image,
        push: &PushTelemetryRequest,
    ) -> Result<(), ErrorCode> {
        let id = push.client_instance_id;
        if RESERVED_IDS.contains(&id) {
            return Err(ErrorCode::InvalidRequest);
        }
        let (client, codec) = self.with_instance(connection, image, id, |instance, now| {
            instance.push(push.subscription_id, push.terminating, now)?;
            let codec = Codec::from_id(push.compression_type.into()).map_err(|_| {
                instance.allow_resubscription();
                ErrorCode::UnsupportedCompressionType
            })?;
            Ok((instance.client.clone(), codec))
        })?;
        if push.metrics.len() > self.bytes_max {
            return Err(ErrorCode::TelemetryTooLarge);
        }
        if push.metrics.is_empty() {
            return Ok(());
        }
        let refused = |error: &dyn std::error::Error, code| {
            debug!(client_id = client.client_id, %error, "refused the metrics of a client");
            code
        };
        let metrics = decompress(codec, &push.metrics, self.bytes_max).map_err(|error| match error {
            CompressionError::TooLarge { .. } => refused(&error, ErrorCode::TelemetryTooLarge),
            _ => refused(&error, ErrorCode::InvalidRecord),
        })?;
        let health = ClientHealth::of(&metrics).map_err(|error| refused(&error, ErrorCode::InvalidRecord))?;
        if let Some(instance) = self.state.lock().instances.get_mut(id) {
            instance.health = Some((self.clock.mono(), health));
        }
        if self.forwarder.has_collector() {
            let forwarded = self.attributed(&metrics, &client, id);
            self.forwarder.forward(forwarded.map_err(|error| match error {
                OtlpError::Malformed => refused(&error, ErrorCode::InvalidRecord),
                OtlpError::TooLarge => refused(&error, ErrorCode::TelemetryTooLarge),
            })?);
        }
        Ok(())
    }

    /// Calls `check` with the state of a client.
    fn with_instance<T>(
        &self,
        connection: &ConnectionInfo,
        image: &Image,
        id: Uuid,
        check: impl FnOnce(&mut instances::ClientInstance, strom_types::Mono) -> Result<T, ErrorCode>,
    ) -> Result<T, ErrorCode> {
        let client = Arc::new(ClientLabels::of(connection));
        let now = self.clock.mono();
        let (subscriptions, known) = {
            let mut state = self.state.lock();
            Subscriptions::update(&mut state.subscriptions, image);
            (state.subscriptions.clone(), state.instances.selected(id))
        };
        // Patterns are matched without the lock.
        let selected = subscriptions.select(&client, connection.peer.port(), id, known);
        let mut state = self.state.lock();
        let checked = check(state.instances.entry(id, &client, selected, now), now);
        self.count(&state.instances);
        checked
    }

    /// Adds what the gateway knows about the client, under the names of KIP-714. Many programs tell clients apart by
    /// the name and instance of the service. The port is left out: clients use several connections, and each port would
    /// start new time series.
    fn attributed(&self, metrics: &[u8], client: &ClientLabels, id: Uuid) -> Result<Vec<u8>, OtlpError> {
        let (id, address) = (kafka_uuid(id), client.address.to_string());
        let attributes = [
            ("service.name", client.client_id.as_str()),
            ("service.instance.id", &id),
            ("client_instance_id", &id),
            ("client_id", &client.client_id),
            ("client_software_name", &client.software_name),
            ("client_software_version", &client.software_version),
            ("client_source_address", &address),
            ("principal", &client.principal),
            ("listener", &client.listener),
        ];
        // Attributes may take more than the metrics. Clients that send each metric separately must not exceed the limit
        // because of them.
        with_attributes(metrics, &attributes, self.bytes_max.saturating_mul(2))
    }

    /// Forwards the accepted metrics to the collector, and forgets clients that have gone.
    pub(crate) async fn run(&self) -> ! {
        let sweep = async {
            loop {
                sleep(SWEEP_INTERVAL).await;
                let mut state = self.state.lock();
                state.instances.sweep(self.clock.mono());
                self.count(&state.instances);
            }
        };
        tokio::select! {
            never = self.forwarder.run() => never,
            never = sweep => never,
        }
    }

    fn count(&self, instances: &ClientInstances) {
        self.tracked
            .set(i64::try_from(instances.len()).unwrap_or(i64::MAX));
    }
}
