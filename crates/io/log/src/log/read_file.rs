//! One read from a segment's file. It is planned with the log's lock held and done without it.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use strom_records::{BatchHeader, HEADER_LEN, verify_crc};
use strom_types::Offset;

use super::LogFiles;
use super::first_batch::{OTHER_RECORDS, has_other_records};
use crate::error::LogError;
use crate::index::{IndexLookup, OffsetEntry};
use crate::storage::StorageFile;
use crate::walk::{ReadRange, Selection, Stop, select};

/// Largest single read, whatever the consumer requests.
const READ_BYTES_MAX: usize = 64 << 20;
/// How far the wanted batch usually lies behind its index entry.
const INDEX_SLACK_BYTES: usize = 2 * HEADER_LEN + 4_096;

/// A read from a file, to be done without the lock.
pub(super) struct Plan {
    pub(super) file: Arc<dyn StorageFile>,
    pub(super) segment_base: Offset,
    pub(super) start: PlanStart,
    /// Where the written bytes of the segment end.
    pub(super) end: u64,
    /// No batch of the segment reaches this offset.
    pub(super) end_offset: Offset,
    pub(super) read_range: ReadRange,
    pub(super) layout: (u64, u64),
    /// Whether to leave the pages in the page cache.
    pub(super) keep: bool,
    /// Set for a sealed segment whose file was opened again. It may have been replaced while it was closed.
    pub(super) first_batch_crc: Option<u32>,
}

/// Where in the file the read begins.
#[derive(Clone, Copy)]
pub(super) enum PlanStart {
    /// Exactly where the wanted batch begins.
    Exact(u64),
    /// At the position from an index entry, which is checked. Without an entry, at the start of the file.
    Entry(Option<OffsetEntry>),
    /// At an entry that has to be looked up in the first `len` bytes of the segment's index file.
    IndexFile { len: u64 },
}

impl Plan {
    /// The lowest offset at which the first batch may begin, and how many bytes may precede the requested batch.
    fn floor_and_slack(&self) -> (Offset, usize) {
        match self.start {
            PlanStart::Exact(_) => (self.read_range.from, 0),
            PlanStart::Entry(_) | PlanStart::IndexFile { .. } => (self.segment_base, INDEX_SLACK_BYTES),
        }
    }
}

impl PlanStart {
    /// No later than where the wanted batch begins.
    pub(super) fn position(self) -> u64 {
        match self {
            PlanStart::Exact(position) | PlanStart::Entry(Some(OffsetEntry { position, .. })) => position,
            PlanStart::Entry(None) | PlanStart::IndexFile { .. } => 0,
        }
    }
}

/// The outcome of a planned read.
pub(super) enum ReadOutcome {
    Chunk(Bytes, Selection, u64),
    Nothing,
    Damaged(String),
    /// The index was wrong. The read has to be repeated without it.
    BadIndex,
}

impl LogFiles {
    /// Reads until the wanted batch is found, usually once.
    pub(super) fn execute(&self, plan: &Plan) -> Result<ReadOutcome, LogError> {
        if has_other_records(&*plan.file, plan.first_batch_crc) {
            return Ok(ReadOutcome::Damaged(OTHER_RECORDS.to_owned()));
        }
        let mut hint = match plan.start {
            PlanStart::Exact(_) => None,
            PlanStart::Entry(entry) => entry,
            PlanStart::IndexFile { len } => {
                self.find_entry(plan.segment_base, IndexLookup::File { len }, plan.read_range.from)
            }
        };
        let (mut floor, slack) = plan.floor_and_slack();
        let mut position = hint.map_or(plan.start.position(), |entry| entry.position);
        let mut want = plan.read_range.bytes_max.clamp(HEADER_LEN, READ_BYTES_MAX) + slack;
        let failed = |error| self.read_failed(self.io_error("read", plan.segment_base, error));
        loop {
            let left = usize::try_from(plan.end.saturating_sub(position)).unwrap_or(usize::MAX);
            if left == 0 {
                // The last batch of each segment ends where the next segment begins.
                let from = plan.read_range.from;
                return Ok(bad(plan, format!("the segment ends before offset {from}")));
            }
            let buffer = plan.file.read_at(position, want.min(left)).map_err(failed)?;
            if buffer.len() < want.min(left) {
                return Ok(ReadOutcome::Damaged(format!(
                    "file ends before byte {}",
                    plan.end
                )));
            }
            if let Some(entry) = hint.take() {
                match BatchHeader::parse(&buffer) {
                    Ok(header) if header.last_offset() == entry.offset => floor = header.base_offset,
                    _ => return Ok(ReadOutcome::BadIndex),
                }
            }
            let chosen = plan.select_in_order(&buffer, position, floor).map_err(failed)?;
            if let Some(reached) = plan.reached_too_far(&buffer, &chosen) {
                return Ok(bad(plan, format!("a batch reaches {reached}")));
            }
            let Some(chosen) = plan.select_intact(&buffer, position, floor, chosen) else {
                return Ok(ReadOutcome::Damaged("a batch has a wrong CRC".to_owned()));
            };
            if !chosen.range.is_empty() {
                let end = position + chosen.range.end as u64;
                plan.finish_read(position..end, want);
                let records = Bytes::from(buffer).slice(chosen.range.clone());
                return Ok(ReadOutcome::Chunk(records, chosen, end));
            }
            (position, floor) = (position + chosen.range.end as u64, chosen.floor);
            match chosen.stop {
                Stop::End => {}
                Stop::Bound | Stop::Full => return Ok(ReadOutcome::Nothing),
                Stop::Bad(error) => return Ok(bad(plan, error.to_string())),
                Stop::OutOfOrder(offset) => return Ok(bad(plan, format!("offsets fall to {offset}"))),
                Stop::Cut { need, .. } if position + need as u64 > plan.end => {
                    return Ok(bad(
                        plan,
                        format!("batch at byte {position} reaches past byte {}", plan.end),
                    ));
                }
                Stop::Cut {
                    need,
                    last_offset: Some(last),
                } if last < plan.read_range.from => {
                    (position, floor) = (position + need as u64, last + 1);
                }
                Stop::Cut { need, .. } => want = want.max(need),
            }
        }
    }
}

