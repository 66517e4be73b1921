//! Clients return to their bootstrap servers if a gateway has stepped aside, or if they expect another cluster.

use std::sync::Arc;

use strom_kafka_codec::decode_response_frame;
use strom_kafka_codec::messages::metadata_request::MetadataRequestTopic;
use strom_kafka_codec::messages::{
    ApiVersionsRequest, ApiVersionsResponse, ListOffsetsRequest, MetadataRequest,
};
use strom_types::ErrorCode;

use super::cluster::{Cluster, broker_record, connection};
use super::sockets::Client;
use crate::client_software::JAVA_CLIENT;
use crate::error_codes::kafka;
use crate::net::{ConnectionInfo, RequestFailure};
use crate::server::ListenerSecurity;

async fn dismissed(cluster: &Cluster, software: &'static str) -> Arc<ConnectionInfo> {
    let mut dismissed = connection(None);
    Arc::get_mut(&mut dismissed).unwrap().is_dismissed = true;
    let versions = ApiVersionsRequest {
        client_software_name: software.into(),
        client_software_version: "4.0.0".into(),
        ..Default::default()
    };
    assert_eq!(cluster.send_on(&dismissed, 3, &versions).await.error_code, 0);
    dismissed
}

fn metadata_of(topic: Option<&'static str>) -> MetadataRequest {
    let named = |name: &'static str| MetadataRequestTopic {
        name: Some(name.into()),
        ..Default::default()
    };
    MetadataRequest {
        topics: topic.map(|name| vec![named(name)]),
        ..Default::default()
    }
}

fn closes<T>(outcome: &Result<T, RequestFailure>) -> bool {
    matches!(outcome, Err(RequestFailure::SteppedAside))
}

#[tokio::test]
async fn a_java_client_is_sent_to_its_bootstrap_servers_and_learns_nothing_else() {
    let cluster = Cluster::with_topics().await;
    let java = dismissed(&cluster, JAVA_CLIENT).await;
    let reply = cluster.send_on(&java, 13, &metadata_of(Some("orders"))).await;
    assert_eq!(reply.error_code, kafka(ErrorCode::RebootstrapRequired));
    assert!(reply.brokers.is_empty());
    let errors: Vec<_> = reply.topics.iter().map(|topic| topic.error_code).collect();
    assert_eq!(errors, [kafka(ErrorCode::LeaderNotAvailable)]);
    assert!(closes(&cluster.try_send_on(&java, 13, &metadata_of(None)).await));
    let offsets = ListOffsetsRequest::default();
    assert!(closes(&cluster.try_send_on(&java, 7, &offsets).await));
}

#[tokio::test]
async fn other_clients_get_no_metadata() {
    let cluster = Cluster::with_topics().await;
    for (software, version) in [(JAVA_CLIENT, 12), ("librdkafka", 13)] {
        let client = dismissed(&cluster, software).await;
        let request = metadata_of(Some("orders"));
        assert!(closes(&cluster.try_send_on(&client, version, &request).await));
    }
}

fn expecting(cluster_id: Option<&'static str>, node_id: i32) -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: JAVA_CLIENT.into(),
        client_software_version: "4.4.0".into(),
        cluster_id: cluster_id.map(Into::into),
        node_id,
    }
}

#[tokio::test]
async fn a_gateway_whose_metadata_lags_accepts_a_new_broker() {
    let cluster = Cluster::with_topics().await;
    cluster.controller.hold_feed();
    cluster.controller.commit(vec![broker_record(4, false)]);
    let request = expecting(Some("test-cluster"), 4);
    assert_eq!(cluster.send(5, &request).await.error_code, 0);
}

#[tokio::test]
async fn the_connection_of_a_misrouted_client_ends_after_the_reply() {
    let mut client = Client::enter(Cluster::with_topics().await, ListenerSecurity::open()).await;
    client.send(1, 5, &expecting(Some("source-cluster"), 1)).await;
    let frame = client.frame().await.unwrap();
    let (_, reply) = decode_response_frame::<ApiVersionsResponse>(frame, 5).unwrap();
    assert_eq!(reply.error_code, kafka(ErrorCode::RebootstrapRequired));
    assert_eq!(client.frame().await, None);
}

#[tokio::test]
async fn a_client_that_expects_another_cluster_or_an_unknown_broker_bootstraps_again() {
    let cluster = Cluster::with_topics().await;
    let cases = [
        (None, -1, ErrorCode::None),
        (Some("test-cluster"), 1, ErrorCode::None),
        (Some("test-cluster"), 2, ErrorCode::None),
        // This broker is fenced.
        (Some("test-cluster"), 3, ErrorCode::None),
        (Some("test-cluster"), 4, ErrorCode::RebootstrapRequired),
        (Some("source-cluster"), 1, ErrorCode::RebootstrapRequired),
        (Some("test-cluster"), -1, ErrorCode::InvalidRequest),
        (None, 1, ErrorCode::InvalidRequest),
    ];
    for (cluster_id, node_id, expected) in cases {
        let request = expecting(cluster_id, node_id);
        for address in [None, Some(1)] {
            let reply = cluster.send_on(&connection(address), 5, &request).await;
            assert_eq!(
                reply.error_code,
                kafka(expected),
                "{cluster_id:?} {node_id} at {address:?}"
            );
        }
    }
}
