//! Reads whole batches: from the tail in memory, or from the files without holding the lock.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use strom_types::Offset;

use super::read_file::{Plan, PlanStart, ReadOutcome};
use super::{Log, LogFiles, LogState, Phase};
use crate::config::{ReadChunk, TailChunk};
use crate::error::{LogError, ReadError};
use crate::index::IndexLookup;
use crate::segment::LogPosition;
use crate::walk::ReadRange;

/// Other consumers are likely to read these segments soon. `RecentPages` limits how much of them stays in the page
/// cache.
const RECENT_SEGMENTS: usize = 2;
/// So many consumers of a log can continue without its index.
const HINTS_MAX: usize = 16;

impl Log {
    /// Reads whole batches, beginning with the one that contains `from`, or the first one after it. No batch reaches
    /// `bound`, and all together have at most `max_bytes`. If `min_one` is set, at least one batch is returned if
    /// `bound` allows it, however large. The result may end early at a segment's end, or before a damaged batch. The CRCs
    /// of batches from files are checked.
    ///
    /// If `from` is the log's end, the chunk is empty. An offset outside the log is an error. Damage fails only
    /// this read, and is [reported](crate::LogListener::damaged).
    pub fn read(
        &self,
        from: Offset,
        max_bytes: usize,
        bound: Offset,
        min_one: bool,
    ) -> Result<ReadChunk, ReadError> {
        self.read_held(Offset::MAX, from, max_bytes, bound, min_one)
    }

    /// Also reads records below the log start, from `held` on, as far as their segments still exist.
    pub(super) fn read_held(
        &self,
        held: Offset,
        from: Offset,
        max_bytes: usize,
        bound: Offset,
        min_one: bool,
    ) -> Result<ReadChunk, ReadError> {
        let mut use_index = true;
        loop {
            let (plan, nothing) = {
                let mut state = self.opened()?;
                let read_range = state.read_range(held, from, max_bytes, bound, min_one)?;
                let (log_start, log_end) = (state.offsets.start, state.offsets.end);
                if let Some(picked) = state.tail.pick(read_range) {
                    let (base_offset, next_offset) = (picked.base_offset, picked.next_offset);
                    let records = picked.concat();
                    return Ok(ReadChunk {
                        records,
                        base_offset,
                        next_offset,
                        log_start,
                        log_end,
                    });
                }
                let nothing = ReadChunk {
                    records: Bytes::new(),
                    base_offset: from,
                    next_offset: from,
                    log_start,
                    log_end,
                };
                match self.files.plan(&mut state, read_range, use_index)? {
                    Some(plan) => (plan, nothing),
                    // Under the same lock: records that are written to the files meanwhile would look like a gap.
                    None => return Ok(state.first_in_memory(read_range).unwrap_or(nothing)),
                }
            };
            let found = self.files.execute(&plan)?;
            let mut state = self.state.lock();
            if state.layout() != plan.layout {
                use_index = true;
                continue;
            }
            match found {
                ReadOutcome::Nothing => return Ok(nothing),
                ReadOutcome::BadIndex => use_index = false,
                ReadOutcome::Damaged(what) => {
                    drop(state);
                    self.files.dir.listener.damaged(self.files.id, from);
                    return Err(self.files.corrupt(from, what).into());
                }
                ReadOutcome::Chunk(records, selection, end) => {
                    state.record_checked_file(&plan);
                    state.hint(selection.next_offset, plan.segment_base, end);
                    state.reads.from_files.done(selection.next_offset);
                    let (records, next_offset) =
                        state.with_tail(records, selection.next_offset, max_bytes, bound);
                    return Ok(ReadChunk {
                        records,
                        base_offset: selection.base_offset,
                        next_offset,
                        ..nothing
                    });
                }
            }
        }
    }

    /// Like [`read`](Self::read), but from memory and without a copy. `None` if the tail cache does not have `from`.
    pub fn read_tail(
        &self,
        from: Offset,
        max_bytes: usize,
        bound: Offset,
        min_one: bool,
    ) -> Result<Option<TailChunk>, ReadError> {
        let state = self.opened()?;
        let read_range = state.read_range(Offset::MAX, from, max_bytes, bound, min_one)?;
        Ok(state.tail.pick(read_range).map(|picked| TailChunk {
            pieces: picked.pieces,
            size_bytes: picked.size_bytes,
            base_offset: picked.base_offset,
            next_offset: picked.next_offset,
            log_start: state.offsets.start,
            log_end: state.offsets.end,
        }))
    }
}

