//! The records after a share group's start offset that it has received.

use std::ops::Range;

use strom_types::Offset;

/// The ids of the final states in Kafka's `RecordState`.
const ACKNOWLEDGED: i8 = 2;
const ARCHIVED: i8 = 4;

/// Records with the same delivery state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DeliveredRange {
    pub first: Offset,
    pub last: Offset,
    /// The id of Kafka's `RecordState`.
    pub state: i8,
    pub delivery_count: i16,
}

impl DeliveredRange {
    pub fn is_finished(&self) -> bool {
        matches!(self.state, ACKNOWLEDGED | ARCHIVED)
    }
}

/// The parts of `ranges` that lie within `offsets`, sorted and without overlaps.
pub(super) fn within(ranges: &[DeliveredRange], offsets: Range<Offset>) -> Vec<DeliveredRange> {
    let (mut ranges, mut next) = (ranges.to_vec(), offsets.start);
    ranges.sort_by_key(|range| range.first);
    ranges.retain_mut(|range| {
        range.first = range.first.max(next);
        range.last = range.last.min(offsets.end.saturating_sub(1));
        next = next.max(range.last.saturating_add(1));
        range.first <= range.last
    });
    ranges
}
