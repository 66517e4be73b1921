//! Tests resets of groups of Kafka Streams applications (KIP-1071).

use axum::http::StatusCode;
use serde_json::json;
use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::*;

use super::fake_broker::{Answer, Call, FakeBroker};
use super::fake_cluster::{self, Records};
use super::{Browser, config};

const GROUP_ID_NOT_FOUND: i16 = 69;

/// The application `counts` is stopped. It has committed offset 1 of its input `orders` and of an internal topic.
pub(super) fn answer(call: &Call) -> Answer {
    match call.key {
        ApiKey::Metadata => call.basics(&[("orders", 2), ("counts-repartition", 1)]),
        ApiKey::DescribeGroups => call.reply(&DescribeGroupsResponse {
            groups: vec![describe_groups_response::DescribedGroup {
                error_code: GROUP_ID_NOT_FOUND,
                ..Default::default()
            }],
            ..Default::default()
        }),
        ApiKey::ConsumerGroupDescribe => call.reply(&ConsumerGroupDescribeResponse {
            groups: vec![consumer_group_describe_response::DescribedGroup {
                error_code: GROUP_ID_NOT_FOUND,
                ..Default::default()
            }],
            ..Default::default()
        }),
        ApiKey::ShareGroupDescribe => call.reply(&ShareGroupDescribeResponse {
            groups: vec![share_group_describe_response::DescribedGroup {
                error_code: GROUP_ID_NOT_FOUND,
                ..Default::default()
            }],
            ..Default::default()
        }),
        ApiKey::StreamsGroupDescribe => call.reply(&StreamsGroupDescribeResponse {
            groups: vec![group()],
            ..Default::default()
        }),
        ApiKey::OffsetFetch => call.reply(&OffsetFetchResponse {
            topics: vec![committed("orders"), committed("counts-repartition")],
            ..Default::default()
        }),
        _ => fake_cluster::answer(&Records::new(), call),
    }
}

fn group() -> streams_group_describe_response::DescribedGroup {
    use streams_group_describe_response::{DescribedGroup, Subtopology, TopicInfo, Topology};
    let first = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["orders".into()],
        repartition_sink_topics: vec!["counts-repartition".into()],
        ..Default::default()
    };
    let second = Subtopology {
        subtopology_id: "1".into(),
        repartition_source_topics: vec![TopicInfo {
            name: "counts-repartition".into(),
            partitions: 1,
            ..Default::default()
        }],
        ..Default::default()
    };
    DescribedGroup {
        group_id: "counts".into(),
        group_state: "Empty".into(),
        topology: Some(Topology {
            epoch: 0,
            subtopologies: Some(vec![first, second]),
        }),
        ..Default::default()
    }
}

fn committed(topic: &'static str) -> offset_fetch_response::OffsetFetchResponseTopic {
    offset_fetch_response::OffsetFetchResponseTopic {
        name: topic.into(),
        partitions: vec![offset_fetch_response::OffsetFetchResponsePartition {
            committed_offset: 1,
            ..Default::default()
        }],
    }
}

#[tokio::test]
async fn a_reset_of_all_topics_leaves_out_internal_topics() {
    let broker = FakeBroker::start(answer).await;
    let mut browser = Browser::open(config(&broker.address));
    let all = json!({"group": "counts", "topics": null, "to": "earliest"});
    let (status, plan) = browser.post("/api/group/reset", all).await;
    assert_eq!(status, StatusCode::OK, "{plan}");
    assert_eq!(
        plan["partitions"],
        json!([
            {"topic": "orders", "partition": 0, "before": 1, "after": 0, "lag": 0},
            {"topic": "orders", "partition": 1, "before": null, "after": 0, "lag": 0},
        ])
    );
    let one = json!({"group": "counts", "topics": [{"topic": "counts-repartition"}], "to": "earliest"});
    let (_, plan) = browser.post("/api/group/reset", one).await;
    assert_eq!(
        plan["partitions"],
        json!([{"topic": "counts-repartition", "partition": 0, "before": 1, "after": 0, "lag": 0}]),
        "it can be named"
    );
}
