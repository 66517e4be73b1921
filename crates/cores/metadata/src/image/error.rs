//! Errors of records that cannot be applied to an image.

use strom_proto::convert::MalformedField;
use strom_types::{BrokerId, MetadataOffset, NodeId, TopicId, TopicIdPartition};
use thiserror::Error;
use uuid::Uuid;

use super::config::UnknownConfigResource;
use crate::features::{STROM_VERSION, SUPPORTED};

/// The reason why a batch was not applied.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum ImageError {
    #[error(transparent)]
    Malformed(#[from] MalformedField),
    #[error(
        "the metadata contains a record that this version of Strom does not know. A later version has written \
         it. Run that version or a later one here"
    )]
    UnknownRecord,
    #[error(
        "the cluster runs at {STROM_VERSION} {level}, this version of Strom supports {} to {}. Run a version that \
         supports it here (`strom features describe` shows the levels)",
        SUPPORTED.min, SUPPORTED.max
    )]
    UnsupportedLevel { level: i32 },
    #[error("entry {got} does not follow the image's index {at}")]
    Index { at: MetadataOffset, got: MetadataOffset },
    #[error("topic {0} is not known")]
    UnknownTopic(TopicId),
    #[error(
        "topic {id} cannot have the name {name:?}: it is empty, belongs to another topic, or changes the topic's name"
    )]
    TopicName { id: TopicId, name: String },
    #[error("topic {0} exists, so its objects must not be deleted")]
    TopicExists(TopicId),
    #[error("partition {0} is invalid: it violates the rule that {1}")]
    Partition(TopicIdPartition, &'static str),
    #[error("broker {0} is not registered with the epoch of the record")]
    UnknownBroker(BrokerId),
    #[error("gateway {0} is not registered")]
    UnknownGateway(Uuid),
    #[error("controller {0} is not a member of the quorum with the generation of the record")]
    UnknownController(NodeId),
    #[error("the {0} to remove does not exist")]
    NothingToRemove(&'static str),
    #[error(transparent)]
    ConfigResource(#[from] UnknownConfigResource),
    #[error("the next producer id cannot decrease from {at} to {got}")]
    ProducerIds { at: i64, got: i64 },
}

impl ImageError {
    /// Whether another version of Strom is required to read the metadata.
    pub fn needs_other_version(&self) -> bool {
        matches!(
            self,
            ImageError::UnknownRecord | ImageError::UnsupportedLevel { .. }
        )
    }
}
