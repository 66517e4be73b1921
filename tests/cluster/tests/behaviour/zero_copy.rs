//! A gateway in the broker's process sends records from their files.

use bytes::Bytes;
use strom_cluster::codes::*;
use strom_cluster::raw::RawClient;
use strom_cluster::replicas::*;
use strom_cluster::requests::*;
use strom_cluster::until;
use strom_kafka_codec::messages::fetch_request::FetchPartition;
use strom_kafka_codec::messages::{FetchRequest, FetchResponse};
use strom_testkit::{Cluster, ClusterBuilder, Member};

const TOPIC: &str = "lent";

fn builder() -> ClusterBuilder {
    Cluster::builder().setting("replica.high.watermark.checkpoint.interval.ms", "50")
}

async fn produce_large(address: &str, partition: i32, letter: &str, batches: usize) {
    let value = letter.repeat(100_000);
    for _ in 0..batches {
        until("the leader accepts records", || async {
            let mut raw = RawClient::connect(address).await;
            let reply = produce(&mut raw, TOPIC, partition, batch(&[&value])).await;
            (reply.error_code == NONE).then_some(())
        })
        .await;
    }
}

/// Requests everything from the start of these partitions.
fn fetch_all(partitions: i32) -> FetchRequest {
    let mut request = fetch_request(TOPIC, 0, 0);
    let all = (0..partitions).map(|partition| FetchPartition {
        partition,
        partition_max_bytes: i32::MAX,
        ..Default::default()
    });
    (request.max_bytes, request.topics[0].partitions) = (i32::MAX, all.collect());
    request
}

fn records(mut response: FetchResponse) -> Vec<Bytes> {
    let partitions = response.responses.remove(0).partitions.into_iter();
    partitions.map(|data| data.records.unwrap_or_default()).collect()
}

/// A connection whose consumer has a backlog.
async fn lagging(address: &str, request: &FetchRequest) -> RawClient {
    let mut raw = RawClient::connect_narrow(address).await;
    raw.call(FETCH, request).await;
    raw
}

fn sent_from_files(cluster: &Cluster, gateway: u16) -> f64 {
    cluster.metric(
        Member::Gateway(gateway),
        "strom_gateway_zero_copy_bytes_total",
        &[],
    )
}

/// Fetches until a reply has at least `bytes` from files, and returns its records.
async fn read_from_files(cluster: &Cluster, gateway: u16, request: &FetchRequest, bytes: f64) -> Vec<Bytes> {
    until("records are sent from files", || async {
        let mut raw = lagging(&cluster.gateway(gateway), request).await;
        let before = sent_from_files(cluster, gateway);
        let reply = raw.call(FETCH, request).await;
        // The gateway counts a reply before it answers the next request.
        describe_topic(&mut raw, TOPIC, false).await;
        (sent_from_files(cluster, gateway) - before >= bytes).then(|| records(reply))
    })
    .await
}

#[tokio::test]
async fn replies_are_the_same_with_and_without_copies() {
    let mut cluster = builder().start().await;
    let address = cluster.gateway(0);
    let mut raw = RawClient::connect(&address).await;
    create_topic(&mut raw, TOPIC, 5, &[]).await;
    // Partitions with ranges alternate with an empty one and small ones.
    produce_large(&address, 1, "a", 30).await;
    produce_large(&address, 3, "b", 40).await;
    for partition in [2, 4] {
        produce_values(&mut raw, TOPIC, partition, &[&"c".repeat(2_000)]).await;
    }
    let request = fetch_all(5);
    let from_files = read_from_files(&cluster, 0, &request, 7e6).await;
    let mut raw = lagging(&address, &request).await;
    assert!(
        records(raw.call(4, &request).await) == from_files,
        "the oldest version with batches"
    );
    cluster.set("strom.fetch.zero.copy", "false");
    cluster.restart(Member::Gateway(0)).await;
    cluster.wait_ready().await;
    let mut raw = RawClient::connect(&address).await;
    wait_served(&mut raw, TOPIC, 4).await;
    let mut raw = lagging(&address, &request).await;
    for _ in 0..3 {
        assert!(records(raw.call(FETCH, &request).await) == from_files);
    }
    assert_eq!(sent_from_files(&cluster, 0), 0.0);
}

#[tokio::test]
async fn stalled_consumers_hold_no_thread() {
    let cluster = builder().start().await;
    let (address, request) = (cluster.gateway(0), fetch_all(1));
    create_topic(&mut RawClient::connect(&address).await, TOPIC, 1, &[]).await;
    produce_large(&address, 0, "a", 60).await;
    let expected = read_from_files(&cluster, 0, &request, 6e6).await;
    let mut stalled = Vec::new();
    // More than the threads that send files.
    for _ in 0..18 {
        let mut raw = lagging(&address, &request).await;
        raw.send(FETCH, &request).await;
        raw.wait_for_reply().await;
        stalled.push(raw);
    }
    assert!(read_from_files(&cluster, 0, &request, 6e6).await == expected);
}

/// A broker's socket keeps sending after the end of its process. It refers to the pages of the segment.
#[tokio::test]
async fn a_stalled_consumer_gets_the_records_from_before_an_unclean_election() {
    let mut cluster = builder()
        // The quorum must outlast the processes of both brokers. Without it, the gateway would close its ports.
        .controllers(5)
        .brokers(2)
        .gateways(3)
        .setting("default.replication.factor", "2")
        .setting("min.insync.replicas", "1")
        .allow_log("unclean leader election")
        .start()
        .await;
    // This process has no broker, and keeps running.
    let address = cluster.gateway(2);
    let mut raw = RawClient::connect(&address).await;
    create_topic(&mut raw, TOPIC, 1, &[]).await;
    produce_large(&address, 0, "a", 1).await;
    let first = u16::try_from(wait_in_sync(&cluster, TOPIC, 2).await).unwrap();
    cluster.stop_broker(1 - first).await;
    produce_large(&address, 0, "b", 4).await;
    let request = fetch_all(1);
    let expected = read_from_files(&cluster, first, &request, 5e5).await;
    let mut stalled = lagging(&cluster.gateway(first), &request).await;
    stalled.send(FETCH, &request).await;
    stalled.wait_for_reply().await;
    cluster.stop_broker(first).await;
    cluster.restart_broker(1 - first).await;
    cluster.wait_ready().await;
    let topic = (TOPIC_RESOURCE, TOPIC);
    until("unclean elections are allowed", || async {
        let mut raw = RawClient::connect(&address).await;
        (alter_config(&mut raw, topic, "unclean.leader.election.enable", "true").await == NONE).then_some(())
    })
    .await;
    produce_large(&address, 0, "c", 4).await;
    cluster.restart_broker(first).await;
    cluster.wait_ready().await;
    wait_in_sync(&cluster, TOPIC, 2).await;
    let (_, reply) = stalled.receive::<FetchResponse>(FETCH).await;
    assert!(records(reply) == expected, "the records have changed");
    let values = read_all(&mut RawClient::connect(&address).await, TOPIC, 0, 0).await;
    assert_eq!(
        String::from_iter(values.iter().map(|(_, value)| &value[..1])),
        "acccc"
    );
}