impl LogFiles {
    /// Plans a read: where to begin, and in which file. `None` if there is nothing to read below the bound.
    pub(super) fn plan(
        &self,
        state: &mut LogState,
        read_range: ReadRange,
        use_index: bool,
    ) -> Result<Option<Plan>, LogError> {
        let read_range = ReadRange {
            bound: read_range.bound.min(state.offsets.written.offset),
            ..read_range
        };
        if read_range.from >= read_range.bound {
            return Ok(None);
        }
        let at = state.segment_at(read_range.from).unwrap_or(0);
        let written = state.offsets.written;
        let hint = state
            .reads
            .hints
            .iter()
            .find(|hint| hint.offset == read_range.from && hint.position > 0)
            .copied();
        let layout = state.layout();
        let next = state.segments.get(at + 1).map(|next| next.base_offset);
        let is_recent = at + RECENT_SEGMENTS >= state.segments.len();
        let Some(segment) = state.segments.get_mut(at) else {
            return Ok(None);
        };
        let base = segment.base_offset;
        let end = if base == written.segment_base {
            written.position
        } else {
            segment.size
        };
        if base > written.segment_base {
            return Ok(None);
        }
        let file = self.segment_file(segment)?;
        let start = if let Some(hint) = hint.filter(|hint| hint.segment_base == base) {
            PlanStart::Exact(hint.position)
        } else if read_range.from <= base {
            PlanStart::Exact(0)
        } else if !use_index {
            PlanStart::Entry(None)
        } else {
            match segment.look_up(read_range.from) {
                IndexLookup::Entry(entry) => PlanStart::Entry(entry),
                IndexLookup::File { len } => PlanStart::IndexFile { len },
            }
        };
        let is_unchecked = segment.index.is_none() && !segment.is_file_checked;
        Ok(Some(Plan {
            file,
            first_batch_crc: segment.first_batch_crc.filter(|_| is_unchecked),
            segment_base: base,
            start,
            end,
            end_offset: next.map_or(written.offset, |next| next.min(written.offset)),
            read_range,
            layout,
            keep: state.reads.from_files.begin(Instant::now(), read_range.from) || is_recent,
        }))
    }
}

impl LogState {
    /// Reads from memory for a consumer in a gap between the last batch on the disk and the first one in memory.
    fn first_in_memory(&self, read_range: ReadRange) -> Option<ReadChunk> {
        let read_range = ReadRange {
            from: self.offsets.written.offset.max(read_range.from),
            ..read_range
        };
        let picked = self.tail.pick(read_range).filter(|picked| picked.size_bytes > 0);
        picked.map(|picked| ReadChunk {
            base_offset: picked.base_offset,
            next_offset: picked.next_offset,
            records: picked.concat(),
            log_start: self.offsets.start,
            log_end: self.offsets.end,
        })
    }

    /// Appends batches that are only in memory to those read from files up to `next`, as far as they fit.
    fn with_tail(&self, records: Bytes, next: Offset, max_bytes: usize, bound: Offset) -> (Bytes, Offset) {
        let read_range = ReadRange {
            from: next,
            bytes_max: max_bytes.saturating_sub(records.len()),
            bound,
            min_one: false,
        };
        let more = (next == self.offsets.written.offset)
            .then(|| self.tail.pick(read_range))
            .flatten();
        match more {
            Some(more) if more.size_bytes > 0 => {
                let next = more.next_offset;
                ([records, more.concat()].concat().into(), next)
            }
            _ => (records, next),
        }
    }

    pub(super) fn read_range(
        &self,
        held: Offset,
        from: Offset,
        max_bytes: usize,
        bound: Offset,
        min_one: bool,
    ) -> Result<ReadRange, ReadError> {
        debug_assert!(matches!(self.phase, Phase::Open));
        let start = self.offsets.start.min(held.max(self.log_start_of_segments()));
        if from < start || from > self.offsets.end {
            let (log_start, log_end) = (self.offsets.start, self.offsets.end);
            return Err(ReadError::OffsetOutOfRange {
                offset: from,
                log_start,
                log_end,
            });
        }
        Ok(ReadRange {
            from,
            bound: bound.min(self.offsets.end),
            bytes_max: max_bytes,
            min_one,
        })
    }

    /// Changes whenever positions in files become invalid.
    pub(super) fn layout(&self) -> (u64, u64) {
        (self.generation, self.replacements)
    }

    fn record_checked_file(&mut self, plan: &Plan) {
        let at = plan
            .first_batch_crc
            .and_then(|_| self.segment_at(plan.segment_base));
        if let Some(segment) = at.and_then(|at| self.segments.get_mut(at)) {
            segment.is_file_checked |= segment
                .file
                .as_ref()
                .is_some_and(|file| Arc::ptr_eq(file, &plan.file));
        }
    }

    pub(super) fn hint(&mut self, offset: Offset, segment_base: Offset, position: u64) {
        if self.reads.hints.len() == HINTS_MAX {
            self.reads.hints.remove(0);
        }
        self.reads.hints.push(LogPosition {
            offset,
            segment_base,
            position,
        });
    }
}
