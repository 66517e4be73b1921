//! Tests of three voters over unix sockets.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use strom_grpc_client::{ControllerClient, MetadataWatcher, Peers, RetrySafety};
use strom_proto::status::from_status;
use strom_proto::v1;
use strom_proto::v1::controller_client::ControllerClient as Stub;
use strom_tasks::Shutdown;
use strom_types::{ErrorCode, MetadataOffset, NodeId};
use tokio::net::UnixListener;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_stream::wrappers::UnixListenerStream;

use super::{LIMIT, config, create, describe_quorum, environment, register, socket, unfence};
use crate::{App, ControllerConfig};

pub(super) struct Member {
    shutdown: Shutdown,
    running: JoinHandle<()>,
}

pub(super) fn start(dir: &Path, node: i32) -> Member {
    start_with(dir, node, dir, |_| {})
}

/// Starts a controller that looks for its peers in another directory. If they are not there, it is isolated from them,
/// but not from clients.
fn start_among(dir: &Path, node: i32, peers: &Path) -> Member {
    start_with(dir, node, peers, |_| {})
}

pub(super) fn start_with(
    dir: &Path,
    node: i32,
    peers: &Path,
    change: impl Fn(&mut ControllerConfig),
) -> Member {
    let voters: Vec<(NodeId, String)> = (1..=3)
        .map(|voter| socket(if voter == node { dir } else { peers }, voter))
        .map(|(node, endpoint, _)| (node, endpoint))
        .collect();
    let mut config = config(node, &dir.join(node.to_string()), voters);
    config.cluster_id = Some("three".into());
    change(&mut config);
    let app = App::build(config, environment()).expect("builds");
    let (_, _, path) = socket(dir, node);
    // An earlier process may have left its socket file.
    let _ = std::fs::remove_file(&path);
    let listener = UnixListener::bind(&path).expect("binds");
    let routes = app.routes();
    let shutdown = Shutdown::new();
    let (stop, serving) = (shutdown.clone(), Shutdown::new());
    let stop_serving = serving.clone();
    let running = tokio::spawn(async move {
        let server = tonic::transport::Server::builder()
            .add_routes(routes)
            .serve_with_incoming_shutdown(UnixListenerStream::new(listener), async move {
                stop_serving.cancelled().await;
            });
        let run = async {
            Box::pin(app.run(stop)).await.expect("ends in order");
            serving.trigger("test");
        };
        tokio::select! {
            outcome = server => outcome.expect("serves"),
            () = run => {}
        }
    });
    Member { shutdown, running }
}

pub(super) async fn stop(member: Member) {
    member.shutdown.trigger("test");
    member.running.await.expect("no panic");
}

async fn leader(client: &ControllerClient) -> i32 {
    let quorum = describe_quorum(client).await;
    assert_eq!(quorum.voters.len(), 3);
    quorum.leader_id
}

