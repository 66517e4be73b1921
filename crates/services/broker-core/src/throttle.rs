//! Limits the throughput of background work.

use std::time::Duration;

use strom_locks::Mutex;
use strom_types::Mono;

/// Shared by all tasks that are limited together.
#[derive(Default)]
pub struct Throttle {
    deficit: Mutex<ThrottleDeficit>,
}

#[derive(Default)]
struct ThrottleDeficit {
    /// The time at which the rate allows all bytes that were counted so far.
    balanced_at: Mono,
    bytes_per_second: f64,
}

impl Throttle {
    /// Counts `bytes` and returns when the next bytes may be read or written. If the rate has changed, the remaining
    /// time for earlier bytes is converted to the new rate.
    pub fn take(&self, now: Mono, bytes: u64, bytes_per_second: f64) -> Mono {
        let bytes_per_second = bytes_per_second.max(1.0);
        let mut deficit = self.deficit.lock();
        let left = deficit.balanced_at.since(now).as_secs_f64() * deficit.bytes_per_second;
        let cost = Duration::try_from_secs_f64((left + bytes as f64) / bytes_per_second).unwrap_or_default();
        *deficit = ThrottleDeficit {
            balanced_at: now + cost,
            bytes_per_second,
        };
        deficit.balanced_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passes_share_the_rate() {
        let throttle = Throttle::default();
        let at = |ms| Mono::default() + Duration::from_millis(ms);
        assert_eq!(throttle.take(at(1_000), 500, 1_000.0), at(1_500));
        assert_eq!(throttle.take(at(1_100), 500, 1_000.0), at(2_000));
        assert_eq!(
            throttle.take(at(5_000), 0, 1_000.0),
            at(5_000),
            "an unused allowance expires"
        );
        assert_eq!(throttle.take(at(5_000), u64::MAX, f64::MAX), at(5_000));
    }

    #[test]
    fn a_new_rate_applies_to_earlier_bytes() {
        let throttle = Throttle::default();
        let at = |ms| Mono::default() + Duration::from_millis(ms);
        assert_eq!(throttle.take(at(1_000), 10_000, 100.0), at(101_000));
        assert_eq!(throttle.take(at(51_000), 0, 5_000.0), at(52_000));
        assert_eq!(throttle.take(at(51_500), 0, 500.0), at(56_500));
        assert_eq!(throttle.take(at(51_500), 0, f64::MAX), at(51_500));
    }
}
