//! Tests of heartbeat and gateway streams.

use std::time::Duration;

use strom_proto::status::from_status;
use strom_proto::v1;
use strom_types::{ErrorCode, MetadataOffset};
use tokio::net::TcpListener;
use uuid::Uuid;

use super::{HeartbeatStream, LIMIT, Node, eventually};

const SESSION: Duration = Duration::from_millis(900);

#[tokio::test]
async fn a_silent_broker_is_fenced_after_its_session_and_unfenced_again() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut config = super::config(1, dir.path(), vec![]);
    config.core.session_timeout = SESSION;
    let node = Node::start_with(config);
    // The address accepts connections, so the broker is fenced only when its session ends.
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
    let endpoint = listener.local_addr().expect("bound").to_string();
    let epoch = node.register(1, &endpoint).await;
    let mut heart = HeartbeatStream::open(&node.client, 1, epoch).await;
    heart.wait_unfenced().await;
    let made = node.create("t", 1).await;
    // Creating the topic may have taken longer than a session.
    let reply = heart.wait_unfenced().await;
    assert!(
        reply.metadata_offset >= made.metadata_offset,
        "the reply contains the committed index"
    );
    let unfenced = MetadataOffset(reply.metadata_offset);
    assert!(node.metadata.wait_for(unfenced, LIMIT).await);
    eventually("fenced", || (node.is_fenced(1) == Some(true)).then_some(())).await;
    let silent = heart.last_sent.elapsed();
    assert!(silent >= SESSION, "{silent:?}");
    heart.wait_unfenced().await;
    node.stop().await;
}

#[tokio::test]
async fn a_heartbeat_that_reaches_the_wrong_controller_can_be_recognized() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Node::start(dir.path());
    let epoch = node.register(7, "local:broker").await;
    eventually("registered", || node.is_fenced(7)).await;
    let mut heart = HeartbeatStream::open(&node.client, 7, epoch).await;
    heart.next.cluster_id = node.metadata.image().cluster_id().to_owned();
    assert_eq!(heart.wait_unfenced().await.controller_id, Some(1));

    heart.next.cluster_id = "another cluster".into();
    heart.requests.send(heart.next.clone()).await.expect("open");
    let refusal = heart.replies.message().await.expect_err("a refusal");
    assert_eq!(
        from_status(&refusal).code,
        ErrorCode::InconsistentClusterId as i32
    );
    node.stop().await;
}

#[tokio::test]
async fn a_dead_process_is_fenced_before_its_session_ends() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Node::start(dir.path());
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
    let endpoint = listener.local_addr().expect("bound").to_string();
    let epoch = node.register(1, &endpoint).await;
    let mut heart = HeartbeatStream::open(&node.client, 1, epoch).await;
    heart.wait_unfenced().await;
    // The stream breaks, but the address accepts connections, so the broker is alive.
    drop(heart);
    let mut heart = HeartbeatStream::open(&node.client, 1, epoch).await;
    assert!(!heart.beat().await.fenced);
    eventually("unfenced", || (node.is_fenced(1) == Some(false)).then_some(())).await;
    drop(listener);
    drop(heart);
    eventually("fenced", || (node.is_fenced(1) == Some(true)).then_some(())).await;
    node.stop().await;
}

#[tokio::test]
async fn heartbeats_with_an_old_epoch_are_rejected() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Node::start(dir.path());
    let first = node.register(1, "local:broker").await;
    let second = node.register(1, "local:broker").await;
    assert!(second > first, "the same disk takes over");
    let mut old = HeartbeatStream::open(&node.client, 1, first).await;
    assert_eq!(old.beat().await.error, ErrorCode::StaleBrokerEpoch as i32);
    let mut unknown = HeartbeatStream::open(&node.client, 9, 1).await;
    assert_eq!(
        unknown.beat().await.error,
        ErrorCode::BrokerIdNotRegistered as i32
    );
    node.stop().await;
}

#[tokio::test]
async fn a_gateway_is_registered_while_its_stream_is_open() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Node::start(dir.path());
    let id = Uuid::new_v4();
    let request = |host: &str| v1::RegisterGatewayRequest {
        gateway_id: bytes::Bytes::copy_from_slice(id.as_bytes()),
        listeners: vec![v1::GatewayListener {
            name: "PLAINTEXT".into(),
            host: host.into(),
            bootstrap_port: 9092,
            per_broker_port_base: 0,
        }],
        features: Some(strom_metadata::SUPPORTED_FEATURES.to_proto()),
        ..Default::default()
    };
    eventually("a leader", || node.probes.ready().ok()).await;
    let (requests, stream) = tokio::sync::mpsc::channel(1);
    let stream = tokio_stream::wrappers::ReceiverStream::new(stream);
    let mut stub = node.client.stub().expect("a stub");
    let mut replies = stub.register_gateway(stream).await.expect("opens").into_inner();
    for host in ["a", "b"] {
        requests.send(request(host)).await.expect("open");
        let reply = replies.message().await.expect("open").expect("a reply");
        let index = MetadataOffset(reply.metadata_offset);
        assert!(node.metadata.wait_for(index, LIMIT).await);
        let image = node.metadata.image();
        let known = image.gateway(id).expect("known");
        assert_eq!(known.listeners[0].host, host);
    }
    let made = node.create("t", 1).await;
    requests.send(request("b")).await.expect("open");
    let reply = replies.message().await.expect("open").expect("a reply");
    assert!(
        reply.metadata_offset >= made.metadata_offset,
        "the reply contains the committed index"
    );
    requests.send(request("")).await.expect("open");
    let refused = replies.message().await.expect_err("no host");
    assert_eq!(
        strom_proto::status::from_status(&refused).code,
        ErrorCode::InvalidRequest as i32
    );
    eventually("gone", || {
        node.metadata.image().gateway(id).is_none().then_some(())
    })
    .await;
    node.stop().await;
}
