//! How a stopping gateway treats its clients.

use std::time::Duration;

use bytes::Buf;
use strom_kafka_codec::messages::MetadataRequest;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use super::cluster::Cluster;
use super::fetch::from;
use super::produce::{batch, produce};
use super::sockets::{Client, listen};

const PATIENCE: Duration = Duration::from_secs(60);

/// A cluster whose gateway may take much longer to stop than the test does.
async fn cluster() -> Cluster {
    let presets = [("strom.shutdown.timeout.ms", "3600000")];
    Cluster::empty(&presets).await.and_topics().await
}

#[tokio::test]
async fn a_gateway_that_stops_answers_the_requests_in_flight() {
    let cluster = cluster().await;
    let (port, shutdown) = listen(&cluster).await;
    let [mut producer, mut idle] = [Client::at(port).await, Client::at(port).await];
    cluster.data.hold_produces(true);
    producer.send(1, 12, &produce("orders", batch(0))).await;
    let sent = timeout(PATIENCE, cluster.data.has_records());
    sent.await.expect("the broker has the records");
    shutdown.trigger("the test stops it");
    assert_eq!(idle.frame().await, None, "nothing is in flight there");
    assert!(TcpStream::connect(("127.0.0.1", port)).await.is_err());
    producer.send(2, 12, &produce("orders", batch(1))).await;
    cluster.data.hold_produces(false);
    let reply = producer.frame().await.map(|mut reply| reply.get_i32());
    assert_eq!(reply, Some(1));
    assert_eq!(producer.frame().await, None, "no other request is started");
}

#[tokio::test]
async fn a_gateway_that_stops_does_not_wait_for_long_polls() {
    let cluster = cluster().await;
    let (port, shutdown) = listen(&cluster).await;
    let mut consumer = Client::at(port).await;
    cluster.data.hold_backlogs();
    consumer.send(1, 12, &from(0)).await;
    let held_up = timeout(PATIENCE, cluster.data.wait_for_held_query());
    held_up.await.expect("the broker has the query");
    shutdown.trigger("the test stops it");
    assert_eq!(consumer.frame().await, None);
}

#[tokio::test]
async fn a_connection_is_not_closed_right_after_a_metadata_reply() {
    let cluster = cluster().await;
    let (port, shutdown) = listen(&cluster).await;
    let mut client = Client::at(port).await;
    let began = Instant::now();
    client.send(1, 12, &MetadataRequest::default()).await;
    assert!(client.frame().await.is_some());
    shutdown.trigger("the test stops it");
    assert_eq!(client.frame().await, None);
    assert!(began.elapsed() >= Duration::from_millis(300));
}
