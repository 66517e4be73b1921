//! A gateway with its controller and brokers in this process. Tests send it request frames.

use std::sync::Arc;
use std::time::Duration;

use bytes::Buf;
use strom_grpc_client::{ControllerClient, MetadataWatcher, Peers, StreamLimits};
use strom_kafka_codec::{Request, decode_response_frame, encode_request_frame};
use strom_metadata::{STROM_VERSION, SUPPORTED_FEATURES, TRANSACTIONS_LEVEL};
use strom_proto::splice::SplicedServer;
use strom_proto::v1;
use strom_proto::v1::broker_control_server::BrokerControlServer;
use strom_proto::v1::broker_mirrors_server::BrokerMirrorsServer;
use strom_proto::v1::controller_server::ControllerServer;
use strom_proto::v1::group_coordinator_server::GroupCoordinatorServer;
use strom_proto::v1::metadata_record::Record;
use strom_proto::v1::security_server::SecurityServer;
use strom_proto::v1::share_group_coordinator_server::ShareGroupCoordinatorServer;
use strom_proto::v1::streams_group_coordinator_server::StreamsGroupCoordinatorServer;
use strom_proto::v1::transaction_coordinator_server::TransactionCoordinatorServer;
use strom_security::Principal;
use strom_security::authorizer::Client;
use strom_settings::{SecurityProtocol, Sources, load};
use strom_tasks::{Clock, Shutdown};
use strom_telemetry::BuildInfo;
use strom_types::{BrokerId, MetadataOffset, Mono, TopicId};
use tonic::service::Routes;
use uuid::Uuid;

use super::broker::FakeBroker;
use super::controller::FakeController;
use super::data::FakeData;
use super::share_service::FakeShareService;
use crate::api::{self, Start};
use crate::brokers::Brokers;
use crate::client_telemetry::ClientTelemetry;
use crate::config::GatewayConfig;
use crate::gateway_state::{GatewayParts, GatewayState};
use crate::listener_settings::ListenerSettings;
use crate::login::Login;
use crate::metrics::Metrics;
use crate::net::{Address, ConnectionInfo, Reply, RequestFailure};
use crate::read_position::ReadPosition;
use crate::tls::ListenerTls;

pub(super) const BASE_PORT: u16 = 19_000;

pub(super) struct Cluster {
    pub(super) controller: FakeController,
    pub(super) brokers: Vec<FakeBroker>,
    /// The records that all brokers return.
    pub(super) data: FakeData,
    pub(super) share: FakeShareService,
    pub(super) gateway: Arc<GatewayState>,
    shutdown: Shutdown,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.shutdown.trigger("the test is over");
    }
}

pub(super) fn record(record: Record) -> v1::MetadataRecord {
    v1::MetadataRecord { record: Some(record) }
}

pub(super) fn broker_record(id: i32, fenced: bool) -> v1::MetadataRecord {
    broker_record_at(id, fenced, format!("local:broker-{id}"))
}

pub(super) fn broker_record_at(id: i32, fenced: bool, endpoint: String) -> v1::MetadataRecord {
    record(Record::Broker(v1::BrokerRecord {
        broker_id: id,
        incarnation: vec![9; 16].into(),
        rack: format!("rack-{id}"),
        endpoint,
        directories: vec![v1::LogDirectory {
            directory_id: vec![u8::try_from(id).unwrap(); 16].into(),
            online: true,
            ..Default::default()
        }],
        fenced,
        previous_clean_epoch: -1,
        features: Some(SUPPORTED_FEATURES.to_proto()),
        ..Default::default()
    }))
}

pub(super) fn topic_id(n: u128) -> TopicId {
    TopicId(Uuid::from_u128(n))
}

/// Creates a topic. All partitions have these replicas, and partition p is led by the one at index p modulo their
/// number.
pub(super) fn topic_records(
    id: TopicId,
    name: &str,
    partitions: i32,
    replicas: &[i32],
) -> Vec<v1::MetadataRecord> {
    let topic_id = strom_proto::convert::topic_id_bytes(id);
    let mut records = vec![record(Record::Topic(v1::TopicRecord {
        topic_id: topic_id.clone(),
        name: name.into(),
        internal: strom_types::is_internal_topic(name),
        ..Default::default()
    }))];
    for partition in 0..partitions {
        let mut replicas = replicas.to_vec();
        let turn = usize::try_from(partition).unwrap() % replicas.len();
        replicas.rotate_left(turn);
        records.push(partition_record(
            &topic_id,
            partition,
            replicas.first().copied(),
            &replicas,
        ));
    }
    records
}

pub(super) fn partition_record(
    topic_id: &bytes::Bytes,
    partition: i32,
    leader: Option<i32>,
    replicas: &[i32],
) -> v1::MetadataRecord {
    record(Record::Partition(v1::PartitionRecord {
        topic_id: topic_id.clone(),
        partition,
        replicas: replicas.to_vec(),
        leader: leader.unwrap_or(-1),
        leader_epoch: 5,
        partition_epoch: 6,
        isr: if leader.is_some() {
            replicas.to_vec()
        } else {
            Vec::new()
        },
        min_isr: 1,
        ..Default::default()
    }))
}

