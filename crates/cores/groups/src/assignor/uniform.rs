//! The uniform assignor. Its goals, in order: the numbers of partitions differ as little as the subscriptions allow;
//! partitions stay where they are; a partition that has to move goes to a member in the rack of one of its replicas.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use strom_types::{TopicId, TopicIdPartition};

use super::{GroupSpec, Partitions};
use crate::topics::Topic;

/// Members with different subscriptions are balanced in passes. Each pass makes the loads more even, and few are
/// needed. The limit is for subscriptions that are made to need many.
const PASSES_MAX: usize = 64;

/// Topics with the same subscribers, and how their partitions are distributed. All vectors are in the order of the
/// subscribers.
struct BundleAssignment<'a> {
    topics: BTreeMap<TopicId, &'a Topic>,
    subscribers: Vec<usize>,
    /// The partitions that each subscriber has now.
    held: Vec<Vec<TopicIdPartition>>,
    /// The number of partitions that each subscriber should have.
    counts: Vec<usize>,
    /// Partitions without an owner.
    free: Vec<TopicIdPartition>,
}

pub(super) fn assign(spec: &GroupSpec<'_>) -> Vec<Partitions> {
    let mut shares = shares(spec);
    let mut loads = vec![0; spec.members.len()];
    for share in &shares {
        for (member, held) in share.subscribers.iter().zip(&share.held) {
            loads[*member] += held.len();
        }
    }
    // Topics with few subscribers come first, since they leave the least choice.
    shares.sort_by_key(|share| share.subscribers.len());
    for share in &mut shares {
        share.assign_free(&mut loads);
    }
    for _ in 0..PASSES_MAX {
        let mut has_moved = false;
        for share in &mut shares {
            has_moved |= share.balance(&mut loads);
        }
        if !has_moved {
            break;
        }
    }
    let mut targets = vec![Partitions::new(); spec.members.len()];
    for share in shares {
        share.assign_partitions(spec, &mut targets);
    }
    targets
}

fn shares<'a>(spec: &'a GroupSpec<'_>) -> Vec<BundleAssignment<'a>> {
    let mut shares: Vec<BundleAssignment<'a>> = Vec::new();
    let mut share_of: BTreeMap<TopicId, usize> = BTreeMap::new();
    for bundle in spec.bundles() {
        share_of.extend(bundle.topics.iter().map(|topic| (topic.id, shares.len())));
        shares.push(BundleAssignment {
            topics: bundle.topics.into_iter().map(|topic| (topic.id, topic)).collect(),
            held: vec![Vec::new(); bundle.subscribers.len()],
            counts: Vec::new(),
            subscribers: bundle.subscribers,
            free: Vec::new(),
        });
    }
    let mut taken = BTreeSet::new();
    for (index, member) in spec.members.iter().enumerate() {
        for partition in member.previous {
            let Some(share) = share_of.get(&partition.topic_id).map(|at| &mut shares[*at]) else {
                continue;
            };
            let exists = share
                .topics
                .get(&partition.topic_id)
                .is_some_and(|topic| topic.has_partition(partition.partition));
            if let Ok(place) = share.subscribers.binary_search(&index)
                && exists
                && taken.insert(*partition)
            {
                share.held[place].push(*partition);
            }
        }
    }
    for share in &mut shares {
        let all = share.topics.values().flat_map(|topic| topic.partitions());
        share.free = all.filter(|partition| !taken.contains(partition)).collect();
        share.counts = share.held.iter().map(Vec::len).collect();
    }
    shares
}

impl BundleAssignment<'_> {
    /// Assigns each free partition to the subscriber with the fewest partitions.
    fn assign_free(&mut self, loads: &mut [usize]) {
        let places = self.subscribers.iter().enumerate();
        let mut by_load: BinaryHeap<_> = places
            .map(|(place, member)| Reverse((loads[*member], place)))
            .collect();
        for _ in &self.free {
            let Some(mut least) = by_load.peek_mut() else {
                return;
            };
            let Reverse((load, place)) = &mut *least;
            *load += 1;
            self.counts[*place] += 1;
            loads[self.subscribers[*place]] = *load;
        }
    }

    /// Moves partitions from the most loaded subscriber to the least loaded one, as long as that makes the loads more
    /// even.
    fn balance(&mut self, loads: &mut [usize]) -> bool {
        let places = self.subscribers.iter().enumerate();
        let mut takers: BTreeSet<(usize, usize)> =
            places.map(|(place, member)| (loads[*member], place)).collect();
        let mut givers: BTreeSet<(usize, usize)> = takers
            .iter()
            .filter(|(_, place)| self.counts[*place] > 0)
            .copied()
            .collect();
        let mut has_moved = false;
        while let (Some(&(least, to)), Some(&(most, from))) = (takers.first(), givers.last()) {
            if most < least + 2 {
                break;
            }
            for loaded in [(least, to), (most, from)] {
                takers.remove(&loaded);
                givers.remove(&loaded);
            }
            self.counts[to] += 1;
            self.counts[from] -= 1;
            for (load, place) in [(least + 1, to), (most - 1, from)] {
                loads[self.subscribers[place]] = load;
                takers.insert((load, place));
                if self.counts[place] > 0 {
                    givers.insert((load, place));
                }
            }
            has_moved = true;
        }
        has_moved
    }

    /// Turns the numbers into partitions.
    fn assign_partitions(mut self, spec: &GroupSpec<'_>, targets: &mut [Partitions]) {
        let racks_of = |partition: &TopicIdPartition| {
            let topic = self.topics.get(&partition.topic_id);
            topic.map_or(&[][..], |topic| topic.racks_of(partition.partition))
        };
        let mut room = Vec::with_capacity(self.subscribers.len());
        let mut by_rack: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (place, mut held) in self.held.into_iter().enumerate() {
            let (member, count) = (self.subscribers[place], self.counts[place]);
            let rack_id = spec.members[member].rack_id;
            if held.len() > count {
                // Partitions without a replica in the member's rack go first.
                if let Some(rack_id) = rack_id {
                    held.sort_by_key(|partition| !racks_of(partition).iter().any(|rack| **rack == *rack_id));
                }
                self.free.extend(held.drain(count..));
            }
            room.push(count - held.len());
            targets[member].extend(held);
            if let Some(rack_id) = rack_id {
                by_rack.entry(rack_id).or_default().push(place);
            }
        }
        self.free.sort_unstable();
        let mut far = Vec::new();
        for partition in self.free {
            let mut near = None;
            for rack in racks_of(&partition) {
                let Some(places) = by_rack.get_mut(&**rack) else {
                    continue;
                };
                while places.pop_if(|place| room[*place] == 0).is_some() {}
                near = near.or(places.last().copied());
            }
            match near {
                Some(place) => {
                    room[place] -= 1;
                    targets[self.subscribers[place]].insert(partition);
                }
                None => far.push(partition),
            }
        }
        let rest = room.iter().zip(&self.subscribers);
        let rest = rest.flat_map(|(room, member)| std::iter::repeat_n(*member, *room));
        for (partition, member) in far.into_iter().zip(rest) {
            targets[member].insert(partition);
        }
    }
}
