//! Balances brokers: racks first, then replicas, bytes and leaderships.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{Broker, Layout, Load, Partition, Plan};

/// Smaller differences between brokers are not worth a copy.
const BYTES_TOLERATED: u64 = 64 << 20;
/// One kind of balancing may enable more moves of another, so they are repeated up to this many times.
const ROUNDS_MAX: usize = 8;

/// Balances replicas, bytes and leaderships among the brokers that take replicas. Other brokers keep what they have.
pub fn rebalance(brokers: &[Broker], partitions: &[Partition]) -> Plan {
    let mut layout = Layout::of(brokers, partitions);
    for _ in 0..ROUNDS_MAX {
        let changed = [
            layout.spread_over_racks(),
            layout.balance_replicas(),
            layout.balance_bytes(),
        ];
        if changed == [false; 3] {
            break;
        }
    }
    layout.balance_leaders();
    Plan {
        moves: layout.moves(),
        ..Default::default()
    }
}

impl Layout<'_> {
    fn can_change(&self, at: usize) -> bool {
        self.partitions
            .get(at)
            .is_some_and(|partition| partition.has_leader)
    }

    /// Whether the partition already moves. It is better to move one replica of several partitions than all of one.
    fn is_changed(&self, at: usize) -> bool {
        self.partitions
            .get(at)
            .is_some_and(|partition| partition.replicas != self.replicas(at))
    }

    /// Whether the replica can move to `to` without reducing the number of the partition's racks.
    fn may_move(&self, at: usize, from: i32, to: i32) -> bool {
        self.can_change(at)
            && !self.replicas(at).contains(&to)
            && self.replicas_in_same_rack(at, from, to) <= self.replicas_in_same_rack(at, from, from)
    }

    /// The brokers with their loads by `of`, the largest first.
    fn ranked(&self, of: impl Fn(&Load) -> u64) -> Vec<(u64, i32)> {
        let mut ranked: Vec<(u64, i32)> = self.loads.iter().map(|(id, load)| (of(load), *id)).collect();
        ranked.sort_by_key(|(load, id)| (Reverse(*load), *id));
        ranked
    }

    fn spread_over_racks(&mut self) -> bool {
        let mut changed = false;
        for at in (0..self.partitions.len())
            .filter(|at| self.can_change(*at))
            .collect::<Vec<_>>()
        {
            for id in self.replicas(at).to_vec() {
                if !self.loads.contains_key(&id) || self.replicas_in_same_rack(at, id, id) == 0 {
                    continue;
                }
                if let Some(new) = self.best_broker(at, id)
                    && self.replicas_in_same_rack(at, id, new) == 0
                {
                    self.replace(at, id, new);
                    changed = true;
                }
            }
        }
        changed
    }

    /// Ends when no broker has two replicas more than another one that could take a replica.
    fn balance_replicas(&mut self) -> bool {
        let mut changed = false;
        // Pairs of brokers between which no replica can move, until one of the two brokers changes.
        let mut closed: BTreeSet<(i32, i32)> = BTreeSet::new();
        loop {
            let ranked = self.ranked(|load| load.replicas.into());
            let pairs = ranked.iter().flat_map(|(most, from)| {
                let less = ranked
                    .iter()
                    .rev()
                    .take_while(move |(least, _)| least + 2 <= *most);
                less.map(move |(_, to)| (*from, *to))
            });
            let open: Vec<(i32, i32)> = pairs.filter(|pair| !closed.contains(pair)).collect();
            let found = open.into_iter().find_map(|(from, to)| {
                let fitting = self.fitting(from, to);
                if fitting.is_none() {
                    closed.insert((from, to));
                }
                fitting.map(|at| (at, from, to))
            });
            let Some((at, from, to)) = found else {
                return changed;
            };
            self.replace(at, from, to);
            closed.retain(|(source, target)| *source != to && *target != from);
            changed = true;
        }
    }

    /// The best partition to move: of a topic that `from` has more partitions of, and of a size that balances the
    /// bytes.
    fn fitting(&self, from: i32, to: i32) -> Option<usize> {
        let (source, target) = (self.loads.get(&from)?, self.loads.get(&to)?);
        let ideal = source.bytes.saturating_sub(target.bytes) / 2;
        let topics = source.held.iter();
        let mut topics: Vec<(i64, &BTreeSet<usize>)> = topics
            .map(|(topic, held)| (held.len() as i64 - target.of_topic(*topic) as i64, held))
            .collect();
        topics.sort_by_key(|(surplus, _)| Reverse(*surplus));
        topics.into_iter().find_map(|(_, held)| {
            let can_go = held.iter().copied().filter(|at| self.may_move(*at, from, to));
            can_go.min_by_key(|at| (self.is_changed(*at), self.bytes(*at).abs_diff(ideal)))
        })
    }

    /// Swaps large replicas for small ones, until the brokers differ by at most a tenth or a swap gains too little.
    fn balance_bytes(&mut self) -> bool {
        let tolerated = BYTES_TOLERATED.max((self.bytes_mean / 10.0) as u64);
        let mut changed = false;
        for _ in 0..self.partitions.len() {
            let ranked = self.ranked(|load| load.bytes);
            let mut pairs = ranked.iter().flat_map(|(most, from)| {
                let gaps = ranked
                    .iter()
                    .rev()
                    .map(move |(least, to)| (most.saturating_sub(*least), *to));
                let wide = gaps.take_while(|(gap, _)| *gap > tolerated);
                wide.map(move |(gap, to)| (gap, *from, to))
            });
            let swap = pairs.find_map(|(gap, from, to)| {
                let (large, small) = self.swap(gap, tolerated / 4, from, to)?;
                Some((large, small, from, to))
            });
            let Some((large, small, from, to)) = swap else {
                break;
            };
            self.replace(large, from, to);
            self.replace(small, to, from);
            changed = true;
        }
        changed
    }

    /// A large and a small replica whose exchange moves about half of the gap.
    fn swap(&self, gap: u64, gain_min: u64, from: i32, to: i32) -> Option<(usize, usize)> {
        let (source, target) = (self.loads.get(&from)?, self.loads.get(&to)?);
        let back = target.all().filter(|at| self.may_move(*at, to, from));
        let small = back.min_by_key(|at| self.bytes(*at))?;
        let gain = |at: usize| self.bytes(at).saturating_sub(self.bytes(small));
        let there = source.all().filter(|at| {
            let gain = gain(*at);
            gain >= gain_min.max(1) && gain < gap && self.may_move(*at, from, to)
        });
        let large = there.min_by_key(|at| gain(*at).abs_diff(gap / 2))?;
        Some((large, small))
    }

    /// Ends when no broker is the preferred leader of two partitions more than another one that could lead one of them.
    /// Copies no data, since only the order of replicas changes.
    fn balance_leaders(&mut self) {
        loop {
            let ranked = self.ranked(|load| load.led.len() as u64);
            let mut paths = ranked
                .iter()
                .filter_map(|(_, from)| self.path_to_fewer_leaderships(*from));
            let Some(path) = paths.next() else {
                return;
            };
            for (at, leader) in path {
                self.lead(at, leader);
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
            load.led.remove(&at);
        }
        if let Some(load) = self.loads.get_mut(&leader) {
            load.led.insert(at);
        }
    }

    /// A chain of partitions and their new leaders that moves one leadership from `from` to a broker with fewer. The
    /// brokers in between give one away and get one.
    fn path_to_fewer_leaderships(&self, from: i32) -> Option<Vec<(usize, i32)>> {
        let few = self.loads.get(&from)?.led.len().checked_sub(2)?;
        let mut reached: BTreeMap<i32, (usize, i32)> = BTreeMap::new();
        let mut queue = VecDeque::from([from]);
        while let Some(leader) = queue.pop_front() {
            let led = self.loads.get(&leader).into_iter().flat_map(|load| &load.led);
            for at in led.copied().filter(|at| self.can_change(*at)) {
                for next in self.replicas(at) {
                    let Some(load) = self.loads.get(next) else {
                        continue;
                    };
                    if *next == from || reached.contains_key(next) {
                        continue;
                    }
                    reached.insert(*next, (at, leader));
                    if load.led.len() <= few {
                        return Some(path(&reached, *next));
                    }
                    queue.push_back(*next);
                }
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
