//! Schedules the ticks of partitions. A partition that has nothing due costs nothing.

use std::collections::BTreeSet;

use strom_locks::Mutex;
use strom_replication::TimeWithLease;
use strom_types::{Mono, TopicIdPartition};

/// Partitions add themselves under their locks, and the broker's tick takes them out. Each partition has at most one
/// entry of each kind.
#[derive(Default)]
pub struct TickQueue {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    due: BTreeSet<(Mono, TopicIdPartition)>,
    /// Leaders that could not advance their high watermark, without contact or because of a restore point.
    paused: BTreeSet<TopicIdPartition>,
}

impl TickQueue {
    /// Schedules a partition for `at` instead of `before`.
    pub fn schedule(&self, key: TopicIdPartition, before: Option<Mono>, at: Mono) {
        let mut state = self.state.lock();
        if let Some(before) = before {
            state.due.remove(&(before, key));
        }
        state.due.insert((at, key));
    }

    /// Schedules a partition for the time when leaders are no longer paused.
    pub(crate) fn await_resumption(&self, key: TopicIdPartition) {
        self.state.lock().paused.insert(key);
    }

    /// Removes and returns at most `max` partitions that are due.
    pub fn take_due(&self, at: &TimeWithLease, max: usize) -> Vec<TopicIdPartition> {
        let mut state = self.state.lock();
        let mut taken = Vec::new();
        while taken.len() < max {
            let next = match state.due.first() {
                Some((due, key)) if *due <= at.now => *key,
                _ => break,
            };
            state.due.pop_first();
            taken.push(next);
        }
        while taken.len() < max && !at.pauses_leaders() {
            let Some(key) = state.paused.pop_first() else {
                break;
            };
            taken.push(key);
        }
        taken
    }

    /// For tests: how many entries there are.
    #[cfg(any(test, feature = "test-hooks"))]
    pub fn scheduled(&self) -> usize {
        let state = self.state.lock();
        state.due.len() + state.paused.len()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use strom_replication::{Grant, Grants};
    use strom_types::TopicId;

    use super::*;

    fn key(partition: i32) -> TopicIdPartition {
        TopicIdPartition::new(TopicId::from_bytes([7; 16]), partition)
    }

    #[test]
    fn each_partition_is_returned_once_when_it_is_due() {
        let queue = TickQueue::default();
        queue.schedule(key(1), None, Mono(30));
        queue.schedule(key(2), None, Mono(20));
        queue.schedule(key(3), None, Mono(10));
        queue.schedule(key(3), Some(Mono(10)), Mono(25));
        let take = |now, max| queue.take_due(&Grants::default().at(Mono(now)), max);
        assert!(take(19, 9).is_empty());
        assert_eq!(take(25, 1), [key(2)]);
        assert_eq!(take(25, 9), [key(3)]);
        assert_eq!(take(99, 9), [key(1)]);
        assert_eq!(queue.scheduled(), 0);
    }

    #[test]
    fn paused_partitions_are_due_with_contact_and_after_a_restore_point() {
        let queue = TickQueue::default();
        queue.await_resumption(key(1));
        queue.await_resumption(key(1));
        let mut grants = Grants::default();
        assert!(queue.take_due(&grants.at(Mono(4)), 9).is_empty());
        grants.add_of_controller(Grant::default(), Duration::from_secs(1));
        grants.pause_high_watermarks(Mono(6));
        assert!(queue.take_due(&grants.at(Mono(5)), 9).is_empty());
        assert_eq!(queue.take_due(&grants.at(Mono(6)), 9), [key(1)]);
        assert!(queue.take_due(&grants.at(Mono(6)), 9).is_empty());
    }
}
