//! Checks whether leaders are spread evenly.

use std::collections::{BTreeMap, BTreeSet};

use strom_kafka_codec::messages::DescribeClusterResponse;

use super::{Findings, Verdict};
use crate::kafka::TopicView;
use crate::kafka::partition_names::counted;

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
    pub(super) fn balance(&mut self, topics: &[TopicView], up: &BTreeSet<i32>) {
        let mut leaders: BTreeMap<i32, usize> = up.iter().map(|id| (*id, 0)).collect();
        let partitions = topics.iter().flat_map(|topic| topic.partitions.values());
        for partition in partitions {
            if let Some(count) = leaders.get_mut(&partition.leader) {
                *count += 1;
            }
        }
        let average = leaders.values().sum::<usize>() / leaders.len().max(1);
        let busy = leaders
            .iter()
            .filter(|(_, count)| **count > average * UNEVEN_TIMES && **count > average + UNEVEN_MORE);
        for (id, count) in busy {
            let detail = format!("leads {}, where the average is {average}", counted(*count));
            self.add(Verdict::Warning, "balance", &format!("broker {id}"), detail);
            self.advise(ELECT);
        }
    }
}
