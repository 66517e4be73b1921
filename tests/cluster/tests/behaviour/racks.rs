//! Gateways read from the replica in their rack, and count the records that cross racks.

use std::time::Duration;

use strom_cluster::codes::*;
use strom_cluster::raw::RawClient;
use strom_cluster::replicas::*;
use strom_cluster::requests::*;
use strom_cluster::until;
use strom_kafka_codec::messages::{MetadataRequest, ProduceResponse, ShareFetchRequest};
use strom_testkit::{Cluster, ClusterBuilder, Member, Wiring};

const TOPIC: &str = "zoned";
const OWN_RACK: &str = "strom.fetch.from.own.rack";

/// Returns a cluster with one record, a rack without the leader, and the size of the record's batch.
async fn with_a_record() -> (Cluster, u16, f64) {
    let cluster = Cluster::builder()
        .wiring(Wiring::Grpc)
        .brokers(3)
        .gateways(3)
        .racks()
        .setting(OWN_RACK, "true")
        .setting("default.replication.factor", "3")
        .start()
        .await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, TOPIC, 1, &[]).await;
    let other = u16::try_from(wait_in_sync(&cluster, TOPIC, 3).await + 1).unwrap() % 3;
    let mut raw = RawClient::connect(&cluster.gateway(other)).await;
    until("the gateway knows the topic", || async {
        let mut raw = RawClient::connect(&cluster.gateway(other)).await;
        (list_offset(&mut raw, TOPIC, 0, -1).await.error_code == NONE).then_some(())
    })
    .await;
    produce_values(&mut raw, TOPIC, 0, &["record"]).await;
    let bytes = u32::try_from(batch(&["record"]).len()).unwrap();
    (cluster, other, bytes.into())
}

/// Reads the record. Returns all bytes that the gateway has received from other racks.
async fn read_through(cluster: &Cluster, gateway: u16) -> f64 {
    until("the record is read", || async {
        let mut raw = RawClient::connect(&cluster.gateway(gateway)).await;
        records_of(&fetch(&mut raw, TOPIC, 0, 0).await).pop()
    })
    .await;
    received(cluster, gateway)
}

fn received(cluster: &Cluster, gateway: u16) -> f64 {
    cluster.metric(
        Member::Gateway(gateway),
        "strom_gateway_cross_rack_received_bytes_total",
        &[],
    )
}

#[tokio::test]
async fn only_writes_cross_racks_until_a_topic_opts_out() {
    let (cluster, other, bytes) = with_a_record().await;
    for gateway in 0..3 {
        assert_eq!(read_through(&cluster, gateway).await, 0.0);
    }
    let sum =
        |member: fn(u16) -> Member, name| (0..3).map(|n| cluster.metric(member(n), name, &[])).sum::<f64>();
    assert_eq!(
        sum(Member::Gateway, "strom_gateway_cross_rack_sent_bytes_total"),
        bytes
    );
    assert_eq!(
        sum(Member::Broker, "strom_broker_cross_rack_sent_bytes_total"),
        2.0 * bytes
    );
    let mut raw = RawClient::connect(&cluster.gateway(other)).await;
    assert_eq!(
        alter_config(&mut raw, (TOPIC_RESOURCE, TOPIC), OWN_RACK, "false").await,
        NONE
    );
    assert_eq!(read_through(&cluster, other).await, bytes);
}

#[tokio::test]
async fn consumers_continue_when_the_broker_in_their_rack_stops() {
    let (mut cluster, other, bytes) = with_a_record().await;
    cluster.kill_broker(other).await;
    let mut raw = RawClient::connect(&cluster.gateway(other)).await;
    assert_eq!(records_of(&fetch(&mut raw, TOPIC, 0, 0).await).len(), 1);
    assert_eq!(received(&cluster, other), bytes);
}

#[tokio::test]
async fn the_leader_answers_after_an_error_of_the_follower() {
    let (cluster, other, bytes) = with_a_record().await;
    let mut raw = RawClient::connect(&cluster.gateway(other)).await;
    assert_eq!(fetch(&mut raw, TOPIC, 0, 7).await.error_code, OFFSET_OUT_OF_RANGE);
    assert_eq!(records_of(&fetch(&mut raw, TOPIC, 0, 0).await).len(), 1);
    assert_eq!(received(&cluster, other), bytes);
}

#[tokio::test]
async fn a_consumer_can_ask_for_the_leader() {
    let (cluster, other, bytes) = with_a_record().await;
    let mut request = fetch_request(TOPIC, 0, 0);
    request.rack_id = "strom.leader".into();
    RawClient::connect(&cluster.gateway(other))
        .await
        .call(FETCH, &request)
        .await;
    assert_eq!(received(&cluster, other), bytes);
}

