//! The wall clock of a broker without a cluster time, below feature level 10. After a jump ahead, it is trusted only once
//! it has stayed there.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use strom_locks::Mutex;
use strom_tasks::Clock;
use strom_types::{Mono, WallMs};
use tracing::{info, warn};

/// The wall clock may gain this much on the monotonic clock between two comparisons. More is a jump.
const GAIN_MAX_MS: i64 = 60_000;
const TRUSTED_AFTER: Duration = Duration::from_secs(300);

pub(super) struct LocalClock {
    clock: Clock,
    /// How many milliseconds the trusted wall clock is ahead of the monotonic one.
    ahead_ms: AtomicI64,
    jump: Mutex<Option<ClockJump>>,
}

#[derive(Clone, Copy)]
struct ClockJump {
    seen_at: Mono,
    ahead_ms: i64,
}

impl LocalClock {
    pub(super) fn new(clock: Clock) -> Self {
        let ahead_ms = AtomicI64::new(ahead_ms(&clock));
        LocalClock {
            clock,
            ahead_ms,
            jump: Mutex::default(),
        }
    }

    /// The wall-clock time, but without a jump ahead that is not trusted yet. Never later than the wall clock.
    pub(super) fn now(&self) -> WallMs {
        let (mono, wall) = (mono_ms(self.clock.mono()), self.clock.wall());
        let trusted = self.ahead_ms.load(Ordering::Relaxed).saturating_add(mono);
        if wall.0.saturating_sub(trusted) > GAIN_MAX_MS {
            WallMs(trusted)
        } else {
            wall
        }
    }

    /// Compares the clocks. Call this every few seconds, so that two short jumps are not mistaken for one that lasts.
    pub(super) fn compare(&self) {
        let (now, ahead_ms) = (self.clock.mono(), ahead_ms(&self.clock));
        let mut jump = self.jump.lock();
        let gained_ms = ahead_ms.saturating_sub(self.ahead_ms.load(Ordering::Relaxed));
        match *jump {
            _ if gained_ms <= GAIN_MAX_MS => {}
            Some(seen) if ahead_ms.abs_diff(seen.ahead_ms) <= GAIN_MAX_MS.unsigned_abs() => {
                if now.since(seen.seen_at) < TRUSTED_AFTER {
                    return;
                }
                info!(
                    gained_ms,
                    "the system clock has stayed ahead; data expires by it again"
                );
            }
            _ => {
                warn!(
                    gained_ms,
                    "the system clock has jumped ahead; data expires by the old time unless the clock stays there"
                );
                *jump = Some(ClockJump {
                    seen_at: now,
                    ahead_ms,
                });
                return;
            }
        }
        *jump = None;
        self.ahead_ms.store(ahead_ms, Ordering::Relaxed);
    }
}

fn ahead_ms(clock: &Clock) -> i64 {
    let mono = mono_ms(clock.mono());
    clock.wall().0.saturating_sub(mono)
}

pub(super) fn mono_ms(mono: Mono) -> i64 {
    i64::try_from(mono.0 / 1_000_000).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const YEAR_MS: i64 = 365 * 24 * 3_600_000;

    #[test]
    fn a_jump_ahead_counts_once_it_has_lasted() {
        let (clock, hand) = Clock::manual(Mono(7_000_000), WallMs(1_000_000));
        let expiry = LocalClock::new(clock.clone());
        let pass = |seconds: u64| {
            for _ in 0..seconds {
                hand.advance(Duration::from_secs(1));
                expiry.compare();
            }
        };
        pass(10);
        assert_eq!(expiry.now(), clock.wall());
        hand.set_wall(WallMs(clock.wall().0 + GAIN_MAX_MS));
        assert_eq!(expiry.now(), clock.wall(), "a small correction");

        pass(10);
        let before = clock.wall();
        hand.set_wall(WallMs(before.0 + YEAR_MS));
        assert_eq!(expiry.now(), before, "before the first comparison");
        pass(299);
        assert_eq!(
            expiry.now(),
            WallMs(before.0 + 299_000),
            "time continues without the jump"
        );
        hand.set_wall(WallMs(before.0 + 299_000));
        pass(1);
        hand.set_wall(WallMs(before.0 + YEAR_MS));
        pass(300);
        assert_eq!(
            expiry.now(),
            WallMs(before.0 + 600_000),
            "another jump has to last as long"
        );
        pass(1);
        assert_eq!(expiry.now(), clock.wall());
    }

    #[test]
    fn a_clock_set_back_counts_at_once() {
        let (clock, hand) = Clock::manual(Mono(0), WallMs(YEAR_MS));
        let expiry = LocalClock::new(clock);
        hand.set_wall(WallMs(5));
        assert_eq!(expiry.now(), WallMs(5));
        expiry.compare();
        hand.set_wall(WallMs(YEAR_MS));
        assert_eq!(expiry.now(), WallMs(5), "setting it forward again is a jump");
        for wild in [i64::MIN, i64::MAX] {
            hand.set_wall(WallMs(wild));
            expiry.compare();
            assert!(expiry.now() <= WallMs(5));
        }
    }
}
