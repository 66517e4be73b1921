//! The monotonic clock and the wall clock. Tests can use a clock that they control.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use rustix::time::{ClockId, Timespec, clock_gettime};
use strom_types::{Mono, WallMs};

/// Cheap to clone. The monotonic time includes the time in which the machine was suspended (`CLOCK_BOOTTIME`), so that
/// leases expire in that time, too.
#[derive(Clone, Debug)]
pub struct Clock(Inner);

#[derive(Clone, Debug)]
enum Inner {
    System,
    Manual(Arc<ManualState>),
}

#[derive(Debug)]
struct ManualState {
    mono_nanos: AtomicU64,
    wall_ms: AtomicI64,
}

impl Clock {
    pub const fn system() -> Self {
        Clock(Inner::System)
    }

    /// Creates a clock that only its [`ManualClock`] advances.
    pub fn manual(mono: Mono, wall: WallMs) -> (Clock, ManualClock) {
        let state = Arc::new(ManualState {
            mono_nanos: AtomicU64::new(mono.0),
            wall_ms: AtomicI64::new(wall.0),
        });
        (Clock(Inner::Manual(Arc::clone(&state))), ManualClock(state))
    }

    pub fn mono(&self) -> Mono {
        match &self.0 {
            Inner::System => {
                let time = clock_gettime(ClockId::Boottime);
                let nanos = seconds(time).saturating_mul(1_000_000_000);
                Mono(nanos.saturating_add(subsecond_nanos(time)))
            }
            Inner::Manual(state) => Mono(state.mono_nanos.load(Ordering::SeqCst)),
        }
    }

    pub fn wall(&self) -> WallMs {
        match &self.0 {
            Inner::System => {
                let time = clock_gettime(ClockId::Realtime);
                let millis = seconds(time).saturating_mul(1_000) + subsecond_nanos(time) / 1_000_000;
                WallMs(i64::try_from(millis).unwrap_or(i64::MAX))
            }
            Inner::Manual(state) => WallMs(state.wall_ms.load(Ordering::SeqCst)),
        }
    }
}

fn seconds(time: Timespec) -> u64 {
    u64::try_from(time.tv_sec).unwrap_or(0)
}

fn subsecond_nanos(time: Timespec) -> u64 {
    u64::try_from(time.tv_nsec).unwrap_or(0)
}

/// Controls the clocks that were created with it by [`Clock::manual`].
#[derive(Clone, Debug)]
pub struct ManualClock(Arc<ManualState>);

impl ManualClock {
    /// Advances both clocks.
    pub fn advance(&self, by: Duration) {
        let nanos = u64::try_from(by.as_nanos()).unwrap_or(u64::MAX);
        self.0.mono_nanos.fetch_add(nanos, Ordering::SeqCst);
        let millis = i64::try_from(by.as_millis()).unwrap_or(i64::MAX);
        self.0.wall_ms.fetch_add(millis, Ordering::SeqCst);
    }

    /// Sets only the wall clock, forward or back, like an administrator or NTP.
    pub fn set_wall(&self, wall: WallMs) {
        self.0.wall_ms.store(wall.0, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_system_clock_advances() {
        let clock = Clock::system();
        let (before, wall) = (clock.mono(), clock.wall());
        while clock.mono() == before {}
        assert!(clock.mono() > before);
        // After 2020 and before 2100.
        assert!((1_577_836_800_000..4_102_444_800_000).contains(&wall.0));
    }

    #[test]
    fn a_manual_clock_advances_only_on_request() {
        let (clock, hand) = Clock::manual(Mono(5), WallMs(1_000));
        let copy = clock.clone();
        hand.advance(Duration::from_millis(2));
        assert_eq!((copy.mono(), copy.wall()), (Mono(2_000_005), WallMs(1_002)));
        hand.set_wall(WallMs(-1));
        assert_eq!((clock.mono(), clock.wall()), (Mono(2_000_005), WallMs(-1)));
    }
}
