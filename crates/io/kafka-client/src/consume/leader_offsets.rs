//! Asks one leader where its partitions begin and end, without retries.

use std::collections::BTreeMap;
use std::slice;
use std::sync::Arc;

use strom_kafka_codec::messages::ListOffsetsRequest;
use strom_types::Offset;

use super::offsets::{CONSUMER, EARLIEST, LATEST, OffsetSpecs, list_request, listed};
use crate::client::leaders::no_leader;
use crate::{Client, Connection, Deadline, KafkaError, TopicPartition};

/// With this replica id, the latest offset is the log end instead of the high watermark.
const DEBUGGING_REPLICA: i32 = -2;

/// A result for each requested partition, in their order.
type PartitionResults<T> = Result<Vec<Result<T, KafkaError>>, KafkaError>;

/// All requests share one time limit of the client.
pub struct LeaderOffsets {
    connection: Arc<Connection>,
    deadline: Deadline,
}

impl LeaderOffsets {
    pub async fn connect(client: &Client, leader: i32) -> Result<Self, KafkaError> {
        let deadline = client.deadline();
        let connection = client.broker(leader, deadline).await?;
        Ok(LeaderOffsets { connection, deadline })
    }

    /// The log start offset, the high watermark and the log end offset of a partition.
    pub async fn extent(&self, key: &TopicPartition) -> Result<[Offset; 3], KafkaError> {
        only(key, self.extents(slice::from_ref(key)).await)
    }

    /// The same for several partitions. The log end is the high watermark if the server never returns it.
    pub async fn extents(&self, keys: &[TopicPartition]) -> PartitionResults<[Offset; 3]> {
        let (starts, log_ends, ends) = tokio::try_join!(
            self.list(keys, EARLIEST, CONSUMER),
            self.list(keys, LATEST, DEBUGGING_REPLICA),
            self.list(keys, LATEST, CONSUMER)
        )?;
        let answers = starts.into_iter().zip(ends).zip(log_ends);
        let extents = answers.map(|((start, end), log_end)| {
            let end = end?;
            let log_end = log_end.or_else(|error| if error.is_retriable() { Err(error) } else { Ok(end) })?;
            Ok([start?, end, log_end.max(end)])
        });
        Ok(extents.collect())
    }

    /// The log end offset as the server returns it. It is negative if the server has none.
    pub async fn log_end(&self, key: &TopicPartition) -> Result<Offset, KafkaError> {
        only(
            key,
            self.list(slice::from_ref(key), LATEST, DEBUGGING_REPLICA).await,
        )
    }

    async fn list(
        &self,
        keys: &[TopicPartition],
        timestamp: i64,
        replica_id: i32,
    ) -> PartitionResults<Offset> {
        let wanted = OffsetSpecs::from_iter(keys.iter().map(|key| (key.clone(), timestamp)));
        let request = |version| ListOffsetsRequest {
            replica_id,
            ..list_request(&wanted, false, version, self.deadline)
        };
        let mut answers = BTreeMap::new();
        for topic in self.connection.call(self.deadline, request).await?.topics {
            for answer in topic.partitions {
                answers.insert(TopicPartition::new(&topic.name, answer.partition_index), answer);
            }
        }
        let answer = |key| answers.get(key).ok_or_else(|| no_leader("offsets", &wanted));
        Ok(Vec::from_iter(keys.iter().map(|key| listed(key, answer(key)?))))
    }
}

fn only<T>(key: &TopicPartition, results: PartitionResults<T>) -> Result<T, KafkaError> {
    let missing = || no_leader("offsets", &OffsetSpecs::from([(key.clone(), LATEST)]));
    results?.pop().ok_or_else(missing)?
}
