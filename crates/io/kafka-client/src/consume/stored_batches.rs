//! Reads batches as the leader of a partition has stored them, to compare two clusters.

use strom_kafka_codec::messages::FetchRequest;
use strom_kafka_codec::messages::fetch_request::{FetchPartition, FetchTopic};
use strom_kafka_codec::{ByteStr, LEADER_RACK};
use strom_records::{Batch, BatchIter};
use strom_types::Offset;

use crate::{Client, Deadline, KafkaError, Target, TopicPartition};

/// Limit of one reply. A larger first batch is returned anyway.
const BYTES_MAX: i32 = 1 << 20;

impl Client {
    /// The first batches that end at or after `offset`, markers included. Empty at the end of the partition.
    pub async fn stored_batches(
        &self,
        key: &TopicPartition,
        leader: i32,
        offset: Offset,
    ) -> Result<Vec<Batch>, KafkaError> {
        let subject = format!("records of {key}");
        let build = |_: i16, _: Deadline| FetchRequest {
            max_bytes: BYTES_MAX,
            // A follower may not show the batch yet.
            rack_id: LEADER_RACK.into(),
            topics: vec![FetchTopic {
                topic: ByteStr::from(key.topic.to_string()),
                partitions: vec![FetchPartition {
                    partition: key.partition,
                    fetch_offset: offset,
                    partition_max_bytes: BYTES_MAX,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let target = Target::Broker(leader);
        let response = self.request(target, &subject, build, |_| None).await?;
        KafkaError::check(&subject, response.error_code, None)?;
        let mut batches = Vec::new();
        for partition in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            KafkaError::check(&subject, partition.error_code, None)?;
            let unreadable = |reason: String| KafkaError::Records(key.to_string(), reason);
            for batch in BatchIter::new(partition.records.unwrap_or_default()) {
                let batch = batch.map_err(|error| unreadable(error.to_string()))?;
                batch
                    .verify_crc()
                    .map_err(|error| unreadable(error.to_string()))?;
                batches.push(batch);
            }
        }
        Ok(batches)
    }
}
