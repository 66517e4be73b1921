//! Brokers without a rack, and partitions whose replicas could be in more racks.

use std::collections::{BTreeMap, BTreeSet};

use strom_types::TopicPartition;

use super::gateways::reports;
use crate::facts::{DirectoryFacts, Facts, Placement};
use crate::finding::FindingKind::UnevenRacks;
use crate::finding::Severity::{Notice, Warning};
use crate::finding::{Finding, Subject};
use crate::text::{listed, listed_partitions};

pub(super) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    let usable = facts.racks.iter().filter(|(id, _)| takes_replicas(facts, **id));
    let racks = BTreeSet::from_iter(usable.map(|(_, rack)| rack)).len();
    if racks > 0 || reports(facts).any(|(_, status)| status.reads_from_own_rack) {
        findings.extend(brokers_without_rack(facts));
    }
    if racks > 1 {
        findings.extend(crowded_partitions(facts, racks));
    }
}

/// A broker that is down counts while it has replicas, so that a restart changes no finding.
fn takes_replicas(facts: &Facts, id: i32) -> bool {
    match facts.brokers.get(&id).filter(|broker| broker.is_up) {
        Some(broker) => {
            let is_usable = |dir: &DirectoryFacts| dir.error.is_none() && !dir.is_cordoned;
            broker.directories.is_empty() || broker.directories.iter().any(is_usable)
        }
        None => {
            let mut placements = facts.placement.values().flat_map(BTreeMap::values);
            placements.any(|placement| placement.replicas.contains(&id))
        }
    }
}

/// The rack of a broker that is down may be unknown.
fn brokers_without_rack(facts: &Facts) -> Option<Finding> {
    let running = facts.brokers.keys().filter(|id| facts.is_up(**id));
    let without = running.filter(|id| !facts.racks.contains_key(id));
    let names = Vec::from_iter(without.map(|id| format!("broker {id}")));
    (!names.is_empty()).then(|| {
        Finding::new(Warning, UnevenRacks, Subject::Cluster, "The cluster uses racks, but brokers have none")
            .evidence(format!("This concerns {}.", listed(&names)))
            .evidence("New partitions can get several replicas in one zone.")
            .advice("Set broker.rack on them, and restart them. On Kubernetes, check that their pods have the zone label.")
            .names(names)
    })
}

/// `racks` is the number of racks that take replicas.
fn crowded_partitions(facts: &Facts, racks: usize) -> Option<Finding> {
    let is_crowded = |placement: &Placement| {
        let used: Option<BTreeSet<_>> = placement.replicas.iter().map(|id| facts.racks.get(id)).collect();
        used.is_some_and(|used| used.len() < placement.replicas.len().min(racks))
    };
    let mut keys = Vec::new();
    for (topic, partitions) in &facts.placement {
        let crowded = partitions.iter().filter(|(_, placement)| is_crowded(placement));
        keys.extend(crowded.map(|(index, _)| TopicPartition::new(topic.as_str(), *index)));
    }
    // A partition has its old and its new replicas while it moves.
    keys.retain(|key| !facts.moves.contains_key(key));
    (!keys.is_empty()).then(|| {
        let cause = "Partitions have several replicas in one rack, and none in another";
        // The running moves may be a part of the remedy.
        let severity = if facts.moves.is_empty() { Warning } else { Notice };
        Finding::new(severity, UnevenRacks, Subject::Cluster, cause)
            .evidence(format!("This concerns {}.", listed_partitions(&keys)))
            .evidence("The outage of that rack can stop their writes.")
            .advice("Spread their replicas over the racks.")
            .command("strom cluster rebalance")
    })
}
