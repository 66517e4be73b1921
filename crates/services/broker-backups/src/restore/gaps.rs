//! Tracks where a restored log lacks records. It uses no I/O.
//!
//! A gap may have held the abort marker of a transaction, which the producer's next commit would then include. So the
//! transactions that are open at a gap are aborted. Their markers take the next offsets. If the gap has too few, they
//! replace the batches after it. Markers among these batches are not needed, because no transaction is open any more.

use std::collections::VecDeque;
use std::ops::Range;

use strom_backup_reader::StoredRecords;
use strom_records::BatchIter;
use strom_types::Offset;

/// The gaps that no records have followed yet, each as an offset that separates the records before and after it.
pub(super) struct Gaps {
    missing: VecDeque<Offset>,
    skipped: Option<Offset>,
}

impl Gaps {
    /// `missing` is in ascending order.
    pub(super) fn new(missing: &[Range<Offset>]) -> Self {
        Gaps {
            missing: missing.iter().map(|offsets| offsets.start).collect(),
            skipped: None,
        }
    }

    /// Damaged records before `end` were left out.
    pub(super) fn skipped(&mut self, end: Offset) {
        self.skipped = Some(end);
    }

    /// The next records begin at `base_offset`. If they follow a gap, the open transactions that began before the
    /// returned offset must be aborted first. A gap at the end of the log is left to the coordinators.
    pub(super) fn take_before(&mut self, base_offset: Offset) -> Option<Offset> {
        let passed = self.missing.partition_point(|start| *start <= base_offset);
        self.missing.drain(..passed).max().max(self.skipped.take())
    }
}

/// The batches that begin at `offset` or later. `None` if there are none.
pub(super) fn batches_from(read: &StoredRecords, offset: Offset) -> Option<StoredRecords> {
    let mut batches = BatchIter::new(read.records.clone());
    loop {
        let position = batches.position();
        let base_offset = batches.next()?.ok()?.header.base_offset;
        if base_offset >= offset {
            return Some(StoredRecords {
                records: read.records.slice(position..),
                base_offset,
                next_offset: read.next_offset,
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use strom_records::empty_batch;
    use strom_types::LeaderEpoch;

    use super::*;

    #[test]
    fn a_gap_is_reported_once_when_records_follow_it() {
        let mut gaps = Gaps::new(&[10..20, 40..50, 60..70]);
        assert_eq!(gaps.take_before(5), None);
        assert_eq!(gaps.take_before(20), Some(10));
        assert_eq!(gaps.take_before(25), None, "compaction leaves no gap");
        gaps.skipped(30);
        assert_eq!(gaps.take_before(30), Some(30));
        assert_eq!(gaps.take_before(35), None);
        assert_eq!(gaps.take_before(70), Some(60));
    }

    #[test]
    fn markers_replace_the_batches_at_their_offsets() {
        let batches = [10, 12].map(|offset| empty_batch(offset, 1, LeaderEpoch(0)).encode());
        let read = StoredRecords {
            records: batches.concat().into(),
            base_offset: 10,
            next_offset: 14,
        };
        let from = |offset| batches_from(&read, offset).map(|rest| (rest.base_offset, rest.records.len()));
        let len = read.records.len();
        assert_eq!(from(10), Some((10, len)));
        assert_eq!(from(11), Some((12, len / 2)));
        assert_eq!(from(13), None);
    }
}
