//! Balances brokers: racks first, then replicas, bytes and leaderships.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use super::{Broker, Layout, Load, Partition, Plan};

/// Smaller differences between brokers are not worth a copy.
const BYTES_TOLERATED: u64 = 64 << 20;
/// One kind of balancing may enable more moves of another, so they are repeated up to this many times.
const ROUNDS_MAX: usize = 8;
/// Number of a topic's partitions that are compared for one move.
const SAMPLE_SIZE: usize = 64;
/// A large prime.
const SAMPLE_STRIDE: usize = 1_000_003;

/// Topics by their surplus on one broker against another. Moves lower it, so an entry is checked before its use.
type TopicQueue = BinaryHeap<(i64, Reverse<usize>)>;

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
    pub(super) fn can_change(&self, at: usize) -> bool {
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
    pub(super) fn ranked(&self, of: impl Fn(&Load) -> u64) -> Vec<(u64, i32)> {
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
        let mut queues: BTreeMap<(i32, i32), TopicQueue> = BTreeMap::new();
        while let Some((from, to)) = self.most_uneven_pair(&closed) {
            let queue = queues.entry((from, to)).or_default();
            let found = self.next_replica(queue, from, to).or_else(|| {
                *queue = self.topic_queue(from, to);
                self.next_replica(queue, from, to)
            });
            let Some(at) = found else {
                closed.insert((from, to));
                continue;
            };
            self.replace(at, from, to);
            closed.retain(|(source, target)| *source != to && *target != from);
            changed = true;
        }
        changed
    }

    fn most_uneven_pair(&self, closed: &BTreeSet<(i32, i32)>) -> Option<(i32, i32)> {
        let ranked = self.ranked(|load| load.replicas.into());
        let mut pairs = ranked.iter().flat_map(|(most, from)| {
            let less = ranked
                .iter()
                .rev()
                .take_while(move |(least, _)| least + 2 <= *most);
            less.map(move |(_, to)| (*from, *to))
        });
        pairs.find(|pair| !closed.contains(pair))
    }

    /// How many more partitions of the topic `from` has than `to`.
    fn surplus(&self, topic: usize, from: i32, to: i32) -> i64 {
        let count = |id| self.loads.get(&id).map_or(0, |load| load.of_topic(topic)) as i64;
        count(from) - count(to)
    }

    fn topic_queue(&self, from: i32, to: i32) -> TopicQueue {
        let topics = self
            .loads
            .get(&from)
            .into_iter()
            .flat_map(|load| load.held.keys());
        topics
            .map(|topic| (self.surplus(*topic, from, to), Reverse(*topic)))
            .collect()
    }

    /// The best partition to move, of the topic with the largest surplus.
    fn next_replica(&self, queue: &mut TopicQueue, from: i32, to: i32) -> Option<usize> {
        loop {
            let (queued, Reverse(topic)) = *queue.peek()?;
            let surplus = self.surplus(topic, from, to);
            if surplus < queued {
                queue.pop();
                queue.push((surplus, Reverse(topic)));
            } else if let Some(at) = self.fitting(topic, from, to) {
                return Some(at);
            } else {
                queue.pop();
            }
        }
    }

    /// A partition of the topic with a size that balances the bytes.
    fn fitting(&self, topic: usize, from: i32, to: i32) -> Option<usize> {
        let (source, target) = (self.loads.get(&from)?, self.loads.get(&to)?);
        let ideal = source.bytes.saturating_sub(target.bytes) / 2;
        let held = source.held.get(&topic)?;
        // The sample starts at another place each time. A fixed one would fill with partitions that fit badly.
        let (first, last) = (*held.first()?, *held.last()?);
        let start = first + target.of_topic(topic).wrapping_mul(SAMPLE_STRIDE) % (last - first + 1);
        let rotated = held.range(start..).chain(held.range(..start)).copied();
        let sample = rotated
            .filter(|at| self.may_move(*at, from, to))
            .take(SAMPLE_SIZE);
        sample.min_by_key(|at| (self.is_changed(*at), self.bytes(*at).abs_diff(ideal), *at))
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
}
