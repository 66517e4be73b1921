//! Schedules the replica's next tick. The state machine returns the time after each step.

use std::time::Duration;

use strom_replication::{Event, Replica, TimeWithLease};
use strom_types::Mono;

use super::{Inner, Partition};

/// How often the broker takes the partitions that are due. Each is ticked at most once in that time.
pub const TICK: Duration = Duration::from_millis(100);
/// No event announces that a lease has expired, so acknowledgements that wait are checked this often.
const ACKS_CHECK: Duration = Duration::from_millis(500);

/// What is scheduled in the tick queue.
#[derive(Default)]
pub(super) struct Ticks {
    next: Option<Mono>,
    is_paused: bool,
    last: Mono,
}

impl Ticks {
    /// Returns whether the replica has something to do.
    fn fire(&mut self, replica: &Replica, at: &TimeWithLease) -> bool {
        self.next = self.next.filter(|next| *next > at.now);
        self.is_paused = false;
        self.last = at.now;
        replica.next_tick().is_some_and(|due| due <= at.now) || (replica.is_paused() && !at.pauses_leaders())
    }
}

impl Partition {
    /// Call this when the tick queue has returned this partition.
    pub fn tick(&self) {
        let mut inner = self.inner.lock();
        let (Inner { replica, ticks, .. }, at) = (&mut *inner, self.now_with_lease());
        if ticks.fire(replica, &at) {
            self.step_locked(&mut inner, Event::Tick);
        }
        self.complete_acks(&mut inner);
        self.schedule_tick(&mut inner, at.now);
    }

    /// Lets the fetches that wait look at the partition again.
    pub fn wake_fetches(&self) {
        self.inner.lock().wake_fetches();
    }

    /// Call this after each step. Usually it changes nothing: while followers keep up, the deadline only moves
    /// further away, and it is checked when the scheduled tick fires.
    pub(super) fn schedule_tick(&self, inner: &mut Inner, now: Mono) {
        let (ticks, queue) = (&mut inner.ticks, self.context.tick_queue());
        if inner.replica.is_paused() && !std::mem::replace(&mut ticks.is_paused, true) {
            queue.await_resumption(self.key);
        }
        let for_acks = (!inner.acks.is_empty()).then(|| now + ACKS_CHECK);
        let due = inner.replica.next_tick().into_iter().chain(for_acks).min();
        let Some(due) = due.map(|due| due.max(ticks.last + TICK / 2)) else {
            return;
        };
        if ticks.next.is_none_or(|next| due < next) {
            let before = ticks.next.replace(due);
            queue.schedule(self.key, before, due);
        }
    }
}
