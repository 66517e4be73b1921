//! Delays the expiry of data while the time or the metadata may be wrong.

use crate::WallMs;

/// A cluster may well be stopped for this long. The findings warn of a longer jump of the clocks.
pub const USUAL_STOP_MS_MAX: i64 = 7 * 86_400_000;

/// Which data is treated as younger than the clock makes it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ExpiryHold {
    #[default]
    None,
    /// Data from before a jump of the clocks continues to age as if there had been none.
    Jump { from: WallMs, length_ms: i64 },
    /// Nothing is deleted automatically, whatever its age or size.
    All,
}

impl ExpiryHold {
    /// Whether data with this timestamp is held.
    pub fn covers(self, written: WallMs) -> bool {
        match self {
            ExpiryHold::None => false,
            // The time before the jump is not exact.
            ExpiryHold::Jump { from, length_ms } => written.0 < from.0.saturating_add(length_ms / 2),
            ExpiryHold::All => true,
        }
    }

    /// The time by which data with this timestamp expires.
    pub fn time_for(self, written: WallMs, now: WallMs) -> WallMs {
        match self.covers(written) {
            true => self.held_time(now),
            false => now,
        }
    }

    /// The time by which held data expires.
    pub fn held_time(self, now: WallMs) -> WallMs {
        match self {
            ExpiryHold::None => now,
            ExpiryHold::Jump { length_ms, .. } => WallMs(now.0.saturating_sub(length_ms)),
            ExpiryHold::All => WallMs(i64::MIN),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_data_from_before_a_jump_is_held() {
        let (before, after, now) = (WallMs(1_010), WallMs(9_000), WallMs(9_050));
        let jump = ExpiryHold::Jump {
            from: WallMs(1_000),
            length_ms: 8_000,
        };
        assert_eq!(jump.time_for(before, now), WallMs(1_050));
        assert_eq!(jump.time_for(after, now), now);
        assert_eq!(ExpiryHold::None.time_for(before, now), now);
        assert!(ExpiryHold::All.time_for(after, now) < before);
    }
}
