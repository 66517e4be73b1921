//! Records that stay readable for an upload although the log start passes them, as with `strom_log::RecordHold`.

use std::ops::Range;

use strom_backup::LogDetails;
use strom_types::{LeaderEpoch, MetadataOffset, Offset};

use crate::disk::{Entries, ModelLog};

/// A log as it was when the hold began.
pub(super) struct HeldRecords(pub(super) ModelLog);

impl HeldRecords {
    /// Reads at most `max` batches. The hold does not protect them against compaction of the `current` log.
    pub(super) fn read(&self, current: &ModelLog, offsets: Range<Offset>, max: usize) -> Entries {
        let batches = offsets.filter_map(|offset| {
            let log = if offset < current.start() {
                &self.0
            } else {
                current
            };
            Some((offset, log.get(offset)?.clone()))
        });
        batches.take(max).collect()
    }
}

/// Leader epochs with their first offsets.
pub(super) fn history(log: &ModelLog) -> Vec<(LeaderEpoch, Offset)> {
    let starts = log.epochs().iter();
    starts.map(|start| (start.epoch, start.start_offset)).collect()
}

/// Each batch counts as one byte. There are no segments, so no restore point waits for one.
impl LogDetails for ModelLog {
    type Error = !;

    fn leader_epochs(&self) -> Result<Vec<(LeaderEpoch, Offset)>, !> {
        Ok(history(self))
    }

    fn bytes(&self, offsets: Range<Offset>) -> Result<u64, !> {
        Ok(offsets.map(|offset| u64::from(self.get(offset).is_some())).sum())
    }

    fn last_stable_offset(&self) -> Offset {
        0
    }

    fn segments_reach(&self, from: Offset, _: MetadataOffset) -> Offset {
        from
    }

    fn gaps_end(&self) -> Offset {
        0
    }

    fn compacted_end(&self) -> Offset {
        0
    }
}
