//! The planned replicas of all partitions, and the load that they put on each broker.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::model::{Broker, Mobility, Move, Partition};

/// What a broker holds. Partitions and topics are numbered.
#[derive(Debug, Default)]
pub(crate) struct Load {
    /// Partitions by their topics.
    pub(crate) held: BTreeMap<usize, BTreeSet<usize>>,
    /// Number of partitions whose preferred leader it is.
    pub(crate) led: u32,
    pub(crate) replicas: u32,
    pub(crate) bytes: u64,
    /// What is left of [`Broker::room`].
    pub(crate) room: u64,
    reserve: u64,
    is_last_resort: bool,
}

impl Load {
    pub(crate) fn all(&self) -> impl Iterator<Item = usize> + '_ {
        self.held.values().flatten().copied()
    }

    pub(crate) fn of_topic(&self, topic: usize) -> usize {
        self.held.get(&topic).map_or(0, BTreeSet::len)
    }
}

/// The planned replicas of all partitions, and the resulting load of the brokers.
pub(crate) struct Layout<'a> {
    pub(crate) partitions: &'a [Partition],
    topics: Vec<usize>,
    pub(crate) replicas: Vec<Vec<i32>>,
    racks: BTreeMap<i32, &'a str>,
    pub(crate) loads: BTreeMap<i32, Load>,
    /// Averages over the brokers that take replicas.
    replicas_mean: f64,
    leaders_mean: f64,
    pub(crate) bytes_mean: f64,
}

impl<'a> Layout<'a> {
    pub(crate) fn of(brokers: &'a [Broker], partitions: &'a [Partition]) -> Self {
        let usable = brokers.iter().filter(|broker| broker.takes_replicas);
        let empty = |broker: &Broker| Load {
            room: broker.room,
            reserve: broker.reserve,
            is_last_resort: broker.is_last_resort,
            ..Load::default()
        };
        let loads: BTreeMap<_, _> = usable.map(|broker| (broker.id, empty(broker))).collect();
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

    pub(crate) fn replicas(&self, at: usize) -> &[i32] {
        self.replicas.get(at).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn topic(&self, at: usize) -> usize {
        self.topics.get(at).copied().unwrap_or_default()
    }

    pub(crate) fn bytes(&self, at: usize) -> u64 {
        self.partitions.get(at).map_or(0, |partition| partition.bytes)
    }

    /// Whether the partition's replicas may move for the sake of the brokers' load.
    pub(crate) fn can_move(&self, at: usize) -> bool {
        let partition = self.partitions.get(at);
        partition.is_some_and(|partition| partition.has_leader && partition.mobility == Mobility::Free)
    }

    /// The bytes that `id` has to copy for a replica. `None` if it has one already.
    fn bytes_to_copy(&self, at: usize, id: i32) -> Option<u64> {
        let partition = self.partitions.get(at)?;
        (!partition.replicas.contains(&id)).then_some(partition.bytes)
    }

    pub(crate) fn fits(&self, at: usize, id: i32) -> bool {
        let room = self.loads.get(&id).map_or(0, |load| load.room);
        self.bytes_to_copy(at, id).is_none_or(|bytes| bytes < room)
    }

    /// The brokers with their loads by `of`, the largest first.
    pub(crate) fn ranked(&self, of: impl Fn(&Load) -> u64) -> Vec<(u64, i32)> {
        let mut ranked: Vec<(u64, i32)> = self.loads.iter().map(|(id, load)| (of(load), *id)).collect();
        ranked.sort_by_key(|(load, id)| (Reverse(*load), *id));
        ranked
    }

    /// Adds a replica to the load of its broker.
    fn put(&mut self, at: usize, id: i32) {
        let (topic, bytes, copied) = (self.topic(at), self.bytes(at), self.bytes_to_copy(at, id));
        let leads = self.replicas(at).first() == Some(&id);
        let Some(load) = self.loads.get_mut(&id) else {
            return;
        };
        load.held.entry(topic).or_default().insert(at);
        load.replicas += 1;
        load.bytes = load.bytes.saturating_add(bytes);
        load.room = load.room.saturating_sub(copied.unwrap_or(0));
        load.led += u32::from(leads);
    }

    fn take(&mut self, at: usize, id: i32) {
        let (topic, bytes, copied) = (self.topic(at), self.bytes(at), self.bytes_to_copy(at, id));
        let leads = self.replicas(at).first() == Some(&id);
        let Some(load) = self.loads.get_mut(&id) else {
            return;
        };
        load.held.entry(topic).or_default().remove(&at);
        load.led -= u32::from(leads);
        load.replicas -= 1;
        load.bytes = load.bytes.saturating_sub(bytes);
        load.room = load.room.saturating_add(copied.unwrap_or(0));
    }

    /// Replaces a replica and keeps the order of the others.
    pub(crate) fn replace(&mut self, at: usize, old: i32, new: i32) {
        self.take(at, old);
        let replicas = self.replicas.get_mut(at);
        let slot = replicas.and_then(|all| all.iter_mut().find(|id| **id == old));
        if let Some(slot) = slot {
            *slot = new;
        }
        self.put(at, new);
    }

    /// Number of other replicas in the rack of `id` if `id` replaced `old`.
    pub(crate) fn replicas_in_same_rack(&self, at: usize, old: i32, id: i32) -> usize {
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

    /// Whether the partition has at least as many racks if `new` replaces `old`.
    pub(crate) fn keeps_racks(&self, at: usize, old: i32, new: i32) -> bool {
        self.replicas_in_same_rack(at, old, new) <= self.replicas_in_same_rack(at, old, old)
    }

    /// The best broker to replace `old`: no last resort, then in a rack without other replicas, then outside its reserve,
    /// then with the fewest replicas, bytes, partitions of the same topic and, for a preferred leader, leaderships.
    pub(crate) fn best_broker(&self, at: usize, old: i32) -> Option<i32> {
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
            .filter(|(id, _)| !self.replicas(at).contains(id) && self.fits(at, **id));
        let ranked = free.map(|(id, load)| {
            let needs_reserve = self.bytes(at) >= load.room.saturating_sub(load.reserve);
            let class = (
                load.is_last_resort,
                self.replicas_in_same_rack(at, old, *id),
                needs_reserve,
            );
            (class, cost(load), *id)
        });
        let best = ranked.min_by(|a, b| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1)));
        best.map(|(_, _, id)| id)
    }

    pub(crate) fn moves(&self) -> Vec<Move> {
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
