//! Makes librdkafka follow its transaction coordinator to another gateway.
//!
//! It keeps the coordinator's first address until FindCoordinator names another broker, or fails. In Kafka, a broker whose
//! address is dead also stops being the coordinator. In Strom, only its gateway may be gone.

use strom_locks::Mutex;
use strom_types::{BrokerId, Mono};

/// librdkafka repeats each successful lookup once. An error in that reply would close a working connection, again and again.
const ANSWERS_MAX: u8 = 2;
/// A client that cannot connect asks after each attempt. By default, it waits at most 10 s between them.
const SERIES_GAP_MS_MAX: u64 = 30_000;

/// The latest lookups of a transaction coordinator on one connection, as far as they had the same answer.
#[derive(Debug, Default)]
pub(crate) struct CoordinatorLookups(Mutex<Option<Series>>);

#[derive(Clone, Copy, Debug)]
struct Series {
    coordinator: BrokerId,
    answers: u8,
    last: Mono,
}

impl CoordinatorLookups {
    /// A client that keeps asking for the same coordinator cannot reach it. One lookup must then fail.
    pub(crate) fn allows(&self, now: Mono, coordinator: BrokerId) -> bool {
        let mut series = self.0.lock();
        let continued = series
            .filter(|one| one.coordinator == coordinator && now.ms_since(one.last) <= SERIES_GAP_MS_MAX);
        let answers = continued.map_or(0, |one| one.answers);
        *series = (answers < ANSWERS_MAX).then_some(Series {
            coordinator,
            answers: answers + 1,
            last: now,
        });
        series.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(lookups: &[(u64, i32)]) -> Vec<u64> {
        let connection = CoordinatorLookups::default();
        let is_allowed = |second: u64, id| connection.allows(Mono(second * 1_000_000_000), BrokerId(id));
        let refused = lookups.iter().filter(|(second, id)| !is_allowed(*second, *id));
        refused.map(|(second, _)| *second).collect()
    }

    #[test]
    fn every_third_equal_answer_is_refused() {
        assert_eq!(refused(&[1, 2, 3, 4, 5, 6, 7].map(|second| (second, 1))), [3, 6]);
    }

    #[test]
    fn a_new_coordinator_or_a_pause_begins_a_new_series() {
        assert!(refused(&[(0, 1), (1, 1), (2, 2), (3, 2), (600, 2), (601, 2)]).is_empty());
    }
}
