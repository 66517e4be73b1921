//! Checks whether partitions have all their replicas, and whether leaders are spread evenly.

use std::collections::{BTreeMap, BTreeSet};

use strom_kafka_codec::messages::DescribeClusterResponse;

use super::{Findings, Verdict};
use crate::kafka::TopicView;
use crate::kafka::cluster::UnhealthyPartitions;
use crate::kafka::partition_names::{counted, named};

const MISSING_COPIES: &str = "start the brokers that are down (`strom broker list`), and their replicas catch up; \
     if a broker was removed permanently, `strom broker drain ID` creates its replicas on other brokers";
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
    pub(super) fn partitions(
        &mut self,
        topics: &[TopicView],
        wanting: &UnhealthyPartitions,
        up: &BTreeSet<i32>,
    ) {
        let before = self.0.len();
        for (list, what) in wanting.by_problem() {
            let missing = missing(topics, list, up);
            let detail = format!("{} {what}{missing}", counted(list.len()));
            self.add(Verdict::Failed, "partitions", &named(list), detail);
            self.advise(MISSING_COPIES);
        }
        if self.0.len() == before {
            self.add(
                Verdict::Ok,
                "partitions",
                "all",
                "all partitions have a leader and all replicas in sync",
            );
        }
    }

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

/// The brokers whose replicas are missing in these partitions, such as `; missing: broker 3 (12), broker 4 (1)`.
fn missing(topics: &[TopicView], names: &[String], up: &BTreeSet<i32>) -> String {
    let names: BTreeSet<&str> = names.iter().map(String::as_str).collect();
    let mut missing: BTreeMap<i32, usize> = BTreeMap::new();
    let partitions = topics
        .iter()
        .flat_map(|topic| topic.keys().zip(topic.partitions.values()));
    for (_, partition) in partitions.filter(|(key, _)| names.contains(key.to_string().as_str())) {
        let lacks = |id: &&i32| !partition.isr.contains(id) || (partition.leader < 0 && !up.contains(id));
        for id in partition.replicas.iter().filter(lacks) {
            *missing.entry(*id).or_default() += 1;
        }
    }
    if missing.is_empty() {
        return String::new();
    }
    let each: Vec<String> = missing
        .iter()
        .map(|(id, count)| format!("broker {id} ({count})"))
        .collect();
    format!("; missing: {}", named(&each))
}
