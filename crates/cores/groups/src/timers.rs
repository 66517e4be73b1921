//! The coordinator's timers, in the order of their deadlines.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strom_types::{AppendToken, Mono};

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Timer {
    /// Removes expired offsets.
    OffsetExpiry,
    /// Repeats failed moves of offsets to or from the trash.
    Trash,
    /// Sends an error to requests that wait for this append.
    Append(AppendToken),
    /// Ends the join phase of a group.
    Join(Arc<str>),
    /// Removes members of the group that have not sent SyncGroup.
    Sync(Arc<str>),
    /// Expires the session of a member (group id, member id).
    Session(Arc<str>, Arc<str>),
    /// Removes a member of a consumer group (group id, member id) that has not revoked its partitions in time, or a
    /// classic member that has not rejoined or synced.
    Rebalance(Arc<str>, Arc<str>),
    /// Allows a new assignment of a consumer group.
    Assignment(Arc<str>),
}

impl Timer {
    /// The id of the timer's group.
    pub(crate) fn group(&self) -> Option<&Arc<str>> {
        match self {
            Timer::OffsetExpiry | Timer::Trash | Timer::Append(_) => None,
            Timer::Join(group) | Timer::Sync(group) | Timer::Assignment(group) => Some(group),
            Timer::Session(group, _) | Timer::Rebalance(group, _) => Some(group),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Timers {
    deadlines: BTreeMap<Timer, Mono>,
    queue: BTreeSet<(Mono, Timer)>,
}

impl Timers {
    /// Schedules the timer. Its previous deadline no longer counts.
    pub(crate) fn schedule(&mut self, timer: Timer, at: Mono) {
        self.cancel(&timer);
        self.deadlines.insert(timer.clone(), at);
        self.queue.insert((at, timer));
    }

    pub(crate) fn cancel(&mut self, timer: &Timer) {
        if let Some((timer, at)) = self.deadlines.remove_entry(timer) {
            self.queue.remove(&(at, timer));
        }
    }

    /// Cancels all timers of a member.
    pub(crate) fn cancel_member(&mut self, group: &Arc<str>, member_id: &Arc<str>) {
        for timer in [Timer::Session, Timer::Rebalance] {
            self.cancel(&timer(Arc::clone(group), Arc::clone(member_id)));
        }
    }

    pub(crate) fn is_scheduled(&self, timer: &Timer) -> bool {
        self.deadlines.contains_key(timer)
    }

    pub(crate) fn next(&self) -> Option<Mono> {
        self.queue.first().map(|(at, _)| *at)
    }

    pub(crate) fn pop_due(&mut self, now: Mono) -> Option<Timer> {
        if self.next()? > now {
            return None;
        }
        let (_, timer) = self.queue.pop_first()?;
        self.deadlines.remove(&timer);
        Some(timer)
    }

    pub(crate) fn clear(&mut self) {
        self.deadlines.clear();
        self.queue.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_deadline_of_a_timer_counts() {
        let mut timers = Timers::default();
        let session = Timer::Session(Arc::from("g"), Arc::from("m"));
        timers.schedule(session.clone(), Mono(5));
        timers.schedule(Timer::OffsetExpiry, Mono(7));
        timers.schedule(session.clone(), Mono(9));
        assert_eq!(timers.pop_due(Mono(6)), None);
        assert_eq!(timers.next(), Some(Mono(7)));
        assert_eq!(timers.pop_due(Mono(9)), Some(Timer::OffsetExpiry));
        assert_eq!(timers.pop_due(Mono(9)), Some(session.clone()));
        timers.schedule(session.clone(), Mono(10));
        timers.cancel(&session);
        assert_eq!((timers.next(), timers.deadlines.len()), (None, 0));
    }
}
