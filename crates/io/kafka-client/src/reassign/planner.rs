//! Finds few moves that drain or rebalance brokers. Pure: the same cluster always gets the same plan.

mod leaders;
mod rebalance;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

pub use self::rebalance::rebalance;

use crate::TopicPartition;

#[derive(Clone, Debug)]
pub struct Broker {
    pub id: i32,
    pub rack: Option<String>,
    /// Whether it can get more replicas: it is up, not cordoned and not drained.
    pub takes_replicas: bool,
}

#[derive(Clone, Debug)]
pub struct Partition {
    pub key: TopicPartition,
    /// The preferred leader first.
    pub replicas: Vec<i32>,
    /// The replicas that have to move to other brokers.
    pub leaving: Vec<i32>,
    /// A partition without a leader has no replica to copy from.
    pub has_leader: bool,
    /// Size of one replica.
    pub bytes: u64,
}

/// New replicas for a partition, or the same replicas in another order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    pub key: TopicPartition,
    pub from: Vec<i32>,
    pub to: Vec<i32>,
    /// Number of bytes to copy.
    pub bytes: u64,
}

/// Why a replica cannot leave its broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    NoLeader,
    NoBroker,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The largest first, since they take longest.
    pub moves: Vec<Move>,
    pub stuck: BTreeMap<TopicPartition, Obstacle>,
}

/// Finds new brokers for all replicas that have to move: in racks without a replica of the partition, with the least
/// load.
pub fn drain(brokers: &[Broker], partitions: &[Partition]) -> Plan {
    let mut layout = Layout::of(brokers, partitions);
    let mut stuck = BTreeMap::new();
    let mut order: Vec<(usize, &Partition)> = partitions.iter().enumerate().collect();
    order.retain(|(_, partition)| !partition.leaving.is_empty());
    order.sort_by_key(|(_, partition)| Reverse(partition.bytes));
    for (at, partition) in order {
        if !partition.has_leader {
            stuck.insert(partition.key.clone(), Obstacle::NoLeader);
            continue;
        }
        for old in &partition.leaving {
            match layout.best_broker(at, *old) {
                Some(new) => layout.replace(at, *old, new),
                None => {
                    stuck.insert(partition.key.clone(), Obstacle::NoBroker);
                }
            }
        }
    }
    let mut moves = layout.moves();
    moves.retain(|planned| !stuck.contains_key(&planned.key));
    Plan { moves, stuck }
}

/// What a broker holds. Partitions and topics are numbered.
#[derive(Debug, Default)]
struct Load {
    /// Partitions by their topics.
    held: BTreeMap<usize, BTreeSet<usize>>,
    /// Number of partitions whose preferred leader it is.
    led: u32,
    replicas: u32,
    bytes: u64,
}

impl Load {
    fn all(&self) -> impl Iterator<Item = usize> + '_ {
        self.held.values().flatten().copied()
    }

    fn of_topic(&self, topic: usize) -> usize {
        self.held.get(&topic).map_or(0, BTreeSet::len)
    }
}

/// The planned replicas of all partitions, and the resulting load of the brokers.
struct Layout<'a> {
    partitions: &'a [Partition],
    topics: Vec<usize>,
    replicas: Vec<Vec<i32>>,
    racks: BTreeMap<i32, &'a str>,
    loads: BTreeMap<i32, Load>,
    /// Averages over the brokers that take replicas.
    replicas_mean: f64,
    leaders_mean: f64,
    bytes_mean: f64,
}

impl<'a> Layout<'a> {
    fn of(brokers: &'a [Broker], partitions: &'a [Partition]) -> Self {
        let usable = brokers.iter().filter(|broker| broker.takes_replicas);
        let loads: BTreeMap<_, _> = usable.map(|broker| (broker.id, Load::default())).collect();
        let racks = brokers
            .iter()
            .filter_map(|broker| Some((broker.id, broker.rack.as_deref()?)));
        let all_bytes = |partition: &Partition| partition.bytes as f64 * partition.replicas.len() as f64;
        let count = loads.len().max(1) as f64;
        let mut numbers = BTreeMap::new();
        let topics = partitions.iter().map(|partition| {
            let next = numbers.len();
            *numbers.entry(&partition.key.topic).or_insert(next)
        });
        let mut layout = Layout {
            topics: topics.collect(),
            partitions,
            replicas: partitions
                .iter()
                .map(|partition| partition.replicas.clone())
                .collect(),
            racks: racks.collect(),
            loads,
            replicas_mean: partitions.iter().map(|p| p.replicas.len()).sum::<usize>() as f64 / count,
            leaders_mean: partitions.len() as f64 / count,
            bytes_mean: partitions.iter().map(all_bytes).sum::<f64>() / count,
        };
        for (at, partition) in partitions.iter().enumerate() {
            partition.replicas.iter().for_each(|id| layout.put(at, *id));
        }
        layout
    }

