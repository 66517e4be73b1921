//! The deadlines of all share partitions, such as the end of record locks. One task serves them.

use std::collections::BTreeMap;

use strom_locks::Mutex;
use strom_types::Mono;
use tokio::sync::Notify;

/// Share partitions add themselves under their locks. Each has at most one entry. `P` refers to one of them.
pub(super) struct Deadlines<P> {
    due: Mutex<Queue<P>>,
    changed: Notify,
}

/// Identifies the entry of a share partition. The number distinguishes entries that are due at the same time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct ScheduledDeadline {
    pub(super) at: Mono,
    number: u64,
}

struct Queue<P> {
    entries: BTreeMap<ScheduledDeadline, P>,
    next: u64,
}

impl<P> Queue<P> {
    fn first(&self) -> Option<Mono> {
        self.entries.first_key_value().map(|(first, _)| first.at)
    }
}

impl<P> Deadlines<P> {
    pub(super) fn new() -> Self {
        let queue = Queue {
            entries: BTreeMap::new(),
            next: 0,
        };
        Deadlines {
            due: Mutex::new(queue),
            changed: Notify::new(),
        }
    }

    /// Schedules a share partition for `at` instead of `before`.
    pub(super) fn schedule(
        &self,
        partition: P,
        before: Option<ScheduledDeadline>,
        at: Mono,
    ) -> ScheduledDeadline {
        let mut queue = self.due.lock();
        let is_first = queue.first().is_none_or(|first| at < first);
        if let Some(before) = before {
            queue.entries.remove(&before);
        }
        let number = queue.next;
        queue.next += 1;
        let scheduled = ScheduledDeadline { at, number };
        queue.entries.insert(scheduled, partition);
        drop(queue);
        if is_first {
            self.changed.notify_one();
        }
        scheduled
    }

    /// Removes an entry, unless it was returned as due meanwhile.
    pub(super) fn cancel(&self, scheduled: ScheduledDeadline) {
        self.due.lock().entries.remove(&scheduled);
    }

    /// Returns when an entry is added that is due before all others.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }

    pub(super) fn next(&self) -> Option<Mono> {
        self.due.lock().first()
    }

    /// Removes and returns the first share partition that is due.
    pub(super) fn take_due(&self, now: Mono) -> Option<P> {
        let mut queue = self.due.lock();
        let first = queue.entries.first_entry()?;
        (first.key().at <= now).then(|| first.remove())
    }

    /// Number of entries, for tests.
    #[cfg(any(test, feature = "test-hooks"))]
    pub(super) fn len(&self) -> usize {
        self.due.lock().entries.len()
    }
}
