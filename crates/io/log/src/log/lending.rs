//! Lends ranges of segment files, which the kernel sends to consumers without a copy.
//!
//! Lent bytes must never change, because a socket refers to their pages for an unknown time, even after the process has
//! ended. Only a truncation would change them, so it replaces the file instead (`segment_copy.rs`).

#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use bytes::{Buf, Bytes};
use strom_records::{BatchHeader, HEADER_LEN};
use strom_types::Offset;

use super::read_file::{Plan, PlanStart};
use super::{Log, LogFiles, LogState};
use crate::error::ReadError;
use crate::index::{IndexLookup, OffsetEntry, find_in_file};
use crate::storage::StorageFile;

/// Fewer bytes are cheaper to copy.
const LENT_BYTES_MIN: u64 = 64 << 10;
/// Bytes that are read at a time to find small batches. Index entries are 4 KiB apart by default.
const HEADERS_BYTES: usize = 4_096 + HEADER_LEN;

/// Whole batches. The first one contains the requested offset, or is the next one after it.
#[derive(Clone, Debug)]
pub struct LentChunk {
    /// The header of the first batch.
    pub header: Bytes,
    pub file: Arc<dyn StorageFile>,
    /// Everything after that header. Pass it to [`StorageFile::send`].
    pub rest: Range<u64>,
    /// The offset to read from next.
    pub next_offset: Offset,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Loans {
    /// The high watermark in the checkpoint. Nothing beyond it is lent, so the next process knows what may have been.
    pub(crate) limit: Offset,
    /// No record from this offset on has been lent from the log's current files.
    pub(crate) end: Offset,
    /// A truncation has found no room for its copy.
    pub(crate) lacks_room: bool,
}

/// The operations of a log that use its loans.
pub struct LendingLog<'a> {
    log: &'a Log,
}

impl Log {
    pub fn lending(&self) -> LendingLog<'_> {
        LendingLog { log: self }
    }
}

impl LendingLog<'_> {
    /// The offset to store for this high watermark. It covers everything that has been lent from the current files.
    pub(crate) fn begin_checkpoint(&self, high_watermark: Offset) -> Offset {
        let loans = &mut self.log.state.lock().loans;
        loans.limit = loans.limit.min(high_watermark);
        loans.end.max(high_watermark)
    }

    /// Call this when the checkpoint is durable.
    pub(crate) fn finish_checkpoint(&self, high_watermark: Offset) {
        self.log.state.lock().loans.limit = high_watermark;
    }

    /// Whether the records from `from` on were written so recently that the page cache probably has them. Reads no file.
    pub fn is_recent(&self, from: Offset) -> bool {
        let state = self.log.state.lock();
        from >= state.reads.recent.start(state.offsets.end)
    }

    /// Like [`Log::read`], but returns a range of a file. `None` if the batches have to be read: they
    /// are few or very new, this process has not checked them, another check is due, or something is wrong with them.
    pub fn lend(
        &self,
        from: Offset,
        max_bytes: usize,
        bound: Offset,
        min_one: bool,
    ) -> Result<Option<LentChunk>, ReadError> {
        if !min_one && (max_bytes as u64) < LENT_BYTES_MIN {
            return Ok(None);
        }
        let mut state = self.log.opened()?;
        let wanted = state.read_range(
            Offset::MAX,
            from,
            max_bytes,
            bound.min(state.loans.limit),
            min_one,
        )?;
        let (now, lent_end) = (Instant::now(), state.loans.end);
        let repeated = state.reads.repeated_loans.get_or_insert_default();
        if repeated.needs_check(now, from, lent_end) {
            return Ok(None);
        }
        let Some(plan) = self.log.files.plan(&mut state, wanted, true)? else {
            return Ok(None);
        };
        let limit = plan.look_up_limit(&state);
        drop(state);
        // Saves the search in the index for a consumer that reads old segments for the first time.
        if let PlanStart::Exact(start) = plan.start
            && !plan.file.is_checked(start..start + LENT_BYTES_MIN)
        {
            return Ok(None);
        }
        let entries = plan.entries(&self.log.files, limit);
        let Some(chunk) = entries.and_then(|(start, limit)| plan.select(start, limit)) else {
            return Ok(None);
        };
        let mut state = self.log.state.lock();
        if state.layout() != plan.layout || chunk.next_offset > state.loans.limit {
            return Ok(None);
        }
        state.loans.end = state.loans.end.max(chunk.next_offset);
        state.hint(chunk.next_offset, plan.segment_base, chunk.rest.end);
        state.reads.from_files.done(chunk.next_offset);
        Ok(Some(chunk))
    }
}

