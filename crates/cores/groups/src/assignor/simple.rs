//! The assignor `simple` of share groups (KIP-932). Members can share partitions, so that every member has one.
//!
//! Topics with the same subscribers are assigned together. Each of their partitions gets the same number of members,
//! and the numbers of partitions per member differ by at most one. Within these limits, members keep their partitions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use strom_types::TopicIdPartition;

use super::{GroupSpec, Partitions, TopicBundle};

/// Returns one set of partitions per member, in the order of the members.
pub(super) fn assign(spec: &GroupSpec<'_>) -> Vec<Partitions> {
    let mut targets = vec![Partitions::new(); spec.members.len()];
    for bundle in spec.bundles() {
        let partitions = bundle.topics.iter().flat_map(|topic| topic.partitions());
        let partitions: Vec<TopicIdPartition> = partitions.collect();
        if partitions.is_empty() || bundle.subscribers.is_empty() {
            continue;
        }
        let mut pairs = Pairs::of_previous(spec, &bundle, &partitions);
        pairs.limit_members();
        pairs.limit_partitions();
        pairs.fill(&targets);
        for (partition, members) in pairs.readers {
            for member in members {
                targets[member].insert(partition);
            }
        }
    }
    targets
}

/// The pairs of partition and member in one bundle.
struct Pairs {
    /// Number of members that each partition must get.
    members_per_partition: usize,
    /// Minimum number of partitions of each member.
    quota: usize,
    /// Number of members that get one partition more.
    larger_quotas: usize,
    readers: BTreeMap<TopicIdPartition, BTreeSet<usize>>,
    /// The partitions of each subscriber.
    members: BTreeMap<usize, Partitions>,
}

impl Pairs {
    fn of_previous(spec: &GroupSpec<'_>, bundle: &TopicBundle<'_>, partitions: &[TopicIdPartition]) -> Pairs {
        let count = bundle.subscribers.len();
        let members_per_partition = count.div_ceil(partitions.len());
        let pairs = members_per_partition * partitions.len();
        let mut readers: BTreeMap<_, BTreeSet<usize>> = partitions
            .iter()
            .map(|partition| (*partition, BTreeSet::new()))
            .collect();
        let members = bundle.subscribers.iter().map(|member| {
            let previous = spec.members[*member].previous.iter();
            let kept = previous.filter(|partition| match readers.get_mut(partition) {
                Some(members) => members.insert(*member),
                None => false,
            });
            (*member, kept.copied().collect())
        });
        let members = members.collect();
        Pairs {
            members_per_partition,
            quota: pairs / count,
            larger_quotas: pairs % count,
            readers,
            members,
        }
    }

    /// Takes partitions from members that have too many. Partitions with the most members go first.
    fn limit_members(&mut self) {
        let mut by_load: Vec<(Reverse<usize>, usize)> = self
            .members
            .iter()
            .map(|(member, partitions)| (Reverse(partitions.len()), *member))
            .collect();
        by_load.sort_unstable();
        for (rank, (Reverse(load), member)) in by_load.into_iter().enumerate() {
            let quota = self.quota + usize::from(rank < self.larger_quotas);
            if load <= quota {
                continue;
            }
            let partitions = self.members.get(&member).into_iter().flatten();
            let mut by_readers: Vec<(Reverse<usize>, TopicIdPartition)> = partitions
                .map(|partition| {
                    (
                        Reverse(self.readers.get(partition).map_or(0, BTreeSet::len)),
                        *partition,
                    )
                })
                .collect();
            by_readers.sort_unstable();
            for (_, partition) in by_readers.into_iter().take(load - quota) {
                self.remove(partition, member);
            }
        }
    }

    /// Takes members from partitions that have too many. Members with the most partitions go first.
    fn limit_partitions(&mut self) {
        let crowded = self.readers.iter();
        let crowded = crowded.filter(|(_, members)| members.len() > self.members_per_partition);
        let crowded: Vec<TopicIdPartition> = crowded.map(|(partition, _)| *partition).collect();
        for partition in crowded {
            let members = self.readers.get(&partition).into_iter().flatten();
            let mut by_load: Vec<(Reverse<usize>, usize)> = members
                .map(|member| {
                    (
                        Reverse(self.members.get(member).map_or(0, Partitions::len)),
                        *member,
                    )
                })
                .collect();
            by_load.sort_unstable();
            let surplus = by_load.len() - self.members_per_partition;
            for (_, member) in by_load.into_iter().take(surplus) {
                self.remove(partition, member);
            }
        }
    }

