//! The state that the handlers of a gateway share.

#[cfg(test)]
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use strom_grpc_client::{ControllerClient, MetadataCache};
use strom_history::ClientEvent;
#[cfg(test)]
use strom_locks::Mutex;
use strom_proto::v1::client_problem::{Kind, Setting};
#[cfg(test)]
use strom_security::acl::{Operation, ResourceType};
use strom_security::authorizer::Authorizer;
use strom_security::quota::QuotaKey;
use strom_settings::{SecurityProtocol, machine_name};
use strom_tasks::Clock;
use strom_telemetry::PastTraces;
use tokio::sync::Semaphore;

use crate::audit::Audit;
use crate::auto_topic_creation::AutoTopicCreation;
use crate::broker_addresses::BrokerAddresses;
use crate::brokers::{Broker, Brokers};
use crate::client_problems::ClientProblemLog;
use crate::client_telemetry::ClientTelemetry;
use crate::config::{ConnectionLimits, GatewayConfig};
use crate::connected_clients::ConnectedClients;
use crate::fetch_sessions::FetchSessions;
use crate::handshake_permits::HandshakePermits;
use crate::ignored_configs::IgnoredConfigs;
use crate::login::LoginFailure;
use crate::message_conversion::MessageConversion;
use crate::metrics::{BadInputLog, Direction, Metrics};
use crate::net::{ConnectionInfo, MemoryBudget};
use crate::produce_order::ProduceOrder;
use crate::quotas::{self, Quotas};
use crate::record_traffic::RecordTraffic;
use crate::schema_registry::{self, SchemaRegistry, SchemaTopic};
use crate::shared_check::SharedCheck;
use crate::slow_requests::SlowRequests;
use crate::tls::ListenerTls;

/// Limit of threads that send ranges of files.
const FILE_SENDS_MAX: usize = 16;

pub(crate) struct GatewayState {
    config: GatewayConfig,
    machine: String,
    clock: Clock,
    metadata: MetadataCache,
    controller: ControllerClient,
    brokers: Arc<Brokers>,
    broker_addresses: BrokerAddresses,
    schema_registry: SchemaRegistry,
    sessions: Arc<FetchSessions>,
    auto_topic_creation: AutoTopicCreation,
    produce_order: Arc<ProduceOrder>,
    ignored_configs: IgnoredConfigs,
    metrics: Metrics,
    bad_input: BadInputLog,
    limits: ConnectionLimits,
    memory: MemoryBudget,
    authorizer: Option<Authorizer>,
    audit: Audit,
    client_problems: ClientProblemLog,
    quotas: Quotas,
    record_traffic: Arc<RecordTraffic>,
    permits: HandshakePermits,
    metadata_check: SharedCheck,
    file_send_permits: Arc<Semaphore>,
    tls: Vec<Arc<ListenerTls>>,
    clients: ConnectedClients,
    message_conversion: MessageConversion,
    client_telemetry: Arc<ClientTelemetry>,
    slow_requests: Arc<SlowRequests>,
    share_session_numbers: AtomicU64,
    /// The permissions that handlers have checked: API, operation, type and name of the resource.
    #[cfg(test)]
    pub(crate) checked: Mutex<BTreeSet<(&'static str, Operation, ResourceType, String)>>,
}

/// The components of a gateway that come from outside.
pub(crate) struct GatewayParts {
    pub config: GatewayConfig,
    pub clock: Clock,
    pub metadata: MetadataCache,
    pub controller: ControllerClient,
    pub brokers: Brokers,
    pub metrics: Metrics,
    pub past_traces: PastTraces,
    pub client_telemetry: ClientTelemetry,
    /// The port and the protocol of the schema registry's listener.
    pub schema_registry: Option<(u16, SecurityProtocol)>,
    /// One for each listener with TLS.
    pub tls: Vec<Arc<ListenerTls>>,
    /// `None` = every client may do everything.
    pub authorizer: Option<Authorizer>,
    /// Whether some clients must authenticate, so that audit events can name them.
    pub has_audit: bool,
}

impl GatewayState {
    pub(crate) fn new(parts: GatewayParts) -> Self {
        let sessions = Arc::new(FetchSessions::new(
            parts.config.fetch_sessions_per_broker,
            parts.config.fetch_session_bytes,
        ));
        parts.metrics.watch_sessions(sessions.clone());
        let traced_after = parts.config.settings.millis("strom.otlp.slow.request.ms");
        let slow_requests = SlowRequests::new(
            parts.clock.clone(),
            parts.past_traces,
            traced_after.unwrap_or(Duration::MAX),
        );
        let brokers = Arc::new(parts.brokers);
        let schema_topic = SchemaTopic::new(
            &parts.config,
            parts.metadata.clone(),
            parts.controller.clone(),
            brokers.clone(),
            parts.clock.clone(),
        );
        let memory = MemoryBudget::new(parts.config.memory_bytes);
        GatewayState {
            sessions,
            brokers,
            broker_addresses: BrokerAddresses::default(),
            schema_registry: SchemaRegistry::new(parts.schema_registry, schema_topic, &memory),
            limits: parts.config.connection_limits(),
            memory,
            quotas: Quotas::from_settings(&parts.config.settings),
            file_send_permits: Arc::new(Semaphore::new(FILE_SENDS_MAX)),
            record_traffic: Arc::default(),
            audit: Audit::new(parts.clock.clone(), parts.has_audit),
            client_problems: ClientProblemLog::new(parts.clock.clone(), parts.metadata.clone()),
            authorizer: parts.authorizer,
            config: parts.config,
            machine: machine_name(),
            clock: parts.clock,
            metadata: parts.metadata,
            controller: parts.controller,
            metrics: parts.metrics,
            auto_topic_creation: AutoTopicCreation::default(),
            produce_order: Arc::default(),
            ignored_configs: IgnoredConfigs::default(),
            bad_input: BadInputLog::default(),
            permits: HandshakePermits::default(),
            metadata_check: SharedCheck::default(),
            tls: parts.tls,
            clients: ConnectedClients::default(),
            message_conversion: MessageConversion::default(),
            client_telemetry: Arc::new(parts.client_telemetry),
            slow_requests: Arc::new(slow_requests),
            share_session_numbers: AtomicU64::new(0),
            #[cfg(test)]
            checked: Mutex::default(),
        }
    }

