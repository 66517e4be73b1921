//! The pace and the saved position of a scrub. A pass over all logs takes days, with restarts in between.

use std::time::Duration;

use strom_types::{Offset, TopicIdPartition, WallMs};

use crate::checksummed_text::{number, value, verified_lines, with_checksum};

const VERSION_LINE: &str = "strom-scrub 1";
/// By default, a late pass over a small directory reads this many bytes per second.
const CATCH_UP_RATE_MIN: f64 = (32 << 20) as f64;
/// By default, a late pass over a large directory is this much faster than one that is on time.
const CATCH_UP_FACTOR: f64 = 2.0;

/// The position of a scrub pass over all complete segments. Logs are read in the order of their ids.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct ScrubPass {
    pub(crate) begun: WallMs,
    /// The next log, and the offset to continue from. `None` before the first log.
    pub(crate) next: Option<(TopicIdPartition, Offset)>,
}

impl ScrubPass {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let next = self
            .next
            .map_or_else(String::new, |(id, offset)| format!("next {id} {offset}\n"));
        with_checksum(format!("{VERSION_LINE}\nbegun {}\n{next}", self.begun.0))
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut lines = verified_lines(bytes)?;
        if lines.next()? != VERSION_LINE {
            return None;
        }
        let begun = WallMs(number(lines.next(), "begun")?);
        let next = match lines.next() {
            None => None,
            line => {
                let (id, offset) = value(line, "next")?.split_once(' ')?;
                Some((id.parse().ok()?, offset.parse().ok()?))
            }
        };
        Some(ScrubPass { begun, next })
    }

    /// The time that is left of `interval`. A clock that was set back does not make a pass longer than `interval`.
    pub(crate) fn time_left(&self, interval: Duration, now: WallMs) -> Duration {
        let spent = u64::try_from(now.0.saturating_sub(self.begun.0)).unwrap_or(0);
        interval.saturating_sub(Duration::from_millis(spent))
    }
}

/// The most bytes per second to read from a directory of `total` bytes, even if a pass is late. That leaves the disk to other
/// work. Only a `configured` limit can keep a pass from finishing within `interval`.
pub(crate) fn rate_max(configured: Option<u64>, total: u64, interval: Duration) -> f64 {
    let needed = total as f64 / interval.as_secs_f64().max(f64::EPSILON);
    configured.map_or((CATCH_UP_FACTOR * needed).max(CATCH_UP_RATE_MIN), |rate| {
        rate.max(1) as f64
    })
}

/// How long reading `read` bytes should take if `left` bytes are to be read in `time`.
pub(crate) fn time_for(read: u64, left: u64, time: Duration, rate_max: f64) -> Duration {
    let least = Duration::from_secs_f64(read as f64 / rate_max);
    let share = read as f64 / left.max(read).max(1) as f64;
    time.mul_f64(share).max(least)
}

#[cfg(test)]
mod tests {
    use strom_types::TopicId;

    use super::*;

    #[test]
    fn the_position_of_a_pass_reads_back() {
        let id = TopicIdPartition::new(TopicId::from_bytes([7; 16]), 3);
        for next in [None, Some((id, 42))] {
            let pass = ScrubPass {
                begun: WallMs(1_000),
                next,
            };
            let bytes = pass.encode();
            assert_eq!(ScrubPass::decode(&bytes), Some(pass));
            (0..bytes.len()).for_each(|at| assert_eq!(ScrubPass::decode(&bytes[..at]), None, "cut at {at}"));
        }
    }

    #[test]
    fn a_pass_over_a_large_directory_ends_in_time_unless_its_rate_is_limited() {
        let (week, total) = (Duration::from_secs(7 * 86_400), 100 << 40);
        let pass = |time, configured| time_for(total, total, time, rate_max(configured, total, week));
        assert_eq!(pass(week, None), week);
        let late = pass(Duration::ZERO, None);
        assert!(late.abs_diff(week / 2) < Duration::from_secs(1), "{late:?}");
        assert_eq!(pass(week, Some(1 << 20)), Duration::from_secs(100 << 20));
    }

    #[test]
    fn bytes_are_spread_over_the_time_and_never_too_fast() {
        let day = Duration::from_secs(86_400);
        let rate = rate_max(None, 1 << 30, day);
        assert_eq!(time_for(1 << 20, 86_400 << 20, day, rate), Duration::from_secs(1));
        assert_eq!(
            time_for(32 << 20, 1 << 40, Duration::ZERO, rate),
            Duration::from_secs(1)
        );
        assert_eq!(time_for(5, 0, day, rate), day);
        let pass = ScrubPass {
            begun: WallMs(5_000),
            next: None,
        };
        assert_eq!(pass.time_left(day, WallMs(6_000)), day - Duration::from_secs(1));
        assert_eq!(pass.time_left(day, WallMs(i64::MAX)), Duration::ZERO);
        assert_eq!(pass.time_left(day, WallMs(0)), day);
    }
}