impl Plan {
    /// Looks in memory for the last entry that the read may reach.
    fn look_up_limit(&self, state: &LogState) -> IndexLookup {
        let segment = state
            .segment_at(self.segment_base)
            .and_then(|at| state.segments.get(at));
        segment.map_or(IndexLookup::Entry(None), |segment| {
            segment.look_up_last(|entry| self.includes(self.start.position(), entry))
        })
    }

    /// Where to look for the first batch, and the last entry that the read may reach. May read the index file.
    fn entries(&self, files: &LogFiles, limit: IndexLookup) -> Option<(PlanStart, Option<OffsetEntry>)> {
        let len = match (self.start, limit) {
            (PlanStart::IndexFile { len }, _) | (_, IndexLookup::File { len }) => len,
            (start, IndexLookup::Entry(limit)) => return Some((start, limit)),
        };
        let (file, base) = (files.index_file(self.segment_base)?, self.segment_base);
        let start = match self.start {
            PlanStart::IndexFile { .. } => PlanStart::Entry(
                find_in_file(&*file, base, len, |entry| entry.offset <= self.read_range.from).ok()?,
            ),
            start => start,
        };
        let limit = find_in_file(&*file, base, len, |entry| self.includes(start.position(), entry));
        Some((start, limit.ok()?))
    }

    /// Whether a read that begins at `start` or later takes all batches before that of `entry`.
    fn includes(&self, start: u64, entry: OffsetEntry) -> bool {
        entry.offset < self.read_range.bound && self.has_room(start..entry.position)
    }

    fn has_room(&self, bytes: Range<u64>) -> bool {
        bytes.end.saturating_sub(bytes.start) <= self.read_range.bytes_max as u64
    }

    /// Reads only the headers from `start` to the first batch, and from `limit` to the last one.
    fn select(&self, start: PlanStart, limit: Option<OffsetEntry>) -> Option<LentChunk> {
        let mut headers = Headers {
            plan: self,
            position: start.position(),
            buffer: Bytes::new(),
        };
        let mut header = match start {
            PlanStart::Entry(Some(entry)) => headers.go_to(entry)?,
            _ => headers.read()?,
        };
        while header.last_offset() < self.read_range.from {
            headers.skip(&header);
            header = headers.read()?;
        }
        let (first, first_header) = (headers.position, headers.buffer.slice(..HEADER_LEN));
        let mut next_offset = header.base_offset;
        if let Some(entry) = limit.filter(|entry| entry.position > first) {
            let after_first = header.next_offset();
            header = headers
                .go_to(entry)
                .filter(|last| last.base_offset >= after_first)?;
            next_offset = header.base_offset;
        }
        loop {
            let is_needed = headers.position == first && self.read_range.min_one;
            let fits = is_needed || self.has_room(first..headers.position + header.total_len() as u64);
            if !fits || header.last_offset() >= self.read_range.bound {
                break;
            }
            next_offset = header.next_offset();
            headers.skip(&header);
            if headers.position == self.end {
                break;
            }
            header = headers.read().filter(|next| next.base_offset >= next_offset)?;
        }
        let end = headers.position;
        (end - first >= LENT_BYTES_MIN && self.file.is_checked(first..end)).then(|| LentChunk {
            header: first_header,
            file: self.file.clone(),
            rest: first + HEADER_LEN as u64..end,
            next_offset,
        })
    }
}

/// Walks the batches of a segment without reading large ones.
struct Headers<'a> {
    plan: &'a Plan,
    position: u64,
    /// The bytes from `position` on that have been read.
    buffer: Bytes,
}

impl Headers<'_> {
    /// The header at `position`. `None` unless it is that of a batch within the segment.
    fn read(&mut self) -> Option<BatchHeader> {
        if self.buffer.len() < HEADER_LEN {
            self.buffer = self.plan.file.read_at(self.position, HEADERS_BYTES).ok()?.into();
        }
        let header = BatchHeader::parse(&self.buffer).ok()?;
        let end = self.position + header.total_len() as u64;
        (end <= self.plan.end && header.next_offset() <= self.plan.end_offset).then_some(header)
    }

    fn skip(&mut self, header: &BatchHeader) {
        self.position += header.total_len() as u64;
        self.buffer.advance(header.total_len().min(self.buffer.len()));
    }

    /// Returns the header of an entry's batch. `None` if the entry is wrong.
    fn go_to(&mut self, entry: OffsetEntry) -> Option<BatchHeader> {
        (self.position, self.buffer) = (entry.position, Bytes::new());
        self.read().filter(|header| header.last_offset() == entry.offset)
    }
}
