//! Requests to partition leaders or to any broker: offsets, epochs, producers, log directories, producer ids.

use strom_kafka_codec::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use strom_kafka_codec::messages::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, DeleteRecordsRequest, DescribeLogDirsRequest,
    DescribeProducersRequest, InitProducerIdRequest, ListOffsetsRequest, ListOffsetsResponse,
    alter_replica_log_dirs_request, delete_records_request, describe_log_dirs_request,
    describe_producers_request,
};
use strom_proto::convert::topic_id_bytes;
use strom_types::ErrorCode;
use tonic::Status;

use super::cluster::{Cluster, partition_record, topic_id};

fn latest(topics: &[(&str, &[i32])]) -> ListOffsetsRequest {
    let partition = |index: &i32| ListOffsetsPartition {
        partition_index: *index,
        timestamp: -1,
        ..Default::default()
    };
    ListOffsetsRequest {
        replica_id: -1,
        topics: topics
            .iter()
            .map(|(name, partitions)| ListOffsetsTopic {
                name: (*name).to_owned().into(),
                partitions: partitions.iter().map(partition).collect(),
            })
            .collect(),
        ..Default::default()
    }
}

fn offsets(response: &ListOffsetsResponse) -> Vec<Vec<(i32, i16, i64)>> {
    let topics = response.topics.iter();
    topics
        .map(|topic| {
            let partitions = topic.partitions.iter();
            partitions
                .map(|p| (p.partition_index, p.error_code, p.offset))
                .collect()
        })
        .collect()
}

#[tokio::test]
async fn each_leader_gets_one_request_and_the_order_is_kept() {
    let cluster = Cluster::with_topics().await;
    // Partitions 0 and 2 are led by broker 1, partition 1 by broker 2.
    let request = latest(&[("orders", &[2, 1, 9, 0]), ("missing", &[0]), ("orders", &[2])]);
    let response = cluster.send(11, &request).await;
    assert_eq!(
        offsets(&response),
        vec![
            vec![(2, 0, 102), (1, 0, 201), (9, 3, -1), (0, 0, 100)],
            vec![(0, 3, -1)],
            vec![(2, 42, -1)],
        ],
        "a partition that is named twice is INVALID_REQUEST"
    );
    assert_eq!(cluster.brokers[0].take_calls(), ["list_offsets"]);
    assert_eq!(cluster.brokers[1].take_calls(), ["list_offsets"]);
    let old = cluster.send(3, &latest(&[("orders", &[0])])).await;
    assert_eq!(
        old.topics[0].partitions[0].leader_epoch, -1,
        "version 3 has no epochs"
    );
}

#[tokio::test]
async fn failures_of_leaders_make_clients_refresh_their_metadata() {
    let cluster = Cluster::with_topics().await;
    let request = latest(&[("orders", &[0, 1])]);
    cluster.brokers[1].script(|script| script.status = Some(Status::unavailable("gone")));
    let half = cluster.send(7, &request).await;
    assert_eq!(offsets(&half), vec![vec![(0, 0, 100), (1, 6, -1)]]);
    cluster.brokers[0].script(|script| script.leave_out_last = true);
    let short = cluster.send(7, &request).await;
    assert_eq!(offsets(&short), vec![vec![(0, 6, -1), (1, 6, -1)]]);
    let id = topic_id_bytes(topic_id(1));
    let at = cluster
        .controller
        .commit(vec![partition_record(&id, 0, None, &[1, 2])]);
    cluster.wait_for(at).await;
    let leaderless = cluster.send(7, &latest(&[("orders", &[0])])).await;
    assert_eq!(offsets(&leaderless), vec![vec![(0, 6, -1)]]);
}

#[tokio::test]
async fn an_unknown_deletion_of_records_is_not_reported_as_failed() {
    let cluster = Cluster::with_topics().await;
    let request = |topic: &'static str| DeleteRecordsRequest {
        topics: vec![delete_records_request::DeleteRecordsTopic {
            name: topic.into(),
            partitions: vec![delete_records_request::DeleteRecordsPartition {
                partition_index: 0,
                offset: 30,
            }],
        }],
        timeout_ms: 1000,
    };
    let result = |response: strom_kafka_codec::messages::DeleteRecordsResponse| {
        let partition = &response.topics[0].partitions[0];
        (partition.error_code, partition.low_watermark)
    };
    assert_eq!(result(cluster.send(2, &request("orders")).await), (0, 30));
    assert_eq!(
        result(cluster.send(2, &request("__consumer_offsets")).await),
        (17, -1)
    );
    cluster.script_brokers(|script| script.status = Some(Status::unavailable("gone")));
    assert_eq!(
        result(cluster.send(2, &request("orders")).await),
        (7, -1),
        "REQUEST_TIMED_OUT"
    );
}

