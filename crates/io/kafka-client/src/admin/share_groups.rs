//! How far share groups have read (KIP-932).

use std::collections::BTreeMap;

use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use strom_kafka_codec::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use strom_kafka_codec::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use strom_kafka_codec::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
};
use strom_types::{DEAD_LETTER_FAILURE_PREFIX, DEAD_LETTERS_WAITING, Offset};
use uuid::Uuid;

use super::groups::SHARE;
use crate::consume::offsets::Offsets;
use crate::{Client, Deadline, KafkaError, Target, TopicPartition};

/// The progress of a share group in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareProgress {
    /// The first record that the group has not finished with. `None` if the group has not read the partition yet.
    pub start_offset: Option<Offset>,
    /// Number of records that the group has not finished with. `None` if it is unknown.
    pub lag: Option<i64>,
    /// A sentence about why records wait for the dead-letter topic. Only Strom reports it.
    pub dead_letter_failure: Option<String>,
    /// Whether records wait for their dead letters, with or without a failure.
    pub has_waiting_letters: bool,
}

/// What a cluster reports for a partition that a share group has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SharePosition {
    pub topic_id: Uuid,
    /// In Kafka, the records of the last acknowledgement may follow it.
    pub start_offset: Offset,
    pub lag: Option<i64>,
}

async fn describe_share_offsets(
    client: &Client,
    group: &str,
) -> Result<DescribeShareGroupOffsetsResponse, KafkaError> {
    let subject = format!("offsets of group {group}");
    let build = |_: i16, _: Deadline| DescribeShareGroupOffsetsRequest {
        groups: vec![DescribeShareGroupOffsetsRequestGroup {
            group_id: ByteStr::from(group.to_owned()),
            topics: None,
        }],
    };
    let failure = |response: &DescribeShareGroupOffsetsResponse| {
        let mut groups = response.groups.iter();
        groups.find_map(|g| KafkaError::from_code(&subject, g.error_code, g.error_message.as_deref()))
    };
    client
        .request_ok(Target::Group(group), &subject, build, failure)
        .await
}

/// The position of a share group in each partition that it has read. Fails if that of a partition is unknown.
pub async fn share_positions(
    client: &Client,
    group: &str,
) -> Result<BTreeMap<TopicPartition, SharePosition>, KafkaError> {
    let response = describe_share_offsets(client, group).await?;
    let mut positions = BTreeMap::new();
    for topic in response.groups.iter().flat_map(|group| &group.topics) {
        for partition in &topic.partitions {
            let key = TopicPartition::new(&topic.topic_name, partition.partition_index);
            let subject = format!("offset of {key} in group {group}");
            KafkaError::check(subject, partition.error_code, partition.error_message.as_deref())?;
            if partition.start_offset >= 0 {
                let position = SharePosition {
                    topic_id: topic.topic_id,
                    start_offset: partition.start_offset,
                    lag: (partition.lag >= 0).then_some(partition.lag),
                };
                positions.insert(key, position);
            }
        }
    }
    Ok(positions)
}

/// All partitions that a share group has a state for.
pub async fn share_progress(
    client: &Client,
    group: &str,
) -> Result<BTreeMap<TopicPartition, ShareProgress>, KafkaError> {
    let response = describe_share_offsets(client, group).await?;
    let known = |number: i64| (number >= 0).then_some(number);
    let topics = response.groups.iter().flat_map(|group| &group.topics);
    let partitions = topics.flat_map(|topic| {
        topic.partitions.iter().map(|partition| {
            let message = partition.error_message.as_deref();
            let failure = message.filter(|message| message.starts_with(DEAD_LETTER_FAILURE_PREFIX));
            let progress = ShareProgress {
                start_offset: known(partition.start_offset),
                lag: known(partition.lag),
                dead_letter_failure: failure.map(str::to_owned),
                has_waiting_letters: failure.is_some() || message == Some(DEAD_LETTERS_WAITING),
            };
            (
                TopicPartition::new(&topic.topic_name, partition.partition_index),
                progress,
            )
        })
    });
    Ok(partitions.collect())
}

/// Sets where a share group without members continues to read. Creates the group if it does not exist.
async fn alter_share_offsets(client: &Client, group: &str, offsets: &Offsets) -> Result<(), KafkaError> {
    let subject = format!("offsets of group {group}");
    let mut topics: BTreeMap<&str, Vec<AlterShareGroupOffsetsRequestPartition>> = BTreeMap::new();
    for (key, &start_offset) in offsets {
        let partition = AlterShareGroupOffsetsRequestPartition {
            partition_index: key.partition,
            start_offset,
        };
        topics.entry(&key.topic).or_default().push(partition);
    }
    let build = |_: i16, _: Deadline| AlterShareGroupOffsetsRequest {
        group_id: ByteStr::from(group.to_owned()),
        topics: topics
            .iter()
            .map(|(name, partitions)| AlterShareGroupOffsetsRequestTopic {
                topic_name: ByteStr::from((*name).to_owned()),
                partitions: partitions.clone(),
            })
            .collect(),
    };
    let failure = |response: &AlterShareGroupOffsetsResponse| {
        let whole = KafkaError::from_code(&subject, response.error_code, response.error_message.as_deref());
        let mut topics = response.responses.iter();
        whole.or_else(|| {
            topics.find_map(|topic| {
                let mut partitions = topic.partitions.iter();
                partitions.find_map(|partition| {
                    let subject = format!("{}-{}", topic.topic_name, partition.partition_index);
                    KafkaError::from_code(subject, partition.error_code, partition.error_message.as_deref())
                })
            })
        })
    };
    client
        .request_ok(Target::Group(group), &subject, build, failure)
        .await?;
    Ok(())
}

/// Deletes what a share group without members has stored about a topic.
pub async fn delete_share_offsets(client: &Client, group: &str, topic: &str) -> Result<(), KafkaError> {
    let subject = format!("offsets of group {group} in topic {topic}");
    let build = |_: i16, _: Deadline| DeleteShareGroupOffsetsRequest {
        group_id: ByteStr::from(group.to_owned()),
        topics: vec![DeleteShareGroupOffsetsRequestTopic {
            topic_name: ByteStr::from(topic.to_owned()),
        }],
    };
    let failure = |response: &DeleteShareGroupOffsetsResponse| {
        let whole = KafkaError::from_code(&subject, response.error_code, response.error_message.as_deref());
        let mut topics = response.responses.iter();
        whole.or_else(|| {
            topics.find_map(|topic| {
                KafkaError::from_code(&subject, topic.error_code, topic.error_message.as_deref())
            })
        })
    };
    client
        .request_ok(Target::Group(group), &subject, build, failure)
        .await?;
    Ok(())
}

/// The first offset that a group has not finished with in each partition. `kind` is the group's type.
pub async fn stored_offsets(client: &Client, group: &str, kind: &str) -> Result<Offsets, KafkaError> {
    match kind == SHARE {
        true => {
            let positions = share_positions(client, group).await?.into_iter();
            Ok(positions
                .map(|(key, position)| (key, position.start_offset))
                .collect())
        }
        false => client.committed(group).await,
    }
}

/// Replaces these offsets of a group without members.
pub async fn store_offsets(
    client: &Client,
    group: &str,
    kind: &str,
    offsets: &Offsets,
) -> Result<(), KafkaError> {
    match kind == SHARE {
        true => alter_share_offsets(client, group, offsets).await,
        false => client.commit(group, None, offsets).await,
    }
}
