//! Produce requests to the source cluster, and their replies.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use strom_broker_core::partition::OFFSET_MAX;
use strom_kafka_client::{Deadline, TopicPartition};
use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::produce_request::{PartitionProduceData, TopicProduceData};
use strom_kafka_codec::messages::produce_response::PartitionProduceResponse;
use strom_kafka_codec::messages::{ProduceRequest, ProduceResponse};
use strom_mirror::SourceWriteError;
use strom_types::{ErrorCode, Offset, WallMs};

/// Kafka handles the requests of a connection one after the other, so each of its brokers gets several.
pub(crate) const CONNECTIONS_MAX: usize = 8;
/// Limit of what is sent on a connection at once. A larger first write is sent anyway.
pub(crate) const REQUEST_BYTES_MAX: usize = 8 << 20;
/// How long the source may wait for its followers, as for Kafka's producer. It notices a dead one only after 9 s.
const REPLICATION_MAX: Duration = Duration::from_secs(30);
pub(crate) const REPLY_MAX: Duration = Duration::from_secs(35);
/// A source that asks for a longer pause is tried again after this time.
const THROTTLE_MAX: Duration = Duration::from_secs(300);

/// The first offset of a batch in the source, and its append time if the topic sets one.
pub(crate) type WriteResult = Result<(Offset, Option<WallMs>), SourceWriteError>;

/// A request with one batch for each partition.
pub(crate) fn produce_request<'a>(
    batches: impl Iterator<Item = (&'a TopicPartition, &'a Bytes)>,
    awaits_replicas: bool,
) -> ProduceRequest {
    let mut topics: BTreeMap<&str, Vec<PartitionProduceData>> = BTreeMap::new();
    for (key, batch) in batches {
        topics.entry(&key.topic).or_default().push(PartitionProduceData {
            index: key.partition,
            records: Some(batch.clone()),
        });
    }
    let topics = topics.into_iter().map(|(name, partition_data)| TopicProduceData {
        name: ByteStr::from(name.to_owned()),
        partition_data,
        ..Default::default()
    });
    ProduceRequest {
        transactional_id: None,
        acks: if awaits_replicas { -1 } else { 1 },
        timeout_ms: Deadline::after(REPLICATION_MAX).remaining_ms(),
        topic_data: topics.collect(),
    }
}

/// The outcomes for these partitions, in their order.
pub(crate) fn write_results<'a>(
    response: &ProduceResponse,
    keys: impl Iterator<Item = &'a TopicPartition>,
) -> Vec<WriteResult> {
    let answers = response.responses.iter().flat_map(|topic| {
        let partitions = topic.partition_responses.iter();
        partitions.map(|answer| ((topic.name.as_str(), answer.index), answer))
    });
    let answers: HashMap<(&str, i32), _> = answers.collect();
    Vec::from_iter(keys.map(|key| match answers.get(&(&*key.topic, key.partition)) {
        Some(answer) => write_result(answer),
        None => Err(indeterminate("its reply lacks a partition")),
    }))
}

fn write_result(answer: &PartitionProduceResponse) -> WriteResult {
    match error_code(answer.error_code) {
        ErrorCode::None if (0..=OFFSET_MAX).contains(&answer.base_offset) => {
            let time = answer.log_append_time_ms;
            Ok((answer.base_offset, (time >= 0).then_some(WallMs(time))))
        }
        ErrorCode::None => Err(indeterminate("its reply lacks the offset")),
        code => Err(SourceWriteError::of(code)),
    }
}

pub(crate) fn error_code(code: i16) -> ErrorCode {
    ErrorCode::try_from(i32::from(code)).unwrap_or(ErrorCode::UnknownServerError)
}

pub(crate) fn indeterminate(reason: impl Display) -> SourceWriteError {
    SourceWriteError::Indeterminate(reason.to_string())
}

pub(crate) fn unavailable(reason: impl Display) -> SourceWriteError {
    SourceWriteError::Unavailable(reason.to_string())
}

/// Kafka enforces a quota by not reading from the connection for this time (KIP-219).
pub(crate) fn throttle_time(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0)).min(THROTTLE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_success_without_an_offset_is_indeterminate() {
        let of = |base_offset| {
            write_result(&PartitionProduceResponse {
                base_offset,
                ..Default::default()
            })
        };
        assert_eq!(of(7), Ok((7, None)));
        assert!(matches!(of(-1), Err(SourceWriteError::Indeterminate(_))));
    }
}
