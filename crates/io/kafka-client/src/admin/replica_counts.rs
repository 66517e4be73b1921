//! Replication factors, which Metadata alone does not show: a moving partition lists its old and its new replicas.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::reassignments::Reassignment;
use crate::{Client, KafkaError, PartitionView, TopicPartition, TopicView};

/// Kafka does not list reassignments while it has no active controller.
const DISPLAY_TIMEOUT: Duration = Duration::from_secs(2);

/// Counts the replicas that partitions have once their reassignments end.
#[derive(Debug)]
pub struct ReplicaCounts {
    /// `None` if they are unknown.
    reassignments: Option<BTreeMap<TopicPartition, Reassignment>>,
}

impl ReplicaCounts {
    /// Also succeeds for a user without Describe on the cluster, which may not list reassignments.
    pub async fn fetch(client: &Client) -> Result<Self, KafkaError> {
        let reassignments = match Box::pin(client.reassignments()).await {
            Err(error) if error.is_denied() || matches!(error, KafkaError::Unsupported { .. }) => None,
            listed => Some(listed?),
        };
        Ok(Self { reassignments })
    }

    /// Never fails, and sends a request only if one of the topics looks as if it is moving.
    pub async fn for_display(client: &Client, topics: &[TopicView]) -> Self {
        let unknown = Self { reassignments: None };
        if topics
            .iter()
            .all(|topic| unknown.possible_factors(topic).is_none())
        {
            return unknown;
        }
        let fetched = tokio::time::timeout(DISPLAY_TIMEOUT, Self::fetch(client)).await;
        fetched.ok().and_then(Result::ok).unwrap_or(unknown)
    }

    /// The number of replicas of each partition.
    pub fn of_partitions(&self, topic: &TopicView) -> impl Iterator<Item = usize> {
        topic
            .keys()
            .zip(topic.partitions.values())
            .map(move |(key, partition)| {
                let moving = self.reassignments.as_ref().and_then(|all| all.get(&key));
                moving.map_or(partition.replicas.len(), |moving| moving.target.len())
            })
    }

    /// The largest number of replicas of a partition. If reassignments are unknown, the smallest is the best estimate.
    pub fn factor(&self, topic: &TopicView) -> usize {
        let factor = match self.reassignments {
            Some(_) => self.of_partitions(topic).max(),
            None => self.of_partitions(topic).min(),
        };
        factor.unwrap_or(0)
    }

    /// `Some` if [`factor`](Self::factor) is only an estimate. A move ends when its new replicas are in sync.
    pub fn possible_factors(&self, topic: &TopicView) -> Option<RangeInclusive<usize>> {
        let is_settled = |one: &&PartitionView| one.isr.len() == one.replicas.len();
        let fewest = topic
            .partitions
            .values()
            .find(is_settled)
            .map_or(1, |_| self.factor(topic));
        let most = self.of_partitions(topic).max()?;
        (self.reassignments.is_none() && fewest < most).then_some(fewest..=most)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each partition has two in-sync replicas.
    fn topic(replicas: &[i32]) -> TopicView {
        let partition = |count: &i32| PartitionView {
            leader: 0,
            leader_epoch: 0,
            replicas: (0..*count).collect(),
            isr: vec![0, 1],
            offline: Vec::new(),
        };
        TopicView {
            name: "orders".to_owned(),
            id: Default::default(),
            internal: false,
            partitions: (0..).zip(replicas.iter().map(partition)).collect(),
        }
    }

    #[test]
    fn a_moving_replica_counts_once() {
        let moving = Reassignment {
            target: vec![0, 2],
            adding: vec![2],
            removing: vec![1],
        };
        let known = ReplicaCounts {
            reassignments: Some([(TopicPartition::new("orders", 0), moving)].into()),
        };
        let unknown = ReplicaCounts { reassignments: None };
        for (counts, topic, expected) in [
            (&known, topic(&[3]), (2, None)),
            (&known, topic(&[3, 3]), (3, None)),
            (&unknown, topic(&[2, 2]), (2, None)),
            (&unknown, topic(&[3, 2]), (2, Some(2..=3))),
            (&unknown, topic(&[3]), (3, Some(1..=3))),
        ] {
            assert_eq!((counts.factor(&topic), counts.possible_factors(&topic)), expected);
        }
    }
}
