//! The restore points that have failed in a row, and how long the next one waits and may take.

use std::time::Duration;

/// After this time, the next restore point is taken, which also has what this one lacks.
const STORE_MAX: Duration = Duration::from_secs(600);
/// The next one has even more to upload, so that time doubles, up to this many times.
const STORE_DOUBLINGS_MAX: u32 = 4;
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(300);
/// Fewer failures in a row are normal, for example after a restart.
const FAILURES_MIN: u32 = 3;

#[derive(Default)]
pub(super) struct FailedPoints {
    count: u32,
    timeouts: u32,
    obstacle: Option<String>,
}

impl FailedPoints {
    /// Returns the pause before the next restore point.
    pub(super) fn add(&mut self, obstacle: String, interval: Duration) -> Duration {
        let pause = RETRY_MIN.saturating_mul(1 << self.count.min(16));
        self.count = self.count.saturating_add(1);
        self.obstacle = Some(obstacle);
        pause.min(interval.clamp(RETRY_MIN, RETRY_MAX))
    }

    pub(super) fn note_timeout(&mut self) {
        self.timeouts = STORE_DOUBLINGS_MAX.min(self.timeouts + 1);
    }

    /// How long the brokers may take to store a restore point.
    pub(super) fn store_max(&self) -> Duration {
        STORE_MAX * (1 << self.timeouts)
    }

    /// Why the last one has failed, once that needs attention.
    pub(super) fn obstacle(&self) -> Option<String> {
        self.obstacle.clone().filter(|_| self.count >= FAILURES_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_upload_gets_more_time_after_each_timeout() {
        let mut failed = FailedPoints::default();
        let minutes = [(); 6].map(|()| {
            let allowed = failed.store_max();
            failed.note_timeout();
            allowed.as_secs() / 60
        });
        assert_eq!(minutes, [10, 20, 40, 80, 160, 160]);
    }
}
