//! The records that a share group has finished after its start offset, from Kafka's share coordinators.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use futures::future::join_all;
use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::read_share_group_state_request::{PartitionData, ReadStateData};
use strom_kafka_codec::messages::read_share_group_state_response::PartitionResult;
use strom_kafka_codec::messages::{ReadShareGroupStateRequest, ReadShareGroupStateResponse};
use strom_types::{ErrorCode, Offset};
use tokio::time::timeout;
use uuid::Uuid;

use crate::Client;

/// Time limit for all requests. A broker that hangs must not cost the caller its own deadline.
const READ_MAX: Duration = Duration::from_secs(1);
/// Kafka stores any other epoch, which could fence the partition's leader.
const NO_LEADER_EPOCH: i32 = -1;
/// The final delivery states.
const ACKNOWLEDGED: i8 = 2;
const ARCHIVED: i8 = 4;

/// What a share coordinator has stored for one partition.
#[derive(Debug, PartialEq, Eq)]
pub struct StoredShareState {
    pub start_offset: Offset,
    /// Acknowledged and archived records.
    pub finished: Vec<RangeInclusive<Offset>>,
}

impl StoredShareState {
    fn of(result: &PartitionResult) -> Option<Self> {
        let batches = result.state_batches.iter();
        let finished = batches.filter(|batch| matches!(batch.delivery_state, ACKNOWLEDGED | ARCHIVED));
        (result.error_code == 0 && result.start_offset >= 0).then(|| StoredShareState {
            start_offset: result.start_offset,
            finished: finished
                .map(|batch| batch.first_offset..=batch.last_offset)
                .collect(),
        })
    }
}

/// The states of partitions, by topic id and index. Leaves out those that cannot be read: the request needs
/// ClusterAction on the cluster, and only Kafka answers it.
pub async fn stored_share_states(
    client: &Client,
    group: &str,
    partitions: &[(Uuid, i32)],
) -> BTreeMap<(Uuid, i32), StoredShareState> {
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
    let mut states = BTreeMap::new();
    if request.topics.is_empty() {
        return states;
    }
    let responses = Box::pin(read_states(client, &request)).await;
    for topic in responses.iter().flat_map(|response| &response.results) {
        for result in &topic.partitions {
            states.extend(
                StoredShareState::of(result).map(|state| ((topic.topic_id, result.partition), state)),
            );
        }
    }
    states
}

/// Each partition has its own coordinator. FindCoordinator is not used, because Kafka answers a user without
/// ClusterAction through an exception. So one broker gets the request, and all get it if that one allows it.
async fn read_states(
    client: &Client,
    request: &ReadShareGroupStateRequest,
) -> Vec<ReadShareGroupStateResponse> {
    let deadline = client.deadline().within(READ_MAX);
    let read = |broker: Option<i32>| async move {
        let connection = match broker {
            Some(broker) => client.broker(broker, deadline).await.ok()?,
            None => client.any(deadline).await.ok()?,
        };
        connection.call(deadline, |_| request.clone()).await.ok()
    };
    let mut responses = Vec::from_iter(read(None).await);
    if responses.iter().any(needs_other_brokers)
        && let Ok(Ok(brokers)) = timeout(deadline.remaining(), client.broker_ids()).await
    {
        let reads = Vec::from_iter(brokers.into_iter().map(Some).map(read));
        responses.extend(join_all(reads).await.into_iter().flatten());
    }
    responses
}

fn needs_other_brokers(response: &ReadShareGroupStateResponse) -> bool {
    let mut results = response.results.iter().flat_map(|topic| &topic.partitions);
    results.any(|result| i32::from(result.error_code) == ErrorCode::NotCoordinator as i32)
}

#[cfg(test)]
mod tests {
    use strom_kafka_codec::messages::read_share_group_state_response::StateBatch;

    use super::*;

    #[test]
    fn only_acknowledged_and_archived_records_are_finished() {
        let batch = |delivery_state: i8| StateBatch {
            first_offset: i64::from(delivery_state) * 10,
            last_offset: i64::from(delivery_state) * 10 + 9,
            delivery_state,
            delivery_count: 1,
        };
        let state = |error_code, start_offset| {
            StoredShareState::of(&PartitionResult {
                error_code,
                start_offset,
                state_batches: (0..6).map(batch).collect(),
                ..Default::default()
            })
        };
        assert_eq!(state(0, 0).unwrap().finished, [20..=29, 40..=49]);
        assert_eq!(state(0, -1), None);
        assert_eq!(state(ErrorCode::NotCoordinator as i16, 0), None);
    }
}