/// A connection to the bootstrap address or to a broker's address.
pub(super) fn connection(broker: Option<i32>) -> Arc<ConnectionInfo> {
    connection_of(Principal::anonymous(), broker)
}

/// A connection of a client that is authenticated by a certificate.
pub(super) fn connection_of(principal: Principal, broker: Option<i32>) -> Arc<ConnectionInfo> {
    let protocol = match principal == Principal::anonymous() {
        true => SecurityProtocol::Plaintext,
        false => SecurityProtocol::Ssl,
    };
    Arc::new(ConnectionInfo {
        peer: ([127, 0, 0, 1], 4711).into(),
        opened: Mono(0),
        stop: Shutdown::new(),
        is_dismissed: false,
        protocol,
        login: Login::without_sasl(Client::new(principal, [127, 0, 0, 1].into())),
        software: Default::default(),
        activity: Default::default(),
        listener: Arc::new(Address {
            name: "PLAINTEXT".into(),
            host: "gateway.test".into(),
            port: BASE_PORT,
            direct: None,
            broker_ports: Some(BASE_PORT),
            broker_hosts: None,
            is_shared: false,
        }),
        broker: broker.map(BrokerId),
        read_position: ReadPosition::default(),
        reply_limit: Default::default(),
        follower_reads: Default::default(),
        redirects: Default::default(),
        coordinator_lookups: Default::default(),
        throttle: Default::default(),
        share_sessions: Default::default(),
    })
}

impl Cluster {
    /// Brokers 1 and 2 are live, 3 is fenced. The topics are `orders` with three partitions and `__consumer_offsets`
    /// with two.
    pub(super) async fn with_topics() -> Self {
        Self::empty(&[]).await.and_topics().await
    }

    pub(super) async fn and_topics(self) -> Self {
        let mut records = topic_records(topic_id(1), "orders", 3, &[1, 2]);
        records.extend(topic_records(topic_id(2), "__consumer_offsets", 2, &[1, 2]));
        let at = self.controller.commit(records);
        self.wait_for(at).await;
        self
    }

    /// Like [`Self::with_topics`], at a feature level with transactions, and with two partitions of
    /// `__transaction_state`.
    pub(super) async fn with_transactions() -> Self {
        Self::with_topics().await.and_transactions().await
    }

    pub(super) async fn and_transactions(self) -> Self {
        let records = topic_records(topic_id(3), "__transaction_state", 2, &[1, 2]);
        let at = self.controller.commit(records);
        self.wait_for(at).await;
        self.at_level(TRANSACTIONS_LEVEL).await
    }

    /// Sets the level of `strom.version`.
    pub(super) async fn at_level(self, level: i32) -> Self {
        self.finalize_level(level).await;
        self
    }

    /// Brokers 1 and 2 are live, 3 is fenced. There are no topics.
    pub(super) async fn empty(presets: &[(&str, &str)]) -> Self {
        Self::build(presets, |_| {}).await
    }

