//! Clients are sent to the gateways in the brokers' processes.

use prost::Message;
use rdkafka::producer::{FutureRecord, Producer};
use strom_cluster::codes::*;
use strom_cluster::raw::RawClient;
use strom_cluster::replicas::*;
use strom_cluster::requests::*;
use strom_cluster::{PATIENCE, librdkafka, until};
use strom_kafka_codec::messages::{
    ApiVersionsRequest, DescribeHealthRequest, FindCoordinatorRequest, MetadataRequest,
};
use strom_proto::v1::HealthReport;
use strom_testkit::{Cluster, ClusterBuilder, Member};

const TOPIC: &str = "direct";
const JAVA: &str = "apache-kafka-java";
/// The gateway without a broker. With racks, it is in that of broker 0.
const FREE_STANDING: u16 = 3;

fn builder() -> ClusterBuilder {
    let builder = Cluster::builder().brokers(3).gateways(4).direct_addresses();
    builder.allow_log("set strom.kafka.broker.ports")
}

fn with_racks() -> ClusterBuilder {
    builder().racks().setting("strom.fetch.from.own.rack", "true")
}

/// Waits until `asked` returns the addresses of these gateways for the live brokers, in the order of their ids.
async fn wait_for_addresses(cluster: &Cluster, asked: u16, gateways: &[u16]) {
    let expected: Vec<String> = gateways.iter().map(|n| cluster.gateway(*n)).collect();
    until("the gateway returns these addresses", || async {
        let mut raw = RawClient::connect(&cluster.gateway(asked)).await;
        let brokers = raw.call(METADATA, &MetadataRequest::default()).await.brokers;
        let addresses = brokers
            .iter()
            .map(|broker| format!("{}:{}", broker.host, broker.port));
        addresses.eq(expected.iter().cloned()).then_some(())
    })
    .await;
}

async fn connect_as(software: &'static str, address: &str) -> RawClient {
    let mut raw = RawClient::connect(address).await;
    let request = ApiVersionsRequest {
        client_software_name: software.into(),
        client_software_version: "1".into(),
        ..Default::default()
    };
    assert_eq!(raw.call(3, &request).await.error_code, NONE);
    raw
}

/// Waits until the gateway `asked` knows that the first replica leads, and that all are in sync.
async fn move_to(cluster: &Cluster, asked: u16, replicas: &[i32]) {
    assert_eq!(reassign(cluster, TOPIC, 0, Some(replicas)).await, NONE);
    until("the partition has moved", || async {
        let mut raw = RawClient::connect(&cluster.gateway(asked)).await;
        let partition = describe_topic(&mut raw, TOPIC, false).await.partitions.pop()?;
        let is_done = partition.replica_nodes == replicas && partition.isr_nodes.len() == replicas.len();
        (is_done && partition.leader_id == replicas[0]).then_some(())
    })
    .await;
}

/// Returns a cluster with one record. Broker 1 leads its partition, and broker 0 follows.
async fn with_a_follower_in_the_rack() -> Cluster {
    let cluster = with_racks().start().await;
    wait_for_addresses(&cluster, FREE_STANDING, &[0, FREE_STANDING, FREE_STANDING]).await;
    let mut raw = RawClient::connect(&cluster.gateway(FREE_STANDING)).await;
    create_topic(&mut raw, TOPIC, 1, &[]).await;
    for replicas in [&[1][..], &[1, 0]] {
        move_to(&cluster, FREE_STANDING, replicas).await;
    }
    wait_served(&mut raw, TOPIC, 0).await;
    produce_values(&mut raw, TOPIC, 0, &["record"]).await;
    until("the follower's gateway returns the record", || async {
        let mut raw = connect_as(JAVA, &cluster.gateway(0)).await;
        let data = fetch(&mut raw, TOPIC, 0, 0).await;
        assert_eq!(data.preferred_read_replica, -1);
        records_of(&data).pop()
    })
    .await;
    cluster
}

#[tokio::test]
async fn a_gateway_accepts_the_ids_of_all_brokers_of_its_own_cluster() {
    let cluster = builder().start().await;
    wait_for_addresses(&cluster, 0, &[0, 1, 2]).await;
    let mut raw = RawClient::connect(&cluster.gateway(0)).await;
    let metadata = raw.call(METADATA, &MetadataRequest::default()).await;
    for broker in &metadata.brokers {
        for (cluster_id, expected) in [
            (metadata.cluster_id.clone(), NONE),
            (Some("another".into()), REBOOTSTRAP_REQUIRED),
        ] {
            let request = ApiVersionsRequest {
                client_software_name: JAVA.into(),
                client_software_version: "4.4.0".into(),
                cluster_id,
                node_id: broker.node_id,
            };
            // A refusal ends the connection.
            let mut raw = RawClient::connect(&cluster.gateway(0)).await;
            assert_eq!(raw.call(5, &request).await.error_code, expected);
        }
    }
}

#[tokio::test]
async fn every_gateway_returns_the_direct_addresses_of_live_brokers() {
    let mut cluster = builder().start().await;
    for asked in 0..4 {
        wait_for_addresses(&cluster, asked, &[0, 1, 2]).await;
    }
    cluster.stop(Member::Broker(2)).await;
    wait_for_addresses(&cluster, FREE_STANDING, &[0, 1]).await;
    cluster.restart(Member::Broker(2)).await;
    wait_for_addresses(&cluster, FREE_STANDING, &[0, 1, 2]).await;
}

