//! Outbox of the followers on this broker: the newest position of each followed partition, by leader, until it is
//! sent.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use strom_locks::Mutex;
use strom_replication::FetchPosition;
use strom_types::{BrokerId, ErrorCode, Offset, TopicIdPartition};
use tokio::sync::Notify;

/// Partitions write to it under their locks, and the fetchers empty it.
#[derive(Default)]
pub struct FetchOutbox {
    state: Mutex<State>,
    leader_added: Notify,
}

#[derive(Default)]
struct State {
    leaders: BTreeMap<BrokerId, Leader>,
    following: HashMap<TopicIdPartition, FollowedPartition>,
}

struct FollowedPartition {
    leader: BrokerId,
    /// As of the last position.
    durable_offset: Offset,
}

#[derive(Default)]
struct Leader {
    followed: HashSet<TopicIdPartition>,
    updates: HashMap<TopicIdPartition, FetchUpdate>,
    retries: Vec<(TopicIdPartition, ErrorCode)>,
    wake: Arc<Notify>,
}

/// An update for one partition that is to be sent to its leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FetchUpdate {
    Position { position: FetchPosition, restart: bool },
    Stop,
}

/// Everything that is still to be sent to one leader.
#[derive(Default)]
pub(crate) struct PendingUpdates {
    pub updates: HashMap<TopicIdPartition, FetchUpdate>,
    pub retries: Vec<(TopicIdPartition, ErrorCode)>,
}

impl FetchOutbox {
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
        let mut state = self.state.lock();
        let durable_offset = position.durable_offset;
        let followed = FollowedPartition {
            leader,
            durable_offset,
        };
        let before = state.following.insert(key, followed);
        let flushed = before
            .as_ref()
            .is_none_or(|before| before.durable_offset != durable_offset);
        if before.is_none_or(|before| before.leader != leader) {
            // `stop` has already informed the previous leader.
            if !state.leaders.contains_key(&leader) {
                self.leader_added.notify_one();
            }
            state.leaders.entry(leader).or_default().followed.insert(key);
        }
        let Some(slot) = state.leaders.get_mut(&leader) else {
            return;
        };
        let restart_due = matches!(
            slot.updates.get(&key),
            Some(FetchUpdate::Position { restart: true, .. })
        );
        let restart = restart || restart_due;
        slot.updates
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
        if let Some(slot) = state.leaders.get_mut(&leader) {
            slot.retries.push((key, error));
            slot.wake.notify_one();
        }
    }

    pub(crate) fn stop(&self, key: TopicIdPartition) {
        let mut state = self.state.lock();
        let Some(FollowedPartition { leader, .. }) = state.following.remove(&key) else {
            return;
        };
        if let Some(slot) = state.leaders.get_mut(&leader) {
            slot.followed.remove(&key);
            slot.updates.insert(key, FetchUpdate::Stop);
            slot.wake.notify_one();
        }
    }

    /// Waits until there are leaders other than the `known` ones, and returns them.
    pub(crate) async fn leaders_beyond(&self, known: &HashSet<BrokerId>) -> Vec<(BrokerId, Arc<Notify>)> {
        loop {
            let added = self.leader_added.notified();
            let new: Vec<_> = {
                let state = self.state.lock();
                let new = state.leaders.iter().filter(|(id, _)| !known.contains(id));
                new.map(|(id, leader)| (*id, leader.wake.clone())).collect()
            };
            if !new.is_empty() {
                return new;
            }
            added.await;
        }
    }

    pub(crate) fn take_updates(&self, leader: BrokerId) -> PendingUpdates {
        let mut state = self.state.lock();
        let Some(slot) = state.leaders.get_mut(&leader) else {
            return PendingUpdates::default();
        };
        PendingUpdates {
            updates: std::mem::take(&mut slot.updates),
            retries: std::mem::take(&mut slot.retries),
        }
    }

    /// Drops pending updates, since a new stream starts by sending the current position of every partition.
    pub(crate) fn restart_all(&self, leader: BrokerId) -> Vec<TopicIdPartition> {
        let mut state = self.state.lock();
        let Some(slot) = state.leaders.get_mut(&leader) else {
            return Vec::new();
        };
        slot.updates.clear();
        slot.retries.clear();
        slot.followed.iter().copied().collect()
    }

    pub fn follows_any(&self, leader: BrokerId) -> bool {
        let state = self.state.lock();
        state
            .leaders
            .get(&leader)
            .is_some_and(|slot| !slot.followed.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use strom_types::{LeaderEpoch, TopicId};

    use super::*;

    const LEADER: BrokerId = BrokerId(1);

    fn key(partition: i32) -> TopicIdPartition {
        TopicIdPartition::new(TopicId::from_bytes([7; 16]), partition)
    }

    fn at(fetch_offset: i64) -> FetchPosition {
        FetchPosition {
            leader_epoch: LeaderEpoch(3),
            fetch_offset,
            last_fetched_epoch: LeaderEpoch(3),
            durable_offset: 0,
            log_start: 0,
        }
    }

    #[test]
    fn positions_coalesce_and_a_restart_is_not_lost() {
        let outbox = FetchOutbox::default();
        outbox.position(key(0), LEADER, at(5), true, false);
        outbox.position(key(0), LEADER, at(6), false, false);
        outbox.position(key(1), LEADER, at(1), false, false);
        let pending = outbox.take_updates(LEADER);
        let expected = |restart, offset| FetchUpdate::Position {
            position: at(offset),
            restart,
        };
        assert_eq!(pending.updates[&key(0)], expected(true, 6));
        assert_eq!(pending.updates[&key(1)], expected(false, 1));
        assert!(outbox.take_updates(LEADER).updates.is_empty());
    }

    #[test]
    fn a_partition_moves_to_another_leader() {
        let outbox = FetchOutbox::default();
        outbox.position(key(0), LEADER, at(5), true, false);
        outbox.stop(key(0));
        outbox.position(key(0), BrokerId(2), at(5), true, false);
        outbox.retry(key(0), ErrorCode::NotLeaderOrFollower);
        assert!(!outbox.follows_any(LEADER));
        let old = outbox.take_updates(LEADER);
        assert_eq!((old.updates[&key(0)], old.retries.len()), (FetchUpdate::Stop, 0));
        assert_eq!(outbox.take_updates(BrokerId(2)).retries.len(), 1);
        assert_eq!(outbox.restart_all(BrokerId(2)), [key(0)]);
    }

    #[tokio::test]
    async fn leaders_are_announced_once_each() {
        let outbox = FetchOutbox::default();
        outbox.position(key(0), LEADER, at(5), true, false);
        outbox.position(key(1), BrokerId(2), at(5), true, false);
        let all = outbox.leaders_beyond(&HashSet::new()).await;
        assert_eq!(all.len(), 2);
        let new = outbox.leaders_beyond(&HashSet::from([LEADER])).await;
        assert_eq!(new[0].0, BrokerId(2));
    }
}
