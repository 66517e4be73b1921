//! Fills the gap that is left when a log is truncated to an offset that compaction has removed.

use std::ops::Range;

use bytes::Bytes;
use strom_records::empty_batch;
use strom_types::{LeaderEpoch, Offset};

use super::truncation::Truncation;
use super::{LogState, wall_now};
use crate::error::LogError;

impl Truncation<'_> {
    /// The log's end after a truncation into this gap, and the leader epoch of the gap. A gap without a known epoch is
    /// removed. With an invented one, a leader would remove the records in the object store as diverged.
    pub(super) fn gap_to_fill(
        &self,
        state: &mut LogState,
        gap: Range<Offset>,
    ) -> Result<(Offset, LeaderEpoch), LogError> {
        let first = gap.start.max(state.offsets.start).min(gap.end - 1);
        let before = self.files.replay().epoch_before(state, gap.clone())?;
        Ok(match before.max(state.epochs.epoch_at(first)) {
            LeaderEpoch::NONE => (gap.start, LeaderEpoch::NONE),
            epoch => (gap.end, epoch),
        })
    }

    /// Appends an empty batch up to `log_end` after a truncation into a gap, like the batches that compaction leaves.
    /// So a crash does not move the log's end, and offsets that once had records are not reused.
    pub(super) fn fill_gap(&self, state: &mut LogState, log_end: Offset, epoch: LeaderEpoch) {
        let Ok(last_offset_delta) = i32::try_from(log_end - state.offsets.end - 1) else {
            return;
        };
        if last_offset_delta >= 0 {
            let header = empty_batch(state.offsets.end, last_offset_delta, epoch);
            let (now, bytes) = (wall_now(), Bytes::copy_from_slice(&header.encode()));
            state.roll_if_due(&header, bytes.len(), now);
            let batches = state.tail_batches(header.base_offset, header.last_offset(), Bytes::new(), bytes);
            state.add_batch(&header, None, now);
            state.epochs.truncate_from_start(state.offsets.start);
            self.files.enqueue(state, batches);
            self.files.dir.queues.write.notify();
        }
    }
}
