//! Notices a throttle that is too low for the backlog to catch up.

use std::time::Duration;

use strom_types::Mono;

const PERIOD: Duration = Duration::from_secs(60);

/// Compares the backlog at both ends of a period.
#[derive(Default)]
pub(super) struct BacklogTrend {
    began: Mono,
    records: i64,
    /// The samples in which the backlog waited for the throttle, minus the other ones.
    waits: i32,
    is_stalled: bool,
}

impl BacklogTrend {
    /// Call this regularly with the backlog's records. Returns whether the throttle has kept it from shrinking.
    pub(super) fn is_stalled(&mut self, now: Mono, records: i64, is_throttled: bool) -> bool {
        self.waits += if is_throttled { 1 } else { -1 };
        if records == 0 || self.records == 0 || now.since(self.began) >= PERIOD {
            *self = BacklogTrend {
                began: now,
                records,
                waits: 0,
                is_stalled: self.waits > 0 && (1..=records).contains(&self.records),
            };
        }
        self.is_stalled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_throttled_backlog_that_does_not_shrink_is_stalled() {
        let stalled_at = |growth: i64, is_throttled| {
            let mut trend = BacklogTrend::default();
            (0..200_u32).find(|second| {
                let now = Mono(0) + Duration::from_secs((*second).into());
                trend.is_stalled(now, 1_000 + growth * i64::from(*second), is_throttled)
            })
        };
        assert_eq!((stalled_at(1, true), stalled_at(0, true)), (Some(60), Some(60)));
        assert_eq!((stalled_at(-1, true), stalled_at(1, false)), (None, None));
    }
}
