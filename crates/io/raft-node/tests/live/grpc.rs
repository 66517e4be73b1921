//! Three nodes over real sockets: elections, a snapshot of several megabytes, invalid requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use strom_proto::v1::raft_client::RaftClient;
use strom_proto::v1::{RaftEnvelope, RaftSnapshotChunk};
use strom_raft_node::transport::grpc::{GrpcTransport, service};
use strom_raft_node::{RaftConfig, RaftNode};
use strom_types::NodeId;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::Code;

use crate::live::{Running, TICK, Tally, leader, propose_entries, read_index, tuning, until};

const CLUSTER: &str = "grpc";

async fn listeners() -> (Vec<TcpListener>, Vec<(NodeId, String)>) {
    let mut listeners = Vec::new();
    let mut voters = Vec::new();
    for node in 0..3 {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        voters.push((NodeId(node), listener.local_addr().unwrap().to_string()));
        listeners.push(listener);
    }
    (listeners, voters)
}

fn config(node: i32, dir: &TempDir, voters: &[(NodeId, String)]) -> RaftConfig {
    let mut config = RaftConfig::new(NodeId(node), CLUSTER, dir.path(), voters.to_vec());
    config.tick = TICK;
    config.tuning = tuning();
    config
}

/// Starts a node and its server.
fn serve(config: &RaftConfig, listener: TcpListener) -> (Running, JoinHandle<()>) {
    let transport =
        GrpcTransport::from_voters(config.node_id, &config.initial_voters, None, Handle::current()).unwrap();
    let machine = Tally {
        padding: 12,
        ..Tally::default()
    };
    let (node, handle) = RaftNode::open(config, machine, transport).unwrap();
    let router = tonic::transport::Server::builder().add_service(service(handle.clone()));
    let server = tokio::spawn(async move {
        router
            .serve_with_incoming(TcpListenerStream::new(listener))
            .await
            .unwrap();
    });
    (Running::start(node, handle), server)
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_over_sockets() {
    let (listeners, voters) = listeners().await;
    let dirs: Vec<TempDir> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let (mut nodes, mut servers) = (BTreeMap::new(), BTreeMap::new());
    let start = |node: i32, listener| {
        let dir = &dirs[usize::try_from(node).unwrap()];
        serve(&config(node, dir, &voters), listener)
    };
    for (node, listener) in (0..3).zip(listeners) {
        let (running, server) = start(node, listener);
        nodes.insert(node, running);
        servers.insert(node, server);
    }
    propose_entries(&nodes, 20).await;
    // Stop a follower until the log is compacted beyond its end. It then needs a snapshot of 3 MiB.
    let led_by = leader(&nodes).await;
    let behind = (0..3).find(|node| *node != led_by).unwrap();
    servers[&behind].abort();
    nodes.remove(&behind).unwrap().stop().await;
    let last = propose_entries(&nodes, 200).await;
    let address = &voters[usize::try_from(behind).unwrap()].1;
    let (running, server) = start(behind, TcpListener::bind(address).await.unwrap());
    let back = running.handle.clone();
    nodes.insert(behind, running);
    servers.insert(behind, server);
    until(&back, "caught up", |status| status.applied >= last).await;
    assert!(back.describe().await.unwrap().snapshot > 100);
    assert!(read_index(&back).await >= last);
    for node in nodes.into_values() {
        node.stop().await;
    }
    servers.values().for_each(JoinHandle::abort);
}

#[tokio::test(flavor = "multi_thread")]
async fn envelopes_of_another_cluster_and_broken_snapshots_are_refused() {
    let (mut listeners, voters) = listeners().await;
    let dir = tempfile::tempdir().unwrap();
    let address = voters[0].1.clone();
    let (node, server) = serve(&config(0, &dir, &voters), listeners.remove(0));
    let mut client = RaftClient::connect(format!("http://{address}")).await.unwrap();
    let send = |cluster: &str, to: u64| {
        tokio_stream::iter(vec![RaftEnvelope {
            cluster_id: cluster.into(),
            from: 2,
            to,
            ..Default::default()
        }])
    };
    let other_cluster = client.send(send("other", 1)).await.unwrap_err();
    assert_eq!(other_cluster.code(), Code::FailedPrecondition);
    assert!(
        other_cluster.message().contains("another cluster"),
        "{other_cluster}"
    );
    assert_eq!(
        client.send(send(CLUSTER, 2)).await.unwrap_err().code(),
        Code::NotFound
    );
    client.send(send(CLUSTER, 1)).await.unwrap();

    let chunk = |offset: u64, total: u64, crc_off: u32| {
        let data = Bytes::from_static(b"abc");
        RaftSnapshotChunk {
            cluster_id: CLUSTER.into(),
            from: 2,
            to: 1,
            offset,
            total,
            data_crc32c: crc32c::crc32c(&data) ^ crc_off,
            data,
            ..Default::default()
        }
    };
    let broken = [
        (vec![], Code::InvalidArgument),
        (vec![chunk(0, 3, 1)], Code::DataLoss),
        (vec![chunk(1, 4, 0)], Code::DataLoss),
        (vec![chunk(0, 6, 0)], Code::DataLoss),
        (vec![chunk(0, 3, 0), chunk(3, 3, 0)], Code::DataLoss),
        (vec![chunk(0, u64::MAX, 0)], Code::DataLoss),
    ];
    for (chunks, code) in broken {
        let status = client
            .install_snapshot(tokio_stream::iter(chunks))
            .await
            .unwrap_err();
        assert_eq!(status.code(), code, "{status}");
    }
    let dropped = Arc::new(node.handle.describe().await.unwrap().dropped);
    assert!(
        dropped.iter().any(|(reason, _)| *reason == "no_storage"),
        "{dropped:?}"
    );
    node.stop().await;
    server.abort();
}