#[tokio::test]
async fn producers_of_a_partition_are_described() {
    let cluster = Cluster::with_topics().await;
    let request = DescribeProducersRequest {
        topics: ["orders", "no/name"]
            .map(|name| describe_producers_request::TopicRequest {
                name: name.into(),
                partition_indexes: vec![1],
            })
            .into(),
    };
    let response = cluster.send(0, &request).await;
    let partition = &response.topics[0].partitions[0];
    assert_eq!(
        (partition.error_code, partition.active_producers[0].producer_id),
        (0, 1)
    );
    let refused = &response.topics[1].partitions[0];
    assert_eq!(refused.error_code, 17);
    assert!(refused.error_message.is_some());
}

#[tokio::test]
async fn log_directories_are_those_of_the_addressed_broker() {
    let cluster = Cluster::with_topics().await;
    let request = DescribeLogDirsRequest {
        topics: Some(vec![describe_log_dirs_request::DescribableLogDirTopic {
            topic: "orders".into(),
            partitions: vec![1, 0],
        }]),
    };
    let one = cluster.send_at(Some(2), 5, &request).await;
    assert_eq!(one.results.len(), 1);
    let dir = &one.results[0];
    assert_eq!(
        (dir.log_dir.as_str(), dir.total_bytes, dir.is_cordoned),
        ("/data", 1 << 40, true)
    );
    assert_eq!(dir.topics[0].name, "orders");
    let sizes: Vec<_> = dir.topics[0]
        .partitions
        .iter()
        .map(|p| (p.partition_index, p.partition_size))
        .collect();
    assert_eq!(sizes, [(0, 4096), (1, 4096)]);
    let all = cluster.send(5, &request).await;
    let paths: Vec<&str> = all.results.iter().map(|dir| dir.log_dir.as_str()).collect();
    assert_eq!(paths, ["broker-1:/data", "broker-2:/data"]);
    cluster.script_brokers(|script| script.status = Some(Status::unavailable("gone")));
    assert_eq!(cluster.send_at(Some(2), 3, &request).await.error_code, 7);
    let old = cluster.send_at(Some(2), 2, &request).await;
    assert_eq!((old.error_code, old.results[0].error_code), (0, 7));
}

#[tokio::test]
async fn replicas_move_on_the_broker_whose_directory_is_named() {
    let cluster = Cluster::with_topics().await;
    let to = |path: &str| AlterReplicaLogDirsRequest {
        dirs: vec![alter_replica_log_dirs_request::AlterReplicaLogDir {
            path: path.to_owned().into(),
            topics: vec![alter_replica_log_dirs_request::AlterReplicaLogDirTopic {
                name: "orders".into(),
                partitions: vec![7, 0],
            }],
        }],
    };
    let codes = |response: AlterReplicaLogDirsResponse| -> Vec<_> {
        let partitions = response.results[0].partitions.iter();
        partitions.map(|p| (p.partition_index, p.error_code)).collect()
    };
    assert_eq!(
        codes(cluster.send_at(Some(2), 2, &to("/data")).await),
        [(7, 3), (0, 0)]
    );
    assert_eq!(
        codes(cluster.send_at(Some(2), 2, &to("/other")).await),
        [(7, 3), (0, 57)]
    );
    assert_eq!(
        codes(cluster.send(2, &to("broker-1:/data")).await),
        [(7, 3), (0, 0)]
    );
    assert_eq!(
        codes(cluster.send(2, &to("/data")).await),
        [(7, 3), (0, 57)],
        "whose?"
    );
    cluster.script_brokers(|script| script.status = Some(Status::unavailable("gone")));
    assert_eq!(
        codes(cluster.send_at(Some(2), 2, &to("/data")).await),
        [(7, 3), (0, 7)]
    );
}

#[tokio::test]
async fn producer_ids_come_from_any_broker() {
    let cluster = Cluster::with_topics().await;
    let request = InitProducerIdRequest {
        transactional_id: None,
        ..Default::default()
    };
    let ask = |broker| cluster.send_at(broker, 5, &request);
    assert_eq!(
        ask(Some(2)).await.producer_id,
        1002,
        "the broker that the client is connected to"
    );
    cluster.brokers[1].script(|script| script.status = Some(Status::unavailable("gone")));
    let other = ask(Some(2)).await;
    assert_eq!(
        (other.error_code, other.producer_id, other.producer_epoch),
        (0, 1001, 0)
    );
    cluster.script_brokers(|script| {
        script.status = None;
        script.error = ErrorCode::CoordinatorNotAvailable as i32;
    });
    let none = ask(None).await;
    assert_eq!(
        (none.error_code, none.producer_id, none.producer_epoch),
        (14, -1, -1)
    );
}
