//! Reads a complete segment from the disk again, piece by piece. A batch's CRC covers every byte except the offsets and
//! epochs, whose order is checked.

use std::io;
use std::sync::Arc;

use rustix::io::Errno;
use strom_records::BatchHeader;
use strom_types::{LeaderEpoch, Offset};

use super::first_batch::OTHER_RECORDS;
use super::index_check::IndexCheck;
use super::{Log, LogFiles, LogState, Phase};
use crate::batch_reader::{BatchOrder, BatchReader, ReadFault};
use crate::error::LogError;
use crate::segment::{SegmentFile, offset_of_name};
use crate::storage::UncachedFile;

const PIECE_BYTES: usize = 1 << 20;

/// A complete segment as it was when the scrub began.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct ClosedSegment {
    base_offset: Offset,
    /// Where the next segment begins.
    end_offset: Offset,
    /// `None` if the log's files have not been read since a clean stop. The size is then that of the file.
    size: Option<u64>,
}

/// A scrub of one complete segment.
pub(crate) struct SegmentScrub {
    log: Arc<Log>,
    segment: ClosedSegment,
    /// [`LogState::layout`] when the scrub began.
    layout: (u64, u64),
    file: Arc<dyn UncachedFile>,
    size: u64,
    batches: BatchReader,
    order: BatchOrder,
    /// `None` once the whole segment has been read.
    indexes: Option<IndexCheck>,
}

/// The outcome of reading a piece of a segment.
pub(crate) enum ScrubOutcome {
    /// This many bytes are good, and there are more.
    Sound(u64),
    /// This many bytes are good, and the segment ends after them.
    Whole(u64),
    Damaged(LogError),
    /// The segment was removed or replaced meanwhile.
    Gone,
}

/// Reads and checks the next batch. `None` at the end of the file. The inner error describes damage.
pub(super) fn read_header(
    batches: &mut BatchReader,
    file: &dyn UncachedFile,
) -> io::Result<Result<Option<BatchHeader>, String>> {
    match batches.next(|position, len| file.read_at(position, len)) {
        Ok(batch) => Ok(Ok(batch.map(|batch| batch.header))),
        Err(ReadFault::Damaged(what)) => Ok(Err(what)),
        // The disk can no longer read this sector.
        Err(ReadFault::Unreadable(error)) if error.raw_os_error() == Some(Errno::IO.raw_os_error()) => {
            Ok(Err(error.to_string()))
        }
        Err(ReadFault::Unreadable(error)) => Err(error),
    }
}

impl ClosedSegment {
    /// Looks for the next segment in the files of a closed log, below the `active` segment. The first and the last
    /// file must exist, unless the log has been loaded meanwhile. Missing segments in between are noticed because each
    /// segment must end where the next one begins.
    fn on_disk(
        files: &LogFiles,
        from: Offset,
        log_start: Offset,
        active: Offset,
        is_loaded: impl FnOnce() -> bool,
    ) -> Result<Option<ClosedSegment>, LogError> {
        let entries = files.dir.storage.list(&files.path);
        let entries = entries.map_err(|error| LogError::io("list", &files.path, error))?;
        let mut bases: Vec<_> = entries
            .iter()
            .filter_map(|entry| offset_of_name(&entry.name, "log"))
            .collect();
        bases.sort_unstable();
        let is_there = bases.first().is_some_and(|first| *first <= log_start) && bases.contains(&active);
        if !is_there && !is_loaded() {
            return Err(files.corrupt(log_start, "a segment is missing"));
        }
        let mut pairs = bases.iter().zip(bases.iter().skip(1));
        let found = pairs.find(|(base, next)| **base >= from && **base < active && **next > log_start);
        Ok(found.map(|(base, next)| ClosedSegment {
            base_offset: *base,
            end_offset: *next,
            size: None,
        }))
    }
}

enum NextSegment {
    Segment(ClosedSegment),
    Nothing,
    /// The segment has to be looked up in the directory.
    OnDisk {
        log_start: Offset,
        active: Offset,
    },
}

impl LogState {
    fn closed_segment(&self, from: Offset) -> NextSegment {
        match &self.phase {
            Phase::Open => {}
            Phase::Closed(entry) if entry.recovery.segment_base > entry.log_start => {
                return NextSegment::OnDisk {
                    log_start: entry.log_start,
                    active: entry.recovery.segment_base,
                };
            }
            _ => return NextSegment::Nothing,
        }
        let synced = self
            .offsets
            .durable
            .segment_base
            .min(self.offsets.written.segment_base);
        let mut pairs = self.segments.iter().zip(self.segments.iter().skip(1));
        let is_next =
            |base: Offset, next: Offset| base >= from && next <= synced && next > self.offsets.start;
        let found = pairs.find(|(segment, next)| is_next(segment.base_offset, next.base_offset));
        found.map_or(NextSegment::Nothing, |(segment, next)| {
            NextSegment::Segment(ClosedSegment {
                base_offset: segment.base_offset,
                end_offset: next.base_offset,
                size: Some(segment.size),
            })
        })
    }
}

