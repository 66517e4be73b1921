//! Consumers of share groups: their sessions, records and acknowledgements (KIP-932).

use std::time::{Duration, Instant};

use strom_kafka_codec::messages::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
    share_acknowledge_request, share_fetch_request,
};
use strom_metadata::SHARE_GROUPS_LEVEL;
use strom_proto::v1::ShareSessionEnd;
use strom_types::ErrorCode;
use tokio::time::timeout;

use super::cluster::{Cluster, connection, topic_id};
use super::share_service::LOCK_MS;
use super::sockets::{Client, listen};

const PATIENCE: Duration = Duration::from_secs(30);

async fn cluster() -> Cluster {
    Cluster::with_topics().await.at_level(SHARE_GROUPS_LEVEL).await
}

/// Fetches partitions of `orders`. Partitions 0 and 2 are led by broker 1, and partition 1 by broker 2.
pub(super) fn fetch(epoch: i32, partitions: &[i32]) -> ShareFetchRequest {
    let partition = |index: &i32| share_fetch_request::FetchPartition {
        partition_index: *index,
        ..Default::default()
    };
    ShareFetchRequest {
        group_id: Some("g".into()),
        member_id: Some("m".into()),
        share_session_epoch: epoch,
        max_wait_ms: 100,
        min_bytes: 1,
        max_bytes: i32::MAX,
        max_records: 500,
        batch_size: 500,
        topics: match partitions {
            [] => vec![],
            _ => vec![share_fetch_request::FetchTopic {
                topic_id: topic_id(1).0,
                partitions: partitions.iter().map(partition).collect(),
            }],
        },
        ..Default::default()
    }
}

/// The same with an acknowledgement of one record in each partition.
fn with_acknowledgements(mut request: ShareFetchRequest) -> ShareFetchRequest {
    for partition in request.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.acknowledgement_batches = vec![share_fetch_request::AcknowledgementBatch {
            first_offset: 10,
            last_offset: 10,
            acknowledge_types: vec![1],
        }];
    }
    request
}

pub(super) fn acknowledge(epoch: i32, partitions: &[i32]) -> ShareAcknowledgeRequest {
    let partition = |index: &i32| share_acknowledge_request::AcknowledgePartition {
        partition_index: *index,
        acknowledgement_batches: vec![share_acknowledge_request::AcknowledgementBatch {
            first_offset: 10,
            last_offset: 11,
            acknowledge_types: vec![1, 2],
        }],
    };
    ShareAcknowledgeRequest {
        group_id: Some("g".into()),
        member_id: Some("m".into()),
        share_session_epoch: epoch,
        is_renew_ack: false,
        topics: vec![share_acknowledge_request::AcknowledgeTopic {
            topic_id: topic_id(1).0,
            partitions: partitions.iter().map(partition).collect(),
        }],
    }
}

/// Partition, error of the fetch, error of the acknowledgements, and number of acquired records.
fn partitions(response: &ShareFetchResponse) -> Vec<(i32, i16, i16, usize)> {
    assert_eq!(response.error_code, 0);
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let partition = partitions.map(|data| {
        let acquired = data.acquired_records.len();
        (
            data.partition_index,
            data.error_code,
            data.acknowledge_error_code,
            acquired,
        )
    });
    partition.collect()
}

fn acknowledged(response: &ShareAcknowledgeResponse) -> Vec<(i32, i16)> {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions
        .map(|data| (data.partition_index, data.error_code))
        .collect()
}

#[tokio::test]
async fn consumers_fetch_and_acknowledge_in_every_version() {
    let cluster = cluster().await;
    for version in 1..=2 {
        let client = connection(Some(1));
        let first = cluster.send_on(&client, version, &fetch(0, &[0, 2])).await;
        assert_eq!(partitions(&first), [(0, 0, 0, 1), (2, 0, 0, 1)]);
        assert_eq!(first.acquisition_lock_timeout_ms, LOCK_MS);
        let data = &first.responses[0].partitions[1];
        assert_eq!(&*data.records, b"record of 2");
        let acquired = &data.acquired_records[0];
        assert_eq!(
            (
                acquired.first_offset,
                acquired.last_offset,
                acquired.delivery_count
            ),
            (10, 10, 1)
        );
        let acknowledging = with_acknowledgements(fetch(1, &[2]));
        let second = cluster.send_on(&client, version, &acknowledging).await;
        assert_eq!(partitions(&second), [(0, 0, 0, 1), (2, 0, 0, 1)]);
        let third = cluster.send_on(&client, version, &acknowledge(2, &[0, 2])).await;
        assert_eq!(
            (third.error_code, acknowledged(&third)),
            (0, vec![(0, 0), (2, 0)])
        );
        let last = cluster.send_on(&client, version, &acknowledge(-1, &[0])).await;
        assert_eq!(acknowledged(&last), [(0, 0)]);
        let requests = cluster.share.take_requests();
        assert!(requests.iter().all(|(broker, _)| *broker == 1));
        let begins: Vec<bool> = requests.iter().map(|(_, head)| head.begins_session).collect();
        assert_eq!(begins, [true, false, false, false]);
        let (_, second) = &requests[1];
        assert_eq!(second.acknowledgements[0].batches[0].types.as_ref(), [1]);
        // The broker releases what the consumer has not acknowledged.
        timeout(
            PATIENCE,
            cluster.share.ended(second.session, ShareSessionEnd::Consumer),
        )
        .await
        .unwrap();
        let after = cluster.send_on(&client, version, &acknowledge(3, &[0])).await;
        assert_eq!(after.error_code, ErrorCode::ShareSessionNotFound as i16);
    }
}