    /// Like [`Self::empty`], with changes to the gateway's configuration.
    pub(super) async fn build(presets: &[(&str, &str)], tuned: impl FnOnce(&mut GatewayConfig)) -> Self {
        let (data, share) = (FakeData::default(), FakeShareService::default());
        let controller = FakeController::new();
        let peers = Peers::new();
        peers.serve_local(
            "local:controller",
            Routes::new(ControllerServer::new(controller.clone()))
                .add_service(SecurityServer::new(controller.clone())),
        );
        let brokers: Vec<FakeBroker> = [1, 2, 3].map(FakeBroker::new).into();
        for broker in &brokers {
            let routes = Routes::new(BrokerControlServer::new(broker.clone()))
                .add_service(BrokerMirrorsServer::new(broker.clone()))
                .add_service(GroupCoordinatorServer::new(broker.clone()))
                .add_service(ShareGroupCoordinatorServer::new(broker.clone()))
                .add_service(StreamsGroupCoordinatorServer::new(broker.clone()))
                .add_service(TransactionCoordinatorServer::new(broker.clone()))
                .add_service(SplicedServer(data.at(broker.id.get())))
                .add_service(SplicedServer(share.at(broker.id.get())));
            peers.serve_local(&format!("local:broker-{}", broker.id), routes);
        }
        let at = controller.commit(vec![
            record(Record::Cluster(v1::ClusterRecord {
                cluster_id: "test-cluster".into(),
                ..Default::default()
            })),
            broker_record(1, false),
            broker_record(2, false),
            broker_record(3, true),
        ]);
        let presets = presets
            .iter()
            .map(|(key, value)| ((*key).into(), (*value).into()));
        let settings = load(&Sources {
            presets: presets.collect(),
            ..Default::default()
        });
        let clock = Clock::system();
        let build = BuildInfo {
            version: "test",
            roles: "gateway".into(),
        };
        let client = ControllerClient::new(peers.clone(), vec!["local:controller".into()]);
        let (watcher, metadata) = MetadataWatcher::new(client.clone(), "test".into());
        let shutdown = Shutdown::new();
        tokio::spawn(watcher.run(shutdown.clone()));
        let mut config = GatewayConfig::from_settings(&settings.unwrap());
        tuned(&mut config);
        let authorizer = config.authorizer().unwrap();
        let metrics = strom_telemetry::Metrics::new(&clock, build);
        // A listener with TLS exists if the presets have a keystore for it.
        let tls = ListenerTls::from_settings(&ListenerSettings::new(
            &config.settings,
            "SSL",
            strom_settings::SecurityProtocol::Ssl,
        ));
        let gateway = Arc::new(GatewayState::new(GatewayParts {
            schema_registry: None,
            tls: tls.into_iter().map(Arc::new).collect(),
            has_audit: authorizer.is_some(),
            authorizer,
            client_telemetry: ClientTelemetry::new(
                clock.clone(),
                config.telemetry_bytes_max,
                Default::default(),
                &metrics,
            ),
            config,
            metrics: Metrics::new(&metrics, clock.clone()),
            metadata,
            controller: client,
            brokers: Brokers::new(peers, StreamLimits::default(), clock.clone()),
            past_traces: Default::default(),
            clock,
        }));
        let cluster = Cluster {
            controller,
            brokers,
            data,
            share,
            gateway,
            shutdown,
        };
        cluster.wait_for(at).await;
        cluster
    }

    /// Sets the level of `strom.version`.
    pub(super) async fn finalize_level(&self, level: i32) {
        let at = self
            .controller
            .commit(vec![record(Record::Feature(v1::FeatureRecord {
                name: STROM_VERSION.into(),
                level,
                level_in_use: 0,
            }))]);
        self.wait_for(at).await;
    }

    /// Waits until the gateway has applied the metadata up to `at`.
    pub(super) async fn wait_for(&self, at: MetadataOffset) {
        let seen = self
            .gateway
            .metadata()
            .wait_for(at, Duration::from_secs(60))
            .await;
        assert!(seen, "the gateway has applied {at}");
    }

    pub(super) fn script_brokers(&self, change: impl Fn(&mut super::broker::Script)) {
        self.brokers.iter().for_each(|broker| broker.script(&change));
    }

    /// Sends a request to the bootstrap address.
    pub(super) async fn send<R: Request>(&self, version: i16, request: &R) -> R::Response {
        self.send_at(None, version, request).await
    }

    /// Sends a request to a broker's address.
    pub(super) async fn send_at<R: Request>(
        &self,
        broker: Option<i32>,
        version: i16,
        request: &R,
    ) -> R::Response {
        let reply = self.try_send(broker, version, request).await;
        reply.unwrap_or_else(|failure| panic!("{} version {version}: {failure}", R::NAME))
    }

    pub(super) async fn try_send<R: Request>(
        &self,
        broker: Option<i32>,
        version: i16,
        request: &R,
    ) -> Result<R::Response, RequestFailure> {
        self.try_send_on(&connection(broker), version, request).await
    }

    /// Sends a request on an existing connection.
    pub(super) async fn send_on<R: Request>(
        &self,
        connection: &Arc<ConnectionInfo>,
        version: i16,
        request: &R,
    ) -> R::Response {
        let reply = self.try_send_on(connection, version, request).await;
        reply.unwrap_or_else(|failure| panic!("{} version {version}: {failure}", R::NAME))
    }

    pub(super) async fn try_send_on<R: Request>(
        &self,
        connection: &Arc<ConnectionInfo>,
        version: i16,
        request: &R,
    ) -> Result<R::Response, RequestFailure> {
        let mut frame = encode_request_frame(77, version, Some("test-client"), request)?.into_contiguous();
        frame.advance(4);
        let started = api::start(&self.gateway, connection, frame)?;
        let reply = match started.reply {
            Start::Now(reply) => reply,
            Start::InOrder(first) => first.await?,
        };
        let Reply::Frame(chunks, _) = reply.await? else {
            panic!("this API answers");
        };
        let mut frame = chunks.into_contiguous();
        frame.advance(4);
        let (correlation, response) = decode_response_frame::<R::Response>(frame, version)?;
        assert_eq!(correlation, 77);
        if !self.controller.has_faults() && !self.brokers.iter().any(FakeBroker::is_scripted) {
            let replaced = self.gateway.metrics().replaced_codes();
            assert_eq!(
                replaced,
                0,
                "{} returns codes that its clients do not handle",
                R::NAME
            );
        }
        Ok(response)
    }
}
