//! The coordinator's timers, in the order of their deadlines.

use std::collections::BTreeSet;
use std::sync::Arc;

use strom_types::Mono;

use crate::event::AppendToken;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Timer {
    /// Aborts the transaction of this transactional id.
    Transaction(Arc<str>),
    /// Removes expired transactional ids.
    RemoveExpired,
    /// Sends an error to the request that waits for this append.
    Append(AppendToken),
    /// Retries failed markers of this transactional id, or the record that completes its transaction.
    Markers(Arc<str>),
    /// Sends an error to requests that wait until the previous transaction of this transactional id has ended.
    DeferredAdditions(Arc<str>),
}

#[derive(Debug, Default)]
pub(crate) struct Timers {
    queue: BTreeSet<(Mono, Timer)>,
}

impl Timers {
    pub(crate) fn schedule(&mut self, at: Mono, timer: Timer) {
        self.queue.insert((at, timer));
    }

    /// `at` is the time for which the timer was scheduled.
    pub(crate) fn cancel(&mut self, at: Mono, timer: Timer) {
        self.queue.remove(&(at, timer));
    }

    pub(crate) fn next(&self) -> Option<Mono> {
        self.queue.first().map(|(at, _)| *at)
    }

    pub(crate) fn pop_due(&mut self, now: Mono) -> Option<Timer> {
        if self.next()? > now {
            return None;
        }
        self.queue.pop_first().map(|(_, timer)| timer)
    }

    pub(crate) fn clear(&mut self) {
        self.queue.clear();
    }
}
