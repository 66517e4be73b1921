//! Schedules the replica's next tick. The state machine returns the time after each step.

use std::time::Duration;

use strom_replication::{Event, Replica, RoleKind, TimeWithLease};
use strom_types::{Mono, TopicIdPartition};

use super::{Inner, Partition};
use crate::tick_queue::TickQueue;

/// Minimum interval between two ticks of one partition.
pub const TICK: Duration = Duration::from_millis(100);

/// What is scheduled in the tick queue.
#[derive(Default)]
pub(super) struct Ticks {
    next: Option<Mono>,
    awaits_lease: bool,
    last: Mono,
}

impl Ticks {
    /// Call this after each step. Usually it changes nothing: while followers keep up, the deadline only moves
    /// further away, and it is checked when the scheduled tick fires.
    pub(super) fn schedule(&mut self, replica: &Replica, key: TopicIdPartition, queue: &TickQueue) {
        if replica.waits_for_lease() {
            self.await_lease(key, queue);
        }
        let Some(due) = replica.next_tick().map(|due| due.max(self.last + TICK)) else {
            return;
        };
        if self.next.is_none_or(|next| due < next) {
            let before = self.next.replace(due);
            queue.schedule(key, before, due);
        }
    }

    pub(super) fn await_lease(&mut self, key: TopicIdPartition, queue: &TickQueue) {
        if !std::mem::replace(&mut self.awaits_lease, true) {
            queue.await_lease(key);
        }
    }

    /// Returns whether the replica has something to do.
    fn fire(&mut self, replica: &Replica, at: &TimeWithLease) -> bool {
        self.next = self.next.filter(|next| *next > at.now);
        self.awaits_lease = false;
        self.last = at.now;
        replica.next_tick().is_some_and(|due| due <= at.now)
            || (replica.waits_for_lease() && at.lease_valid() && at.high_watermarks_move())
    }
}

impl Partition {
    /// Call this when the tick queue has returned this partition.
    pub fn tick(&self) {
        let mut inner = self.inner.lock();
        let Inner { replica, ticks, .. } = &mut *inner;
        if ticks.fire(replica, &self.now_with_lease()) {
            self.step_locked(&mut inner, Event::Tick);
        } else {
            ticks.schedule(replica, self.key, self.context.tick_queue());
        }
        // They may have waited for the lease.
        self.complete_acks(&mut inner);
    }

    /// Completes or fails the requests that wait at a leader. Call this periodically while the lease
    /// [is partial](strom_replication::Lease::is_partial), and once afterwards.
    pub fn check_lease(&self) {
        let mut inner = self.inner.lock();
        if inner.replica.role() != RoleKind::Leader {
            return;
        }
        if inner.replica.high_watermark() < inner.replica.log_position().end {
            self.step_locked(&mut inner, Event::Tick);
        }
        self.complete_acks(&mut inner);
        let at = self.now_with_lease();
        if inner.replica.admit_fetch(&at, None).is_err() {
            inner.wake_fetches();
        }
    }
}
