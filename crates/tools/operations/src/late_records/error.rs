//! Why late records could not be counted or appended.

use strom_kafka_client::KafkaError;
use strom_mirror::LateObstacle;
use strom_records::{BuildError, RecordError};
use thiserror::Error;

/// After every error, a new run continues where this one stopped.
#[derive(Debug, Error)]
pub enum LateError {
    #[error(transparent)]
    Kafka(#[from] KafkaError),
    #[error(transparent)]
    Obstacle(#[from] LateObstacle),
    #[error("this version of Strom does not report where the partition was promoted")]
    UnknownPromotion,
    #[error("the source cluster has an unreadable batch: {0}")]
    Unreadable(#[from] RecordError),
    #[error("cannot encode a batch: {0}")]
    Unwritable(#[from] BuildError),
    #[error("the topic refuses a record; change its configs, and try again: {0}")]
    Refused(KafkaError),
    #[error("cannot use the stored progress: {0}")]
    Progress(String),
}
