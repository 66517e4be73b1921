//! Schedules the replica's next tick. The state machine returns the time after each step.

use std::time::Duration;

use strom_replication::Event;
use strom_types::Mono;

use super::{Inner, Partition};

/// Minimum interval between two ticks of one partition.
pub(crate) const TICK: Duration = Duration::from_millis(100);

/// What is scheduled in the tick queue.
#[derive(Default)]
pub(super) struct Ticks {
    next: Option<Mono>,
    awaits_lease: bool,
    last: Mono,
}

impl Partition {
    /// Call this after each step. Usually it changes nothing: while followers keep up, the deadline only moves
    /// further away, and it is checked when the scheduled tick fires.
    pub(super) fn schedule_tick(&self, inner: &mut Inner) {
        let Inner { replica, ticks, .. } = inner;
        if replica.waits_for_lease() && !ticks.awaits_lease {
            ticks.awaits_lease = true;
            self.context.tick_queue().await_lease(self.key);
        }
        let Some(due) = replica.next_tick().map(|due| due.max(ticks.last + TICK)) else {
            return;
        };
        if ticks.next.is_none_or(|next| due < next) {
            let before = ticks.next.replace(due);
            self.context.tick_queue().schedule(self.key, before, due);
        }
    }

    /// Call this when the tick queue has returned this partition.
    pub(crate) fn tick(&self) {
        let mut inner = self.inner.lock();
        let at = self.now_with_lease();
        let Inner { replica, ticks, .. } = &mut *inner;
        ticks.next = ticks.next.filter(|next| *next > at.now);
        ticks.awaits_lease = false;
        ticks.last = at.now;
        let is_due = replica.next_tick().is_some_and(|due| due <= at.now)
            || (replica.waits_for_lease() && at.lease_valid() && at.high_watermarks_move());
        if is_due {
            self.step_locked(&mut inner, Event::Tick);
        } else {
            self.schedule_tick(&mut inner);
        }
    }
}
