//! Finds the first record that a share group has not finished at the source.
//!
//! Kafka stores an acknowledgement together with the start offset from before it. So the start offset that it reports
//! can be followed by finished records. Its lag does not count these records.

use std::ops::RangeInclusive;

use strom_types::Offset;

use super::GroupTracker;

/// What is known of a share group's start offset in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShareStart {
    /// All records before this offset are finished.
    proven: Offset,
    /// The start offset if the finished records have no gap. `None` if their number is unknown.
    counted: Option<Offset>,
}

impl ShareStart {
    /// `end` must have been read before `start` and `lag`, or it could include records that the lag does not count.
    pub fn reported(start: Offset, lag: Option<i64>, end: Option<Offset>) -> Self {
        let counted = end.zip(lag).map(|(end, lag)| end.saturating_sub(lag).max(start));
        ShareStart {
            proven: counted.filter(|_| lag == Some(0)).unwrap_or(start),
            counted,
        }
    }

    /// From the share coordinator's state. `finished` are the acknowledged and archived records.
    pub fn stored(start: Offset, mut finished: Vec<RangeInclusive<Offset>>) -> Self {
        finished.sort_by_key(|batch| *batch.start());
        let advance = |next: Offset, batch: &RangeInclusive<Offset>| match batch.contains(&next) {
            true => batch.end().saturating_add(1),
            false => next,
        };
        let proven = finished.iter().fold(start, advance);
        ShareStart {
            proven,
            counted: Some(proven),
        }
    }

    /// Whether finished records may follow `start`. `end` must have been read after `start` and `lag`.
    pub fn may_be_late(start: Offset, lag: Option<i64>, end: Option<Offset>) -> bool {
        end.zip(lag)
            .is_none_or(|(end, lag)| end.saturating_sub(lag) > start)
    }

    /// Number of finished records that a group receives again if it continues at `offset`. `None` = unknown.
    pub fn repeated_from(self, offset: Offset) -> Option<i64> {
        Some(self.counted?.saturating_sub(offset).max(0))
    }

    /// A lag of 0 ends with the next record. The offset that it has proven stays while the source counts that many
    /// finished records. Otherwise the step back to the reported offset would look like a reset.
    fn offset(self, known: Option<Offset>) -> Offset {
        let is_counted = |known: &Offset| self.counted.is_some_and(|counted| *known <= counted);
        known
            .filter(is_counted)
            .map_or(self.proven, |known| known.max(self.proven))
    }
}

impl<K: Ord> GroupTracker<K> {
    /// The offset of a share group at the source. Copies in both directions must compare this one.
    pub fn share_offset(&self, key: &K, start: ShareStart) -> Offset {
        start.offset(self.source.as_ref().and_then(|known| known.get(key)).copied())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn the_stored_start_advances_over_finished_records_up_to_the_first_gap() {
        let cases = [
            (vec![], 100),
            (vec![(100, 199)], 200),
            (vec![(150, 199), (100, 149)], 200),
            (vec![(100, 149), (151, 199)], 150),
            (vec![(101, 199)], 100),
            (vec![(0, 49), (50, 119)], 120),
            (vec![(100, Offset::MAX)], Offset::MAX),
        ];
        for (finished, offset) in cases {
            let finished = finished.into_iter().map(|(first, last)| first..=last);
            let start = ShareStart::stored(100, finished.collect());
            assert_eq!(start.offset(None), offset);
            assert_eq!(start.offset(Some(250)), offset);
        }
    }

    #[test]
    fn only_a_lag_of_zero_proves_that_records_are_finished() {
        let cases = [
            // lag, end → may be late, offset
            (Some(0), Some(200), true, 200),
            (Some(1), Some(200), true, 100),
            (Some(100), Some(200), false, 100),
            (Some(0), Some(100), false, 100),
            (Some(0), Some(90), false, 100),
            (Some(0), None, true, 100),
            (None, Some(200), true, 100),
        ];
        for (lag, end, may_be_late, offset) in cases {
            assert_eq!(ShareStart::may_be_late(100, lag, end), may_be_late);
            assert_eq!(ShareStart::reported(100, lag, end).offset(None), offset);
        }
    }

    #[test]
    fn finished_records_are_repeated_only_if_their_offsets_are_unknown() {
        let repeated = |start: ShareStart| start.repeated_from(start.offset(None));
        assert_eq!(repeated(ShareStart::reported(100, Some(1), Some(200))), Some(99));
        assert_eq!(repeated(ShareStart::reported(100, Some(0), Some(200))), Some(0));
        assert_eq!(repeated(ShareStart::reported(100, None, None)), None);
        assert_eq!(
            repeated(ShareStart::stored(100, vec![101..=199, 300..=310])),
            Some(0)
        );
    }

    #[test]
    fn new_records_do_not_set_a_group_back_but_a_reset_does() {
        let tracker = GroupTracker::<u8> {
            source: Some(BTreeMap::from([(0, 200)])),
            ..GroupTracker::default()
        };
        let offset = |start, lag| tracker.share_offset(&0, ShareStart::reported(start, lag, Some(250)));
        assert_eq!(offset(100, Some(50)), 200);
        // 20 more records are finished, but it is unknown which ones.
        assert_eq!(offset(100, Some(30)), 200);
        assert_eq!(offset(220, Some(10)), 220);
        // The group was reset to the offset that the source had reported.
        assert_eq!(offset(100, Some(150)), 100);
        assert_eq!(offset(100, Some(51)), 100);
        assert_eq!(offset(100, None), 100);
    }
}