    /// Gives each partition its members. Those with the fewest partitions go first; among them, those that `others`
    /// gives the fewest partitions of other bundles.
    fn fill(&mut self, others: &[Partitions]) {
        let total = |member: usize| others[member].len();
        let members = self.members.iter();
        let mut by_load: BTreeSet<(usize, usize, usize)> = members
            .map(|(member, partitions)| (partitions.len(), total(*member), *member))
            .collect();
        for (partition, members) in &mut self.readers {
            while members.len() < self.members_per_partition {
                let next = by_load.iter().find(|(_, _, member)| !members.contains(member));
                let Some(&(load, total, member)) = next else {
                    break;
                };
                by_load.remove(&(load, total, member));
                by_load.insert((load + 1, total, member));
                members.insert(member);
                self.members.entry(member).or_default().insert(*partition);
            }
        }
    }

    fn remove(&mut self, partition: TopicIdPartition, member: usize) {
        if let Some(members) = self.readers.get_mut(&partition) {
            members.remove(&member);
        }
        if let Some(partitions) = self.members.get_mut(&member) {
            partitions.remove(&partition);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use strom_types::TopicId;

    use super::super::MemberSpec;
    use super::*;
    use crate::topics::Topic;

    fn topic(id: u8, partitions: usize) -> Topic {
        Topic {
            id: TopicId::from_bytes([id; 16]),
            name: Arc::from(format!("t{id}")),
            racks: vec![Arc::from([]); partitions],
        }
    }

    /// Assigns the topics to `previous.len()` members, and checks the balance.
    fn reassign(topics: &[&Topic], previous: &[Partitions]) -> Vec<Partitions> {
        let members = previous.iter().map(|previous| MemberSpec {
            member_id: "m",
            instance_id: None,
            rack_id: None,
            subscription: 0,
            previous,
        });
        let spec = GroupSpec {
            members: members.collect(),
            subscriptions: vec![topics.to_vec()],
        };
        let targets = assign(&spec);
        let loads = targets.iter().map(Partitions::len);
        let (least, most) = (loads.clone().min().unwrap(), loads.max().unwrap());
        assert!(most - least <= 1, "{least} to {most} partitions per member");
        let count: usize = topics.iter().map(|topic| topic.racks.len()).sum();
        let sharing = previous.len().div_ceil(count);
        for partition in topics.iter().flat_map(|topic| topic.partitions()) {
            let readers = targets.iter().filter(|target| target.contains(&partition));
            assert_eq!(readers.count(), sharing, "{partition}");
        }
        targets
    }

    #[test]
    fn every_partition_and_every_member_is_served_after_any_change() {
        let (a, b) = (topic(1, 3), topic(2, 4));
        let mut previous = vec![Partitions::new()];
        // The number of members and topics changes in an arbitrary, but fixed order.
        for step in 0_usize..400 {
            let members = (step * 7 + step / 5) % 23 + 1;
            previous.resize(members, Partitions::new());
            if step % 3 == 0 {
                previous.rotate_left(members / 2);
            }
            let topics: &[&Topic] = match step % 4 {
                0 => &[&a],
                1 => &[&b],
                _ => &[&a, &b],
            };
            previous = reassign(topics, &previous);
            assert_eq!(reassign(topics, &previous), previous, "an assignment is stable");
        }
    }

    #[test]
    fn a_new_member_takes_only_its_share() {
        let topic = topic(1, 6);
        let before = reassign(&[&topic], &[Partitions::new(), Partitions::new()]);
        let mut members = before.clone();
        members.push(Partitions::new());
        let after = reassign(&[&topic], &members);
        for (before, after) in before.iter().zip(&after) {
            assert!(after.is_subset(before));
        }
    }

    #[test]
    fn members_get_only_topics_to_which_they_subscribe() {
        let (a, b) = (topic(1, 2), topic(2, 2));
        let none = Partitions::new();
        let member = |subscription| MemberSpec {
            member_id: "m",
            instance_id: None,
            rack_id: None,
            subscription,
            previous: &none,
        };
        let spec = GroupSpec {
            members: vec![member(0), member(1), member(2)],
            subscriptions: vec![vec![&a], vec![&b], vec![&a, &b]],
        };
        let targets = assign(&spec);
        let topics =
            |target: &Partitions| -> BTreeSet<TopicId> { target.iter().map(|p| p.topic_id).collect() };
        assert_eq!(topics(&targets[0]), BTreeSet::from([a.id]));
        assert_eq!(topics(&targets[1]), BTreeSet::from([b.id]));
        assert_eq!(targets.iter().map(Partitions::len).collect::<Vec<_>>(), [1, 1, 2]);
    }
}
