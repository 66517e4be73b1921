//! What was written between two samples of a cluster.

use std::collections::BTreeMap;

use super::{ClusterSample, PartitionSample};

/// A sum over the partitions that have a value in both samples, or `None` if there are none. A log that has become
/// shorter counts as 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Growth {
    pub records: Option<i64>,
    /// On the disk.
    pub bytes: Option<u64>,
}

impl Growth {
    fn between(before: &PartitionSample, now: &PartitionSample) -> Self {
        let records = || Some(now.end?.saturating_sub(before.end?).max(0));
        let bytes = || Some(now.bytes?.saturating_sub(before.bytes?));
        Self {
            records: records(),
            bytes: bytes(),
        }
    }

    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            records: self
                .records
                .into_iter()
                .chain(other.records)
                .reduce(i64::saturating_add),
            bytes: self
                .bytes
                .into_iter()
                .chain(other.bytes)
                .reduce(u64::saturating_add),
        }
    }
}

impl ClusterSample {
    /// What was written to a topic since the sample `before`.
    pub fn topic_growth(&self, before: &Self, topic: &str) -> Growth {
        let partitions = self.partition_growth(before, topic);
        partitions.fold(Growth::default(), |sum, (_, growth)| sum.and(growth))
    }

    /// What was written to the partitions that each broker leads.
    pub fn broker_growth(&self, before: &Self) -> BTreeMap<i32, Growth> {
        let mut brokers: BTreeMap<i32, Growth> = BTreeMap::new();
        for topic in self.topics.keys() {
            for (leader, growth) in self.partition_growth(before, topic) {
                let sum = brokers.entry(leader).or_default();
                *sum = sum.and(growth);
            }
        }
        brokers
    }

    /// The leader and the growth of each partition that is in both samples.
    fn partition_growth(&self, before: &Self, topic: &str) -> impl Iterator<Item = (i32, Growth)> {
        let pairs = before.partitions(topic).iter().zip(self.partitions(topic));
        pairs.map(|(before, now)| (now.leader, Growth::between(before, now)))
    }

    fn partitions(&self, topic: &str) -> &[PartitionSample] {
        self.topics.get(topic).map_or(&[], |topic| &topic.partitions)
    }
}

#[cfg(test)]
mod tests {
    use super::super::TopicSample;
    use super::*;

    #[test]
    fn traffic_counts_for_the_leader() {
        let sample = |end: i64| {
            let partition = |leader: i32, end: i64| PartitionSample {
                leader,
                end: Some(end),
                bytes: u64::try_from(end * 10).ok(),
            };
            let topic = TopicSample {
                partitions: vec![partition(1, end), partition(2, 2 * end), partition(1, end)],
                ..TopicSample::default()
            };
            ClusterSample {
                topics: BTreeMap::from([("orders".into(), topic)]),
                ..ClusterSample::default()
            }
        };
        let growth = sample(150).broker_growth(&sample(100));
        let written = |id: i32| (growth[&id].records, growth[&id].bytes);
        assert_eq!(written(1), (Some(100), Some(1000)));
        assert_eq!(written(2), (Some(100), Some(1000)));
    }
}
