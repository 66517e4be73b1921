//! Creates and deletes topics, and adds partitions.

use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::create_partitions_request::CreatePartitionsTopic;
use strom_kafka_codec::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use strom_kafka_codec::messages::create_topics_response::CreatableTopicResult;
use strom_kafka_codec::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse,
};
use strom_types::ErrorCode;

use super::units::config_value;
use crate::{Client, Deadline, KafkaError, Target};

/// A topic to create.
#[derive(Debug)]
pub struct NewTopic<'a> {
    pub name: &'a str,
    pub partitions: Option<i32>,
    pub replication_factor: Option<i16>,
    pub configs: Vec<(&'a str, &'a str)>,
    pub validate_only: bool,
}

/// Creates one topic.
pub async fn create_topic(client: &Client, spec: &NewTopic<'_>) -> Result<CreatableTopicResult, KafkaError> {
    let subject = format!("topic {}", spec.name);
    let configs = spec.configs.iter().map(|(key, value)| CreatableTopicConfig {
        name: ByteStr::from((*key).to_owned()),
        value: Some(ByteStr::from(config_value(key, value).into_owned())),
    });
    let topic = CreatableTopic {
        name: ByteStr::from(spec.name.to_owned()),
        num_partitions: spec.partitions.unwrap_or(-1),
        replication_factor: spec.replication_factor.unwrap_or(-1),
        assignments: Vec::new(),
        configs: configs.collect(),
    };
    let build = |_: i16, deadline: Deadline| CreateTopicsRequest {
        topics: vec![topic.clone()],
        timeout_ms: deadline.remaining_ms(),
        validate_only: spec.validate_only,
    };
    let failure = |topic: &CreatableTopicResult| {
        KafkaError::from_code(&subject, topic.error_code, topic.error_message.as_deref())
    };
    let first = |response: &CreateTopicsResponse| response.topics.first().and_then(failure);
    let response = client.request(Target::Any, &subject, build, first).await?;
    let topic = response.topics.into_iter().next().unwrap_or_default();
    failure(&topic).map_or(Ok(topic), Err)
}

/// Increases the number of partitions to `count`.
pub async fn set_partition_count(
    client: &Client,
    name: &str,
    count: i32,
    validate_only: bool,
) -> Result<(), KafkaError> {
    let subject = format!("partitions of topic {name}");
    let build = |_: i16, deadline: Deadline| CreatePartitionsRequest {
        topics: vec![CreatePartitionsTopic {
            name: ByteStr::from(name.to_owned()),
            count,
            assignments: None,
        }],
        timeout_ms: deadline.remaining_ms(),
        validate_only,
    };
    let failure = |response: &CreatePartitionsResponse| {
        let mut results = response.results.iter();
        results.find_map(|r| KafkaError::from_code(&subject, r.error_code, r.error_message.as_deref()))
    };
    client.request_ok(Target::Any, &subject, build, failure).await?;
    Ok(())
}

/// Deletes one topic.
pub async fn delete_topic(client: &Client, name: &str) -> Result<(), KafkaError> {
    let subject = format!("topic {name}");
    let build = |_: i16, deadline: Deadline| DeleteTopicsRequest {
        topic_names: vec![ByteStr::from(name.to_owned())],
        timeout_ms: deadline.remaining_ms(),
        ..Default::default()
    };
    let failure = |response: &DeleteTopicsResponse| {
        let mut results = response.responses.iter();
        results.find_map(|r| KafkaError::from_code(&subject, r.error_code, r.error_message.as_deref()))
    };
    // Another attempt would not find the topic either.
    let retriable = |error: &KafkaError| error.code() != Some(ErrorCode::UnknownTopicOrPartition);
    let response = client
        .request(Target::Any, &subject, build, |r| failure(r).filter(retriable))
        .await?;
    failure(&response).map_or(Ok(()), Err)
}
