//! Tests of complete controllers: one voter, and three voters over unix sockets.

mod features;
mod quorum;
mod recovery;
mod security;
mod single;
mod streams;

use std::path::{Path, PathBuf};
use std::time::Duration;

use strom_grpc_client::{
    CallError, ControllerClient, MetadataCache, MetadataWatcher, Peers, RetrySafety, WatchError,
};
use strom_metadata::{CoreConfig, SUPPORTED_FEATURES};
use strom_proto::v1;
use strom_settings::Settings;
use strom_tasks::{Clock, Shutdown};
use strom_telemetry::{BuildInfo, Metrics, Probes};
use strom_types::{BrokerId, ErrorCode, NodeId};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::{App, ControllerConfig, Environment, RunError};

/// How long tests wait for a condition. They fail after that.
const LIMIT: Duration = Duration::from_secs(60);
const LOCAL: &str = "local:controller";

/// Polls until `done` returns a value, for at most [`LIMIT`].
#[track_caller]
fn eventually<T>(what: &str, mut done: impl FnMut() -> Option<T>) -> impl Future<Output = T> {
    let what = what.to_owned();
    let deadline = Instant::now() + LIMIT;
    async move {
        loop {
            if let Some(value) = done() {
                return value;
            }
            assert!(Instant::now() < deadline, "not in time: {what}");
            sleep(Duration::from_millis(5)).await;
        }
    }
}

fn environment() -> Environment {
    let clock = Clock::system();
    let build = BuildInfo {
        version: "test",
        roles: "controller".into(),
    };
    Environment {
        probes: Probes::new(clock.clone()),
        metrics: Metrics::new(&clock, build),
        clock,
        tls: None,
    }
}

fn config(node: i32, data_dir: &Path, voters: Vec<(NodeId, String)>) -> ControllerConfig {
    let settings = Settings::default();
    let mut config =
        ControllerConfig::from_settings(&settings, NodeId(node), LOCAL.into(), data_dir.to_owned(), voters);
    // Brokers without heartbeats stay in service.
    config.core.session_timeout = Duration::from_secs(3600);
    config.core.gateway_grace = Duration::from_millis(200);
    config
}

/// A running controller and a client of it.
struct Node {
    client: ControllerClient,
    metadata: MetadataCache,
    probes: Probes,
    metrics: Metrics,
    shutdown: Shutdown,
    running: JoinHandle<Result<(), RunError>>,
    watching: JoinHandle<Result<(), WatchError>>,
}

impl Node {
    fn start(data_dir: &Path) -> Node {
        Node::start_with(config(1, data_dir, vec![]))
    }

    fn start_with(config: ControllerConfig) -> Node {
        let environment = environment();
        let (probes, metrics) = (environment.probes.clone(), environment.metrics.clone());
        probes.set_started();
        let app = App::build(config, environment).expect("builds");
        let peers = Peers::new();
        peers.serve_local(LOCAL, app.routes());
        let client = ControllerClient::new(peers, vec![LOCAL.into()]);
        let shutdown = Shutdown::new();
        let (watcher, metadata) = MetadataWatcher::new(client.clone(), "test".into());
        Node {
            client,
            metadata,
            probes,
            metrics,
            running: tokio::spawn(app.run(shutdown.clone())),
            watching: tokio::spawn(watcher.run(shutdown.clone())),
            shutdown,
        }
    }

    async fn stop(self) {
        self.shutdown.trigger("test");
        self.running.await.expect("no panic").expect("ends in order");
        self.watching.await.expect("no panic").expect("ends in order");
    }

    async fn register(&self, id: i32, endpoint: &str) -> i64 {
        register(&self.client, id, endpoint).await.expect("registers")
    }

    async fn create(&self, name: &str, partitions: i32) -> v1::CreateTopicsReply {
        create(&self.client, name, partitions).await
    }

    fn is_fenced(&self, id: i32) -> Option<bool> {
        self.metadata
            .image()
            .broker(BrokerId(id))
            .map(|broker| broker.fenced)
    }
}

async fn register(client: &ControllerClient, id: i32, endpoint: &str) -> Result<i64, CallError> {
    let bytes = |id: Uuid| bytes::Bytes::copy_from_slice(id.as_bytes());
    let request = v1::RegisterBrokerRequest {
        broker_id: id,
        incarnation: bytes(Uuid::new_v4()),
        endpoint: endpoint.into(),
        directories: vec![v1::LogDirectory {
            directory_id: bytes(Uuid::from_u128(1 + u128::try_from(id).expect("small"))),
            online: true,
            ..Default::default()
        }],
        previous_clean_epoch: -1,
        features: Some(SUPPORTED_FEATURES.to_proto()),
        ..Default::default()
    };
    let call = client.call(
        LIMIT,
        RetrySafety::Idempotent,
        request,
        |mut stub, request| async move { stub.register_broker(request).await },
    );
    call.await.map(|reply| reply.broker_epoch)
}

