//! The slowest requests of each API in about the last hour.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use strom_types::Mono;

/// Each period keeps its own slowest requests, so that recent ones remain when older ones are dropped.
const PERIOD: Duration = Duration::from_secs(600);
const HOUR: Duration = Duration::from_secs(3_600);
/// Number of requests for one API in one period.
const KEPT_MAX: usize = 10;

#[derive(Debug)]
pub(super) struct SlowestRequests<T> {
    /// The current period is the last one.
    periods: VecDeque<Period<T>>,
}

#[derive(Debug)]
struct Period<T> {
    since: Mono,
    /// The requests with their durations.
    by_api: BTreeMap<i16, Vec<(Duration, T)>>,
}

impl<T> SlowestRequests<T> {
    pub(super) fn new(now: Mono) -> Self {
        SlowestRequests {
            periods: VecDeque::from([Period {
                since: now,
                by_api: BTreeMap::new(),
            }]),
        }
    }

    /// When the current period ends.
    pub(super) fn period_end(&self) -> Mono {
        self.periods
            .back()
            .map_or(Mono(0), |present| present.since + PERIOD)
    }

    /// Starts a new period if the current one is over. Returns whether it did.
    pub(super) fn start_period(&mut self, now: Mono) -> bool {
        let is_over = now >= self.period_end();
        if is_over {
            self.periods.push_back(Period {
                since: now,
                by_api: BTreeMap::new(),
            });
        }
        self.forget_old(now);
        is_over
    }

    pub(super) fn forget_old(&mut self, now: Mono) {
        let is_old = |oldest: &Period<T>| now >= oldest.since + PERIOD + HOUR;
        while self.periods.front().is_some_and(is_old) {
            self.periods.pop_front();
        }
    }

    /// Adds a request if it is among the slowest of its API in this period. Returns how long the next one must take.
    pub(super) fn add(&mut self, api: i16, took: Duration, request: T) -> Duration {
        let Some(present) = self.periods.back_mut() else {
            return Duration::ZERO;
        };
        let kept = present.by_api.entry(api).or_default();
        if kept.len() < KEPT_MAX {
            kept.push((took, request));
        } else if let Some(quickest) = kept.iter_mut().min_by_key(|(took, _)| *took)
            && quickest.0 < took
        {
            *quickest = (took, request);
        }
        match kept.len() < KEPT_MAX {
            true => Duration::ZERO,
            false => kept.iter().map(|(took, _)| *took).min().unwrap_or_default(),
        }
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &T> {
        let by_api = self.periods.iter().flat_map(|period| period.by_api.values());
        by_api.flatten().map(|(_, request)| request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRODUCE: i16 = 0;
    const METADATA: i16 = 3;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    fn of(kept: &SlowestRequests<(i16, u64)>, wanted: i16) -> Vec<u64> {
        let mut found: Vec<u64> = kept
            .all()
            .filter(|(api, _)| *api == wanted)
            .map(|(_, took)| *took)
            .collect();
        found.sort_unstable();
        found
    }

    #[test]
    fn each_api_keeps_its_slowest() {
        let mut kept = SlowestRequests::new(Mono(0));
        for took in 1..=9 {
            assert_eq!(
                kept.add(PRODUCE, ms(took), (PRODUCE, took)),
                ms(0),
                "there is room"
            );
        }
        assert_eq!(kept.add(PRODUCE, ms(30), (PRODUCE, 30)), ms(1));
        for took in 1_000..2_000 {
            kept.add(METADATA, ms(took), (METADATA, took));
        }
        assert_eq!(kept.add(PRODUCE, ms(20), (PRODUCE, 20)), ms(2));
        assert_eq!(kept.add(PRODUCE, ms(1), (PRODUCE, 1)), ms(2), "too quick");
        assert_eq!(of(&kept, PRODUCE), [2, 3, 4, 5, 6, 7, 8, 9, 20, 30]);
        assert_eq!(of(&kept, METADATA), (1_990..2_000).collect::<Vec<_>>());
    }

    #[test]
    fn requests_are_kept_for_an_hour() {
        let minutes = |minutes: u64| Mono(0) + Duration::from_secs(minutes * 60);
        let mut kept = SlowestRequests::new(minutes(0));
        kept.add(PRODUCE, ms(9_000), (PRODUCE, 0));
        for minute in 1..=60 {
            assert_eq!(kept.start_period(minutes(minute)), minute % 10 == 0);
            kept.add(PRODUCE, ms(minute), (PRODUCE, minute));
        }
        assert_eq!(of(&kept, PRODUCE), (0..=60).collect::<Vec<_>>());
        kept.start_period(minutes(70));
        assert_eq!(of(&kept, PRODUCE), (10..=60).collect::<Vec<_>>());
        kept.start_period(minutes(1_000));
        assert!(of(&kept, PRODUCE).is_empty());
        assert_eq!(kept.periods.len(), 1);
    }
}
