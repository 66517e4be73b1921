//! What was written between two samples of a cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use super::sample::{ClusterSample, Partition, Topic};

/// The sum over partitions that are in both samples, or `None` if there are none.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Traffic {
    records: Option<i64>,
    /// The growth of the log on the disk.
    bytes: Option<u64>,
}

impl Traffic {
    fn of_partition(before: &Partition, now: &Partition) -> Self {
        let records = || Some(now.end?.saturating_sub(before.end?).max(0));
        let bytes = || Some(now.bytes?.saturating_sub(before.bytes?));
        Self {
            records: records(),
            bytes: bytes(),
        }
    }

    pub(super) fn of_topic(before: Option<&Topic>, now: &Topic) -> Self {
        let pairs = now
            .iter()
            .filter_map(|(index, now)| Some((before?.get(index)?, now)));
        pairs.fold(Self::default(), |sum, (before, now)| {
            sum.and(Self::of_partition(before, now))
        })
    }

    /// What was written to the partitions that each broker leads.
    pub(super) fn of_brokers(before: &ClusterSample, now: &ClusterSample) -> BTreeMap<i32, Self> {
        let mut brokers: BTreeMap<i32, Self> = BTreeMap::new();
        for (name, topic) in &now.topics {
            let before = before.topics.get(name);
            for (index, partition) in topic {
                let before = before.and_then(|topic| topic.get(index));
                if let (Some(leader), Some(before)) = (partition.leader, before) {
                    let sum = brokers.entry(leader).or_default();
                    *sum = sum.and(Self::of_partition(before, partition));
                }
            }
        }
        brokers
    }

    fn and(self, other: Self) -> Self {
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

    pub(super) fn records_per_second(self, interval: Duration) -> Option<f64> {
        per_second(self.records? as f64, interval)
    }

    pub(super) fn bytes_per_second(self, interval: Duration) -> Option<f64> {
        per_second(self.bytes? as f64, interval)
    }
}

/// The increase per second, rounded to one decimal place.
pub(super) fn per_second(more: f64, interval: Duration) -> Option<f64> {
    let seconds = interval.as_secs_f64();
    // Adding zero turns a negative zero into a positive one.
    (seconds > 0.0).then(|| (more / seconds * 10.0).round() / 10.0 + 0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn traffic_counts_for_the_leader() {
        let sample = |end: i64| {
            let partition = |leader: i32, end: i64| Partition {
                leader: Some(leader),
                end: Some(end),
                bytes: u64::try_from(end * 10).ok(),
            };
            let topic = BTreeMap::from([
                (0, partition(1, end)),
                (1, partition(2, 2 * end)),
                (2, partition(1, end)),
            ]);
            ClusterSample {
                topics: BTreeMap::from([("orders".to_owned(), topic)]),
                ..ClusterSample::default()
            }
        };
        let traffic = Traffic::of_brokers(&sample(100), &sample(150));
        let second = Duration::from_secs(1);
        let rates = |id: i32| {
            (
                traffic[&id].records_per_second(second),
                traffic[&id].bytes_per_second(second),
            )
        };
        assert_eq!(rates(1), (Some(100.0), Some(1000.0)));
        assert_eq!(rates(2), (Some(100.0), Some(1000.0)));
    }
}
