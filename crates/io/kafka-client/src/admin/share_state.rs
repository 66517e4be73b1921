//! The delivery states of a share group's records after its start offset.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::read_share_group_state_request::{PartitionData, ReadStateData};
use strom_kafka_codec::messages::read_share_group_state_response::{PartitionResult, StateBatch};
use strom_kafka_codec::messages::{ReadShareGroupStateRequest, ReadShareGroupStateResponse};
use strom_types::{ErrorCode, Offset};
use tokio::time::timeout;
use uuid::Uuid;

use crate::{Client, KafkaError};

/// Time limit for all requests. A broker that hangs must not cost the caller its own deadline.
const READ_MAX: Duration = Duration::from_secs(1);
/// Kafka stores any other epoch, which could fence the partition's leader.
const NO_LEADER_EPOCH: i32 = -1;

/// What a share coordinator has stored for one partition.
#[derive(Debug, PartialEq)]
pub enum StoredShareState {
    Stored {
        start_offset: Offset,
        batches: Vec<StateBatch>,
    },
    /// Another request may succeed.
    Unavailable,
}

/// By topic id and partition index.
pub type StoredShareStates = BTreeMap<(Uuid, i32), StoredShareState>;

impl StoredShareState {
    /// `None` if the request is refused.
    fn of(result: PartitionResult) -> Option<Self> {
        let error = KafkaError::from_code("", result.error_code, None);
        match error.map(|error| error.code()) {
            None if result.start_offset >= 0 => Some(Self::Stored {
                start_offset: result.start_offset,
                batches: result.state_batches,
            }),
            Some(Some(
                ErrorCode::NotCoordinator
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::CoordinatorLoadInProgress,
            )) => Some(Self::Unavailable),
            _ => None,
        }
    }
}

/// Leaves out the partitions for which the cluster refuses the request. It needs ClusterAction on the cluster, and Strom
/// serves it from feature level 10 on.
pub async fn stored_share_states(
    client: &Client,
    group: &str,
    partitions: &[(Uuid, i32)],
) -> StoredShareStates {
    let mut topics: BTreeMap<Uuid, Vec<PartitionData>> = BTreeMap::new();
    for &(topic_id, partition) in partitions {
        topics.entry(topic_id).or_default().push(PartitionData {
            partition,
            leader_epoch: NO_LEADER_EPOCH,
        });
    }
    let request = ReadShareGroupStateRequest {
        group_id: ByteStr::from(group.to_owned()),
        topics: Vec::from_iter(
            topics
                .into_iter()
                .map(|(topic_id, partitions)| ReadStateData { topic_id, partitions }),
        ),
    };
    if request.topics.is_empty() {
        return StoredShareStates::new();
    }
    match Box::pin(read_states(client, &request)).await {
        Ok(responses) => merge(responses),
        Err(KafkaError::Unsupported { .. }) => StoredShareStates::new(),
        Err(_) => {
            let keys = partitions.iter();
            keys.map(|key| (*key, StoredShareState::Unavailable)).collect()
        }
    }
}

/// The answer of a partition's coordinator counts, and not those of the other brokers.
fn merge(responses: Vec<ReadShareGroupStateResponse>) -> StoredShareStates {
    let mut states = BTreeMap::new();
    for topic in responses.into_iter().flat_map(|response| response.results) {
        for result in topic.partitions {
            let state = states
                .entry((topic.topic_id, result.partition))
                .or_insert(Some(StoredShareState::Unavailable));
            if *state == Some(StoredShareState::Unavailable) {
                *state = StoredShareState::of(result);
            }
        }
    }
    let states = states.into_iter();
    states.filter_map(|(key, state)| Some((key, state?))).collect()
}

/// Each partition has its own coordinator. FindCoordinator is not used, because Kafka answers a user without
/// ClusterAction through an exception. So one broker gets the request, and all get it if that one allows it.
async fn read_states(
    client: &Client,
    request: &ReadShareGroupStateRequest,
) -> Result<Vec<ReadShareGroupStateResponse>, KafkaError> {
    let deadline = client.deadline().within(READ_MAX);
    let read = |broker: Option<i32>| async move {
        let connection = match broker {
            Some(broker) => client.broker(broker, deadline).await?,
            None => client.any(deadline).await?,
        };
        connection.call(deadline, |_| request.clone()).await
    };
    let mut responses = vec![read(None).await?];
    if responses.iter().any(needs_other_brokers)
        && let Ok(Ok(brokers)) = timeout(deadline.remaining(), client.broker_ids()).await
    {
        let reads = Vec::from_iter(brokers.into_iter().map(Some).map(read));
        responses.extend(join_all(reads).await.into_iter().flatten());
    }
    Ok(responses)
}

fn needs_other_brokers(response: &ReadShareGroupStateResponse) -> bool {
    let mut results = response.results.iter().flat_map(|topic| &topic.partitions);
    results.any(|result| i32::from(result.error_code) == ErrorCode::NotCoordinator as i32)
}

#[cfg(test)]
mod tests {
    use strom_kafka_codec::messages::read_share_group_state_response::ReadStateResult;

    use super::*;

    #[test]
    fn only_the_answer_of_the_coordinator_counts() {
        let response = |code: &ErrorCode| ReadShareGroupStateResponse {
            results: vec![ReadStateResult {
                topic_id: Uuid::nil(),
                partitions: vec![PartitionResult {
                    error_code: *code as i16,
                    start_offset: 5,
                    ..Default::default()
                }],
            }],
        };
        let state = |codes: &[ErrorCode]| merge(codes.iter().map(response).collect()).into_values().next();
        let other = ErrorCode::NotCoordinator;
        let stored = StoredShareState::Stored {
            start_offset: 5,
            batches: Vec::new(),
        };
        assert_eq!(state(&[other, ErrorCode::None, other]), Some(stored));
        assert_eq!(state(&[other, other]), Some(StoredShareState::Unavailable));
        assert_eq!(
            state(&[other, ErrorCode::ClusterAuthorizationFailed, other]),
            None
        );
    }
}