#[tokio::test]
async fn a_gateway_reports_its_sockets() {
    let cluster = builder().start().await;
    let address = cluster.gateway(FREE_STANDING);
    let status = until("the controller knows the gateway", || async {
        let reply = RawClient::connect(&address)
            .await
            .call(0, &DescribeHealthRequest::default())
            .await;
        let nodes = HealthReport::decode(reply.report).unwrap().nodes?.nodes;
        nodes
            .into_iter()
            .filter_map(|node| node.status)
            .find(|status| status.addresses.contains(&address))
    })
    .await;
    assert_eq!(status.bound_addresses, [status.admin_address, address]);
}

async fn transactional_id_at(raw: &mut RawClient, broker: i32) -> String {
    for number in 0..100 {
        let id = format!("shop-{number}");
        let request = FindCoordinatorRequest {
            key: id.clone().into(),
            key_type: 1,
            ..Default::default()
        };
        if raw.call(2, &request).await.node_id == broker {
            return id;
        }
    }
    panic!("broker {broker} coordinates no transactions");
}

#[tokio::test(flavor = "multi_thread")]
async fn librdkafka_follows_its_transaction_coordinator_to_another_gateway() {
    // Broker 2 has no gateway of its own.
    let mut cluster = builder().controllers(3).gateways(2).start().await;
    let mut raw = RawClient::connect(&cluster.gateway(1)).await;
    create_topic(&mut raw, TOPIC, 1, &[]).await;
    move_to(&cluster, 1, &[0]).await;
    // This creates the coordinators.
    let first = librdkafka::producer_with(&cluster.gateway(1), &[("transactional.id", "first")]);
    first.init_transactions(PATIENCE).unwrap();
    drop(first);
    let id = transactional_id_at(&mut raw, 2).await;

    // Without gateway 0, the producer reaches its coordinator through gateway 1.
    cluster.stop(Member::Broker(0)).await;
    let producer = librdkafka::producer_with(&cluster.gateway(1), &[("transactional.id", &id)]);
    producer.init_transactions(PATIENCE).unwrap();
    cluster.restart(Member::Broker(0)).await;
    let transact = async || {
        producer.begin_transaction().unwrap();
        let record = FutureRecord::to(TOPIC).key("k").payload("v");
        producer.send(record, PATIENCE).await.unwrap();
        producer.commit_transaction(PATIENCE).unwrap();
    };
    transact().await;
    // The client's first refresh still returns the address of the killed gateway.
    cluster.kill(Member::Broker(1)).await;
    transact().await;
}

#[tokio::test]
async fn a_gateway_that_reads_from_its_rack_sends_no_client_to_another_rack() {
    let cluster = with_racks().start().await;
    wait_for_addresses(&cluster, FREE_STANDING, &[0, FREE_STANDING, FREE_STANDING]).await;
    wait_for_addresses(&cluster, 1, &[1, 1, 1]).await;
}

#[tokio::test]
async fn a_consumer_is_redirected_to_the_follower_once_and_then_served() {
    let cluster = with_a_follower_in_the_rack().await;
    let mut raw = connect_as(JAVA, &cluster.gateway(FREE_STANDING)).await;
    let mut request = fetch_request(TOPIC, 0, 0);
    // A redirect does not wait for records.
    request.max_wait_ms = 300_000;
    let data = raw
        .call(FETCH, &request)
        .await
        .responses
        .remove(0)
        .partitions
        .remove(0);
    assert_eq!((data.error_code, data.preferred_read_replica), (NONE, 0));
    assert!(records_of(&data).is_empty());
    let data = raw
        .call(FETCH, &request)
        .await
        .responses
        .remove(0)
        .partitions
        .remove(0);
    assert_eq!((data.preferred_read_replica, records_of(&data).len()), (-1, 1));
}

#[tokio::test]
async fn consumers_that_cannot_follow_or_ask_for_the_leader_are_not_redirected() {
    let cluster = with_a_follower_in_the_rack().await;
    for (software, version, rack) in [(JAVA, 10, ""), (JAVA, FETCH, "strom.leader"), ("kgo", FETCH, "")] {
        let mut raw = connect_as(software, &cluster.gateway(FREE_STANDING)).await;
        let mut request = fetch_request(TOPIC, 0, 0);
        (request.rack_id, request.max_wait_ms) = (rack.into(), 300_000);
        let data = raw
            .call(version, &request)
            .await
            .responses
            .remove(0)
            .partitions
            .remove(0);
        assert_eq!(records_of(&data).len(), 1, "{software} {version} {rack}");
    }
}

#[tokio::test]
async fn a_rack_with_only_a_direct_address_is_reported_as_without_a_gateway() {
    let cluster = with_racks().start().await;
    let missing = |rack| {
        cluster.metric(
            Member::Gateway(1),
            "strom_gateway_rack_without_gateway",
            &[("rack", rack)],
        )
    };
    until("only the free-standing gateway counts", || async {
        (["rack-0", "rack-1", "rack-2"].map(missing) == [0.0, 1.0, 1.0]).then_some(())
    })
    .await;
}
