//! The state of the controller quorum, as its leader reports it (KIP-595).

use strom_kafka_codec::messages::describe_quorum_request::{PartitionData, TopicData};
use strom_kafka_codec::messages::describe_quorum_response::{PartitionData as QuorumState, ReplicaState};
use strom_kafka_codec::messages::{DescribeQuorumRequest, DescribeQuorumResponse};

use crate::{Client, Deadline, KafkaError, Target};

pub const METADATA_TOPIC: &str = "__cluster_metadata";
/// Voters fetch from the leader several times a second.
const SILENT_MS: i64 = 3_000;

/// The voters that have not fetched from the leader for `SILENT_MS` by the leader's clock, or not since it was
/// elected.
pub fn silent_voters(state: &QuorumState) -> Vec<i32> {
    let last_fetch = |voter: &&ReplicaState| voter.last_fetch_timestamp;
    let now = state.current_voters.iter().map(|voter| last_fetch(&voter)).max();
    let silent = state.current_voters.iter().filter(|voter| {
        voter.replica_id != state.leader_id && last_fetch(voter) < now.unwrap_or(0).saturating_sub(SILENT_MS)
    });
    silent.map(|voter| voter.replica_id).collect()
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voters_that_stopped_fetching_are_silent() {
        let heard = |replica_id, last_fetch_timestamp| ReplicaState {
            replica_id,
            last_fetch_timestamp,
            ..Default::default()
        };
        let silent = |voters| {
            silent_voters(&QuorumState {
                leader_id: 1,
                current_voters: voters,
                ..Default::default()
            })
        };
        assert_eq!(
            silent(vec![heard(1, -1), heard(2, 90_000), heard(3, 89_000)]),
            Vec::<i32>::new()
        );
        assert_eq!(
            silent(vec![heard(1, -1), heard(2, 90_000), heard(3, 80_000)]),
            [3]
        );
        assert_eq!(
            silent(vec![heard(1, 90_000), heard(2, 90_000), heard(3, -1)]),
            [3]
        );
    }
}
