//! Fills the gap that is left when a log is truncated to an offset that compaction has removed.

use bytes::Bytes;
use strom_records::empty_batch;
use strom_types::{LeaderEpoch, Offset};

use super::truncation::Truncation;
use super::{LogState, wall_now};

impl Truncation<'_> {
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