#[tokio::test]
async fn gateways_report_racks_without_a_gateway() {
    let cluster = Cluster::builder()
        .wiring(Wiring::Grpc)
        .brokers(2)
        .gateways(1)
        .racks()
        .setting(OWN_RACK, "true")
        .start()
        .await;
    let metric = |name: &str, labels: &[(&str, &str)]| cluster.metric(Member::Gateway(0), name, labels);
    until("only the second rack is reported", || async {
        let reported =
            ["rack-0", "rack-1"].map(|rack| metric("strom_gateway_rack_without_gateway", &[("rack", rack)]));
        (reported == [0.0, 1.0]).then_some(())
    })
    .await;
    assert_eq!(metric("strom_gateway_own_rack_missing", &[]), 0.0);
}

/// Starts two racks, and stops the gateway of the second.
async fn during_an_outage(builder: ClusterBuilder) -> Cluster {
    let mut cluster = builder
        .wiring(Wiring::Grpc)
        .brokers(2)
        .gateways(2)
        .racks()
        .setting(OWN_RACK, "true")
        .tune_gateway(|config| config.load_balancer_delay = Duration::from_millis(1))
        .start()
        .await;
    // A gateway is ready before it has registered. A late registration would end the outage.
    until("the gateway has registered", || async {
        let mut raw = RawClient::connect(&cluster.gateway(0)).await;
        let brokers = raw.call(METADATA, &MetadataRequest::default()).await.brokers;
        (brokers.len() == 2 && !lacks_a_gateway(&cluster)).then_some(())
    })
    .await;
    cluster.stop(Member::Gateway(1)).await;
    until("the outage is noticed", || async {
        lacks_a_gateway(&cluster).then_some(())
    })
    .await;
    cluster
}

fn lacks_a_gateway(cluster: &Cluster) -> bool {
    let labels = [("rack", "rack-1")];
    cluster.metric(Member::Gateway(0), "strom_gateway_rack_without_gateway", &labels) == 1.0
}

#[tokio::test]
async fn a_connection_from_another_racks_outage_is_closed_after_it() {
    let mut cluster = during_an_outage(Cluster::builder()).await;
    let mut raw = RawClient::connect(&cluster.gateway(0)).await;
    create_topic(&mut raw, TOPIC, 1, &[]).await;
    cluster.restart(Member::Gateway(1)).await;
    raw.expect_close().await;
}

#[tokio::test]
async fn connections_that_could_lose_or_repeat_records_stay_open_after_an_outage() {
    let mut cluster = during_an_outage(Cluster::builder()).await;
    let mut producer = RawClient::connect(&cluster.gateway(0)).await;
    create_topic(&mut producer, TOPIC, 1, &[]).await;
    let request = produce_request(TOPIC, 0, batch(&["record"]), 0);
    producer.send(PRODUCE, &request).await;
    producer.call(METADATA, &MetadataRequest::default()).await;
    let mut consumer = RawClient::connect(&cluster.gateway(0)).await;
    let mut fetch = ShareFetchRequest {
        group_id: Some("workers".into()),
        member_id: Some("member".into()),
        ..Default::default()
    };
    assert_eq!(consumer.call(1, &fetch).await.error_code, NONE);
    // Older connections are closed first.
    let mut newest = RawClient::connect(&cluster.gateway(0)).await;
    newest.call(METADATA, &MetadataRequest::default()).await;
    cluster.restart(Member::Gateway(1)).await;
    newest.expect_close().await;
    producer.call(METADATA, &MetadataRequest::default()).await;
    fetch.share_session_epoch = 1;
    assert_eq!(consumer.call(1, &fetch).await.error_code, NONE);
}

/// Without the reply, a producer without idempotence would store its batch again.
#[tokio::test]
async fn the_close_after_an_outage_waits_for_a_slow_reply() {
    let builder = Cluster::builder()
        .setting("default.replication.factor", "2")
        .setting("strom.broker.session.timeout.ms", "600000")
        .setting("strom.shutdown.timeout.ms", "1000");
    let mut cluster = during_an_outage(builder).await;
    let mut raw = RawClient::connect(&cluster.gateway(0)).await;
    create_topic(&mut raw, TOPIC, 1, &[("min.insync.replicas", "2")]).await;
    let follower = 1 - wait_in_sync(&cluster, TOPIC, 2).await;
    produce_values(&mut raw, TOPIC, 0, &["first"]).await;
    // The controller misses the end of the follower, and a demotion takes no ISR below its minimum.
    cluster.kill(Member::Controller(0)).await;
    cluster.kill(broker(follower)).await;
    cluster.restart(Member::Controller(0)).await;
    let mut request = produce_request(TOPIC, 0, batch(&["second"]), -1);
    request.timeout_ms = 6_000;
    raw.send(PRODUCE, &request).await;
    cluster.restart(Member::Gateway(1)).await;
    let (_, reply) = raw.receive::<ProduceResponse>(PRODUCE).await;
    let code = reply.responses[0].partition_responses[0].error_code;
    assert_eq!(code, REQUEST_TIMED_OUT);
    raw.expect_close().await;
}
