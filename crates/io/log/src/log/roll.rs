//! Begins new segments: usually for a batch that does not fit into the active one, but also without a batch if a log is
//! idle.

use std::sync::Arc;

use strom_types::{Offset, TopicIdPartition, WallMs};

use super::{IoGuard, Log, LogState, Phase};
use crate::error::LogError;
use crate::segment::{LogPosition, Segment, snapshot_path};
use crate::storage::StorageFile;

impl Log {
    /// Begins a new segment if the active one is older than `segment.ms` and no batch has arrived to do that. This is
    /// done only where it helps: for a compacted log, since compaction skips the active segment, and for one without
    /// timestamps, where the age of the file decides. Writes files. A closed log stays closed.
    pub fn roll_if_due(&self, is_compacted: bool, now: WallMs) -> Result<bool, LogError> {
        self.roll_if(|state| state.is_roll_due(is_compacted, now), now)
    }

    pub(super) fn roll_if(&self, is_due: impl Fn(&LogState) -> bool, now: WallMs) -> Result<bool, LogError> {
        if !is_due(&self.state.lock()) {
            return Ok(false);
        }
        let io = self.io.lock();
        {
            let mut state = self.state.lock();
            if !is_due(&state) {
                return Ok(false);
            }
            state.roll(now);
        }
        self.complete_roll(&io)?;
        Ok(true)
    }

    /// Creates the files of a segment that began without a batch, and completes the one before it. Otherwise the writer
    /// does both with its first write to the new segment. Returns the files that show where the log ends after the
    /// older segments are removed.
    pub(super) fn complete_roll(&self, io: &IoGuard<'_>) -> Result<Vec<Arc<dyn StorageFile>>, LogError> {
        let is_quiet = {
            let state = self.state.lock();
            state
                .rolls
                .back()
                .is_some_and(|(base, _)| *base == state.offsets.end)
        };
        if !is_quiet {
            return Ok(Vec::new());
        }
        self.write_wal_backlog(io)?;
        let base = {
            let state = self.state.lock();
            let next = state.rolls.front().map(|(base, _)| *base);
            next.filter(|base| *base == state.offsets.written.offset)
        };
        // If not everything before the boundary is written yet, the writer does this later.
        let Some(base) = base else {
            return Ok(Vec::new());
        };
        self.sealer().seal_before(base)?;
        let file = self.file_to_write(base)?;
        let path = snapshot_path(&self.files.path, base);
        let snapshot = self.files.dir.storage.open(&path, false);
        let snapshot = snapshot.map_err(|error| LogError::io("open", &path, error))?;
        let mut state = self.state.lock();
        state.offsets.written = LogPosition::start_of(base);
        state.assert_order();
        Ok(vec![file, snapshot])
    }
}

impl LogState {
    /// Begins a new segment exactly at the log's end, even if the next batch follows after a gap. There are no gaps
    /// between segments.
    pub(super) fn roll(&mut self, now: WallMs) {
        let base_offset = self.offsets.end;
        if !self.segments.is_empty() {
            self.rolls.push_back((base_offset, self.producers.clone()));
        }
        if let Some(index) = self
            .segments
            .last_mut()
            .and_then(|segment| segment.index.as_mut())
        {
            index.add_max_timestamp();
        }
        self.segments.push(Segment {
            created_ms: Some(now.0),
            ..Segment::new(base_offset)
        });
    }

    /// Measured with this node's clock, since new batches may have old timestamps.
    fn is_roll_due(&self, is_compacted: bool, now: WallMs) -> bool {
        let active = self.segments.last().filter(|_| self.has_rollable_segment());
        active.is_some_and(|active| {
            let is_of_use = is_compacted || active.newest_timestamp() == Some(i64::MAX);
            let since = active.created_ms.or(active.first_timestamp).unwrap_or(now.0);
            is_of_use && now.0.saturating_sub(since) > self.segment_ms(active.base_offset)
        })
    }

    pub(super) fn has_rollable_segment(&self) -> bool {
        let is_ready = matches!(self.phase, Phase::Open) && !self.is_cut_pending;
        is_ready && self.segments.last().is_some_and(|active| active.size > 0)
    }

    /// The maximum age of the segment: `segment.ms` less a random part of `segment.jitter.ms`, so that logs that began
    /// together do not all roll at once.
    pub(super) fn segment_ms(&self, base_offset: Offset) -> i64 {
        let most = self.config.segment_jitter_ms.min(self.config.segment_ms);
        if most <= 0 {
            return self.config.segment_ms;
        }
        let mixed =
            (u64::from(self.jitter_seed) ^ base_offset.unsigned_abs()).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let jitter = i64::try_from(mixed >> 1).unwrap_or(0) % most;
        self.config.segment_ms - jitter
    }
}

/// A seed that differs between partitions.
pub(super) fn jitter_seed(id: TopicIdPartition) -> u32 {
    crc32c::crc32c_append(id.partition.unsigned_abs(), id.topic_id.0.as_bytes())
}
