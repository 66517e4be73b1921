//! Measures how long disk operations have been pending, because a hung disk returns no error.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Number of pending operations that are tracked. It is larger than the number of a directory's threads.
const SLOTS: usize = 256;

/// When each pending operation began, and when the disk last finished one.
#[derive(Debug)]
pub(super) struct StallDetector {
    base: Instant,
    /// When each operation began, in milliseconds since `base` plus one. 0 marks a free slot.
    begun: [AtomicU64; SLOTS],
    worked: AtomicU64,
}

impl Default for StallDetector {
    fn default() -> Self {
        StallDetector {
            base: Instant::now(),
            begun: [const { AtomicU64::new(0) }; SLOTS],
            worked: AtomicU64::new(0),
        }
    }
}

impl StallDetector {
    /// Runs an operation that may end in the page cache, so its end does not prove that the disk works.
    pub(super) fn during<T>(&self, act: impl FnOnce() -> T) -> T {
        let now = self.now();
        let take = |slot: &&AtomicU64| {
            let free = slot.load(Ordering::Relaxed) == 0;
            free && slot
                .compare_exchange(0, now, Ordering::Relaxed, Ordering::Relaxed)
                .is_ok()
        };
        let slot = self.begun.iter().find(take);
        let done = act();
        if let Some(slot) = slot {
            slot.store(0, Ordering::Relaxed);
        }
        done
    }

    /// Runs an operation that ends on the disk.
    pub(super) fn during_sync<T>(&self, act: impl FnOnce() -> T) -> T {
        let done = self.during(act);
        self.worked.fetch_max(self.now(), Ordering::Relaxed);
        done
    }

    /// How long an operation has been pending while the disk has finished no other one.
    pub(super) fn stalled_for(&self) -> Duration {
        let begun = self.begun.iter().map(|slot| slot.load(Ordering::Relaxed));
        let Some(oldest) = begun.filter(|begun| *begun > 0).min() else {
            return Duration::ZERO;
        };
        let since = oldest.max(self.worked.load(Ordering::Relaxed));
        Duration::from_millis(self.now().saturating_sub(since))
    }

    fn now(&self) -> u64 {
        u64::try_from(self.base.elapsed().as_millis()).unwrap_or(u64::MAX - 1) + 1
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use super::*;

    fn wait_until(done: impl Fn() -> bool) {
        let deadline = Instant::now() + Duration::from_secs(20);
        while !done() {
            assert!(Instant::now() < deadline);
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    #[test]
    fn a_stall_begins_when_the_disk_last_finished_an_operation() {
        let stalls = StallDetector::default();
        assert_eq!(stalls.stalled_for(), Duration::ZERO);
        std::thread::scope(|scope| {
            let (release, hangs) = channel::<()>();
            let stalls = &stalls;
            let stuck = scope.spawn(move || stalls.during(|| hangs.recv().unwrap()));
            wait_until(|| stalls.stalled_for() > Duration::from_millis(20));
            stalls.during(|| {});
            assert!(
                stalls.stalled_for() > Duration::from_millis(20),
                "a write to memory"
            );
            let before = stalls.now();
            stalls.during_sync(|| {});
            assert!(stalls.stalled_for() <= Duration::from_millis(stalls.now() - before));
            release.send(()).unwrap();
            stuck.join().unwrap();
        });
        assert_eq!(stalls.stalled_for(), Duration::ZERO);
    }
}