    fn replicas(&self, at: usize) -> &[i32] {
        self.replicas.get(at).map_or(&[], Vec::as_slice)
    }

    fn topic(&self, at: usize) -> usize {
        self.topics.get(at).copied().unwrap_or_default()
    }

    fn bytes(&self, at: usize) -> u64 {
        self.partitions.get(at).map_or(0, |partition| partition.bytes)
    }

    /// Adds a replica to the load of its broker.
    fn put(&mut self, at: usize, id: i32) {
        let (topic, bytes) = (self.topic(at), self.bytes(at));
        let leads = self.replicas(at).first() == Some(&id);
        let Some(load) = self.loads.get_mut(&id) else {
            return;
        };
        load.held.entry(topic).or_default().insert(at);
        load.replicas += 1;
        load.bytes = load.bytes.saturating_add(bytes);
        load.led += u32::from(leads);
    }

    fn take(&mut self, at: usize, id: i32) {
        let (topic, bytes) = (self.topic(at), self.bytes(at));
        let leads = self.replicas(at).first() == Some(&id);
        let Some(load) = self.loads.get_mut(&id) else {
            return;
        };
        load.held.entry(topic).or_default().remove(&at);
        load.led -= u32::from(leads);
        load.replicas -= 1;
        load.bytes = load.bytes.saturating_sub(bytes);
    }

    /// Replaces a replica and keeps the order of the others.
    fn replace(&mut self, at: usize, old: i32, new: i32) {
        self.take(at, old);
        let replicas = self.replicas.get_mut(at);
        let slot = replicas.and_then(|all| all.iter_mut().find(|id| **id == old));
        if let Some(slot) = slot {
            *slot = new;
        }
        self.put(at, new);
    }

    /// Number of other replicas in the rack of `id` if `id` replaced `old`.
    fn replicas_in_same_rack(&self, at: usize, old: i32, id: i32) -> usize {
        let Some(rack) = self.racks.get(&id) else {
            return 0;
        };
        let leaving = self
            .partitions
            .get(at)
            .map_or(&[][..], |partition| &partition.leaving);
        let others = self.replicas(at).iter();
        let others = others.filter(|other| **other != old && **other != id && !leaving.contains(other));
        others.filter(|other| self.racks.get(other) == Some(rack)).count()
    }

    /// The best broker to replace `old`: in a rack without other replicas, then with the fewest replicas, bytes,
    /// partitions of the same topic and, for a preferred leader, leaderships.
    fn best_broker(&self, at: usize, old: i32) -> Option<i32> {
        let relative = |load: f64, mean: f64| if mean > 0.0 { load / mean } else { 0.0 };
        let leads = self.replicas(at).first() == Some(&old);
        let topic = self.topic(at);
        let topic_mean = self
            .loads
            .values()
            .map(|load| load.of_topic(topic))
            .sum::<usize>() as f64
            / self.loads.len().max(1) as f64;
        let cost = |load: &Load| {
            let led = if leads { f64::from(load.led) } else { 0.0 };
            relative(led, self.leaders_mean)
                + relative(f64::from(load.replicas), self.replicas_mean)
                + relative(load.bytes as f64, self.bytes_mean)
                + relative(load.of_topic(topic) as f64, topic_mean)
        };
        let free = self
            .loads
            .iter()
            .filter(|(id, _)| !self.replicas(at).contains(id));
        let ranked = free.map(|(id, load)| (self.replicas_in_same_rack(at, old, *id), cost(load), *id));
        let best = ranked.min_by(|a, b| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1)));
        best.map(|(_, _, id)| id)
    }

    fn moves(&self) -> Vec<Move> {
        let all = self.partitions.iter().zip(&self.replicas);
        let changed = all.filter(|(partition, to)| partition.replicas != **to);
        let mut moves: Vec<Move> = changed
            .map(|(partition, to)| {
                let new = to.iter().filter(|id| !partition.replicas.contains(id)).count();
                Move {
                    key: partition.key.clone(),
                    from: partition.replicas.clone(),
                    to: to.clone(),
                    bytes: partition.bytes.saturating_mul(new as u64),
                }
            })
            .collect();
        moves.sort_by_key(|planned| Reverse(planned.bytes));
        moves
    }
}
