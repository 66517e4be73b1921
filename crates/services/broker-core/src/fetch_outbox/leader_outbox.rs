//! Divides the partitions that this broker follows on one leader among the streams to it.
//!
//! Partitions go to the streams in turn. A hash would leave streams unused, because a broker leads every n-th partition
//! of a topic. The leader must handle the positions of a partition in order, so a partition keeps its stream for a whole
//! generation, even while it is not followed.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use strom_replication::FetchPosition;
use strom_types::{ErrorCode, TopicIdPartition};
use tokio::sync::Notify;

/// A new generation forgets the partitions that are no longer followed, if they exceed the others by this number.
pub(super) const FORMER_PARTITIONS_MAX: usize = 10_000;

#[derive(Default)]
pub(super) struct LeaderOutbox {
    generation: u64,
    /// A stream is added with its first partition.
    streams: Vec<StreamOutbox>,
    assigned: HashMap<TopicIdPartition, usize>,
    pub streams_changed: Arc<Notify>,
}

#[derive(Default)]
pub(super) struct StreamOutbox {
    pub followed: HashSet<TopicIdPartition>,
    pub pending: PendingUpdates,
    /// The largest lag of its partitions, in records.
    pub lag: i64,
    pub wake: Arc<Notify>,
}

/// An update for one partition that is to be sent to its leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FetchUpdate {
    Position { position: FetchPosition, restart: bool },
    Stop,
}

/// Everything that is still to be sent on one stream.
#[derive(Default)]
pub(crate) struct PendingUpdates {
    pub updates: HashMap<TopicIdPartition, FetchUpdate>,
    pub retries: Vec<(TopicIdPartition, ErrorCode)>,
}

impl LeaderOutbox {
    pub(super) fn follow(&mut self, key: TopicIdPartition, streams_max: usize) {
        if self.assigned.len() > FORMER_PARTITIONS_MAX {
            let followed: usize = self.streams.iter().map(|stream| stream.followed.len()).sum();
            if self.assigned.len() > FORMER_PARTITIONS_MAX + 2 * followed {
                self.divide(streams_max);
            }
        }
        self.assign(key, streams_max);
    }

    /// Begins a new generation. Pending updates are dropped, since its streams start with the current positions.
    pub(super) fn divide(&mut self, streams_max: usize) {
        let mut followed = Vec::from_iter(self.streams.drain(..).flat_map(|stream| stream.followed));
        // This spreads each topic evenly.
        followed.sort_unstable();
        self.generation += 1;
        self.assigned = HashMap::new();
        for key in followed {
            self.assign(key, streams_max);
        }
        self.streams_changed.notify_one();
    }

    fn assign(&mut self, key: TopicIdPartition, streams_max: usize) {
        let next = self.assigned.len() % streams_max.max(1);
        let index = *self.assigned.entry(key).or_insert(next);
        if index == self.streams.len() {
            self.streams.push(StreamOutbox::default());
            self.streams_changed.notify_one();
        }
        if let Some(stream) = self.streams.get_mut(index) {
            stream.followed.insert(key);
        }
    }

    pub(super) fn stream_of(&mut self, key: TopicIdPartition) -> Option<&mut StreamOutbox> {
        self.streams.get_mut(*self.assigned.get(&key)?)
    }

    pub(super) fn stream(&mut self, generation: u64, index: usize) -> Option<&mut StreamOutbox> {
        let is_current = generation == self.generation;
        self.streams.get_mut(index).filter(|_| is_current)
    }

    pub(super) fn wakes(&self) -> (u64, Vec<Arc<Notify>>) {
        let wakes = self.streams.iter().map(|stream| stream.wake.clone());
        (self.generation, wakes.collect())
    }

    pub(super) fn lag(&self) -> i64 {
        let followed = self.streams.iter().filter(|stream| !stream.followed.is_empty());
        followed.map(|stream| stream.lag).max().unwrap_or(0)
    }
}
