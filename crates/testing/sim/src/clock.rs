//! The clocks of a node: a monotonic clock with a random start and some drift, and an inaccurate wall clock.

use strom_types::{Mono, WallMs};

use crate::rng::Rng;

pub(crate) const MS: u64 = 1_000_000;
pub(crate) const SECOND: u64 = 1_000 * MS;

/// The largest clock drift. Long leases require that it is small.
const DRIFT_PPM_MAX: u64 = 400;
/// Short leases tolerate clocks whose speeds differ by 2 %.
const LARGE_DRIFT_PPM_MAX: u64 = 9_900;
const HOUR_MS: u64 = 3_600_000;
const EPOCH_MS: i64 = 1_790_000_000_000;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Clock {
    start: u64,
    drift_ppm: i64,
    wall_offset_ms: i64,
}

impl Clock {
    pub(crate) fn draw(rng: &mut Rng, may_drift: bool) -> Self {
        let drift_max = if may_drift {
            LARGE_DRIFT_PPM_MAX
        } else {
            DRIFT_PPM_MAX
        };
        let signed =
            |value: u64, half: u64| i64::try_from(value).unwrap_or(0) - i64::try_from(half).unwrap_or(0);
        Clock {
            start: rng.range(1, 100 * SECOND),
            drift_ppm: signed(rng.below(2 * drift_max), drift_max),
            wall_offset_ms: signed(rng.below(2 * HOUR_MS), HOUR_MS),
        }
    }

    /// Keeps the wall clock close to the others, as NTP does. Expiration depends on that.
    pub(crate) fn synchronize(&mut self) {
        self.wall_offset_ms /= 36_000;
    }

    /// The node's monotonic time at a simulated time.
    pub(crate) fn mono(&self, now: u64) -> Mono {
        let drift = i128::from(now) * i128::from(self.drift_ppm) / 1_000_000;
        let local = i128::from(now) + drift + i128::from(self.start);
        Mono(u64::try_from(local).unwrap_or(0))
    }

    pub(crate) fn wall(&self, now: u64) -> WallMs {
        let elapsed = i64::try_from(now / MS).unwrap_or(0);
        WallMs(EPOCH_MS + elapsed + self.wall_offset_ms)
    }
}