impl SegmentScrub {
    /// Begins with the first complete segment that starts at `from` or later. A log that has not been used since a
    /// clean stop stays closed.
    pub(crate) fn next(log: &Log, from: Offset) -> Result<Option<SegmentScrub>, LogError> {
        let Some(handle) = log.files.weak.upgrade() else {
            return Ok(None);
        };
        let (segment, layout) = {
            let state = log.state.lock();
            (state.closed_segment(from), state.layout())
        };
        let segment = match segment {
            NextSegment::Segment(segment) => segment,
            NextSegment::Nothing => return Ok(None),
            NextSegment::OnDisk { log_start, active } => {
                match ClosedSegment::on_disk(&log.files, from, log_start, active, || log.is_loaded())? {
                    Some(segment) => segment,
                    None => return Ok(None),
                }
            }
        };
        let path = SegmentFile::Log.path(&log.files.path, segment.base_offset);
        let opened = || -> io::Result<_> {
            let size = match segment.size {
                Some(size) => size,
                None => log.files.dir.storage.open(&path, false)?.size()?,
            };
            Ok((log.files.dir.storage.open_uncached(&path)?, size))
        };
        let (file, size) = opened().or_else(|_| {
            // Retention and compaction remove files under this lock.
            let _io = log.lock_io();
            let now = log.state.lock().closed_segment(from);
            let is_needed = matches!(now, NextSegment::Segment(now) if now == segment);
            opened().map_err(|error| match error.kind() {
                io::ErrorKind::NotFound if is_needed => {
                    log.files.corrupt(segment.base_offset, "a segment is missing")
                }
                _ => LogError::io("open", &path, error),
            })
        })?;
        Ok(Some(SegmentScrub {
            indexes: Some(IndexCheck::new(
                &log.files,
                segment.base_offset,
                log.config().index_interval_bytes,
            )),
            log: handle,
            segment,
            layout,
            file,
            size,
            batches: BatchReader::new(0..size, PIECE_BYTES),
            order: BatchOrder {
                next_offset: segment.base_offset,
                epoch: LeaderEpoch::NONE,
            },
        }))
    }

    pub(crate) fn log(&self) -> &Arc<Log> {
        &self.log
    }

    /// Where the next segment begins.
    pub(crate) fn end_offset(&self) -> Offset {
        self.segment.end_offset
    }

    /// Reads the next piece. An error does not mean that the segment is damaged.
    pub(crate) fn read_on(&mut self) -> Result<ScrubOutcome, LogError> {
        let begun = self.batches.position();
        match self.read_piece(begun + PIECE_BYTES as u64) {
            Ok(Ok(())) => {
                let read = self.batches.position() - begun;
                if !self.batches.is_at_end() {
                    return Ok(ScrubOutcome::Sound(read));
                }
                if let Some(indexes) = self.indexes.take() {
                    let lock = || {
                        let io = self.log.lock_io();
                        self.is_current().then_some(io)
                    };
                    indexes.repair(&self.log.files, self.segment.end_offset, lock)?;
                }
                Ok(ScrubOutcome::Whole(read))
            }
            Ok(Err(_)) if !self.is_current() => Ok(ScrubOutcome::Gone),
            Ok(Err(what)) => {
                let (base, position) = (self.segment.base_offset, self.batches.position());
                let what = format!("segment {base}, byte {position}: {what}");
                let offset = self.order.next_offset.min(self.segment.end_offset - 1);
                Ok(ScrubOutcome::Damaged(self.log.files.corrupt(offset, what)))
            }
            Err(error) => Err(self.log.files.io_error("read", self.segment.base_offset, error)),
        }
    }

    /// Reads up to the first batch that begins at `to` or later. The inner error describes damage.
    fn read_piece(&mut self, to: u64) -> io::Result<Result<(), String>> {
        while self.batches.position() < to {
            let position = self.batches.position();
            let header = match read_header(&mut self.batches, &*self.file)? {
                Ok(Some(header)) => header,
                Ok(None) => break,
                Err(what) => return Ok(Err(what)),
            };
            if position == 0
                && self
                    .known_first_batch_crc()
                    .is_some_and(|known| known != header.crc)
            {
                return Ok(Err(OTHER_RECORDS.to_owned()));
            }
            if header.next_offset() > self.segment.end_offset {
                return Ok(Err(format!("a batch reaches {}", header.next_offset())));
            }
            if let Err(what) = self.order.follow(&header) {
                return Ok(Err(what));
            }
            if let Some(indexes) = &mut self.indexes {
                indexes.pass(&header, position, self.batches.position() - position);
            }
        }
        let (end, next) = (self.order.next_offset, self.segment.end_offset);
        if self.batches.is_at_end() && end != next {
            return Ok(Err(format!(
                "the segment ends at offset {end}, the next one begins at {next}"
            )));
        }
        Ok(Ok(()))
    }

    fn known_first_batch_crc(&self) -> Option<u32> {
        self.log
            .state
            .lock()
            .sealed_first_batch_crc(self.segment.base_offset)
    }

    /// Whether the log still has the segment as it was. It may have been truncated, removed or compacted, which changes
    /// the file.
    fn is_current(&self) -> bool {
        let state = self.log.state.lock();
        match &state.phase {
            Phase::Open => {
                let same = |size| size == self.size;
                let mut segments = state.segments.iter();
                state.layout() == self.layout
                    && segments.any(|s| s.base_offset == self.segment.base_offset && same(s.size))
            }
            Phase::Closed(_) => true,
            _ => false,
        }
    }
}
