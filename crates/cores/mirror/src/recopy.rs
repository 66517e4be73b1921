//! Decides whether a failed copy can be deleted without losing a record.

use std::ops::Range;

use strom_types::Offset;

use crate::identity::BatchIdentity;

/// The controllers store only the text of a failure. That of a compaction gap begins like this.
const COMPACTION_GAP: &str = "the source has compacted offset ";

/// What the source must have of a copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecopyRule {
    /// Each batch, unchanged.
    SameBatches,
    /// The same log, from which compaction may have removed records.
    CompactedLog,
}

impl RecopyRule {
    /// `failures` are the reasons of the topic's failed partitions. `is_same_topic` is whether the source's topic is known
    /// to have the id that was copied.
    pub fn of(failures: &[&str], is_same_topic: bool) -> Self {
        let has_only_gaps = failures.iter().all(|reason| reason.starts_with(COMPACTION_GAP));
        match is_same_topic && has_only_gaps && !failures.is_empty() {
            true => Self::CompactedLog,
            false => Self::SameBatches,
        }
    }

    /// The first offset of a copy that is outside the source's log. Neither rule allows one.
    pub fn first_uncovered(source: &Range<Offset>, copy: &Range<Offset>) -> Option<Offset> {
        let first = if source.contains(&copy.start) {
            source.end
        } else {
            copy.start
        };
        copy.contains(&first).then_some(first)
    }

    /// The offset up to which both clusters have returned their batches, or that of the first one that the source lacks.
    pub fn compared_until(self, source: &[BatchIdentity], copy: &[BatchIdentity]) -> Result<Offset, Offset> {
        let end = |batches: &[BatchIdentity]| {
            batches
                .last()
                .map_or(0, |last| last.last_offset.saturating_add(1))
        };
        let until = end(source).min(end(copy));
        let mut with_records = copy
            .iter()
            .filter(|own| own.base_offset < until && own.record_count > 0);
        let missing = with_records.find(|own| !self.accepts(source, own));
        missing.map_or(Ok(until), |own| Err(own.base_offset))
    }

    fn accepts(self, source: &[BatchIdentity], own: &BatchIdentity) -> bool {
        let earlier = source.partition_point(|batch| batch.last_offset < own.base_offset);
        let later = source.iter().skip(earlier);
        let mut overlapping = later.take_while(|batch| batch.base_offset <= own.last_offset);
        match self {
            // The CRC covers everything but the offset and the leader epoch, which is different in each cluster.
            Self::SameBatches => {
                overlapping.any(|batch| (batch.base_offset, batch.crc) == (own.base_offset, own.crc))
            }
            Self::CompactedLog => overlapping.all(|batch| own.agrees_with(batch)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::RecopyRule::{CompactedLog, SameBatches};
    use super::*;
    use crate::MirrorFailure;

    fn batches(crcs: &[(Offset, u32)]) -> Vec<BatchIdentity> {
        let batches = crcs.iter().map(|&(offset, crc)| BatchIdentity {
            base_offset: offset,
            last_offset: offset,
            record_count: 1,
            crc,
            has_delete_horizon: false,
            producer: None,
        });
        batches.collect()
    }

    #[test]
    fn only_a_compacted_source_may_lack_batches_and_none_may_have_other_ones() {
        let copy = batches(&[(0, 10), (2, 12)]);
        let compared = |source: &[(Offset, u32)]| {
            [SameBatches, CompactedLog].map(|rule| rule.compared_until(&batches(source), &copy))
        };
        assert_eq!(compared(&[(0, 10), (1, 11), (2, 12), (3, 13)]), [Ok(3); 2]);
        assert_eq!(compared(&[(0, 10)]), [Ok(1); 2], "the next fetch shows more");
        assert_eq!(compared(&[(0, 10), (2, 99)]), [Err(2); 2]);
        assert_eq!(compared(&[(2, 12)]), [Err(0), Ok(3)]);
    }

    #[test]
    fn compaction_must_be_the_only_failure_of_the_same_topic() {
        let gap = MirrorFailure::Compacted { offset: 5 }.to_string();
        let loss = MirrorFailure::Shorter { end: 5 }.to_string();
        assert!(!gap.contains("--force"));
        assert_eq!(RecopyRule::of(&[&gap], true), CompactedLog);
        assert_eq!(RecopyRule::of(&[&gap], false), SameBatches);
        assert_eq!(RecopyRule::of(&[&gap, &loss], true), SameBatches);
    }

    #[test]
    fn the_log_of_the_source_must_cover_the_copy() {
        let uncovered =
            [0..9, 2..5, 3..9, 0..4, 0..1].map(|source| RecopyRule::first_uncovered(&source, &(2..5)));
        assert_eq!(uncovered, [None, None, Some(2), Some(4), Some(2)]);
    }
}
