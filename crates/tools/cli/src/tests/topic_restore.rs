//! `strom topic restore`, against a scripted broker.

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::create_topics_response::CreatableTopicResult;
use strom_kafka_codec::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use strom_kafka_codec::messages::{CreateTopicsResponse, DescribeLogDirsResponse, ListOffsetsResponse};

use super::fake_broker::FakeBroker;
use super::{CommandResult, strom};
use crate::ExitCode;

const OFFSET_NOT_AVAILABLE: i16 = 78;

/// Restores a topic with one partition. ListOffsets returns this error code for it.
async fn restore(leader_id: i32, error_code: i16) -> CommandResult {
    let broker = FakeBroker::start(move |call| match call.key {
        ApiKey::CreateTopics => call.reply(&CreateTopicsResponse {
            topics: vec![CreatableTopicResult {
                name: "orders".into(),
                num_partitions: 1,
                ..Default::default()
            }],
            ..Default::default()
        }),
        ApiKey::Metadata => {
            let mut metadata = call.metadata(&[("orders", 1)]);
            for partition in metadata.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                (partition.leader_id, partition.replica_nodes) = (leader_id, vec![1]);
            }
            call.reply(&metadata)
        }
        ApiKey::ListOffsets => call.reply(&ListOffsetsResponse {
            topics: vec![ListOffsetsTopicResponse {
                name: "orders".into(),
                partitions: vec![ListOffsetsPartitionResponse {
                    error_code,
                    ..Default::default()
                }],
            }],
            ..Default::default()
        }),
        ApiKey::DescribeLogDirs => call.reply(&DescribeLogDirsResponse::default()),
        _ => call.basics(&[]),
    })
    .await;
    let line = "topic restore orders --time 2026-12-22T14:03:00Z --stall-timeout 1ms";
    strom(&broker.address, line, "").await
}

#[tokio::test]
async fn a_topic_is_restored_once_its_records_can_be_read() {
    let ran = restore(1, 0).await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    for (leader, hint) in [(1, "min.insync.replicas"), (-1, "may have new records")] {
        let ran = restore(leader, OFFSET_NOT_AVAILABLE).await;
        assert!(ran.code != ExitCode::Ok && ran.out.is_empty(), "{}", ran.out);
        assert!(ran.err.contains(hint), "{}", ran.err);
    }
}

#[tokio::test]
async fn a_refusal_suggests_commands_with_their_required_options() {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::CreateTopics => call.reply(&CreateTopicsResponse {
            topics: vec![CreatableTopicResult {
                error_code: 40,
                error_message: Some("The backup has no topic 'orders'.".into()),
                ..Default::default()
            }],
            ..Default::default()
        }),
        _ => call.basics(&[]),
    })
    .await;
    let ran = strom(&broker.address, "topic restore orders", "").await;
    for hint in ["`strom backup list`", "`strom backup verify --from URL`"] {
        assert!(ran.err.contains(hint), "{}", ran.err);
    }
}
