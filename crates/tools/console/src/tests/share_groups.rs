//! Tests resets of share groups (KIP-932).

use serde_json::json;
use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
};
use strom_kafka_codec::messages::*;
use strom_types::DEAD_LETTERS_WAITING;

use super::fake_broker::{Answer, Call, FakeBroker};
use super::{Browser, config, streams_groups};

/// The group has no members. Records of `orders-0` wait for their dead letters.
fn answer(call: &Call) -> Answer {
    match call.key {
        ApiKey::ShareGroupDescribe => call.reply(&ShareGroupDescribeResponse {
            groups: vec![share_group_describe_response::DescribedGroup {
                group_state: "Empty".into(),
                ..Default::default()
            }],
            ..Default::default()
        }),
        ApiKey::DescribeShareGroupOffsets => {
            let topic = DescribeShareGroupOffsetsResponseTopic {
                topic_name: "orders".into(),
                partitions: vec![DescribeShareGroupOffsetsResponsePartition {
                    error_message: Some(DEAD_LETTERS_WAITING.into()),
                    ..Default::default()
                }],
                ..Default::default()
            };
            call.reply(&DescribeShareGroupOffsetsResponse {
                groups: vec![DescribeShareGroupOffsetsResponseGroup {
                    topics: vec![topic],
                    ..Default::default()
                }],
                ..Default::default()
            })
        }
        _ => streams_groups::answer(call),
    }
}

#[tokio::test]
async fn the_preview_of_a_reset_warns_if_it_drops_waiting_dead_letters() {
    let broker = FakeBroker::start(answer).await;
    let mut browser = Browser::open(config(&broker.address));
    for (partition, warns) in [(0, true), (1, false)] {
        let topics = json!([{"topic": "orders", "partitions": [partition]}]);
        let reset = json!({"group": "jobs", "topics": topics, "to": "latest"});
        let (status, plan) = browser.post("/api/group/reset", reset).await;
        assert!(status.is_success(), "{plan}");
        let warnings = plan["warnings"].to_string();
        assert_eq!(warnings.contains("without a dead letter"), warns, "{plan}");
    }
}