#[tokio::test]
async fn share_groups_are_served_from_the_feature_level_on() {
    let cluster = Cluster::with_topics()
        .await
        .at_level(SHARE_GROUPS_LEVEL - 1)
        .await;
    assert_eq!(cluster.send(2, &fetch(0, &[0])).await.error_code, 35);
    assert_eq!(cluster.send(2, &acknowledge(1, &[0])).await.error_code, 35);
    cluster.finalize_level(SHARE_GROUPS_LEVEL).await;
    assert_eq!(cluster.send(2, &fetch(0, &[0])).await.error_code, 0);
}

#[tokio::test]
async fn a_closed_connection_releases_the_records() {
    let cluster = cluster().await;
    let client = connection(Some(1));
    cluster.send_on(&client, 2, &fetch(0, &[0])).await;
    let session = cluster.share.take_requests()[0].1.session;
    drop(client);
    timeout(PATIENCE, cluster.share.ended(session, ShareSessionEnd::Consumer))
        .await
        .unwrap();
}

#[tokio::test]
async fn a_gateway_that_stops_does_not_blame_its_consumers() {
    let cluster = cluster().await;
    let (port, shutdown) = listen(&cluster).await;
    let mut consumer = Client::at(port).await;
    consumer.send(1, 2, &fetch(0, &[0])).await;
    consumer.frame().await.unwrap();
    let session = cluster.share.take_requests()[0].1.session;
    shutdown.trigger("the test stops it");
    let ended = cluster.share.ended(session, ShareSessionEnd::Restart);
    timeout(PATIENCE, ended).await.unwrap();
}

#[tokio::test]
async fn consumers_look_up_the_leader_of_partitions_that_moved() {
    let cluster = cluster().await;
    let client = connection(Some(1));
    let response = cluster.send_on(&client, 2, &fetch(0, &[0, 1, 9])).await;
    assert_eq!(partitions(&response), [(0, 0, 0, 1), (1, 6, 0, 0), (9, 3, 0, 0)]);
    let moved = &response.responses[0].partitions[1];
    assert_eq!(
        (moved.current_leader.leader_id, moved.current_leader.leader_epoch),
        (2, 5)
    );
    let endpoints: Vec<i32> = response.node_endpoints.iter().map(|node| node.node_id).collect();
    assert_eq!(endpoints, [2]);
    let (_, head) = cluster.share.take_requests().remove(0);
    assert_eq!(head.fetch.unwrap().max_wait_ms, 0, "an error is returned at once");
    let lost = cluster.send_on(&client, 2, &acknowledge(1, &[0, 1, 9])).await;
    assert_eq!(
        acknowledged(&lost),
        [(0, 0), (1, 6), (9, 3)],
        "each partition is answered"
    );
    // The broker knows better than this gateway's metadata.
    cluster.share.fail_partitions(ErrorCode::NotLeaderOrFollower);
    let refused = cluster
        .send_on(&client, 2, &with_acknowledgements(fetch(2, &[0])))
        .await;
    let data = &refused.responses[0].partitions[0];
    assert_eq!((data.error_code, data.acknowledge_error_code), (6, 6));
    assert_eq!(
        (data.current_leader.leader_id, data.current_leader.leader_epoch),
        (2, 6)
    );
}

#[tokio::test]
async fn a_session_keeps_a_limited_number_of_unknown_partitions() {
    let cluster = cluster().await;
    let client = connection(Some(1));
    cluster.send_on(&client, 2, &fetch(0, &[0])).await;
    for epoch in 1..=3 {
        let unknown: Vec<i32> = (-2_000 * epoch..-2_000 * (epoch - 1)).collect();
        let response = cluster.send_on(&client, 2, &fetch(epoch, &unknown)).await;
        assert!(partitions(&response).len() > 2_000, "each one gets its error");
    }
    let answered = partitions(&cluster.send_on(&client, 2, &fetch(4, &[])).await);
    assert_eq!((answered.len(), answered.last()), (1_001, Some(&(0, 0, 0, 1))));
}