impl Plan {
    /// No CRC covers a batch's offset, and one that is too high would make readers skip records. So a batch that follows a
    /// gap is selected only if the next one does not contradict it.
    fn select_in_order(&self, buffer: &[u8], position: u64, floor: Offset) -> io::Result<Selection> {
        let chosen = select(buffer, self.read_range, floor);
        let end = position + chosen.range.end as u64;
        let Some(bound) = chosen.gap_end.filter(|_| end < self.end) else {
            return Ok(chosen);
        };
        Ok(match BatchHeader::parse(&self.file.read_at(end, HEADER_LEN)?) {
            Ok(next) if next.base_offset < chosen.floor => Selection {
                stop: Stop::OutOfOrder(next.base_offset),
                ..select(
                    buffer,
                    ReadRange {
                        bound,
                        ..self.read_range
                    },
                    floor,
                )
            },
            _ => chosen,
        })
    }

    /// Ends the selection before its first damaged batch. `None` if no batch is left.
    fn select_intact(
        &self,
        buffer: &[u8],
        position: u64,
        floor: Offset,
        chosen: Selection,
    ) -> Option<Selection> {
        let Some(at) = first_wrong_crc(buffer, chosen.range.clone()) else {
            return Some(chosen);
        };
        // The bytes must not be lent any more. The disk may also have better ones than the page cache.
        self.file
            .drop_from_page_cache(position + at as u64..position + chosen.range.end as u64);
        let intact = buffer.get(..at).filter(|_| at > chosen.range.start)?;
        Some(select(intact, self.read_range, floor))
    }

    /// How far the last batch claims to reach, if that lies in the next segment. A batch's CRC does not cover its
    /// offset.
    fn reached_too_far(&self, buffer: &[u8], chosen: &Selection) -> Option<Offset> {
        let stopped_at = buffer.get(chosen.range.end..).map(BatchHeader::parse);
        let reached = match (chosen.stop, stopped_at) {
            (Stop::Bound, Some(Ok(header))) => header.next_offset(),
            _ => chosen.next_offset,
        };
        (reached > self.end_offset && reached > self.read_range.from).then_some(reached)
    }

    /// Prepares for the next read: the consumer has everything up to the end of `checked`, and will read the next `want`
    /// bytes.
    fn finish_read(&self, checked: Range<u64>, want: usize) {
        let end = checked.end;
        match self.keep {
            true => self.file.set_checked(checked),
            false => self.file.drop_from_page_cache(0..end),
        }
        self.file.prefetch(end..self.end.min(end + want as u64));
    }
}

/// Where the first damaged batch begins. `batches` must be a range of whole batches.
fn first_wrong_crc(buffer: &[u8], batches: Range<usize>) -> Option<usize> {
    let mut at = batches.start;
    while at < batches.end {
        let rest = buffer.get(at..).unwrap_or_default();
        let header = BatchHeader::parse(rest).ok();
        match header.and_then(|header| rest.get(..header.total_len())) {
            Some(batch) if verify_crc(batch).is_ok() => at += batch.len(),
            _ => return Some(at),
        }
    }
    None
}

/// If an index was used, it may be the cause.
fn bad(plan: &Plan, what: String) -> ReadOutcome {
    match plan.start {
        PlanStart::Entry(Some(_)) | PlanStart::IndexFile { .. } => ReadOutcome::BadIndex,
        PlanStart::Entry(None) | PlanStart::Exact(_) => ReadOutcome::Damaged(what),
    }
}
