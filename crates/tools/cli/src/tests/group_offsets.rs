//! Resets of offsets in classic groups.

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::*;

use super::fake_broker::FakeBroker;
use super::golden::{answer, consumer_group, group, idle_broker};
use super::strom;
use crate::ExitCode;

/// The group has a committed offset in one partition of `orders`, and in a deleted topic.
#[tokio::test]
async fn a_reset_of_all_topics_reports_partitions_without_offsets() {
    let line = "group reset idle --all-topics --to-latest -o json";
    let ran = strom(&idle_broker().await, line, "").await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    assert_eq!(ran.out.matches("\"partition\": 0").count(), 1, "{}", ran.out);
    assert!(!ran.out.contains("\"partition\": 1"), "{}", ran.out);
    assert!(ran.err.contains("no offset there: orders-1;"), "{}", ran.err);
}

/// This is a cluster before its `strom.version` was raised.
#[tokio::test]
async fn a_new_group_can_get_offsets_on_a_cluster_with_classic_groups_only() {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::DescribeGroups => {
            let mut unknown = group();
            unknown.groups[0].error_code = 69;
            call.reply(&unknown)
        }
        ApiKey::ConsumerGroupDescribe => {
            let mut refused = consumer_group();
            refused.groups[0].error_code = 35;
            call.reply(&refused)
        }
        ApiKey::ShareGroupDescribe => {
            let refused = share_group_describe_response::DescribedGroup {
                error_code: 35,
                ..Default::default()
            };
            call.reply(&ShareGroupDescribeResponse {
                groups: vec![refused],
                ..Default::default()
            })
        }
        _ => answer(call),
    })
    .await;
    let reset = strom(&broker.address, "group reset new --topic orders --to-latest", "").await;
    assert_eq!(reset.code, ExitCode::Ok, "{}", reset.err);
    let described = strom(&broker.address, "group describe new", "").await;
    assert!(described.err.contains("GROUP_ID_NOT_FOUND"), "{}", described.err);
}
