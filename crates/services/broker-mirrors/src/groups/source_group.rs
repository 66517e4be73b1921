//! The state of a group in the source cluster.

use std::collections::BTreeSet;
use std::sync::Arc;

use strom_kafka_client::groups::describe_group;
use strom_kafka_client::stable_offsets::StableOffsets;
use strom_kafka_client::{Client, KafkaError};
use strom_types::ErrorCode;
use thiserror::Error;

#[derive(Debug)]
pub(super) struct SourceGroup {
    pub(super) members: usize,
    /// Topics that are assigned to members.
    assigned: BTreeSet<Arc<str>>,
    pub(super) offsets: StableOffsets,
}

/// Why the state of a group is unknown.
#[derive(Debug, Error)]
pub(super) enum SourceFault {
    /// The source does not answer.
    #[error("{0}")]
    Unreachable(String),
    /// The source refuses the request, or this broker does not know how to connect.
    #[error("{0}")]
    Refused(String),
}

impl From<KafkaError> for SourceFault {
    fn from(error: KafkaError) -> Self {
        match error.code() {
            Some(_) => SourceFault::Refused(error.to_string()),
            None => SourceFault::Unreachable(error.to_string()),
        }
    }
}

impl SourceGroup {
    /// An unknown group has no members and no offsets.
    pub(super) async fn request(client: &Client, group: &str) -> Result<Self, KafkaError> {
        let is_missing = |error: &KafkaError| error.code() == Some(ErrorCode::GroupIdNotFound);
        // The members come first. Once there are none, the offsets no longer change.
        let members = match describe_group(client, group).await {
            Ok(described) => described.members,
            Err(error) if is_missing(&error) => Vec::new(),
            Err(error) => return Err(error),
        };
        let coordinator = client.coordinator(group).await?;
        let offsets = match client.stable_offsets(group, coordinator).await {
            Err(error) if is_missing(&error) => StableOffsets::default(),
            offsets => offsets?,
        };
        let assigned = members.iter().flat_map(|member| &member.assignment);
        Ok(SourceGroup {
            members: members.len(),
            assigned: assigned.map(|key| Arc::clone(&key.topic)).collect(),
            offsets,
        })
    }

    /// The topics that the group reads or has read. May contain a topic more than once.
    pub(super) fn topics(&self) -> impl Iterator<Item = &str> {
        let committed = self.offsets.offsets.keys().map(|key| &key.topic);
        committed.chain(&self.assigned).map(|topic| &**topic)
    }
}
