//! Writes one batch with a given producer id and sequence number, and waits for the outcome.

use bytes::Bytes;
use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::ProduceRequest;
use strom_kafka_codec::messages::produce_request::{PartitionProduceData, TopicProduceData};
use strom_records::BatchBuilder;
use strom_types::{ErrorCode, ProducerBatch};

use crate::{Client, Deadline, KafkaError, TopicPartition};

const ACKS_ALL: i16 = -1;
/// A record of the batch causes these errors. Nothing was written.
const RECORD_REFUSALS: [ErrorCode; 3] = [
    ErrorCode::InvalidRecord,
    ErrorCode::MessageTooLarge,
    ErrorCode::RecordListTooLarge,
];
/// After any other retriable error, the batch may be in the log.
const DEFINITE_RETRIES: [ErrorCode; 4] = [
    ErrorCode::ConcurrentTransactions,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::NotEnoughReplicas,
];

/// The inner error means that the topic has refused a record, and nothing was written.
pub async fn write_batch(
    client: &Client,
    key: &TopicPartition,
    batch: BatchBuilder,
    producer: ProducerBatch,
    transactional_id: Option<&str>,
) -> Result<Result<(), KafkaError>, KafkaError> {
    let subject = format!("producing to {key}");
    let batch = batch.producer(producer.id, producer.epoch, producer.sequence);
    let batch = batch.transactional(transactional_id.is_some()).build();
    let batch = batch.map_err(|error| KafkaError::Records(subject.clone(), error.to_string()))?;
    let deadline = client.deadline();
    let mut retries = client.retries(&subject, deadline);
    let mut is_unwritten = true;
    loop {
        // The leader recognizes a repeated batch by its sequence number.
        let Err(error) = write_once(client, key, &batch, transactional_id, &subject, deadline).await else {
            return Ok(Ok(()));
        };
        let code = error.code();
        if is_unwritten && code.is_some_and(|code| RECORD_REFUSALS.contains(&code)) {
            return Ok(Err(error));
        }
        is_unwritten &= code.is_some_and(|code| DEFINITE_RETRIES.contains(&code));
        retries.pause(error).await?;
    }
}

async fn write_once(
    client: &Client,
    key: &TopicPartition,
    batch: &Bytes,
    transactional_id: Option<&str>,
    subject: &str,
    deadline: Deadline,
) -> Result<(), KafkaError> {
    let failure = |code: ErrorCode| KafkaError::Server {
        subject: subject.to_owned(),
        code,
        message: None,
    };
    let topic = client.topic(&key.topic).await?;
    let leader = topic
        .partitions
        .get(&key.partition)
        .map_or(-1, |partition| partition.leader);
    if leader < 0 {
        return Err(failure(ErrorCode::LeaderNotAvailable));
    }
    let request = ProduceRequest {
        transactional_id: transactional_id.map(|id| ByteStr::from(id.to_owned())),
        acks: ACKS_ALL,
        timeout_ms: deadline.remaining_ms(),
        topic_data: vec![TopicProduceData {
            name: ByteStr::from(topic.name),
            partition_data: vec![PartitionProduceData {
                index: key.partition,
                records: Some(batch.clone()),
            }],
            ..Default::default()
        }],
    };
    let connection = client.broker(leader, deadline).await?;
    let response = connection.call(deadline, |_| request).await?;
    let result = response
        .responses
        .first()
        .and_then(|topic| topic.partition_responses.first());
    let result = result.ok_or_else(|| failure(ErrorCode::UnknownServerError))?;
    KafkaError::check(subject, result.error_code, result.error_message.as_deref())
}
