//! Writes batches from the tail to the page cache, with one vectored write per segment.

use std::io::IoSlice;
use std::sync::Arc;

use bytes::Bytes;
use strom_types::Offset;

use super::{IoGuard, Log, LogState, Phase};
use crate::error::LogError;
use crate::segment::{LogPosition, SegmentFile};
use crate::storage::{StorageFile, write_chunks_at};

/// What a round of the writer has written of one log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteResult {
    pub(crate) offset: Offset,
    pub(crate) bytes: usize,
    /// Whether to sync it now. That is always the case in durable mode, otherwise when a segment is complete or
    /// `flush.messages` demands it.
    pub(crate) flush: bool,
    /// Whether it is safe now: see [`Log::safe_offset`].
    pub(crate) is_safe: bool,
}

/// The unwritten bytes of one segment.
struct SegmentWrite {
    segment_base: Offset,
    position: u64,
    chunks: Vec<Bytes>,
    bytes: usize,
    end: LogPosition,
}

impl Log {
    /// Writes pending batches until at least `bytes_max` bytes are written. After an error the remaining batches still
    /// wait. If the disk was merely full, they can be tried again: unlike a sync, a write at the same position can be
    /// repeated.
    pub(crate) fn write_pending(
        &self,
        _io: &IoGuard<'_>,
        bytes_max: usize,
    ) -> Result<Option<WriteResult>, LogError> {
        let (segment_writes, durable, lazily) = {
            let mut state = self.state.lock();
            state.lacks_file_handle = false;
            let segment_writes = match state.phase {
                Phase::Open if !state.is_cut_pending => state.unwritten(bytes_max),
                _ => Vec::new(),
            };
            let durable = state.config.durable;
            // What the write-ahead log has counts as durable, even if the topic's settings have changed.
            (segment_writes, durable, !durable && !state.is_behind_wal())
        };
        let mut done: Option<WriteResult> = None;
        for segment_write in segment_writes {
            let rolled = self.sealer().seal_before(segment_write.segment_base)?;
            let file = self.file_to_write(segment_write.segment_base)?;
            let write = |chunks: &[IoSlice<'_>], at| {
                if lazily {
                    file.write_lazily_at(chunks, at)
                } else {
                    file.write_at(chunks, at)
                }
            };
            write_chunks_at(write, &segment_write.chunks, segment_write.position)
                .map_err(|error| self.files.io_error("write", segment_write.segment_base, error))?;
            let end = segment_write.position + segment_write.bytes as u64;
            self.files
                .dir
                .recent_pages
                .add(&file, segment_write.position..end);
            self.sealer().write_aborted(segment_write.segment_base)?;
            let mut state = self.state.lock();
            state.offsets.written = segment_write.end;
            state.unsynced.record(file);
            state.assert_order();
            self.files.schedule_flush_by_age(&mut state);
            let is_awaited = durable || state.has_too_many_unflushed();
            drop(state);
            self.files.dir.release(segment_write.bytes);
            let before = done.map_or((0, false), |done| (done.bytes, done.flush));
            done = Some(WriteResult {
                offset: segment_write.end.offset,
                bytes: before.0 + segment_write.bytes,
                flush: before.1 || is_awaited || rolled,
                is_safe: !durable,
            });
        }
        Ok(done)
    }

    /// Refuses appends until the writer, which tries again soon, has a file handle.
    pub(crate) fn record_handle_shortage(&self) {
        self.state.lock().lacks_file_handle = true;
    }

    /// Opens the segment's file. At first use this also creates the partition's directory, which names the topic.
    pub(super) fn file_to_write(&self, segment_base: Offset) -> Result<Arc<dyn StorageFile>, LogError> {
        let mut state = self.state.lock();
        self.files.ensure_dir(&mut state)?;
        let path = SegmentFile::Log.path(&self.files.path, segment_base);
        let (storage, config) = (self.files.dir.storage.clone(), state.config);
        let Some(segment) = state
            .segments
            .iter_mut()
            .rev()
            .find(|s| s.base_offset == segment_base)
        else {
            return Err(LogError::Deleted(self.files.id));
        };
        if let Some(file) = &segment.file {
            return Ok(file.clone());
        }
        let file = storage
            .open(&path, true)
            .map_err(|error| LogError::io("open", &path, error))?;
        segment.file = Some(file.clone());
        segment.is_preallocated |= config.preallocate;
        state.partition_dir.names.record();
        drop(state);
        if config.preallocate {
            self.files.preallocate(&*file, u64::from(config.segment_bytes));
        }
        self.files.dir.open_files.opened(&self.files.weak, segment_base);
        Ok(file)
    }
}

impl LogState {
    /// The unwritten tail, or the front of it, by segment.
    fn unwritten(&self, bytes_max: usize) -> Vec<SegmentWrite> {
        let mut segment_writes: Vec<SegmentWrite> = Vec::new();
        let mut bytes = 0;
        for batches in self.tail.from(self.offsets.written.offset) {
            if bytes >= bytes_max {
                break;
            }
            bytes += batches.len();
            let end = LogPosition {
                offset: batches.last_offset + 1,
                segment_base: batches.segment_base,
                position: batches.position + batches.len() as u64,
            };
            let chunks = [&batches.head, &batches.body]
                .into_iter()
                .filter(|chunk| !chunk.is_empty())
                .cloned();
            match segment_writes
                .last_mut()
                .filter(|segment_write| segment_write.segment_base == batches.segment_base)
            {
                Some(segment_write) => {
                    debug_assert_eq!(segment_write.end.position, batches.position);
                    segment_write.chunks.extend(chunks);
                    segment_write.bytes += batches.len();
                    segment_write.end = end;
                }
                None => segment_writes.push(SegmentWrite {
                    segment_base: batches.segment_base,
                    position: batches.position,
                    chunks: chunks.collect(),
                    bytes: batches.len(),
                    end,
                }),
            }
        }
        segment_writes
    }

    pub(super) fn segment_index(&self, base: Offset) -> Option<&crate::index::ActiveIndex> {
        self.segments
            .iter()
            .rev()
            .find(|s| s.base_offset == base)?
            .index
            .as_deref()
    }

    pub(super) fn segment_index_mut(&mut self, base: Offset) -> Option<&mut crate::index::ActiveIndex> {
        self.segments
            .iter_mut()
            .rev()
            .find(|s| s.base_offset == base)?
            .index
            .as_deref_mut()
    }
}
