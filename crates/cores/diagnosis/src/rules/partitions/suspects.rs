//! Decides whether a missing replica is the fault of its own broker, or of its leader.

use std::collections::{BTreeMap, BTreeSet};

use strom_types::TopicPartition;

use super::{explains_replica, may_be_restarting, recent_uptime_ms, settled};
use crate::facts::{Facts, PartitionFacts};
use crate::finding::Finding;

#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Suspect {
    /// `None` = no broker is responsible.
    pub(super) broker: Option<i32>,
    /// The position of the finding that explains the shortage.
    pub(super) finding: Option<usize>,
}

/// A follower without a problem is cleared if its link to the leader is bad, or if the other followers have left too.
///
/// Without a leader, no replica can catch up. So a missing one says nothing about a broker that has no other problem.
pub(super) fn suspects(
    facts: &Facts,
    (key, partition): (&TopicPartition, &PartitionFacts),
    findings: &[Finding],
    deserted: &BTreeMap<i32, BTreeSet<i32>>,
) -> BTreeSet<Suspect> {
    let with_own_finding = |id| Suspect {
        broker: Some(id),
        finding: findings
            .iter()
            .position(|one| explains_replica(one, id, Some(key))),
    };
    let leader_instead_of = |follower| {
        let leader = facts.placement_of(key)?.leader?;
        match findings
            .iter()
            .position(|one| one.links.contains(&(follower, leader)))
        {
            None => deserted
                .get(&leader)?
                .contains(&follower)
                .then(|| with_own_finding(leader)),
            finding => Some(Suspect {
                broker: Some(leader),
                finding,
            }),
        }
    };
    let mut all = BTreeSet::new();
    for &id in &partition.missing {
        let own = with_own_finding(id);
        if own.finding.is_some() {
            all.insert(own);
        } else if partition.has_leader {
            all.insert(leader_instead_of(id).unwrap_or(own));
        }
    }
    if all.is_empty() && !partition.has_leader {
        all.insert(Suspect::default());
    }
    all
}

/// The leaders that have lost several followers at once, with these followers. They have no other problem, and follow
/// all other leaders.
pub(super) fn deserted_leaders(facts: &Facts, findings: &[Finding]) -> BTreeMap<i32, BTreeSet<i32>> {
    let mut leaders_of: BTreeMap<i32, BTreeSet<i32>> = BTreeMap::new();
    let mut followed = BTreeSet::new();
    for (key, partition) in &facts.partitions {
        let Some((placement, leader)) = facts.placement_of(key).and_then(|one| Some((one, one.leader?)))
        else {
            continue;
        };
        for id in &partition.missing {
            if !findings.iter().any(|one| explains_replica(one, *id, Some(key))) {
                leaders_of.entry(*id).or_default().insert(leader);
            }
        }
        if partition.missing.len() + 1 < settled(facts, key, placement.replicas.len()) {
            followed.insert(leader);
        }
    }
    let mut deserted: BTreeMap<i32, BTreeSet<i32>> = BTreeMap::new();
    for (id, leaders) in leaders_of {
        let is_expected = recent_uptime_ms(facts, id).is_some() || may_be_restarting(facts, id);
        if let Some(&leader) = leaders.first().filter(|_| leaders.len() == 1 && !is_expected) {
            deserted.entry(leader).or_default().insert(id);
        }
    }
    deserted.retain(|leader, followers| followers.len() > 1 && !followed.contains(leader));
    deserted
}
