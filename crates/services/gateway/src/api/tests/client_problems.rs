//! What the gateway records about clients that suffer.

use std::time::Duration;

use strom_kafka_codec::messages::{
    ApiVersionsRequest, ConsumerGroupHeartbeatResponse, HeartbeatRequest, MetadataRequest,
};
use strom_kafka_codec::{ApiKey, ByteStr, Resource, encode_request_frame};
use strom_metadata::TRANSACTION_PROBLEMS_LEVEL;
use strom_proto::v1::client_problem::Kind;
use strom_proto::v1::{ClientProblem, NodeStatus};
use strom_types::ErrorCode;
use tokio::io::AsyncWriteExt;
use tokio::time::{advance, pause, resume, sleep, timeout};

use super::cluster::{Cluster, connection};
use super::fetch::from;
use super::sockets::{Client, listen};
use crate::net::PendingRequest;

async fn status_with(cluster: &Cluster, kind: Kind) -> (ClientProblem, NodeStatus) {
    let recorded = async {
        loop {
            let connections = cluster.gateway.clients().all();
            let status = cluster.gateway.client_problems().status(&connections);
            if let Some(problem) = status.client_problems.iter().find(|one| one.kind() == kind) {
                return (problem.clone(), status.clone());
            }
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(60), recorded).await.unwrap()
}

fn names(problem: &ClientProblem) -> [&str; 3] {
    [&problem.operation, &problem.resource_type, &problem.resource]
}

/// Records an error with a message for a request of this API. The type of the response does not matter.
fn record_error(cluster: &Cluster, api: ApiKey, at: Resource<'_>) -> Vec<ClientProblem> {
    let request = PendingRequest::new(api, None, cluster.gateway.clock().mono());
    request.set_target(at, 0);
    let response = ConsumerGroupHeartbeatResponse {
        error_code: ErrorCode::FencedInstanceId as i16,
        error_message: Some("secret".into()),
        ..Default::default()
    };
    let log = cluster.gateway.client_problems();
    log.record_errors(&connection(None), &request, 0, &response);
    log.report()
}

#[tokio::test]
async fn a_message_is_kept_only_if_the_acls_of_its_resource_cover_it() {
    let name: ByteStr = "pricing".into();
    for (api, group, detail) in [
        (ApiKey::ConsumerGroupHeartbeat, Some(&name), "secret"),
        (ApiKey::ConsumerGroupHeartbeat, None, ""),
        (ApiKey::AlterConfigs, Some(&name), ""),
    ] {
        let cluster = Cluster::empty(&[]).await;
        let at = Resource {
            group,
            ..Resource::default()
        };
        assert_eq!(record_error(&cluster, api, at)[0].detail, detail);
    }
}

#[tokio::test]
async fn transactional_ids_are_recorded_only_if_all_gateways_filter_them() {
    let id: ByteStr = "billing".into();
    let at = Resource {
        transactional_id: Some(&id),
        ..Resource::default()
    };
    for (level, resource) in [
        (TRANSACTION_PROBLEMS_LEVEL - 1, ""),
        (TRANSACTION_PROBLEMS_LEVEL, "billing"),
    ] {
        let cluster = Cluster::with_topics().await.at_level(level).await;
        assert_eq!(record_error(&cluster, ApiKey::EndTxn, at)[0].resource, resource);
    }
}

#[tokio::test]
async fn errors_are_recorded_with_the_group_of_their_request() {
    let cluster = Cluster::with_topics().await;
    let heartbeat = HeartbeatRequest {
        group_id: "pricing".into(),
        ..Default::default()
    };
    for error in [
        ErrorCode::None,
        ErrorCode::RebalanceInProgress,
        ErrorCode::FencedInstanceId,
    ] {
        cluster.script_brokers(|script| script.error = error as i32);
        assert_eq!(cluster.send(4, &heartbeat).await.error_code, error as i16);
    }
    let (problem, status) = status_with(&cluster, Kind::Error).await;
    assert_eq!(status.client_problems.len(), 1);
    assert_eq!(names(&problem), ["Heartbeat", "GROUP", "pricing"]);
    assert_eq!(
        (problem.error_code, problem.is_transient),
        (ErrorCode::FencedInstanceId as i32, false)
    );
}

#[tokio::test]
async fn errors_of_partitions_are_recorded_once_for_their_topic() {
    let cluster = Cluster::with_topics().await;
    let mut fetch = from(0);
    fetch.max_wait_ms = 0;
    let partitions = &mut fetch.topics[0].partitions;
    partitions.resize(50, partitions[0].clone());
    for (partition, index) in partitions.iter_mut().zip((50..100).rev()) {
        partition.partition = index;
    }
    cluster.send(12, &fetch).await;
    let (problem, _) = status_with(&cluster, Kind::Error).await;
    assert_eq!(names(&problem), ["Fetch", "TOPIC", "orders"]);
    assert_eq!(
        (problem.count, problem.partition, problem.is_transient),
        (1, Some(50), true)
    );
}

#[tokio::test]
async fn a_request_without_an_answer_is_recorded_while_it_waits() {
    let cluster = Cluster::with_topics().await;
    let (port, _shutdown) = listen(&cluster).await;
    let mut client = Client::at(port).await;
    cluster.data.hold_backlogs();
    let mut fetch = from(0);
    fetch.max_wait_ms = 60_000;
    client.send(1, 12, &fetch).await;
    cluster.data.wait_for_held_query().await;
    let (gateway, now) = (&cluster.gateway, cluster.gateway.clock().mono());
    let waits_after = |seconds| {
        let log = gateway.client_problems();
        log.record_waiting(&gateway.clients().all(), now + Duration::from_secs(seconds));
        log.report()
    };
    assert_eq!(waits_after(30), [], "a long poll");
    let problem = waits_after(90).remove(0);
    assert_eq!(
        (problem.kind(), problem.client_id.as_str()),
        (Kind::Waiting, "test")
    );
    assert_eq!(names(&problem), ["Fetch", "TOPIC", "orders"]);
    assert!(problem.waited_ms >= 30_000, "{problem:?}");
}

#[tokio::test]
async fn a_connection_that_the_gateway_closes_is_recorded() {
    let cluster = Cluster::with_topics().await;
    let (port, _shutdown) = listen(&cluster).await;
    let mut client = Client::at(port).await;
    client.socket.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    let (problem, _) = status_with(&cluster, Kind::ClosedConnection).await;
    assert_eq!(names(&problem), ["bad_frame", "LISTENER", "PLAINTEXT"]);
    assert_eq!(problem.host, "127.0.0.1");
}

#[tokio::test]
async fn a_client_that_keeps_stalling_in_the_middle_of_a_request_is_recorded() {
    let cluster = Cluster::with_topics().await;
    let (port, _shutdown) = listen(&cluster).await;
    let request = encode_request_frame(1, 0, Some("uploader"), &ApiVersionsRequest::default()).unwrap();
    let request = request.into_contiguous();
    let problem = reconnect_until_stalled(&cluster, async || {
        let mut client = Client::at(port).await;
        client
            .socket
            .write_all(&[&request[..], &request[..10]].concat())
            .await
            .unwrap();
        client.frame().await.unwrap();
        pause();
        advance(Duration::from_secs(12)).await;
        resume();
        assert_eq!(client.frame().await, None);
    })
    .await;
    assert_eq!(problem.client_id, "uploader");
    assert!(problem.detail.starts_with("requests begin"), "{problem:?}");
}

#[tokio::test]
async fn a_client_whose_requests_vanish_completely_is_recorded() {
    let cluster = Cluster::with_topics().await;
    let (port, _shutdown) = listen(&cluster).await;
    let (mut abandoned, mut correlation_id) = (Vec::new(), 0);
    let problem = reconnect_until_stalled(&cluster, async || {
        let mut client = Client::at(port).await;
        correlation_id += 5;
        client
            .send(correlation_id, 0, &ApiVersionsRequest::default())
            .await;
        client.frame().await.unwrap();
        abandoned.push(client);
    })
    .await;
    assert_eq!(problem.client_id, "test");
    assert!(problem.detail.contains("nothing arrives"), "{problem:?}");
}

async fn reconnect_until_stalled(cluster: &Cluster, mut connect: impl AsyncFnMut()) -> ClientProblem {
    for _ in 0..100 {
        connect().await;
        let recorded = status_with(cluster, Kind::ClosedConnection);
        if let Ok((problem, _)) = timeout(Duration::from_millis(600), recorded).await {
            assert_eq!(names(&problem), ["stalled", "LISTENER", "PLAINTEXT"]);
            assert!(problem.first_ms_ago >= 3_000, "{problem:?}");
            return problem;
        }
    }
    panic!("no stall was recorded");
}

#[tokio::test]
async fn at_the_connection_limit_only_tools_get_in() {
    let cluster = Cluster::empty(&[("max.connections", "1")]).await;
    let (port, _shutdown) = listen(&cluster).await;
    let mut first = Client::at(port).await;
    first.send(1, 0, &ApiVersionsRequest::default()).await;
    first.frame().await.unwrap();

    let mut refused = Client::at(port).await;
    refused.send(1, 0, &ApiVersionsRequest::default()).await;
    assert_eq!(refused.frame().await, None);
    let (problem, status) = status_with(&cluster, Kind::ConnectionLimit).await;
    assert_eq!(
        [problem.operation, problem.detail, problem.client_id],
        ["max.connections", "1", "test"]
    );
    let usage = status.connection_usage.unwrap();
    assert_eq!((usage.client_id.as_str(), usage.client_connections), ("test", 1));

    let mut tool = Client::at(port).await;
    let request = encode_request_frame(1, 12, Some("strom-cli"), &MetadataRequest::default()).unwrap();
    tool.socket.write_all(&request.into_contiguous()).await.unwrap();
    assert!(tool.frame().await.is_some());

    pause();
    advance(Duration::from_secs(11)).await;
    resume();
    assert_eq!(tool.frame().await, None, "an idle tool frees its place");
    first.send(2, 0, &ApiVersionsRequest::default()).await;
    assert!(first.frame().await.is_some());
}
