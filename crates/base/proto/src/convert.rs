//! Converts between message fields and validated domain types.

use bytes::Bytes;
use strom_types::{ErrorCode, MetadataOffset, MetadataPosition, TopicId, TopicIdPartition};
use thiserror::Error;

use crate::v1;

/// A field of an internal message has an invalid value.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("malformed field {field} in an internal message")]
pub struct MalformedField {
    pub field: &'static str,
}

/// Reads the 16 bytes of a topic id.
pub fn topic_id(bytes: &[u8]) -> Result<TopicId, MalformedField> {
    TopicId::from_slice(bytes).ok_or(MalformedField { field: "topic_id" })
}

/// Reads a topic id and a partition index. The index must not be negative.
pub fn topic_id_partition(id: &[u8], partition: i32) -> Result<TopicIdPartition, MalformedField> {
    if partition < 0 {
        return Err(MalformedField { field: "partition" });
    }
    Ok(TopicIdPartition::new(topic_id(id)?, partition))
}

impl From<v1::MetadataPosition> for MetadataPosition {
    fn from(position: v1::MetadataPosition) -> Self {
        MetadataPosition {
            leadership: position.leadership,
            index: MetadataOffset(position.index),
        }
    }
}

impl From<MetadataPosition> for v1::MetadataPosition {
    fn from(position: MetadataPosition) -> Self {
        v1::MetadataPosition {
            leadership: position.leadership,
            index: position.index.get(),
        }
    }
}

pub fn topic_id_bytes(id: TopicId) -> Bytes {
    Bytes::copy_from_slice(id.as_bytes())
}

pub fn partition_key(key: TopicIdPartition) -> v1::PartitionKey {
    v1::PartitionKey {
        topic_id: topic_id_bytes(key.topic_id),
        partition: key.partition,
    }
}

/// Reads an error code. Unknown codes, which a newer version may send, become UNKNOWN_SERVER_ERROR.
pub fn error_code(code: i32) -> ErrorCode {
    ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError)
}

pub fn service_error(code: ErrorCode, message: impl Into<String>) -> v1::ServiceError {
    v1::ServiceError {
        code: code as i32,
        message: message.into(),
        ..Default::default()
    }
}
