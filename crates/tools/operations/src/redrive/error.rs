//! Why dead letters could not be sent back.

use strom_kafka_client::{KafkaError, TopicPartition};
use strom_redrive::Obstacle;
use strom_types::{ErrorCode, Offset};
use thiserror::Error;

/// After every error, a new run continues where this one stopped.
#[derive(Debug, Error)]
pub enum RedriveError {
    #[error(transparent)]
    Kafka(KafkaError),
    #[error("group {0} has no dead-letter topic (errors.deadletterqueue.topic.name)")]
    NoDeadLetterTopic(String),
    #[error("the dead letter at offset {offset} of {partition} cannot be sent back: {obstacle}")]
    Unsendable {
        partition: TopicPartition,
        offset: Offset,
        obstacle: Obstacle,
    },
    #[error("the dead letter at offset {offset} of {partition} cannot be sent back: {refusal}")]
    RecordRefused {
        partition: TopicPartition,
        offset: Offset,
        refusal: String,
    },
    #[error("another run for this group has taken over, or the transaction has timed out")]
    Fenced,
    #[error("topic {0} was created again during the run")]
    TopicReplaced(String),
    #[error("the run of another group has an open transaction in {0}, which ends within about a minute")]
    OpenTransaction(String),
    #[error("topic {0} stores which dead letters were sent back, and must have cleanup.policy=compact")]
    NotCompacted(String),
    #[error("topic {0} has an invalid checkpoint: {1}")]
    InvalidCheckpoint(String, String),
}

impl From<KafkaError> for RedriveError {
    fn from(error: KafkaError) -> Self {
        match error.code() {
            Some(ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch) => RedriveError::Fenced,
            _ => RedriveError::Kafka(error),
        }
    }
}