/// Calls a follower. Returns it after it has refused the call with the address of the leader.
async fn follower_that_names_the_leader(client: &ControllerClient, peers: &Peers, dir: &Path) -> String {
    let deadline = Instant::now() + LIMIT;
    loop {
        let leader = leader(client).await;
        let follower = (1..=3).find(|node| *node != leader).expect("three");
        let follower = socket(dir, follower).1;
        let mut stub = Stub::new(peers.any_node(&follower).expect("an endpoint"));
        let reply = stub.create_topics(v1::CreateTopicsRequest::default()).await;
        let error = reply.err().as_ref().map(from_status);
        let names_leader = |error: &v1::ServiceError| {
            error.code == ErrorCode::NotController as i32 && error.leader_endpoint == socket(dir, leader).1
        };
        if error.as_ref().is_some_and(names_leader) {
            return follower;
        }
        // The leader has just changed.
        assert!(Instant::now() < deadline, "{error:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_has_all_metadata() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut members: BTreeMap<i32, Member> = (1..=3).map(|node| (node, start(dir.path(), node))).collect();
    let endpoints: Vec<String> = (1..=3).map(|node| socket(dir.path(), node).1).collect();
    let peers = Peers::new();
    let client = ControllerClient::new(peers.clone(), endpoints);
    let epoch = register(&client, 7, "local:broker").await.expect("registers");

    // All controllers serve watches. Only the leader accepts changes, and the others return its address.
    let follower = follower_that_names_the_leader(&client, &peers, dir.path()).await;
    let near = ControllerClient::new(peers.clone(), vec![follower]);
    let (watcher, metadata) = MetadataWatcher::new(near, "test".into());
    let stop_watch = Shutdown::new();
    let watching = tokio::spawn(watcher.run(stop_watch.clone()));
    unfence(&client, 7, epoch).await;
    let made = create(&client, "before", 2).await;
    assert!(
        metadata
            .wait_for(MetadataOffset(made.metadata_offset), LIMIT)
            .await
    );

    let first = leader(&client).await;
    stop(members.remove(&first).expect("runs")).await;
    let second = leader(&client).await;
    assert_ne!(second, first);
    // The new leader knows the broker.
    unfence(&client, 7, epoch).await;
    let made = create(&client, "after", 1).await;

    members.insert(first, start(dir.path(), first));
    let back = ControllerClient::new(peers, vec![socket(dir.path(), first).1]);
    let (watcher, there) = MetadataWatcher::new(back, "test".into());
    let there_too = tokio::spawn(watcher.run(stop_watch.clone()));
    for cache in [&metadata, &there] {
        assert!(cache.wait_for(MetadataOffset(made.metadata_offset), LIMIT).await);
        let names: Vec<_> = cache
            .image()
            .topics()
            .map(|topic| topic.name.to_string())
            .collect();
        assert_eq!(names, ["after", "before"]);
    }
    stop_watch.trigger("test");
    watching.await.expect("no panic").expect("ends in order");
    there_too.await.expect("no panic").expect("ends in order");
    for member in members.into_values() {
        stop(member).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_fail_without_a_majority_and_succeed_once_it_is_back() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut members: BTreeMap<i32, Member> = (1..=3).map(|node| (node, start(dir.path(), node))).collect();
    let endpoints: Vec<String> = (1..=3).map(|node| socket(dir.path(), node).1).collect();
    let client = ControllerClient::new(Peers::new(), endpoints);
    create(&client, "a", 1).await;
    for node in [1, 2] {
        stop(members.remove(&node).expect("runs")).await;
    }
    let request = v1::UnregisterBrokerRequest { broker_id: 7 };
    let call = client.call(
        Duration::from_secs(2),
        RetrySafety::Once,
        request,
        |mut stub, request| async move { stub.unregister_broker(request).await },
    );
    let error = call.await.expect_err("no majority");
    let code = error.code();
    assert!(
        matches!(
            code,
            ErrorCode::NotController | ErrorCode::ControllerUnavailable | ErrorCode::Indeterminate
        ),
        "{error}"
    );
    members.insert(1, start(dir.path(), 1));
    let epoch = register(&client, 7, "local:broker")
        .await
        .expect("registers again");
    assert!(epoch > 0);
    for member in members.into_values() {
        stop(member).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watchers_leave_a_controller_that_is_isolated_from_its_peers() {
    let dir = tempfile::tempdir().expect("a directory");
    let nowhere = dir.path().join("nowhere");
    let mut members: BTreeMap<i32, Member> = (1..=3).map(|node| (node, start(dir.path(), node))).collect();
    let endpoint = |node| socket(dir.path(), node).1;
    let client = ControllerClient::new(Peers::new(), vec![endpoint(1), endpoint(2)]);
    let before = create(&client, "before", 1).await;
    stop(members.remove(&3).expect("runs")).await;
    members.insert(3, start_among(dir.path(), 3, &nowhere));
    let after = create(&client, "after", 1).await;

    let near = ControllerClient::new(Peers::new(), vec![endpoint(3), endpoint(1)]);
    let mut stub = near.stub().expect("a stub");
    let request = v1::WatchMetadataRequest {
        features: Some(strom_metadata::SUPPORTED_FEATURES.to_proto()),
        applied: before.metadata_offset,
        ..Default::default()
    };
    let mut updates = stub.watch_metadata(request).await.expect("opens").into_inner();
    let refused = loop {
        match updates.message().await {
            Ok(update) => assert!(update.is_some(), "ended without a reason"),
            Err(status) => break from_status(&status),
        }
    };
    assert_eq!(refused.code, ErrorCode::ControllerUnavailable as i32);

    let (watcher, metadata) = MetadataWatcher::new(near, "test".into());
    let stop_watch = Shutdown::new();
    let watching = tokio::spawn(watcher.run(stop_watch.clone()));
    let index = MetadataOffset(after.metadata_offset);
    assert!(
        metadata.wait_for(index, LIMIT).await,
        "the watcher stays with an isolated controller"
    );
    stop_watch.trigger("test");
    watching.await.expect("no panic").expect("ends in order");
    for member in members.into_values() {
        stop(member).await;
    }
}
