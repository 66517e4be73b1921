//! Finds settings that can lose records, or that stop writes when one broker is down.

use std::collections::{BTreeMap, BTreeSet};

use strom_operations::health::MIN_ISR;
use strom_operations::partition_names::named;

use super::{Findings, Verdict};
use crate::kafka::admin::configs::ConfigEntry;
use crate::kafka::admin::replica_counts::ReplicaCounts;
use crate::kafka::{Client, KafkaError, TopicView};

const UNCLEAN: &str = "unclean.leader.election.enable";
const REPLICATION: &str = "default.replication.factor";

const MORE_COPIES: &str = "give them more replicas (docs/operating/reassignment.md)";
const MIN_ISR_2: &str =
    "three replicas and `strom topic alter TOPIC --config min.insync.replicas=2` are the usual choice";
const NO_UNCLEAN: &str =
    "unless records may be lost: `strom topic alter TOPIC --config unclean.leader.election.enable=false`";
const DEFAULTS: &str = "set default.replication.factor=3 and min.insync.replicas=2 for new topics";

/// The settings of a topic that protect its records.
struct TopicSafety<'a> {
    name: &'a str,
    /// The smallest number of replicas of a partition.
    copies: usize,
    min_isr: usize,
    unclean: bool,
}

/// The configs by topic, or an error if the user may not see them.
pub(super) type TopicConfigs = BTreeMap<String, Result<Vec<ConfigEntry>, KafkaError>>;

pub(super) async fn topic_configs(client: &Client, topics: &[TopicView]) -> Result<TopicConfigs, KafkaError> {
    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    client.topics_configs(&names, Some(&[MIN_ISR, UNCLEAN])).await
}

fn value<'a>(entries: &'a [ConfigEntry], key: &str) -> Option<&'a str> {
    entries.iter().find(|entry| entry.key == key)?.value.as_deref()
}

impl Findings {
    pub(super) fn settings(
        &mut self,
        topics: &[TopicView],
        counts: &ReplicaCounts,
        configs: &TopicConfigs,
        up: &BTreeSet<i32>,
    ) {
        let before = self.0.len();
        let hidden: Vec<String> = configs
            .iter()
            .filter(|(_, entries)| entries.is_err())
            .map(|(topic, _)| topic.clone())
            .collect();
        if let Some(Err(error)) = configs.values().find(|entries| entries.is_err()) {
            self.request_failed("replication", &named(&hidden), error);
        }
        let topic_safety: Vec<TopicSafety<'_>> = topics
            .iter()
            .filter_map(|topic| topic_safety(topic, counts, configs))
            .collect();
        let several = up.len() > 1;
        self.flaw(Verdict::Warning, MORE_COPIES, &topic_safety, |topic| {
            (several && topic.copies == 1)
                .then_some("replication factor 1: if one broker is lost, their records are lost")
        });
        self.flaw(Verdict::Warning, MIN_ISR_2, &topic_safety, |topic| {
            (topic.copies > 1 && topic.min_isr >= topic.copies).then_some(
                "min.insync.replicas is not below the replication factor: one broker down stops acks=all writes",
            )
        });
        self.flaw(Verdict::Warning, MIN_ISR_2, &topic_safety, |topic| {
            (topic.copies > 2 && topic.min_isr == 1).then_some(
                "min.insync.replicas 1: an acknowledged record may exist on one broker only, and be lost with it",
            )
        });
        self.flaw(Verdict::Warning, NO_UNCLEAN, &topic_safety, |topic| {
            (topic.copies > 1 && topic.unclean).then_some(
                "unclean elections: a replica without all acknowledged records may become the leader, and the missing records are lost",
            )
        });
        if self.0.len() == before {
            let detail = format!("the settings of all topics ({}) are safe", topics.len());
            self.add(Verdict::Ok, "replication", "topics", detail);
        }
    }

    /// Adds one finding for all topics with the same problem.
    fn flaw(
        &mut self,
        verdict: Verdict,
        advice: &'static str,
        topics: &[TopicSafety<'_>],
        flaw: impl Fn(&TopicSafety<'_>) -> Option<&'static str>,
    ) {
        let names: Vec<String> = topics
            .iter()
            .filter(|topic| flaw(topic).is_some())
            .map(|topic| topic.name.to_owned())
            .collect();
        if let Some(detail) = topics.iter().find_map(flaw) {
            self.add(verdict, "replication", &named(&names), detail);
            self.advise(advice);
        }
    }

    /// Checks the defaults for new topics, by broker.
    pub(super) fn defaults(&mut self, brokers: &BTreeMap<i32, Vec<ConfigEntry>>) {
        let mut flaws: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (id, entries) in brokers {
            let number = |key| value(entries, key).and_then(|text| text.parse::<usize>().ok());
            let several = brokers.len() > 1;
            let (copies, min_isr) = (number(REPLICATION), number(MIN_ISR));
            let mut found = Vec::new();
            if several && copies == Some(1) {
                found.push(format!("{REPLICATION}=1: new topics have a single copy"));
            }
            if copies > Some(2) && min_isr == Some(1) {
                found.push(format!(
                    "{MIN_ISR}=1: a record on one broker is enough for an acknowledgement"
                ));
            }
            if copies > Some(1) && min_isr >= copies {
                found.push(format!(
                    "{MIN_ISR} is not below {REPLICATION}: one broker down stops writes"
                ));
            }
            if several && value(entries, UNCLEAN) == Some("true") {
                found.push(format!("{UNCLEAN}=true: acknowledged records may be lost"));
            }
            for flaw in found {
                flaws.entry(flaw).or_default().push(format!("broker {id}"));
            }
        }
        for (flaw, brokers) in flaws {
            self.add(Verdict::Warning, "defaults", &named(&brokers), flaw);
            self.advise(DEFAULTS);
        }
    }
}

fn topic_safety<'a>(
    topic: &'a TopicView,
    counts: &ReplicaCounts,
    configs: &TopicConfigs,
) -> Option<TopicSafety<'a>> {
    let entries = configs.get(&topic.name)?.as_ref().ok()?;
    Some(TopicSafety {
        name: &topic.name,
        copies: counts.of_partitions(topic).min()?,
        min_isr: value(entries, MIN_ISR)?.parse().ok()?,
        unclean: value(entries, UNCLEAN) == Some("true"),
    })
}
