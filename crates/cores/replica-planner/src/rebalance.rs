//! Balances brokers: racks first, then replicas, bytes and leaderships.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use crate::layout::{Layout, Load};
use crate::model::{Broker, Partition, Plan};

/// Smaller differences between brokers are not worth a copy.
const BYTES_TOLERATED: u64 = 64 << 20;
/// One kind of balancing may enable more moves of another, so they are repeated up to this many times.
const ROUNDS_MAX: usize = 16;
/// Number of a topic's partitions that are compared for one move.
const SAMPLE_SIZE: usize = 64;
/// A large prime.
const SAMPLE_STRIDE: usize = 1_000_003;

/// Topics by their surplus on one broker against another. Moves lower it, so an entry is checked before its use.
type TopicQueue = BinaryHeap<(i64, Reverse<usize>)>;

/// Balances replicas, bytes and leaderships among the brokers that take replicas. Other brokers keep what they have.
pub fn rebalance(brokers: &[Broker], partitions: &[Partition]) -> Plan {
    Layout::of(brokers, partitions).balance()
}

/// Like [`rebalance`], but only if a partition could use more racks, or a broker is more than 20 % from the mean. The plan
/// must also change that broker by 10 % of the mean, because racks of different sizes keep a cluster uneven.
/// Otherwise, only leaders change, and only if those of a topic are uneven.
pub fn rebalance_if_uneven(brokers: &[Broker], partitions: &[Partition]) -> Plan {
    let mut layout = Layout::of(brokers, partitions);
    let outliers = layout.outliers();
    let gains_racks = layout.spread_over_racks();
    if gains_racks || !outliers.is_empty() {
        let plan = layout.balance();
        if gains_racks || outliers.iter().any(|outlier| outlier.has_changed(&layout)) {
            return plan;
        }
        layout = Layout::of(brokers, partitions);
    }
    layout.balance_leaders();
    match layout.corrects_leaders_of_a_topic() {
        true => Plan {
            moves: layout.moves(),
            ..Default::default()
        },
        false => Plan::default(),
    }
}

type Measure = fn(&Load) -> u64;

/// A broker that is far from the mean in one measure.
struct Outlier {
    broker: i32,
    measure: Measure,
    value: u64,
    mean: u64,
}

impl Outlier {
    fn has_changed(&self, layout: &Layout<'_>) -> bool {
        let now = layout.loads.get(&self.broker).map_or(self.value, self.measure);
        now.abs_diff(self.value) > self.mean / 10
    }
}

