//! Reads batches before retention relies on a time index that was found on the disk. The index of an active segment has no
//! checksum, so it may have lost entries or be that of another log, and the seal then confirms it unchecked.
//!
//! A segment is read in full if it was active at the start, or if its index has expired and its file has not. Otherwise
//! only the batches after the last entry are read.

use std::io;

use bytes::Bytes;
use strom_locks::Mutex;
use strom_types::Offset;

use super::super::{LogFiles, LogState};
use crate::batch_reader::BatchReader;
use crate::error::LogError;
use crate::index::IndexLookup;
use crate::segment::{NewestTimestamp, SegmentFile};

const PIECE_BYTES: usize = 1 << 20;

pub(super) struct TimeIndexCheck {
    base_offset: Offset,
    from: Offset,
    size: u64,
    indexed_ms: i64,
    /// Older timestamps have expired.
    kept_from_ms: i64,
    layout: (u64, u64),
}

impl TimeIndexCheck {
    /// Runs the checks that are due before the log may start at `start`. Returns whether there were any.
    pub(super) fn run_all(
        files: &LogFiles,
        state: &Mutex<LogState>,
        start: Offset,
        kept_from_ms: i64,
    ) -> Result<bool, LogError> {
        let checks = Self::before(&state.lock(), start, kept_from_ms);
        checks.iter().try_for_each(|check| check.run(files, state))?;
        Ok(!checks.is_empty())
    }

    fn before(state: &LogState, start: Offset, kept_from_ms: i64) -> Vec<Self> {
        let deleted = state
            .segments
            .iter()
            .take_while(|segment| segment.base_offset < start);
        let checks = deleted.filter_map(|segment| {
            let newest = match (&segment.index, segment.newest) {
                (Some(index), _) => index.newest()?,
                (None, Some(NewestTimestamp::Record(newest))) => newest,
                (None, _) => return None,
            };
            let from = segment.times_unchecked_from?.min(newest.offset);
            // A segment whose index has not expired is deleted for its size, whatever its timestamps are.
            (newest.timestamp < kept_from_ms).then_some(TimeIndexCheck {
                base_offset: segment.base_offset,
                from,
                size: segment.size,
                indexed_ms: newest.timestamp,
                kept_from_ms,
                layout: state.layout(),
            })
        });
        checks.collect()
    }

    /// Reads from the disk, so the caller must not hold the `state` lock.
    fn run(&self, files: &LogFiles, state: &Mutex<LogState>) -> Result<(), LogError> {
        let base = self.base_offset;
        let newest_ms = match self.read_newest(files) {
            // The segment was removed meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.indexed_ms,
            read => read.map_err(|error| files.io_error("open", base, error))?,
        };
        let mut state = state.lock();
        if state.layout() == self.layout
            && let Some(segment) = state.segments.iter_mut().find(|s| s.base_offset == base)
        {
            segment.times_unchecked_from = None;
            if newest_ms > self.indexed_ms {
                tracing::warn!(partition = %files.id, segment = base, "a time index lacks the newest records");
                segment.unindexed_ms = Some(newest_ms);
            }
        }
        Ok(())
    }

    fn read_newest(&self, files: &LogFiles) -> io::Result<i64> {
        let path = SegmentFile::Log.path(&files.path, self.base_offset);
        let file = files.dir.storage.open(&path, false)?;
        let is_doubtful = file.modified_ms()? >= self.kept_from_ms;
        let from = if is_doubtful { self.base_offset } else { self.from };
        let entry = files.find_entry(self.base_offset, IndexLookup::WHOLE_FILE, from);
        let bytes = entry.map_or(0, |entry| entry.position)..self.size.min(file.size()?);
        let (mut batches, mut newest_ms) = (BatchReader::new(bytes, PIECE_BYTES), self.indexed_ms);
        // A damaged batch or a bad sector must not stop retention for good.
        while let Ok(Some(batch)) = batches.next(|position, len| file.read_at(position, len).map(Bytes::from))
        {
            newest_ms = newest_ms.max(batch.header.max_timestamp);
        }
        Ok(newest_ms)
    }
}
