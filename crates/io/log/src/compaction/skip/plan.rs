//! Decides which batches of other replicas go into the damaged ranges of a segment, and which offsets are lost.

use std::ops::Range;

use bytes::Bytes;
use strom_records::{Batch, BatchIter, HEADER_LEN};
use strom_types::Offset;

use crate::log::{DamagedRange, Log};

pub(super) enum SegmentPiece {
    /// Intact bytes of the segment. The last of these ranges ends at `u64::MAX`.
    Own(Range<u64>),
    Copied(Batch),
    Lost(Range<Offset>),
}

/// The contents of a segment after its damage is skipped.
pub struct SkipPlan {
    pub(super) ranges: Vec<DamagedRange>,
    pub(super) pieces: Vec<SegmentPiece>,
}

impl SkipPlan {
    /// `ranges` are what [`find_exact_damage`](crate::LogRepair::find_exact_damage) has returned. `copies` are batches of
    /// other replicas, in any order. A batch with another epoch than the log had at its offsets has diverged, and is ignored.
    pub fn new(log: &Log, ranges: Vec<DamagedRange>, copies: Vec<Bytes>) -> Self {
        let epochs = log.state.lock().epochs.clone();
        let batches = copies
            .into_iter()
            .flat_map(|records| BatchIter::new(records).map_while(Result::ok));
        let mut batches = Vec::from_iter(batches.filter(|batch| {
            let header = &batch.header;
            // Empty batches can span offsets at which another replica has records.
            batch.verify_crc().is_ok()
                && batch.bytes.len() > HEADER_LEN
                && header.last_offset_delta >= 0
                && epochs.epoch_at(header.last_offset()) == header.partition_leader_epoch
        }));
        batches.sort_by_key(|batch| batch.header.base_offset);
        let (mut pieces, mut position) = (Vec::new(), 0);
        for range in &ranges {
            pieces.push(SegmentPiece::Own(position..range.bytes.start));
            position = range.bytes.end;
            let Range { mut start, end } = range.offsets;
            for batch in &batches {
                if start <= batch.header.base_offset && batch.header.next_offset() <= end {
                    pieces.push(SegmentPiece::Lost(start..batch.header.base_offset));
                    pieces.push(SegmentPiece::Copied(batch.clone()));
                    start = batch.header.next_offset();
                }
            }
            pieces.push(SegmentPiece::Lost(start..end));
        }
        pieces.push(SegmentPiece::Own(position..u64::MAX));
        pieces.retain(|piece| !matches!(piece, SegmentPiece::Lost(offsets) if offsets.is_empty()));
        SkipPlan { ranges, pieces }
    }

    /// The offsets that no replica has.
    pub fn lost(&self) -> Vec<Range<Offset>> {
        let lost = self.pieces.iter().filter_map(|piece| match piece {
            SegmentPiece::Lost(offsets) => Some(offsets.clone()),
            SegmentPiece::Own(_) | SegmentPiece::Copied(_) => None,
        });
        lost.collect()
    }
}
