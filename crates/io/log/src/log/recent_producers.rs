//! Keeps the producer state as of recent offsets in memory. A truncation after a failover begins its replay there and
//! hardly reads from the disk.

use strom_types::Offset;

use super::LogState;
use crate::producers::Producers;

/// Bytes of batches between two states.
const EVERY_BYTES: u64 = 1 << 20;
/// The last four states are kept. Older ones are thinned out more and more.
const LATEST: u64 = 4;
/// With more producers than this, a state may hold much memory that it does not share with the others.
const PRODUCERS_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(crate) struct RecentProducers {
    /// Oldest first.
    states: Vec<RecentState>,
    taken: u64,
    bytes_since: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct RecentState {
    number: u64,
    pub(super) offset: Offset,
    pub(super) producers: Producers,
    /// Number of aborted transactions in the segment that end before this state, as in a snapshot.
    pub(super) aborted: usize,
}

impl RecentProducers {
    fn keep(&mut self, offset: Offset, producers: Producers, aborted: usize) {
        self.taken += 1;
        self.bytes_since = 0;
        let taken = self.taken;
        self.states.retain(|state| {
            let reach = LATEST << state.number.trailing_zeros().min(16);
            taken - state.number < reach
        });
        self.states.push(RecentState {
            number: taken,
            offset,
            producers,
            aborted,
        });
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
}

impl LogState {
    /// Called after a batch of `len` bytes was appended.
    pub(super) fn record_recent_producers(&mut self, len: u64) {
        self.recent_producers.bytes_since += len;
        if self.recent_producers.bytes_since >= EVERY_BYTES && self.producers.len() <= PRODUCERS_MAX {
            let aborted = self.segments.last().map_or(0, |active| active.aborted.len());
            self.recent_producers
                .keep(self.offsets.end, self.producers.clone(), aborted);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_is_a_recent_state_near_every_truncation() {
        let mut recent = RecentProducers::default();
        for offset in 1..=1_000 {
            recent.keep(offset, Producers::default(), 0);
        }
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
}
