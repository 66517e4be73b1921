//! The topic settings because of which partitions cannot be written, and the commands that change them.

use std::collections::{BTreeMap, BTreeSet};

use strom_types::TopicPartition;

use super::settled;
use crate::facts::Facts;
use crate::finding::Finding;
use crate::text::{listed, quoted, topic_order};

/// The number of topics in one command.
const ALTERED_MAX: usize = 20;

fn topics_in_order<'a>(topics: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    let sorted = BTreeSet::from_iter(topics.into_iter().map(topic_order));
    sorted.into_iter().map(|(_, topic)| topic).collect()
}

/// Names the settings because of which no other replica leads.
pub(super) fn explain_missing_leaders(facts: &Facts, keys: &BTreeSet<&TopicPartition>, cause: &mut Finding) {
    let (mut single, mut clean) = (Vec::new(), Vec::new());
    for key in keys {
        let settings = facts.inventory.topics.get(&*key.topic);
        match facts
            .placement_of(key)
            .filter(|one| one.leader.is_none())
            .map(|one| one.replicas.as_slice())
        {
            Some([_]) => single.push(&*key.topic),
            Some(replicas)
                if replicas.iter().any(|id| facts.is_up(*id))
                    && settings.is_some_and(|topic| !topic.allows_unclean_elections) =>
            {
                clean.push(&*key.topic);
            }
            _ => {}
        }
    }
    if !single.is_empty() {
        let topics = listed(topics_in_order(single));
        cause.evidence.push(format!(
            "The replication factor of {topics} is 1, so no other broker can lead."
        ));
    }
    if !clean.is_empty() {
        cause.evidence.push(format!(
            "With unclean.leader.election.enable=false, the running replicas of {} do not lead, because they may lack \
             acknowledged records.",
            listed(topics_in_order(clean))
        ));
    }
}

/// Quotes `min.insync.replicas`, and offers for each topic the highest value with which these partitions can be written.
pub(super) fn explain_min_isr(facts: &Facts, keys: &BTreeSet<&TopicPartition>, cause: &mut Finding) {
    let mut by_value: BTreeMap<usize, Vec<&str>> = BTreeMap::new();
    let mut fewest: BTreeMap<&str, usize> = BTreeMap::new();
    for key in keys {
        if let Some(partition) = facts.partitions.get(*key).filter(|one| one.has_leader)
            && let Some(placement) = facts.placement_of(key)
            && let Some(required) = facts.min_isr.get(&*key.topic)
        {
            by_value.entry(*required).or_default().push(&key.topic);
            let replicas = settled(facts, key, placement.replicas.len());
            let in_sync = replicas.saturating_sub(partition.missing.len()).max(1);
            let of_topic = fewest.entry(&key.topic).or_insert(in_sync);
            *of_topic = in_sync.min(*of_topic);
        }
    }
    for (required, topics) in by_value {
        let topics = listed(topics_in_order(topics));
        cause
            .evidence
            .push(format!("min.insync.replicas is {required} for {topics}."));
    }
    // A command that leaves a single copy is not offered as the next step.
    let (single, several): (BTreeMap<_, _>, BTreeMap<_, _>) =
        fewest.into_iter().partition(|(_, in_sync)| *in_sync == 1);
    if let Some(copies) = several.values().min() {
        let (command, which) = lowering_command(&several);
        cause.advice += &format!(
            " To allow writes meanwhile, lower min.insync.replicas with this command.{which} Acknowledged records may then \
             have only {copies} copies, and are lost if these disks fail. Restore the setting afterwards."
        );
        cause.command = Some(command);
    }
    if !single.is_empty() {
        let (command, which) = lowering_command(&single);
        cause.advice += &format!(
            " As a last resort, `{command}` allows writes again.{which} Acknowledged records then have one copy, and are \
             lost with its disk. Restore the setting afterwards."
        );
    }
}

/// The command that gives each topic its value, and a sentence if it omits some topics.
fn lowering_command(values: &BTreeMap<&str, usize>) -> (String, String) {
    let mut options: BTreeMap<usize, String> = BTreeMap::new();
    let topics = topics_in_order(values.keys().copied())
        .into_iter()
        .take(ALTERED_MAX);
    for (topic, value) in topics.filter_map(|topic| values.get_key_value(topic)) {
        *options.entry(*value).or_default() += &format!(" --topic={}", quoted(topic));
    }
    let commands = options
        .iter()
        .map(|(value, topics)| format!("strom topic alter{topics} --config min.insync.replicas={value}"));
    let which = match values.len() {
        ..=ALTERED_MAX => String::new(),
        all => format!(" It names {ALTERED_MAX} of the {all} topics."),
    };
    (Vec::from_iter(commands).join(" && "), which)
}
