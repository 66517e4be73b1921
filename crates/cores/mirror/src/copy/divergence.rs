//! Finds where the logs of a promoted partition begin to differ. A reverse copy stores no position, so a new leader knows
//! only that they are equal up to the promotion.

use std::ops::Range;

use strom_types::Offset;

/// Old batches may be compacted, deleted or tiered here, so the search begins at the end, with growing steps.
#[derive(Debug)]
pub(super) struct DivergenceSearch {
    /// The logs are equal before its start.
    unknown: Range<Offset>,
    step: i64,
}

impl DivergenceSearch {
    pub(super) fn new(unknown: Range<Offset>) -> Self {
        DivergenceSearch { unknown, step: 1 }
    }

    pub(super) fn equal_end(&self) -> Offset {
        self.unknown.start
    }

    /// The offset to compare. `None` when the search is complete.
    pub(super) fn next_offset(&self) -> Option<Offset> {
        let Range { start, end } = self.unknown;
        (start < end).then(|| end - self.step.min((end - start + 1) / 2))
    }

    /// After a batch of another producer, no batch gets its own offset. So one that has it proves all earlier ones.
    pub(super) fn on_compared(&mut self, own_end: Option<Offset>) {
        let Some(offset) = self.next_offset() else {
            return;
        };
        match own_end.filter(|end| *end > offset) {
            Some(end) => self.unknown.start = end.min(self.unknown.end),
            None => self.unknown.end = offset,
        }
        self.step = self.step.saturating_mul(2);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the batches in `own` can be proven. Returns the result and the number of requests.
    fn search(unknown: Range<Offset>, own: Range<Offset>) -> (Offset, u32) {
        let (mut search, mut requests) = (DivergenceSearch::new(unknown), 0);
        while let Some(offset) = search.next_offset() {
            search.on_compared(own.contains(&offset).then_some(offset + 1));
            requests += 1;
        }
        (search.equal_end(), requests)
    }

    #[test]
    fn the_first_foreign_batch_is_found_with_few_requests() {
        for first_foreign in 10..=50 {
            assert_eq!(search(10..50, 0..first_foreign).0, first_foreign);
        }
        let (found, requests) = search(0..1 << 60, 0..12_345);
        assert!(found == 12_345 && requests <= 120, "{found} after {requests}");
    }

    #[test]
    fn old_batches_are_not_needed() {
        assert_eq!(search(0..1_000_000, 999_000..999_900).0, 999_900);
        assert_eq!(search(7..1_000_000, 0..0).0, 7);
    }
}
