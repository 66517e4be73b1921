//! How long compaction keeps tombstones and transaction markers for backups. A restore point has only the records since
//! the last one. If a tombstone were missing there, the restored log would still have the record that it deletes.

use std::time::Duration;

use strom_types::WallMs;

/// Times that depend on each other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TombstoneTimes {
    /// A restore point continues the last one, unless that is older. Then compacted logs are uploaded again.
    pub continued_for: Duration,
    /// The most by which the clocks of brokers and controllers differ.
    pub clock_difference_max: Duration,
}

impl TombstoneTimes {
    pub fn new(continued_for: Duration) -> Self {
        TombstoneTimes {
            continued_for,
            clock_difference_max: continued_for / 24,
        }
    }

    /// Whether a restore point at `time` may continue an earlier one, or a copy of a compacted log.
    pub fn is_continued(&self, earlier: WallMs, time: WallMs) -> bool {
        time.since(earlier).max(earlier.since(time)) < self.continued_for
    }

    /// How long a tombstone stays at least after a compaction pass has found it. `last` is the last restore point, even
    /// one that has failed: a copy may end there. It counts even if backups are disabled, because they may be enabled again.
    pub fn retention(&self, is_backed_up: bool, last: Option<WallMs>, now: WallMs) -> Duration {
        let min = self.continued_for + self.clock_difference_max;
        let may_be_continued = last.is_some_and(|last| now.since(last) < min);
        match is_backed_up || may_be_continued {
            true => min,
            false => Duration::ZERO,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tombstone_is_dropped_only_if_the_next_restore_point_does_not_need_it() {
        let times = TombstoneTimes {
            continued_for: Duration::from_millis(100),
            clock_difference_max: Duration::from_millis(10),
        };
        let last = 1_000;
        for (found, skew) in (last + 1..last + 400).flat_map(|found| [(found, -9), (found, 9)]) {
            let kept = times.retention(true, Some(WallMs(last)), WallMs(found + skew));
            let dropped = found + i64::try_from(kept.as_millis()).unwrap();
            assert!(
                !times.is_continued(WallMs(last), WallMs(dropped)),
                "found at {found}"
            );
        }
    }

    #[test]
    fn without_backups_nothing_changes() {
        let times = TombstoneTimes::new(Duration::from_secs(24 * 3_600));
        let now = WallMs(1_797_861_790_000);
        assert_eq!(times.retention(false, None, now), Duration::ZERO);
        let week_ago = WallMs(now.0 - 7 * 24 * 3_600_000);
        assert_eq!(times.retention(false, Some(week_ago), now), Duration::ZERO);
        let hour_ago = WallMs(now.0 - 3_600_000);
        assert!(times.retention(false, Some(hour_ago), now) > times.continued_for);
        assert!(times.retention(true, None, now) > times.continued_for);
    }
}
