//! Compares a complete segment's indexes with its batches while a scrub reads them, and rewrites damaged ones, which
//! would slow readers down.

use bytes::Buf;
use strom_records::BatchHeader;
use strom_types::Offset;

use super::{IoGuard, LogFiles};
use crate::error::LogError;
use crate::index::{ActiveIndex, OFFSET_ENTRY_LEN};
use crate::segment::{Seal, SegmentFile};
use crate::storage::replace_file;

pub(super) struct IndexCheck {
    base_offset: Offset,
    /// The entries of the `.index` file whose batches have not been read yet.
    rest: bytes::Bytes,
    had_entries: bool,
    is_damaged: bool,
    /// The index as it should be, according to the batches.
    index: ActiveIndex,
    interval: u64,
}

impl IndexCheck {
    pub(super) fn new(files: &LogFiles, base_offset: Offset, interval_bytes: u32) -> Self {
        let rest = bytes::Bytes::from(files.read_index(SegmentFile::OffsetIndex, base_offset));
        IndexCheck {
            base_offset,
            had_entries: !rest.is_empty(),
            is_damaged: !rest.len().is_multiple_of(OFFSET_ENTRY_LEN),
            rest,
            index: ActiveIndex::new(base_offset),
            interval: u64::from(interval_bytes),
        }
    }

    /// Compares the indexes with the batch of `len` bytes at `position`.
    pub(super) fn pass(&mut self, header: &BatchHeader, position: u64, len: u64) {
        let last_offset = header.last_offset();
        let mut next = self.rest.clone();
        while let (Ok(offset), Ok(at)) = (next.try_get_u32(), next.try_get_u32())
            && u64::from(at) <= position
        {
            let offset = self.base_offset.saturating_add(offset.into());
            self.is_damaged |= (offset, u64::from(at)) != (last_offset, position);
            self.rest = next.clone();
        }
        self.index
            .record(last_offset, position, len, header.max_timestamp, self.interval);
    }

    /// Rewrites the segment's indexes if they are damaged. `lock` returns the lock that keeps other threads from
    /// changing the segment, or `None` if it has changed since the check began.
    pub(super) fn repair<'a>(
        self,
        files: &LogFiles,
        end: Offset,
        lock: impl FnOnce() -> Option<IoGuard<'a>>,
    ) -> Result<(), LogError> {
        let base = self.base_offset;
        // The indexes of a segment without a seal are checked whenever the log is opened.
        let Some(seal) = files.read_seal(base) else {
            return Ok(());
        };
        let Some(index) = self.finish(files.times_of(base, end).is_some()) else {
            return Ok(());
        };
        let Some(_io) = lock() else {
            return Ok(());
        };
        tracing::warn!(partition = %files.id, segment = base, "rewriting a damaged index");
        let (offsets, times) = index.unpersisted();
        let seal = Seal {
            times_crc: crc32c::crc32c(&times),
            ..seal
        };
        // A crash in between leaves a seal that does not match, and so another damaged index.
        for (kind, bytes) in [
            (SegmentFile::OffsetIndex, offsets),
            (SegmentFile::TimeIndex, times),
            (SegmentFile::Seal, seal.encode()),
        ] {
            let path = kind.path(&files.path, base);
            replace_file(&*files.dir.storage, &path, &bytes, false)
                .map_err(|error| LogError::io("write", &path, error))?;
        }
        Ok(())
    }

    /// Ends the check after the last batch. Returns new indexes if those on the disk are damaged.
    fn finish(mut self, times_are_sound: bool) -> Option<ActiveIndex> {
        self.index.add_max_timestamp();
        let is_lost = !self.had_entries && self.index.last().is_some();
        let is_damaged = self.is_damaged || is_lost || !self.rest.is_empty() || !times_are_sound;
        is_damaged.then_some(self.index)
    }
}
