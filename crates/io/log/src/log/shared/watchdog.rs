//! Detects a hung disk, which returns no error. After `disk_timeout_ms` the directory counts as failed, and no thread
//! waits for the disk any more.

use std::io;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use strom_locks::{Condvar, Mutex};

use super::DirShared;
use crate::error::LogError;

const CHECKS_PER_TIMEOUT: u32 = 8;
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// How long a thread may take to end after the directory has failed. A thread that hangs on the disk is abandoned.
const END_AFTER_FAILURE: Duration = Duration::from_secs(1);
const JOIN_CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// Detects a hung disk by how long its operations have been pending. Time in which the process was stopped (SIGSTOP, a
/// frozen container or virtual machine) does not count.
struct HangDetector {
    limit: Duration,
    last: Instant,
    /// The process has run without a long pause since then.
    awake_since: Instant,
}

impl HangDetector {
    fn new(limit: Duration, now: Instant) -> Self {
        HangDetector {
            limit,
            last: now,
            awake_since: now,
        }
    }

    /// Whether the disk counts as failed at `now`, if an operation has been pending for `tried`.
    fn is_hung(&mut self, tried: Duration, now: Instant) -> bool {
        if now.saturating_duration_since(self.last) >= self.limit / 2 {
            self.awake_since = now;
        }
        self.last = now;
        tried.min(now.saturating_duration_since(self.awake_since)) >= self.limit
    }
}

#[derive(Default)]
pub(crate) struct Watchdog {
    stopped: Mutex<bool>,
    changed: Condvar,
}

impl Watchdog {
    pub(crate) fn stop(&self) {
        *self.stopped.lock() = true;
        self.changed.notify_all();
    }

    fn sleep(&self, time: Duration) -> bool {
        let mut stopped = self.stopped.lock();
        if !*stopped {
            stopped = self.changed.wait_for(stopped, time);
        }
        !*stopped
    }
}

impl DirShared {
    /// Watches the disk until the watchdog is stopped or the directory has failed.
    pub(crate) fn watch_disk(&self) {
        let limit = Duration::from_millis(self.config.disk_timeout_ms);
        let every = (limit / CHECKS_PER_TIMEOUT).min(CHECK_INTERVAL_MAX);
        let mut detector = HangDetector::new(limit, Instant::now());
        while self.watchdog.sleep(every) && self.failure().is_none() {
            // The clock is read last, so that a pause in between shows as a late check.
            let tried = self.storage.stalled_for();
            if detector.is_hung(tried, Instant::now()) {
                let what = format!("no answer for {} ms", tried.as_millis());
                let error = io::Error::new(io::ErrorKind::TimedOut, what);
                self.fail(&LogError::io("use the disk of", &self.path, error));
            }
        }
    }

    /// Waits for one of the directory's threads to end. After a failure, it does not wait long.
    pub(crate) fn join(&self, thread: JoinHandle<()>) {
        let mut give_up_at = None;
        while !thread.is_finished() {
            if self.failure().is_some() {
                let at = give_up_at.get_or_insert_with(|| Instant::now() + END_AFTER_FAILURE);
                if *at <= Instant::now() {
                    let name = thread.thread().name().unwrap_or_default();
                    tracing::warn!(dir = %self.path.display(), thread = name, "abandoned a thread that waits for the disk");
                    return;
                }
            }
            std::thread::sleep(JOIN_CHECK_INTERVAL);
        }
        // The panic hook has reported a thread that panicked.
        let _ = thread.join();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(8);

    /// Checks once a second in `seconds`, with an operation pending since `begun`. Returns when the disk counted as
    /// hung.
    fn hung_at(
        detector: &mut HangDetector,
        start: Instant,
        begun: u64,
        seconds: std::ops::Range<u64>,
    ) -> Option<u64> {
        seconds.into_iter().find(|now| {
            let tried = Duration::from_secs(now - begun);
            detector.is_hung(tried, start + Duration::from_secs(*now))
        })
    }

    #[test]
    fn a_disk_that_does_not_respond_counts_as_failed() {
        let start = Instant::now();
        let mut detector = HangDetector::new(LIMIT, start);
        assert_eq!(hung_at(&mut detector, start, 3, 3..100), Some(11));
    }

    #[test]
    fn time_in_which_the_process_was_stopped_does_not_count() {
        let start = Instant::now();
        let mut detector = HangDetector::new(LIMIT, start);
        assert_eq!(hung_at(&mut detector, start, 3, 3..6), None);
        // The process was stopped for more than a minute. The disk still has the full time to answer.
        assert_eq!(hung_at(&mut detector, start, 3, 70..100), Some(78));
    }
}
