//! The eligible leader replicas of partitions (KIP-966), which only DescribeTopicPartitions returns.

use std::collections::{BTreeMap, BTreeSet};

use strom_kafka_codec::messages::describe_topic_partitions_request::Cursor;
use strom_kafka_codec::messages::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse};
use strom_types::ErrorCode;

use crate::{Client, Deadline, KafkaError, Target, TopicPartition};

/// The ELR and the last known ELR of each partition that has one.
pub async fn eligible_leaders(client: &Client) -> Result<BTreeMap<TopicPartition, Vec<i32>>, KafkaError> {
    let subject = "describing the partitions";
    let failure = |response: &DescribeTopicPartitionsResponse| {
        let mut topics = response.topics.iter();
        topics.find_map(|topic| KafkaError::from_code(subject, topic.error_code, None))
    };
    let (mut found, mut visited, mut cursor) = (BTreeMap::new(), BTreeSet::new(), None);
    loop {
        let build = |_: i16, _: Deadline| DescribeTopicPartitionsRequest {
            cursor: cursor.clone(),
            ..Default::default()
        };
        let page = client.request_ok(Target::Any, subject, build, failure).await?;
        for topic in page.topics {
            for partition in topic.partitions {
                let lists = [partition.eligible_leader_replicas, partition.last_known_elr];
                let brokers: Vec<i32> = lists.into_iter().flatten().flatten().collect();
                if !brokers.is_empty() {
                    let name = topic.name.as_deref().unwrap_or_default();
                    found.insert(TopicPartition::new(name, partition.partition_index), brokers);
                }
            }
        }
        let Some(next) = page.next_cursor else {
            return Ok(found);
        };
        if !visited.insert(TopicPartition::new(&next.topic_name, next.partition_index)) {
            return Err(KafkaError::Server {
                subject: subject.to_owned(),
                code: ErrorCode::UnknownServerError,
                message: Some("the server repeats a page".to_owned()),
            });
        }
        cursor = Some(Cursor {
            topic_name: next.topic_name,
            partition_index: next.partition_index,
        });
    }
}
