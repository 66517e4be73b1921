//! Outbox of the followers on this broker: the newest position of each followed partition, by leader and stream, until
//! it is sent.

mod leader_outbox;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use strom_grpc_client::ConnectionBudget;
use strom_locks::Mutex;
use strom_metadata::{Image, REPLICA_FETCHERS_LEVEL};
use strom_replication::FetchPosition;
use strom_types::{BrokerId, ErrorCode, Offset, TopicIdPartition};
use tokio::sync::Notify;

pub(crate) use leader_outbox::{FetchUpdate, PendingUpdates};
use leader_outbox::{LeaderOutbox, StreamOutbox};

/// Partitions write to it under their locks, and the fetchers empty it.
#[derive(Default)]
pub struct FetchOutbox {
    state: Mutex<State>,
    leader_added: Notify,
    budget: ConnectionBudget,
}

#[derive(Default)]
struct State {
    leaders: BTreeMap<BrokerId, LeaderOutbox>,
    following: HashMap<TopicIdPartition, FollowedPartition>,
    /// For each leader. 0 before the first metadata.
    streams_max: usize,
}

struct FollowedPartition {
    leader: BrokerId,
    /// As of the last position.
    durable_offset: Offset,
}

/// One stream to a leader. It gets nothing more from the outbox once its generation has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FetcherId {
    pub leader: BrokerId,
    pub generation: u64,
    pub stream: usize,
}

impl State {
    fn stream(&mut self, id: FetcherId) -> Option<&mut StreamOutbox> {
        self.leaders.get_mut(&id.leader)?.stream(id.generation, id.stream)
    }
}

impl FetchOutbox {
    /// Sets the number of streams to each leader. `configured` is `num.replica.fetchers`.
    pub(crate) fn follow_metadata(&self, image: &Image, configured: Option<i64>) {
        let by_default = || self.budget.per_broker(image.brokers().count().saturating_sub(1));
        let configured = configured.and_then(|count| usize::try_from(count).ok());
        self.set_streams_max(match image.feature_level() >= REPLICA_FETCHERS_LEVEL {
            true => configured.unwrap_or_else(by_default),
            false => 1,
        });
    }

    fn set_streams_max(&self, streams_max: usize) {
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.streams_max, streams_max) != streams_max {
            state
                .leaders
                .values_mut()
                .for_each(|leader| leader.divide(streams_max));
        }
    }

    /// Queues a partition's new position. If a flush is about to move the position again (`flush_follows`), the
    /// leader is informed once, after the flush.
    pub(crate) fn position(
        &self,
        key: TopicIdPartition,
        leader: BrokerId,
        position: FetchPosition,
        restart: bool,
        flush_follows: bool,
    ) {
        let state = &mut *self.state.lock();
        let durable_offset = position.durable_offset;
        let followed = FollowedPartition {
            leader,
            durable_offset,
        };
        let before = state.following.insert(key, followed);
        let flushed = before
            .as_ref()
            .is_none_or(|before| before.durable_offset != durable_offset);
        let outbox = state.leaders.entry(leader).or_insert_with(|| {
            self.leader_added.notify_one();
            LeaderOutbox::default()
        });
        if before.is_none_or(|before| before.leader != leader) {
            // `stop` has already informed the previous leader.
            outbox.follow(key, state.streams_max);
        }
        let Some(slot) = outbox.stream_of(key) else {
            return;
        };
        let restart_due = matches!(
            slot.pending.updates.get(&key),
            Some(FetchUpdate::Position { restart: true, .. })
        );
        let restart = restart || restart_due;
        slot.pending
            .updates
            .insert(key, FetchUpdate::Position { position, restart });
        if restart || flushed || !flush_follows {
            slot.wake.notify_one();
        }
    }

    /// The leader's reply was unusable. The fetcher sends the position again after a pause.
    pub(crate) fn retry(&self, key: TopicIdPartition, error: ErrorCode) {
        let mut state = self.state.lock();
        let Some(leader) = state.following.get(&key).map(|followed| followed.leader) else {
            return;
        };
        if let Some(slot) = state
            .leaders
            .get_mut(&leader)
            .and_then(|leader| leader.stream_of(key))
        {
            slot.pending.retries.push((key, error));
            slot.wake.notify_one();
        }
    }

    pub(crate) fn stop(&self, key: TopicIdPartition) {
        let mut state = self.state.lock();
        let Some(FollowedPartition { leader, .. }) = state.following.remove(&key) else {
            return;
        };
        if let Some(slot) = state
            .leaders
            .get_mut(&leader)
            .and_then(|leader| leader.stream_of(key))
        {
            slot.followed.remove(&key);
            slot.pending.updates.insert(key, FetchUpdate::Stop);
            slot.wake.notify_one();
        }
    }

    /// Waits until there are leaders other than the `known` ones. Returns each with the signal that its
    /// [`streams`](Self::streams) have changed.
    pub(crate) async fn leaders_beyond(&self, known: &HashSet<BrokerId>) -> Vec<(BrokerId, Arc<Notify>)> {
        loop {
            let added = self.leader_added.notified();
            let new: Vec<_> = {
                let state = self.state.lock();
                let new = state.leaders.iter().filter(|(id, _)| !known.contains(id));
                new.map(|(id, leader)| (*id, leader.streams_changed.clone()))
                    .collect()
            };
            if !new.is_empty() {
                return new;
            }
            added.await;
        }
    }

    /// The current generation of a leader's streams, and for each stream the signal that it has updates. Within a
    /// generation, streams are only added.
    pub(crate) fn streams(&self, leader: BrokerId) -> (u64, Vec<Arc<Notify>>) {
        let state = self.state.lock();
        state
            .leaders
            .get(&leader)
            .map(LeaderOutbox::wakes)
            .unwrap_or_default()
    }

    pub(crate) fn take_updates(&self, id: FetcherId) -> PendingUpdates {
        let mut state = self.state.lock();
        let slot = state.stream(id);
        slot.map(|slot| std::mem::take(&mut slot.pending))
            .unwrap_or_default()
    }

    /// Drops pending updates, since a new stream starts by sending the current position of each of its partitions.
    pub(crate) fn restart_all(&self, id: FetcherId) -> Vec<TopicIdPartition> {
        let mut state = self.state.lock();
        let Some(slot) = state.stream(id) else {
            return Vec::new();
        };
        slot.pending = PendingUpdates::default();
        slot.followed.iter().copied().collect()
    }

    pub(crate) fn has_partitions(&self, id: FetcherId) -> bool {
        let mut state = self.state.lock();
        state.stream(id).is_some_and(|slot| !slot.followed.is_empty())
    }

    /// Records the largest lag of a stream's partitions. Returns the largest of all streams to its leader.
    pub(crate) fn record_lag(&self, id: FetcherId, records: i64) -> i64 {
        let mut state = self.state.lock();
        if let Some(slot) = state.stream(id) {
            slot.lag = records;
        }
        state.leaders.get(&id.leader).map_or(0, LeaderOutbox::lag)
    }

    /// For tests.
    #[cfg(any(test, feature = "test-hooks"))]
    pub fn follows_any(&self, leader: BrokerId) -> bool {
        let state = self.state.lock();
        state.following.values().any(|followed| followed.leader == leader)
    }
}

#[cfg(test)]
mod tests;