    pub(crate) fn config(&self) -> &GatewayConfig {
        &self.config
    }

    pub(crate) fn machine(&self) -> &str {
        &self.machine
    }

    pub(crate) fn listener_tls(&self, listener: &str) -> Option<Arc<ListenerTls>> {
        self.tls
            .iter()
            .find(|tls| tls.listener().eq_ignore_ascii_case(listener))
            .cloned()
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.clock
    }

    pub(crate) fn metadata(&self) -> &MetadataCache {
        &self.metadata
    }

    pub(crate) fn controller(&self) -> &ControllerClient {
        &self.controller
    }

    pub(crate) fn brokers(&self) -> &Brokers {
        &self.brokers
    }

    pub(crate) fn broker_addresses(&self) -> &BrokerAddresses {
        &self.broker_addresses
    }

    pub(crate) fn schema_registry(&self) -> &SchemaRegistry {
        &self.schema_registry
    }

    pub(crate) fn sessions(&self) -> &FetchSessions {
        &self.sessions
    }

    pub(crate) fn auto_topic_creation(&self) -> &AutoTopicCreation {
        &self.auto_topic_creation
    }

    pub(crate) fn produce_order(&self) -> &Arc<ProduceOrder> {
        &self.produce_order
    }

    pub(crate) fn ignored_configs(&self) -> &IgnoredConfigs {
        &self.ignored_configs
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    pub(crate) fn bad_input_log(&self) -> &BadInputLog {
        &self.bad_input
    }

    pub(crate) fn limits(&self) -> &ConnectionLimits {
        &self.limits
    }

    pub(crate) fn authorizer(&self) -> Option<&Authorizer> {
        self.authorizer.as_ref()
    }

    pub(crate) fn audit(&self) -> &Audit {
        &self.audit
    }

    pub(crate) fn client_problems(&self) -> &ClientProblemLog {
        &self.client_problems
    }

    pub(crate) fn login_failed(&self, connection: &ConnectionInfo, failure: &LoginFailure) {
        self.metrics.login_failed();
        self.audit.login_failed(connection, failure);
        self.client_problems.record_login(connection, failure);
    }

    pub(crate) fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    pub(crate) fn record_traffic(&self) -> &Arc<RecordTraffic> {
        &self.record_traffic
    }

    /// Charges a client's quota, and throttles its connection if the quota is exceeded.
    pub(crate) fn charge(&self, connection: &ConnectionInfo, client_id: &str, key: QuotaKey, amount: f64) {
        self.record_traffic.count(key, amount);
        let image = self.metadata.peek();
        if image.quotas().is_empty() {
            return;
        }
        let client = (connection.login.client().principal.name(), client_id);
        let wait = self.quotas.charge(&image, key, client, amount, self.clock.mono());
        connection.throttle.extend(wait);
        if !wait.is_zero() {
            let setting = quotas::setting(&image, key, client).map(Setting::Quota);
            let event = ClientEvent {
                setting: setting.as_ref(),
                kind: Kind::Quota,
                client_id,
                operation: key.name(),
                ..ClientEvent::default()
            };
            self.client_problems.record(connection, &event);
        }
    }

    /// The number of bytes that a client may fetch at once without being throttled.
    pub(crate) fn fetch_burst(&self, connection: &ConnectionInfo, client_id: &str) -> u32 {
        let image = self.metadata.peek();
        let client = (connection.login.client().principal.name(), client_id);
        self.quotas
            .burst(&image, QuotaKey::ConsumerByteRate, client)
            .unwrap_or(u32::MAX)
    }

    /// How long a new connection from this address must wait because of its quota.
    pub(crate) fn connection_delay(&self, ip: IpAddr) -> Duration {
        let image = self.metadata.peek();
        match image.quotas().is_empty() {
            true => Duration::ZERO,
            false => self.quotas.charge_connection(&image, ip, self.clock.mono()),
        }
    }

    /// Limits the CPU time for handshakes and logins.
    pub(crate) fn handshake_permits(&self) -> &HandshakePermits {
        &self.permits
    }

    /// Checks that the metadata is current, for clients that need not have logged in.
    pub(crate) fn metadata_check(&self) -> &SharedCheck {
        &self.metadata_check
    }

    pub(crate) fn message_conversion(&self) -> &MessageConversion {
        &self.message_conversion
    }

    /// Identifies a new share session at the brokers.
    pub(crate) fn next_share_session(&self) -> u64 {
        self.share_session_numbers.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(crate) fn slow_requests(&self) -> &Arc<SlowRequests> {
        &self.slow_requests
    }

    /// The clients that are connected at the moment.
    pub(crate) fn clients(&self) -> &ConnectedClients {
        &self.clients
    }

    pub(crate) fn client_telemetry(&self) -> &Arc<ClientTelemetry> {
        &self.client_telemetry
    }

    /// Counts bytes of records, if the broker is known to be in another rack.
    pub(crate) fn count_exchanged(&self, broker: &Broker, direction: Direction, bytes: usize) {
        let racks = self.config.rack.as_deref().zip(broker.rack.as_deref());
        if racks.is_some_and(|(own, other)| own != other) {
            self.metrics.cross_rack_bytes(direction, bytes);
        }
    }

    pub(crate) fn file_send_permits(&self) -> &Arc<Semaphore> {
        &self.file_send_permits
    }

    pub(crate) fn memory(&self) -> &MemoryBudget {
        &self.memory
    }
}

impl schema_registry::Gateway for GatewayState {
    fn schema_registry(&self) -> &SchemaRegistry {
        GatewayState::schema_registry(self)
    }

    fn clock(&self) -> &Clock {
        GatewayState::clock(self)
    }

    fn metadata(&self) -> &MetadataCache {
        GatewayState::metadata(self)
    }

    fn authorizer(&self) -> Option<&Authorizer> {
        GatewayState::authorizer(self)
    }

    fn audit(&self) -> &Audit {
        GatewayState::audit(self)
    }

    fn handshake_permits(&self) -> &HandshakePermits {
        GatewayState::handshake_permits(self)
    }

    fn login_failed(&self, connection: &ConnectionInfo, failure: &LoginFailure) {
        GatewayState::login_failed(self, connection, failure);
    }
}
