//! The state of the controller quorum, as its leader reports it (KIP-595).

use strom_kafka_codec::messages::describe_quorum_request::{PartitionData, TopicData};
use strom_kafka_codec::messages::describe_quorum_response::PartitionData as QuorumState;
use strom_kafka_codec::messages::{DescribeQuorumRequest, DescribeQuorumResponse};

use crate::{Client, Deadline, KafkaError, Target};

pub const METADATA_TOPIC: &str = "__cluster_metadata";

/// The state of the metadata partition.
pub async fn describe_quorum(client: &Client) -> Result<QuorumState, KafkaError> {
    Ok(state_of(describe(client).await?))
}

pub fn state_of(response: DescribeQuorumResponse) -> QuorumState {
    let partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
    partitions.into_iter().next().unwrap_or_default()
}

/// The whole response, which also has the addresses of the controllers.
pub async fn describe(client: &Client) -> Result<DescribeQuorumResponse, KafkaError> {
    let subject = "describing the quorum";
    let build = |_: i16, _: Deadline| DescribeQuorumRequest {
        topics: vec![TopicData {
            topic_name: METADATA_TOPIC.into(),
            partitions: vec![PartitionData { partition_index: 0 }],
        }],
    };
    let failure = |response: &DescribeQuorumResponse| {
        let top = KafkaError::from_code(subject, response.error_code, response.error_message.as_deref());
        top.or_else(|| {
            let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.find_map(|p| KafkaError::from_code(subject, p.error_code, p.error_message.as_deref()))
        })
    };
    client.request_ok(Target::Any, subject, build, failure).await
}
