//! What the operator asks a cluster before it deletes a volume.

use std::time::Duration;

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use strom_kafka_codec::messages::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse};
use strom_types::ErrorCode;

use super::fake_broker::FakeBroker;
use super::security;
use crate::kafka::admin::acls::check_all_topics_visible;
use crate::kafka::admin::cluster::eligible_leaders;
use crate::kafka::{Client, ClientSecurity, Options, TopicPartition};

fn client_of(broker: &FakeBroker) -> Client {
    Client::new(Options {
        bootstrap: broker.address.parse().unwrap(),
        client_id: "test".to_owned(),
        security: ClientSecurity::default(),
        timeout: Duration::from_secs(60),
    })
}

#[tokio::test]
async fn a_topic_that_any_acl_hides_is_noticed() {
    type IsHidden = fn(&str) -> bool;
    let cases: [(IsHidden, bool); 4] = [
        (|_| false, false),
        (|name| name == "orders", true),
        (|name| name.starts_with("audit-"), true),
        (|name| name != "orders" && !name.starts_with("audit-"), true),
    ];
    for (is_hidden, is_noticed) in cases {
        let broker = FakeBroker::start(move |call| match call.key {
            ApiKey::DescribeAcls => security::answer(call),
            ApiKey::Metadata => {
                let mut response = call.metadata(&[("orders", 1)]);
                for topic in &mut response.topics {
                    if topic.name.as_deref().is_some_and(is_hidden) {
                        topic.error_code = ErrorCode::TopicAuthorizationFailed.kafka_code().unwrap();
                    }
                }
                call.reply(&response)
            }
            _ => call.basics(&[]),
        })
        .await;
        let error = check_all_topics_visible(&client_of(&broker)).await.err();
        let expected = is_noticed.then_some(Some(ErrorCode::TopicAuthorizationFailed));
        assert_eq!(error.map(|error| error.code()), expected);
    }
}

#[tokio::test]
async fn eligible_leaders_are_read_from_all_pages() {
    let broker = FakeBroker::start(|call| {
        if call.key != ApiKey::DescribeTopicPartitions {
            return call.basics(&[]);
        }
        let cursor = call.read::<DescribeTopicPartitionsRequest>().cursor;
        let index = cursor.map_or(0, |cursor| cursor.partition_index);
        let partition = DescribeTopicPartitionsResponsePartition {
            partition_index: index,
            eligible_leader_replicas: (index == 1).then(|| vec![7]),
            last_known_elr: (index == 2).then(|| vec![8]),
            ..Default::default()
        };
        call.reply(&DescribeTopicPartitionsResponse {
            topics: vec![DescribeTopicPartitionsResponseTopic {
                name: Some("orders".into()),
                partitions: vec![partition],
                ..Default::default()
            }],
            next_cursor: (index < 2).then(|| Cursor {
                topic_name: "orders".into(),
                partition_index: index + 1,
            }),
            ..Default::default()
        })
    })
    .await;
    let found = eligible_leaders(&client_of(&broker)).await.unwrap();
    let of = |partition, id| (TopicPartition::new("orders", partition), vec![id]);
    assert_eq!(found, [of(1, 7), of(2, 8)].into());
}

#[tokio::test]
async fn a_page_that_is_repeated_is_an_error() {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::DescribeTopicPartitions => call.reply(&DescribeTopicPartitionsResponse {
            next_cursor: Some(Cursor::default()),
            ..Default::default()
        }),
        _ => call.basics(&[]),
    })
    .await;
    let error = eligible_leaders(&client_of(&broker)).await.unwrap_err();
    assert!(error.to_string().contains("repeats a page"), "{error}");
}