impl Layout<'_> {
    fn outliers(&self) -> Vec<Outlier> {
        let measures: [(Measure, u64); 3] = [
            (|load| load.replicas.into(), 0),
            (|load| load.led.into(), 0),
            (|load| load.bytes, BYTES_TOLERATED),
        ];
        let mut outliers = Vec::new();
        for (measure, tolerated) in measures {
            let sum = self.loads.values().map(measure).fold(0, u64::saturating_add);
            let mean = sum.div_ceil(self.loads.len().max(1) as u64);
            let all = self.loads.iter().map(|(id, load)| Outlier {
                broker: *id,
                measure,
                value: measure(load),
                mean,
            });
            outliers.extend(all.filter(|one| one.value.abs_diff(mean) > tolerated.max(mean / 5)));
        }
        outliers
    }

    /// Whether a broker's leaderships of a topic differ from the planned ones by more than 20 %, and by more than one.
    fn corrects_leaders_of_a_topic(&self) -> bool {
        let mut led: BTreeMap<(usize, i32), (u64, u64)> = BTreeMap::new();
        for (at, partition) in self.partitions.iter().enumerate() {
            if let Some((old, new)) = partition.replicas.first().zip(self.replicas(at).first()) {
                led.entry((self.topic(at), *old)).or_default().0 += 1;
                led.entry((self.topic(at), *new)).or_default().1 += 1;
            }
        }
        led.into_values()
            .any(|(now, planned)| now.abs_diff(planned) > (planned / 5).max(1))
    }

    fn balance(&mut self) -> Plan {
        for _ in 0..ROUNDS_MAX {
            let changed = [
                self.spread_over_racks(),
                self.balance_replicas(),
                self.balance_bytes(),
            ];
            if changed == [false; 3] {
                break;
            }
        }
        self.balance_leaders();
        Plan {
            moves: self.moves(),
            ..Default::default()
        }
    }

    /// Whether the partition already moves. It is better to move one replica of several partitions than all of one.
    fn is_changed(&self, at: usize) -> bool {
        self.partitions
            .get(at)
            .is_some_and(|partition| partition.replicas != self.replicas(at))
    }

    fn may_move(&self, at: usize, from: i32, to: i32) -> bool {
        self.can_move(at)
            && !self.replicas(at).contains(&to)
            && self.keeps_racks(at, from, to)
            && self.fits(at, to)
    }

    fn spread_over_racks(&mut self) -> bool {
        let mut changed = false;
        for at in (0..self.partitions.len())
            .filter(|at| self.can_move(*at))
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

    /// Swaps large replicas for small ones, until the brokers differ by at most a tenth or no swap gains enough.
    fn balance_bytes(&mut self) -> bool {
        let tolerated = BYTES_TOLERATED.max((self.bytes_mean / 10.0) as u64);
        let mut changed = false;
        // Pairs of brokers without a swap. The next round tries them again.
        let mut closed: BTreeSet<(i32, i32)> = BTreeSet::new();
        loop {
            let ranked = self.ranked(|load| load.bytes);
            let mut pairs = ranked.iter().flat_map(|(most, from)| {
                let less = ranked.iter().rev();
                let less = less.take_while(move |(least, _)| most.saturating_sub(*least) > tolerated);
                less.map(move |(least, to)| (most - least, *from, *to))
            });
            let Some((gap, from, to)) = pairs.find(|(_, from, to)| !closed.contains(&(*from, *to))) else {
                return changed;
            };
            match self.narrow(gap, tolerated, from, to) {
                true => changed = true,
                false => drop(closed.insert((from, to))),
            }
        }
    }

    /// Swaps replicas until the gap between two brokers is tolerable. Returns whether there was a swap.
    fn narrow(&mut self, mut gap: u64, tolerated: u64, from: i32, to: i32) -> bool {
        let (mut large, mut changed) = (self.movable_by_size(from, to), false);
        for (small_bytes, small) in self.movable_by_size(to, from) {
            let room = self.loads.get(&to).map_or(0, |load| load.room);
            let ideal = small_bytes.saturating_add(gap / 2).min(room);
            let nearest = [
                large.range(..(ideal, 0)).next_back(),
                large.range((ideal, 0)..).next(),
            ];
            let gain = |bytes: u64| bytes.saturating_sub(small_bytes);
            // A swap must narrow the gap by a tenth of the larger copy.
            let is_worth = |bytes: u64| gain(bytes).min(gap.saturating_sub(gain(bytes))) > bytes / 20;
            let useful = nearest.into_iter().flatten().copied();
            let useful = useful.filter(|(bytes, at)| is_worth(*bytes) && self.fits(*at, to));
            let best = useful.min_by_key(|(bytes, _)| bytes.abs_diff(ideal));
            let Some((bytes, at)) = best.filter(|_| gap > tolerated && self.fits(small, from)) else {
                continue;
            };
            large.remove(&(bytes, at));
            self.replace(at, from, to);
            self.replace(small, to, from);
            gap = gap.saturating_sub(gain(bytes).saturating_mul(2));
            changed = true;
        }
        changed
    }

    /// The sizes and indexes of the partitions that can move.
    fn movable_by_size(&self, from: i32, to: i32) -> BTreeSet<(u64, usize)> {
        let held = self.loads.get(&from).into_iter().flat_map(Load::all);
        let movable = held.filter(|at| self.may_move(*at, from, to));
        movable.map(|at| (self.bytes(at), at)).collect()
    }
}
