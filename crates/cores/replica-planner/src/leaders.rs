//! Balances preferred leaders. That copies no data, since only the order of replicas changes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::layout::Layout;
use crate::model::Mobility;

/// For each leader and follower, the partitions that the follower could take over.
#[derive(Default)]
struct Handovers(BTreeMap<i32, BTreeMap<i32, BTreeSet<usize>>>);

impl Handovers {
    fn update(&mut self, replicas: &[i32], change: impl Fn(&mut BTreeSet<usize>) -> bool) {
        if let Some((leader, followers)) = replicas.split_first() {
            let of_leader = self.0.entry(*leader).or_default();
            for follower in followers {
                change(of_leader.entry(*follower).or_default());
            }
        }
    }

    /// Each follower of this leader, with one such partition.
    fn of(&self, leader: i32) -> impl Iterator<Item = (i32, usize)> {
        let followers = self.0.get(&leader).into_iter().flatten();
        followers.filter_map(|(follower, partitions)| Some((*follower, *partitions.first()?)))
    }
}

impl Layout<'_> {
    /// Ends when no broker is the preferred leader of two partitions more than another one that could lead one of them.
    pub(crate) fn balance_leaders(&mut self) {
        let mut handovers = Handovers::default();
        for (at, partition) in self.partitions.iter().enumerate() {
            if partition.has_leader && partition.mobility != Mobility::Pinned {
                handovers.update(self.replicas(at), |partitions| partitions.insert(at));
            }
        }
        loop {
            let ranked = self.ranked(|load| load.led.into());
            let mut sources = ranked.iter();
            let Some(path) = sources.find_map(|(_, from)| self.path_to_fewer_leaderships(&handovers, *from))
            else {
                return;
            };
            for (at, leader) in path {
                handovers.update(self.replicas(at), |partitions| partitions.remove(&at));
                self.lead(at, leader);
                handovers.update(self.replicas(at), |partitions| partitions.insert(at));
            }
        }
    }

    fn lead(&mut self, at: usize, leader: i32) {
        let Some(replicas) = self.replicas.get_mut(at) else {
            return;
        };
        let before = replicas.first().copied();
        if let Some(index) = replicas.iter().position(|id| *id == leader) {
            replicas.swap(0, index);
        }
        if let Some(load) = before.and_then(|id| self.loads.get_mut(&id)) {
            load.led -= 1;
        }
        if let Some(load) = self.loads.get_mut(&leader) {
            load.led += 1;
        }
    }

    /// A chain of partitions and their new leaders that moves one leadership from `from` to a broker with fewer. The
    /// brokers in between give one away and get one.
    fn path_to_fewer_leaderships(&self, handovers: &Handovers, from: i32) -> Option<Vec<(usize, i32)>> {
        let led = |id: i32| self.loads.get(&id).map(|load| load.led);
        let few = led(from)?.checked_sub(2)?;
        let mut reached: BTreeMap<i32, (usize, i32)> = BTreeMap::new();
        let mut queue = VecDeque::from([from]);
        while let Some(leader) = queue.pop_front() {
            let followers = handovers
                .of(leader)
                .filter(|(next, _)| *next != from && !reached.contains_key(next));
            let mut followers: Vec<_> = followers
                .filter_map(|(next, at)| Some((led(next)?, next, at)))
                .collect();
            // The follower with the fewest leaderships will not have to pass this one on.
            followers.sort_unstable();
            for (count, next, at) in followers {
                reached.insert(next, (at, leader));
                if count <= few {
                    return Some(path(&reached, next));
                }
                queue.push_back(next);
            }
        }
        None
    }
}

/// Follows the steps from `to` back to the start.
fn path(reached: &BTreeMap<i32, (usize, i32)>, to: i32) -> Vec<(usize, i32)> {
    let (mut steps, mut at) = (Vec::new(), to);
    while let Some((partition, leader)) = reached.get(&at) {
        steps.push((*partition, at));
        at = *leader;
    }
    steps
}
