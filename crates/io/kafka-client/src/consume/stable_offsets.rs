//! Committed offsets of a group with their metadata, for a copy of them in another cluster.

use std::collections::BTreeMap;

use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::OffsetFetchRequest;
use strom_types::{ErrorCode, Offset};

use crate::{Client, Deadline, KafkaError, Target, TopicPartition};

/// The first version that can leave out offsets of open transactions (KIP-447).
const REQUIRE_STABLE_SINCE: i16 = 7;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    pub offset: Offset,
    /// What the consumer has stored with the offset.
    pub metadata: String,
}

/// The committed offsets of a group that no open transaction can change.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct StableOffsets {
    pub offsets: BTreeMap<TopicPartition, CommittedOffset>,
    /// Whether an open transaction may change other offsets.
    pub has_unstable: bool,
}

impl Client {
    /// Asks the group's coordinator once. Returns no offsets if the group does not exist.
    pub async fn stable_offsets(&self, group: &str, coordinator: i32) -> Result<StableOffsets, KafkaError> {
        let subject = format!("offsets of group {group}");
        let build = |version: i16, _: Deadline| OffsetFetchRequest {
            group_id: ByteStr::from(group.to_owned()),
            topics: None,
            require_stable: version >= REQUIRE_STABLE_SINCE,
            ..Default::default()
        };
        let target = Target::Broker(coordinator);
        let response = self.request(target, &subject, build, |_| None).await?;
        KafkaError::check(&subject, response.error_code, None)?;
        let mut found = StableOffsets::default();
        for topic in &response.topics {
            for partition in &topic.partitions {
                if i32::from(partition.error_code) == ErrorCode::UnstableOffsetCommit as i32 {
                    found.has_unstable = true;
                    continue;
                }
                KafkaError::check(&subject, partition.error_code, None)?;
                if partition.committed_offset >= 0 {
                    let committed = CommittedOffset {
                        offset: partition.committed_offset,
                        metadata: partition.metadata.as_deref().unwrap_or_default().to_owned(),
                    };
                    let key = TopicPartition::new(&topic.name, partition.partition_index);
                    found.offsets.insert(key, committed);
                }
            }
        }
        Ok(found)
    }
}
