//! Writes the index files of segments, and seals complete segments.

use std::io;

use strom_types::Offset;

use super::Log;
use crate::aborted;
use crate::error::LogError;
use crate::producers::encode_snapshot_for;
use crate::segment::{NewestTimestamp, Seal, SegmentFile, snapshot_path};
use crate::storage::{free_preallocation, replace_file, resize, write_all_at};

/// Writes index files. The caller holds the `io` lock.
pub(super) struct SegmentSealer<'a> {
    log: &'a Log,
}

impl Log {
    pub(super) fn sealer(&self) -> SegmentSealer<'_> {
        SegmentSealer { log: self }
    }
}

impl SegmentSealer<'_> {
    /// Completes the segment before `segment_base`, which is about to begin: writes its index files and a producer
    /// snapshot.
    pub(super) fn seal_before(&self, segment_base: Offset) -> Result<bool, LogError> {
        let (producers, previous) = {
            let state = self.log.state.lock();
            let Some((base, producers)) = state.rolls.front() else {
                return Ok(false);
            };
            if *base != segment_base {
                return Ok(false);
            }
            let previous = state
                .segments
                .iter()
                .rev()
                .find(|segment| segment.base_offset < segment_base);
            (producers.clone(), previous.map(|segment| segment.base_offset))
        };
        if let Some(previous) = previous {
            self.persist_index(previous)?;
            self.seal_if_complete(previous)?;
        }
        replace_file(
            &*self.log.files.dir.storage,
            &snapshot_path(&self.log.files.path, segment_base),
            &encode_snapshot_for(self.log.files.id, &producers, 0),
            false,
        )
        .map_err(|error| self.log.files.io_error("write snapshot of", segment_base, error))?;
        let mut state = self.log.state.lock();
        state.rolls.pop_front();
        state.snapshots.offsets.push(segment_base);
        state.snapshots.bytes_since = 0;
        Ok(true)
    }

    /// Seals the index files of a complete segment, and drops the index from memory.
    pub(super) fn seal_if_complete(&self, base: Offset) -> Result<(), LogError> {
        self.write_aborted(base)?;
        let seal = {
            let state = self.log.state.lock();
            let complete = state.offsets.written.segment_base > base
                || state
                    .rolls
                    .front()
                    .is_some_and(|(next, _)| *next == state.offsets.written.offset);
            let mut segments = state
                .segments
                .iter()
                .skip_while(|segment| segment.base_offset != base);
            let (segment, next) = (segments.next(), segments.next());
            match segment.and_then(|segment| Some((segment, segment.index.as_ref()?, next?))) {
                Some((segment, index, next)) if complete => Seal::of(
                    self.log.files.id,
                    segment,
                    index.times_crc(),
                    &aborted::encode(segment.aborted.in_memory().unwrap_or_default()),
                    next.base_offset,
                ),
                _ => return Ok(()),
            }
        };
        self.end_preallocation(base);
        let path = SegmentFile::Seal.path(&self.log.files.path, base);
        replace_file(&*self.log.files.dir.storage, &path, &seal.encode(), false)
            .map_err(|error| LogError::io("write", &path, error))?;
        if let Some(segment) = self
            .log
            .state
            .lock()
            .segments
            .iter_mut()
            .find(|s| s.base_offset == base)
        {
            let newest = segment.index.as_ref().and_then(|index| index.newest());
            segment.newest = newest.map(NewestTimestamp::Record);
            segment.index = None;
            segment.file = None;
            segment.aborted.release();
        }
        Ok(())
    }

    /// Appends missing entries to the index files, and removes them from memory.
    pub(super) fn persist_index(&self, segment_base: Offset) -> Result<(), LogError> {
        let (offsets, times, at) = {
            let state = self.log.state.lock();
            let Some(index) = state.segment_index(segment_base) else {
                return Ok(());
            };
            let (offsets, times) = index.unpersisted();
            (offsets, times, index.persisted_len())
        };
        let place = |kind, bytes: &[u8], at: usize| -> io::Result<()> {
            let path = SegmentFile::path(kind, &self.log.files.path, segment_base);
            let file = self.log.files.dir.storage.open(&path, true)?;
            let at = at as u64;
            // Cuts off what an earlier segment with this name may have left.
            if file.size()? != at {
                resize(&*file, &path, at)?;
            }
            write_all_at(&*file, bytes, at)
        };
        let written = place(SegmentFile::OffsetIndex, &offsets, at.0)
            .and_then(|()| place(SegmentFile::TimeIndex, &times, at.1));
        written.map_err(|error| self.log.files.io_error("write index of", segment_base, error))?;
        let mut state = self.log.state.lock();
        if let Some(index) = state.segment_index_mut(segment_base) {
            index.mark_persisted(offsets.len(), times.len());
        }
        Ok(())
    }

    pub(super) fn write_aborted(&self, segment_base: Offset) -> Result<(), LogError> {
        let (bytes, at, count) = {
            let state = self.log.state.lock();
            let Some(segment) = state.segments.iter().find(|s| s.base_offset == segment_base) else {
                return Ok(());
            };
            let Some((at, new)) = segment.aborted.unfiled() else {
                return Ok(());
            };
            (aborted::encode(new), at, at + new.len())
        };
        let path = SegmentFile::TxnIndex.path(&self.log.files.path, segment_base);
        let file = self
            .log
            .files
            .dir
            .storage
            .open(&path, true)
            .and_then(|file| {
                let at = (at * aborted::ENTRY_LEN) as u64;
                resize(&*file, &path, at)?;
                write_all_at(&*file, &bytes, at).map(|()| file)
            })
            .map_err(|error| LogError::io("write", &path, error))?;
        let mut state = self.log.state.lock();
        state.unsynced.record(file);
        state.partition_dir.names.record();
        if let Some(segment) = state.segments.iter_mut().find(|s| s.base_offset == segment_base) {
            segment.aborted.mark_filed(count);
        }
        Ok(())
    }

    /// Frees preallocated disk space that a complete segment has not used.
    pub(super) fn end_preallocation(&self, base: Offset) {
        let size = {
            let state = self.log.state.lock();
            let segment = state.segments.iter().find(|segment| segment.base_offset == base);
            segment
                .filter(|segment| segment.is_preallocated)
                .map(|segment| segment.size)
        };
        let Some(size) = size else { return };
        let path = SegmentFile::Log.path(&self.log.files.path, base);
        if let Ok(file) = self.log.files.dir.storage.open(&path, false)
            && file.size().is_ok_and(|found| found == size)
        {
            let _ = free_preallocation(&*file);
        }
    }
}
