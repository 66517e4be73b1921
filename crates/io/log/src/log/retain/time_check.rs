//! Reads the batches after the end of a time index before retention relies on it. The index of an active segment has no
//! checksum, so nothing else shows that it has lost entries. If timestamps rise, these are only a few batches.

use std::io;

use bytes::Bytes;
use strom_locks::Mutex;
use strom_types::Offset;

use super::super::{LogFiles, LogState};
use crate::batch_reader::BatchReader;
use crate::error::LogError;
use crate::segment::{NewestTimestamp, SegmentFile};

const PIECE_BYTES: usize = 1 << 20;

pub(super) struct TimeIndexCheck {
    base_offset: Offset,
    from: Offset,
    size: u64,
    indexed_ms: i64,
    layout: (u64, u64),
}

impl TimeIndexCheck {
    /// Runs the checks that are due before the log may start at `start`. Returns whether there were any.
    pub(super) fn run_all(
        files: &LogFiles,
        state: &Mutex<LogState>,
        start: Offset,
    ) -> Result<bool, LogError> {
        let checks = Self::before(&state.lock(), start);
        checks.iter().try_for_each(|check| check.run(files, state))?;
        Ok(!checks.is_empty())
    }

    fn before(state: &LogState, start: Offset) -> Vec<Self> {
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
            Some(TimeIndexCheck {
                base_offset: segment.base_offset,
                from: segment.times_unchecked_from?.min(newest.offset),
                size: segment.size,
                indexed_ms: newest.timestamp,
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
        let entry = files.find_in_index_file(self.base_offset, self.from);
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
