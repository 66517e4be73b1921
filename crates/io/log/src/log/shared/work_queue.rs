//! A queue of logs that wait for one of the directory's threads.

use std::sync::{Arc, Weak};
use std::time::Duration;

use strom_locks::{Condvar, Mutex};

use crate::log::Log;

#[derive(Default)]
pub(crate) struct WorkQueue {
    waiting: Mutex<Waiting>,
    arrived: Condvar,
}

#[derive(Default)]
struct Waiting {
    logs: Vec<Arc<Log>>,
    /// Whether [`WorkQueue::wake`] was called since the last check, perhaps while the thread was busy.
    woken: bool,
    stopped: bool,
}

impl WorkQueue {
    /// Adds a log. Each log makes sure that it is queued only once. This wakes no thread: the caller takes the log
    /// itself, or calls [`notify`](Self::notify) or [`wake`](Self::wake).
    pub(crate) fn push(&self, log: &Weak<Log>) {
        if let Some(log) = log.upgrade() {
            self.waiting.lock().logs.push(log);
        }
    }

    /// Returns up to `most` waiting logs. Blocks until there are some or the queue is woken. `None` if it is stopped
    /// and empty.
    pub(crate) fn take(&self, timeout: Duration, most: usize) -> Option<Vec<Arc<Log>>> {
        let mut waiting = self.waiting.lock();
        if waiting.logs.is_empty() && !waiting.woken && !waiting.stopped {
            waiting = self.arrived.wait_for(waiting, timeout);
        }
        waiting.woken = false;
        let mut logs = std::mem::take(&mut waiting.logs);
        if logs.len() > most {
            waiting.logs = logs.split_off(most);
        }
        if logs.is_empty() && waiting.stopped {
            None
        } else {
            Some(logs)
        }
    }

    pub(crate) fn try_take(&self) -> Vec<Arc<Log>> {
        std::mem::take(&mut self.waiting.lock().logs)
    }

    /// Wakes the thread if it waits for logs.
    pub(crate) fn notify(&self) {
        self.arrived.notify_one();
    }

    pub(crate) fn wake(&self) {
        self.waiting.lock().woken = true;
        self.arrived.notify_one();
    }

    pub(crate) fn stop(&self) {
        self.waiting.lock().stopped = true;
        self.arrived.notify_all();
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.waiting.lock().stopped
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::WorkQueue;

    #[test]
    fn a_busy_thread_does_not_miss_a_wake_up() {
        let queue = WorkQueue::default();
        queue.wake();
        let begun = Instant::now();
        assert!(queue.take(Duration::from_secs(60), 1).is_some());
        assert!(begun.elapsed() < Duration::from_secs(30));
    }
}
