//! Reassignments: AlterPartitionReassignments and ListPartitionReassignments (KIP-455).

use std::collections::BTreeMap;

use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use strom_kafka_codec::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};

use crate::{Client, Deadline, KafkaError, Target, TopicPartition};

/// A reassignment in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reassignment {
    /// The replicas after the reassignment.
    pub target: Vec<i32>,
    pub adding: Vec<i32>,
    pub removing: Vec<i32>,
}

impl Client {
    /// All reassignments in progress.
    pub async fn reassignments(&self) -> Result<BTreeMap<TopicPartition, Reassignment>, KafkaError> {
        let subject = "listing the reassignments";
        let build = |_: i16, deadline: Deadline| ListPartitionReassignmentsRequest {
            timeout_ms: deadline.remaining_ms(),
            topics: None,
        };
        let failure = |response: &ListPartitionReassignmentsResponse| {
            KafkaError::from_code(subject, response.error_code, response.error_message.as_deref())
        };
        let response = self.request_ok(Target::Any, subject, build, failure).await?;
        let mut found = BTreeMap::new();
        for topic in &response.topics {
            for partition in &topic.partitions {
                let key = TopicPartition::new(topic.name.as_str(), partition.partition_index);
                let mut target = partition.replicas.clone();
                target.retain(|id| !partition.removing_replicas.contains(id));
                let reassignment = Reassignment {
                    target,
                    adding: partition.adding_replicas.clone(),
                    removing: partition.removing_replicas.clone(),
                };
                found.insert(key, reassignment);
            }
        }
        Ok(found)
    }

    /// Starts to move partitions to these replicas, the preferred leader first. Returns the partitions that failed.
    pub async fn reassign(
        &self,
        targets: &[(TopicPartition, Vec<i32>)],
    ) -> Result<BTreeMap<TopicPartition, KafkaError>, KafkaError> {
        let targets = targets.iter();
        self.alter_reassignments(targets.map(|(key, replicas)| (key, Some(replicas.clone()))))
            .await
    }

    /// Cancels reassignments, so that the old replicas stay. Returns the partitions that failed.
    pub async fn cancel_reassignments(
        &self,
        keys: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, KafkaError>, KafkaError> {
        self.alter_reassignments(keys.iter().map(|key| (key, None))).await
    }

    async fn alter_reassignments<'a>(
        &self,
        targets: impl Iterator<Item = (&'a TopicPartition, Option<Vec<i32>>)>,
    ) -> Result<BTreeMap<TopicPartition, KafkaError>, KafkaError> {
        let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
        for (key, replicas) in targets {
            topics.entry(&key.topic).or_default().push(ReassignablePartition {
                partition_index: key.partition,
                replicas,
            });
        }
        let subject = "reassigning partitions";
        let build = |_: i16, deadline: Deadline| AlterPartitionReassignmentsRequest {
            timeout_ms: deadline.remaining_ms(),
            topics: topics
                .iter()
                .map(|(name, partitions)| ReassignableTopic {
                    name: ByteStr::from((*name).to_owned()),
                    partitions: partitions.clone(),
                })
                .collect(),
            ..Default::default()
        };
        let failure = |response: &AlterPartitionReassignmentsResponse| {
            KafkaError::from_code(subject, response.error_code, response.error_message.as_deref())
        };
        let response = self.request_ok(Target::Any, subject, build, failure).await?;
        let mut failed = BTreeMap::new();
        for topic in &response.responses {
            for partition in &topic.partitions {
                let key = TopicPartition::new(topic.name.as_str(), partition.partition_index);
                let message = partition.error_message.as_deref();
                let error = KafkaError::from_code(key.to_string(), partition.error_code, message);
                failed.extend(error.map(|error| (key, error)));
            }
        }
        Ok(failed)
    }
}
