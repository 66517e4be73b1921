//! Checks the offsets that a client commits, with or without a transaction, and collects the result of each one.

use strom_metadata::TopicImage;
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_types::ErrorCode;

use super::Call;

/// One offset in the client's request.
pub(super) struct ClientOffset<'a> {
    pub partition: i32,
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: Option<&'a str>,
}

pub(super) struct CommittedOffsets {
    metadata_max: usize,
    /// The valid offsets, which are sent to the coordinator.
    partitions: Vec<v1::OffsetCommitPartition>,
    /// In the order of the request: the error of an invalid offset, or `None`.
    refusals: Vec<Option<ErrorCode>>,
}

impl CommittedOffsets {
    pub(super) fn new(call: &Call) -> Self {
        let metadata_max = call.gateway.config().settings.int("offset.metadata.max.bytes");
        CommittedOffsets {
            metadata_max: usize::try_from(metadata_max).unwrap_or(0),
            partitions: Vec::new(),
            refusals: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, topic: Result<&TopicImage, ErrorCode>, offset: &ClientOffset<'_>) {
        let checked = topic.and_then(|topic| self.check(topic, offset));
        self.refusals.push(match checked {
            Ok(partition) => {
                self.partitions.push(partition);
                None
            }
            Err(code) => Some(code),
        });
    }

    fn check(
        &self,
        topic: &TopicImage,
        sent: &ClientOffset<'_>,
    ) -> Result<v1::OffsetCommitPartition, ErrorCode> {
        if !topic.partitions.contains_key(&sent.partition) {
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        let metadata = sent.metadata.unwrap_or_default();
        // Kafka counts UTF-16 code units.
        if metadata.encode_utf16().count() > self.metadata_max {
            return Err(ErrorCode::OffsetMetadataTooLarge);
        }
        Ok(v1::OffsetCommitPartition {
            topic: topic.name.to_string(),
            topic_id: topic_id_bytes(topic.id),
            partition: sent.partition,
            offset: sent.offset,
            leader_epoch: sent.leader_epoch,
            metadata: metadata.to_owned(),
        })
    }

    pub(super) fn take_partitions(&mut self) -> Vec<v1::OffsetCommitPartition> {
        std::mem::take(&mut self.partitions)
    }

    /// Returns one code for each offset of the request. `answers` are the coordinator's codes for the valid ones.
    pub(super) fn codes(self, answers: Vec<ErrorCode>) -> impl Iterator<Item = ErrorCode> {
        let mut answers = answers.into_iter();
        self.refusals.into_iter().map(move |refusal| {
            refusal.unwrap_or_else(|| answers.next().unwrap_or(ErrorCode::CoordinatorNotAvailable))
        })
    }
}