/// Creates a topic. If the leader changes meanwhile, the call is repeated, and may return TOPIC_ALREADY_EXISTS.
async fn create(client: &ControllerClient, name: &str, partitions: i32) -> v1::CreateTopicsReply {
    let request = v1::CreateTopicsRequest {
        topics: vec![v1::NewTopic {
            name: name.into(),
            partitions,
            replication_factor: -1,
            ..Default::default()
        }],
        validate_only: false,
    };
    let call = client.call(
        LIMIT,
        RetrySafety::Idempotent,
        request,
        |mut stub, request| async move { stub.create_topics(request).await },
    );
    call.await.expect("an answer")
}

/// Finds the leader, to which the client then sends its calls and streams.
async fn describe_quorum(client: &ControllerClient) -> v1::DescribeQuorumReply {
    let call = client.call(
        LIMIT,
        RetrySafety::Idempotent,
        v1::DescribeQuorumRequest {},
        |mut stub, request| async move { stub.describe_quorum(request).await },
    );
    call.await.expect("a leader")
}

/// Sends heartbeats to the leader, which may change, until the broker is unfenced.
async fn unfence(client: &ControllerClient, id: i32, epoch: i64) {
    let deadline = Instant::now() + LIMIT;
    loop {
        describe_quorum(client).await;
        let reply = HeartbeatStream::open(client, id, epoch).await.beat().await;
        if !reply.fenced {
            return;
        }
        let retriable = [
            ErrorCode::None,
            ErrorCode::NotController,
            ErrorCode::ControllerUnavailable,
        ];
        assert!(
            retriable.iter().any(|code| *code as i32 == reply.error),
            "{reply:?}"
        );
        assert!(Instant::now() < deadline, "still fenced");
        sleep(Duration::from_millis(5)).await;
    }
}

/// The heartbeat stream of a broker.
struct HeartbeatStream {
    requests: tokio::sync::mpsc::Sender<v1::BrokerHeartbeatRequest>,
    replies: tonic::Streaming<v1::BrokerHeartbeatReply>,
    next: v1::BrokerHeartbeatRequest,
    last_sent: Instant,
}

impl HeartbeatStream {
    async fn open(client: &ControllerClient, id: i32, epoch: i64) -> HeartbeatStream {
        let (requests, stream) = tokio::sync::mpsc::channel(4);
        let stream = tokio_stream::wrappers::ReceiverStream::new(stream);
        let mut stub = client.stub().expect("a stub");
        let replies = stub.broker_heartbeat(stream).await.expect("opens").into_inner();
        let next = v1::BrokerHeartbeatRequest {
            broker_id: id,
            broker_epoch: epoch,
            metadata_offset: u64::try_from(epoch).expect("registered"),
            ..Default::default()
        };
        HeartbeatStream {
            requests,
            replies,
            next,
            last_sent: Instant::now(),
        }
    }

    async fn beat(&mut self) -> v1::BrokerHeartbeatReply {
        self.next.sent_at += 1;
        self.last_sent = Instant::now();
        self.requests.send(self.next.clone()).await.expect("open");
        let reply = self.replies.message().await.expect("open").expect("a reply");
        assert_eq!(reply.sent_at, self.next.sent_at);
        reply
    }

    /// Sends heartbeats until the broker is unfenced. Returns the last reply.
    async fn wait_unfenced(&mut self) -> v1::BrokerHeartbeatReply {
        let deadline = Instant::now() + LIMIT;
        loop {
            let reply = self.beat().await;
            if !reply.fenced {
                return reply;
            }
            assert!(Instant::now() < deadline, "still fenced");
            sleep(Duration::from_millis(5)).await;
        }
    }
}

fn socket(dir: &Path, node: i32) -> (NodeId, String, PathBuf) {
    let path = dir.join(format!("c{node}.sock"));
    (NodeId(node), format!("unix://{}", path.display()), path)
}

#[test]
fn the_configuration_is_read() {
    let settings = Settings::default();
    let config = ControllerConfig::from_settings(&settings, NodeId(3), "h:1".into(), "d".into(), vec![]);
    assert_eq!(config.voters, [(NodeId(3), "h:1".to_owned())]);
    assert_eq!(config.cluster_id, None);
    let defaults = CoreConfig::default();
    assert_eq!(
        config.core.session_timeout,
        Duration::from_secs(5),
        "the key's default"
    );
    assert_eq!(config.core.rebalance_interval, defaults.rebalance_interval);
}
