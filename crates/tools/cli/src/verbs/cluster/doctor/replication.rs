//! Checks whether leaders are spread evenly.

use std::collections::{BTreeMap, BTreeSet};

use strom_kafka_codec::messages::DescribeClusterResponse;
use strom_operations::partition_names::counted;

use super::{Findings, Verdict};
use crate::kafka::TopicView;

const ELECT: &str = "`strom topic elect-leader` restores the preferred leaders; `strom cluster rebalance` spreads replicas and leaders";

/// A broker leads too many partitions if it exceeds the average by this factor and by this number.
const UNEVEN_TIMES: usize = 2;
const UNEVEN_MORE: usize = 10;

/// The brokers that are up.
pub(super) fn up(cluster: &DescribeClusterResponse) -> BTreeSet<i32> {
    let brokers = cluster.brokers.iter();
    brokers.filter(|b| !b.is_fenced).map(|b| b.broker_id).collect()
}

/// The topics, reduced to the partitions that these brokers lead.
pub(super) fn led_by(mut topics: Vec<TopicView>, brokers: &BTreeSet<i32>) -> Vec<TopicView> {
    for topic in &mut topics {
        topic
            .partitions
            .retain(|_, partition| brokers.contains(&partition.leader));
    }
    topics
}

impl Findings {
    /// Warns only if the preferred leaders are uneven too. After a restart, the controllers restore the preferred leaders,
    /// unless `auto.leader.rebalance.enable` is false.
    pub(super) fn balance(&mut self, topics: &[TopicView], up: &BTreeSet<i32>) {
        let partitions = || topics.iter().flat_map(|topic| topic.partitions.values());
        let preferred = partitions().filter_map(|partition| partition.replicas.first().copied());
        let lasting: Vec<i32> = Leaders::count(preferred, up).busy().map(|(id, _)| id).collect();
        let leaders = Leaders::count(partitions().map(|partition| partition.leader), up);
        for (id, count) in leaders.busy() {
            let verdict = if lasting.contains(&id) {
                Verdict::Warning
            } else {
                Verdict::Info
            };
            let detail = format!(
                "leads {}, where the average is {}",
                counted(count),
                leaders.average()
            );
            self.add(verdict, "balance", &format!("broker {id}"), detail);
            self.advise(ELECT);
        }
    }
}

/// The number of partitions that each broker leads.
struct Leaders(BTreeMap<i32, usize>);

impl Leaders {
    fn count(leaders: impl Iterator<Item = i32>, up: &BTreeSet<i32>) -> Self {
        let mut counts: BTreeMap<i32, usize> = up.iter().map(|id| (*id, 0)).collect();
        for leader in leaders {
            counts.entry(leader).and_modify(|count| *count += 1);
        }
        Leaders(counts)
    }

    fn average(&self) -> usize {
        self.0.values().sum::<usize>() / self.0.len().max(1)
    }

    /// The brokers that lead too many partitions, and their numbers.
    fn busy(&self) -> impl Iterator<Item = (i32, usize)> {
        let average = self.average();
        let limit = (average * UNEVEN_TIMES).max(average + UNEVEN_MORE);
        let counts = self.0.iter().map(|(id, count)| (*id, *count));
        counts.filter(move |(_, count)| *count > limit)
    }
}
