//! Estimates the offset between a leader's monotonic clock and this gateway's, which separates the time to the leader
//! from the time back.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use strom_tasks::Clock;
use strom_types::Mono;

/// If the round trip takes no longer than this, half of it is a good estimate of one way (Cristian's algorithm). The
/// estimate is renewed each time, because clocks drift.
const SHORT_ROUND_TRIP: Duration = Duration::from_millis(5);

#[derive(Debug)]
pub(crate) struct PeerClock {
    local: Clock,
    /// How far the leader's clock is ahead in nanoseconds, modulo 2^64. 0 = unknown.
    ahead: AtomicU64,
}

impl PeerClock {
    pub(crate) fn new(local: Clock) -> Self {
        PeerClock {
            local,
            ahead: AtomicU64::new(0),
        }
    }

    pub(crate) fn local(&self) -> &Clock {
        &self.local
    }

    /// Returns how long a request took to reach the leader, which `received` it by its own clock. While the clock
    /// offset is unknown, returns the whole `round_trip`.
    pub(crate) fn time_to_leader(&self, sent: Mono, received: Mono, round_trip: Duration) -> Duration {
        if round_trip <= SHORT_ROUND_TRIP {
            let middle = sent + round_trip / 2;
            self.ahead.store(received.0.wrapping_sub(middle.0), Relaxed);
            return round_trip / 2;
        }
        match self.ahead.load(Relaxed) {
            0 => round_trip,
            ahead => {
                let received = Mono(received.0.wrapping_sub(ahead));
                received.since(sent).min(round_trip)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use strom_types::WallMs;

    use super::*;

    #[test]
    fn a_short_round_trip_reveals_the_clock_offset() {
        const fn ms(millis: u64) -> Duration {
            Duration::from_millis(millis)
        }
        let at = |millis| Mono(0) + ms(millis);
        for ahead in [0_u64, 90_000, 4_000_000_000_000] {
            for behind in [false, true] {
                // The leader's clock at our `time`.
                let there = |time: Mono| match behind {
                    true => Mono(time.0.wrapping_sub(ahead)),
                    false => Mono(time.0.wrapping_add(ahead)),
                };
                let clock = PeerClock::new(Clock::manual(Mono(0), WallMs(0)).0);
                assert_eq!(clock.time_to_leader(at(0), there(at(600)), ms(800)), ms(800));
                assert_eq!(clock.time_to_leader(at(1_000), there(at(1_002)), ms(2)), ms(1));
                let way = clock.time_to_leader(at(2_000), there(at(2_600)), ms(800));
                assert!(way >= ms(598) && way <= ms(602), "{way:?}");
                assert_eq!(
                    clock.time_to_leader(at(3_000), there(at(9_000)), ms(800)),
                    ms(800)
                );
            }
        }
    }
}