#[tokio::test]
async fn a_bootstrap_address_leads_to_all_leaders() {
    let cluster = cluster().await;
    let response = cluster.send(2, &fetch(0, &[0, 1, 2])).await;
    assert_eq!(partitions(&response), [(0, 0, 0, 1), (1, 0, 0, 1), (2, 0, 0, 1)]);
    let mut brokers: Vec<i32> = cluster
        .share
        .take_requests()
        .iter()
        .map(|(broker, _)| *broker)
        .collect();
    brokers.sort_unstable();
    assert_eq!(brokers, [1, 2]);
}

#[tokio::test]
async fn invalid_requests_are_refused() {
    let cluster = cluster().await;
    let client = connection(Some(1));
    let changes: [fn(&mut ShareFetchRequest); 7] = [
        |request| request.group_id = None,
        |request| request.group_id = Some("".into()),
        |request| request.member_id = None,
        |request| request.member_id = Some("m".repeat(37).into()),
        |request| request.max_records = -1,
        |request| request.is_renew_ack = true,
        |request| *request = with_acknowledgements(request.clone()),
    ];
    for (n, change) in changes.iter().enumerate() {
        let mut request = fetch(0, &[0]);
        change(&mut request);
        let response = cluster.send_on(&client, 2, &request).await;
        assert_eq!(
            response.error_code,
            ErrorCode::InvalidRequest as i16,
            "change {n}"
        );
    }
    assert!(cluster.share.take_requests().is_empty());
}

#[tokio::test]
async fn a_renewal_fetches_no_records() {
    let cluster = cluster().await;
    let client = connection(Some(1));
    cluster.send_on(&client, 2, &fetch(0, &[0])).await;
    let renewal = ShareFetchRequest {
        is_renew_ack: true,
        max_wait_ms: 0,
        min_bytes: 0,
        max_bytes: 0,
        max_records: 0,
        ..with_acknowledgements(fetch(1, &[0]))
    };
    let response = cluster.send_on(&client, 2, &renewal).await;
    assert_eq!(partitions(&response), [(0, 0, 0, 0)]);
    let (_, head) = cluster.share.take_requests().remove(1);
    assert!(head.is_renew && head.fetch.is_none());
}

#[tokio::test]
async fn a_full_broker_answers_after_the_wait() {
    let cluster = cluster().await;
    let client = connection(Some(1));
    cluster.share.refuse_next(ErrorCode::ShareSessionLimitReached);
    let begun = Instant::now();
    let refused = cluster.send_on(&client, 2, &fetch(0, &[0])).await;
    assert_eq!(refused.error_code, 133);
    assert!(
        begun.elapsed() >= Duration::from_millis(100),
        "clients repeat the request at once"
    );
    assert_eq!(cluster.send_on(&client, 2, &fetch(1, &[])).await.error_code, 122);
    assert_eq!(cluster.send_on(&client, 2, &fetch(0, &[0])).await.error_code, 0);
}

#[tokio::test]
async fn a_lost_reply_releases_the_records() {
    let cluster = cluster().await;
    let client = connection(Some(1));
    cluster.send_on(&client, 2, &fetch(0, &[0])).await;
    let session = cluster.share.take_requests()[0].1.session;
    cluster.share.break_next();
    let lost = cluster
        .send_on(&client, 2, &with_acknowledgements(fetch(1, &[0])))
        .await;
    assert_eq!(partitions(&lost), [(0, 6, 7, 0)], "the outcome is unknown");
    cluster.share.take_requests();
    let next = cluster.send_on(&client, 2, &fetch(2, &[])).await;
    assert_eq!(
        partitions(&next),
        [(0, 0, 0, 1)],
        "the consumer's session continues"
    );
    let head = &cluster.share.take_requests()[0].1;
    assert!(
        head.begins_session && head.session != session,
        "the brokers see a new session"
    );
}

#[tokio::test]
async fn only_consumers_with_a_backlog_get_large_replies() {
    let cluster = cluster().await;
    let client = connection(Some(1));
    cluster.share.set_has_more();
    for (epoch, partitions) in [(0, &[0][..]), (1, &[])] {
        cluster.send_on(&client, 2, &fetch(epoch, partitions)).await;
    }
    let requests = cluster.share.take_requests();
    let sizes: Vec<u32> = requests
        .iter()
        .map(|(_, head)| head.fetch.as_ref().unwrap().max_bytes)
        .collect();
    assert!(sizes[0] <= 1 << 18 && sizes[1] >= 1 << 20, "{sizes:?}");
}
