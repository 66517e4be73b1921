//! Keeps the producer state as of recent offsets in memory. A truncation after a failover begins its replay there and
//! hardly reads from the disk.
//!
//! These states only save time. Without one, the replay begins at a snapshot.

use std::sync::Arc;

use strom_records::BatchHeader;
use strom_types::Offset;

use super::LogState;
use super::shared::producer_budget::{ProducerBudget, ProducerReservation};
use crate::producers::Producers;

/// Bytes of batches between two states.
const EVERY_BYTES: u32 = 1 << 20;
/// The last four states are kept. Older ones are thinned out more and more.
const LATEST: u32 = 4;
/// The states of a log with more producers would leave too little of the budget for other logs.
const PRODUCERS_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(crate) struct RecentProducers {
    /// Oldest first.
    states: Vec<RecentState>,
    taken: u32,
    bytes_since: u32,
    /// The high watermark at the last [`release`](Self::release).
    high_watermark: Offset,
}

#[derive(Debug)]
pub(crate) struct RecentState {
    number: u32,
    pub(super) offset: Offset,
    pub(super) producers: Producers,
    /// Number of aborted transactions in the segment that end before this state, as in a snapshot.
    pub(super) aborted: usize,
    _reservation: ProducerReservation,
}

impl RecentProducers {
    /// If the budget is used up, the new state replaces the oldest ones of this log.
    fn keep(&mut self, budget: &Arc<ProducerBudget>, offset: Offset, producers: &Producers, aborted: usize) {
        self.taken = self.taken.wrapping_add(1);
        self.bytes_since = 0;
        let taken = self.taken;
        self.states.retain(|state| {
            let reach = LATEST << state.number.trailing_zeros().min(16);
            taken.wrapping_sub(state.number) < reach
        });
        let reservation = loop {
            match budget.try_reserve(producers.len()) {
                Some(reservation) => break reservation,
                None if self.states.is_empty() => return,
                None => drop(self.states.remove(0)),
            }
        };
        self.states.push(RecentState {
            number: taken,
            offset,
            producers: producers.clone(),
            aborted,
            _reservation: reservation,
        });
    }

    /// Removes all but the newest state at or below the high watermark, since only an unclean election truncates further.
    /// An idle log keeps none. Returns the states, so that the caller frees them without the log's lock.
    fn release(&mut self, high_watermark: Offset, end: Offset) -> Vec<RecentState> {
        let before = std::mem::replace(&mut self.high_watermark, high_watermark);
        if before == end && high_watermark == end {
            return std::mem::take(&mut self.states);
        }
        let committed = self
            .states
            .partition_point(|state| state.offset <= high_watermark);
        self.states.drain(..committed.saturating_sub(1)).collect()
    }

    pub(super) fn latest_at_most(&self, offset: Offset) -> Option<&RecentState> {
        self.states.iter().rev().find(|state| state.offset <= offset)
    }

    /// The log now ends at `end`.
    pub(super) fn truncate(&mut self, end: Offset) {
        self.states.retain(|state| state.offset <= end);
    }

    /// Called when compaction has changed what lies before `offset`.
    pub(super) fn forget_before(&mut self, offset: Offset) {
        self.states.retain(|state| state.offset >= offset);
    }

    pub(super) fn clear(&mut self) {
        self.states.clear();
    }
}

impl LogState {
    /// Called after a batch was appended.
    pub(super) fn record_recent_producers(&mut self, header: &BatchHeader, budget: &Arc<ProducerBudget>) {
        let len = u32::try_from(header.total_len()).unwrap_or(u32::MAX);
        self.recent_producers.bytes_since = self.recent_producers.bytes_since.saturating_add(len);
        if self.recent_producers.bytes_since >= EVERY_BYTES && self.producers.len() <= PRODUCERS_MAX {
            let aborted = self.segments.last().map_or(0, |active| active.aborted.len());
            self.recent_producers
                .keep(budget, self.offsets.end, &self.producers, aborted);
        }
    }

    /// Begins a `period` of the recent records, and returns the producer states that no truncation needs any more. Drop
    /// them outside the lock.
    pub(crate) fn age_caches(&mut self, high_watermark: Offset, period: u32) -> Vec<RecentState> {
        self.reads.recent.advance(period, self.offsets.end);
        self.recent_producers.release(high_watermark, self.offsets.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::producers::PRODUCER_BYTES;

    fn filled(budget: &Arc<ProducerBudget>) -> RecentProducers {
        let mut recent = RecentProducers::default();
        for offset in 1..=1_000 {
            recent.keep(budget, offset, &Producers::default(), 0);
        }
        recent
    }

    fn offsets(recent: &RecentProducers) -> Vec<Offset> {
        recent.states.iter().map(|state| state.offset).collect()
    }

    #[test]
    fn there_is_a_recent_state_near_every_truncation() {
        let mut recent = filled(&ProducerBudget::new(usize::MAX));
        assert!(recent.states.len() < 50, "{}", recent.states.len());
        for cut in 500..=1_000 {
            let near = recent.latest_at_most(cut).unwrap().offset;
            assert!(cut - near <= (1_000 - cut).max(1), "{near} for {cut}");
        }
        recent.truncate(990);
        assert_eq!(recent.latest_at_most(2_000).unwrap().offset % 2, 0);
        recent.forget_before(2_000);
        assert!(recent.latest_at_most(2_000).is_none());
    }

    #[test]
    fn one_state_stays_below_the_high_watermark_until_the_log_is_idle() {
        let mut recent = filled(&ProducerBudget::new(usize::MAX));
        for _ in 0..2 {
            recent.release(998, 1_000);
            assert_eq!(offsets(&recent), [998, 999, 1_000]);
        }
        recent.release(1_000, 1_000);
        assert_eq!(offsets(&recent), [1_000]);
        recent.release(1_000, 1_000);
        assert!(recent.states.is_empty());
    }

    #[test]
    fn the_states_of_all_logs_share_one_budget() {
        let budget = ProducerBudget::new(3 * PRODUCER_BYTES);
        let mut first = filled(&budget);
        assert_eq!(offsets(&first), [998, 999, 1_000]);
        assert!(filled(&budget).states.is_empty());
        first.release(1_000, 1_000);
        assert_eq!(offsets(&filled(&budget)), [999, 1_000]);
        drop(first);
        assert_eq!(filled(&budget).states.len(), 3);
    }
}
