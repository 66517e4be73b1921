//! One segment of a log: its position, its file, and its indexes.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use strom_records::BatchHeader;
use strom_types::{Offset, TopicIdPartition};

use crate::aborted::AbortedIndex;
use crate::checksummed_text::{number, value, verified_lines, with_checksum};
use crate::index::{ActiveIndex, IndexLookup, OffsetEntry, TimeEntry};
use crate::storage::StorageFile;

/// The kinds of a segment's files, which differ in their suffix.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SegmentFile {
    Log,
    OffsetIndex,
    TimeIndex,
    TxnIndex,
    /// Lengths and checksums of a complete segment's files, to detect later what was lost or damaged.
    Seal,
}

impl SegmentFile {
    pub(crate) const ALL: [SegmentFile; 5] = [
        SegmentFile::OffsetIndex,
        SegmentFile::TimeIndex,
        SegmentFile::TxnIndex,
        SegmentFile::Seal,
        SegmentFile::Log,
    ];

    fn suffix(self) -> &'static str {
        match self {
            SegmentFile::Log => "log",
            SegmentFile::OffsetIndex => "index",
            SegmentFile::TimeIndex => "timeindex",
            SegmentFile::TxnIndex => "txnindex",
            SegmentFile::Seal => "seal",
        }
    }

    pub(crate) fn path(self, dir: &Path, base_offset: Offset) -> PathBuf {
        dir.join(format!("{base_offset:020}.{}", self.suffix()))
    }
}

pub(crate) fn snapshot_path(dir: &Path, offset: Offset) -> PathBuf {
    dir.join(format!("{offset:020}.snapshot"))
}

/// The offset in a name like `00000000000000000042.log`.
pub(crate) fn offset_of_name(name: &str, suffix: &str) -> Option<Offset> {
    let digits = name.strip_suffix(suffix)?.strip_suffix('.')?;
    if digits.len() != 20 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    digits.parse().ok()
}

/// A batch boundary in the log: its offset, its segment, and the position in the segment's file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct LogPosition {
    pub(crate) offset: Offset,
    pub(crate) segment_base: Offset,
    pub(crate) position: u64,
}

impl LogPosition {
    /// The start of the segment with this base offset.
    pub(crate) fn start_of(offset: Offset) -> Self {
        LogPosition {
            offset,
            segment_base: offset,
            position: 0,
        }
    }
}

/// The age of a sealed segment's records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NewestTimestamp {
    /// The largest timestamp, from the time index.
    Record(TimeEntry),
    /// When the file was last written, if there is no usable time index.
    File(i64),
}

impl NewestTimestamp {
    pub(crate) fn ms(self) -> i64 {
        match self {
            NewestTimestamp::Record(entry) => entry.timestamp,
            NewestTimestamp::File(written_ms) => written_ms,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) base_offset: Offset,
    /// Number of bytes appended. The last of them may not be in the file yet.
    pub(crate) size: u64,
    pub(crate) file: Option<Arc<dyn StorageFile>>,
    /// Whether the file may have allocated disk space behind its end.
    pub(crate) is_preallocated: bool,
    /// Present until the segment is sealed, which completes its index files.
    pub(crate) index: Option<Box<ActiveIndex>>,
    pub(crate) aborted: AbortedIndex,
    /// Timestamp of the first batch, from which `segment.ms` counts.
    pub(crate) first_timestamp: Option<i64>,
    /// Distinguishes the segment from those of other logs. Earlier releases did not record it.
    pub(crate) first_batch_crc: Option<u32>,
    /// Whether a read has compared the open file with `first_batch_crc`.
    pub(crate) is_file_checked: bool,
    /// When the segment began, by this node's clock. Used if batches have no timestamps.
    pub(crate) created_ms: Option<i64>,
    /// The age of a sealed segment's records, cached at first use.
    pub(crate) newest: Option<NewestTimestamp>,
    /// Set until retention has checked a time index that was found on the disk. It may lack the batches after this offset,
    /// and those after its last entry.
    pub(crate) times_unchecked_from: Option<Offset>,
    /// A timestamp that this check has found, and that is later than all in the time index.
    pub(crate) unindexed_ms: Option<i64>,
    /// The newest entry of the write-ahead log that holds some of its bytes, or 0.
    pub(crate) wal_seq: u64,
}

impl Segment {
    pub(crate) fn new(base_offset: Offset) -> Self {
        Segment {
            base_offset,
            size: 0,
            file: None,
            is_preallocated: false,
            index: Some(Box::new(ActiveIndex::new(base_offset))),
            aborted: AbortedIndex::default(),
            first_timestamp: None,
            first_batch_crc: None,
            is_file_checked: false,
            created_ms: None,
            newest: None,
            times_unchecked_from: None,
            unindexed_ms: None,
            wal_seq: 0,
        }
    }

    /// A sealed segment that was found on the disk.
    pub(crate) fn sealed(base_offset: Offset, size: u64) -> Self {
        Segment {
            index: None,
            times_unchecked_from: Some(Offset::MAX),
            size,
            ..Segment::new(base_offset)
        }
    }

    /// The largest timestamp of its records, if it is known. A segment without timestamps counts as new while it takes
    /// appends, and afterwards as old as its file.
    pub(crate) fn newest_timestamp(&self) -> Option<i64> {
        let indexed = match &self.index {
            Some(index) if index.max_timestamp < 0 => Some(i64::MAX),
            Some(index) => Some(index.max_timestamp),
            None => self.newest.map(NewestTimestamp::ms),
        };
        indexed.max(self.unindexed_ms)
    }

    /// Looks for the last index entry of those at the front for which `is_before` holds. Reads no file.
    pub(crate) fn look_up_last(&self, is_before: impl Fn(OffsetEntry) -> bool) -> IndexLookup {
        let index = self.index.as_ref();
        index.map_or(IndexLookup::WHOLE_FILE, |index| index.find_last(is_before))
    }

    /// The same for the last entry at or below `target`.
    pub(crate) fn look_up(&self, target: Offset) -> IndexLookup {
        self.look_up_last(|entry| entry.offset <= target)
    }

    /// Adds a batch at the end.
    pub(crate) fn record(&mut self, header: &BatchHeader, interval: u64) {
        let (len, timestamp) = (header.total_len() as u64, header.max_timestamp);
        if self.first_timestamp.is_none() {
            self.first_timestamp = Some(timestamp);
        }
        if self.size == 0 {
            self.first_batch_crc = Some(header.crc);
        }
        if let Some(index) = &mut self.index {
            index.record(header.last_offset(), self.size, len, timestamp, interval);
        }
        self.size += len;
    }
}

const SEAL_VERSION_LINE: &str = "strom-segment-seal 1";
pub(crate) const SEAL_BYTES_MAX: u64 = 1 << 10;

/// The contents of a `.seal` file, which describes a complete segment's files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Seal {
    pub(crate) times_crc: u32,
    pub(crate) aborted_crc: u32,
    /// Length of the `.log` file. Seals of older versions do not have it.
    pub(crate) log_bytes: Option<u64>,
    /// Where the segment ends and the next one begins. Seals of older versions do not have it.
    pub(crate) end_offset: Option<Offset>,
    /// Seals of older versions do not have it.
    pub(crate) origin: Option<SegmentOrigin>,
}

/// Which log has written a segment, and what the segment begins with.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SegmentOrigin {
    pub(crate) partition: TopicIdPartition,
    pub(crate) first_batch_crc: u32,
}

impl SegmentOrigin {
    fn decode(text: &str) -> Option<Self> {
        let (partition, crc) = text.split_once(' ')?;
        Some(SegmentOrigin {
            partition: partition.parse().ok()?,
            first_batch_crc: crc.parse().ok()?,
        })
    }
}

impl Seal {
    pub(crate) fn of(
        partition: TopicIdPartition,
        segment: &Segment,
        times_crc: u32,
        aborted: &[u8],
        end_offset: Offset,
    ) -> Self {
        let origin = |first_batch_crc| SegmentOrigin {
            partition,
            first_batch_crc,
        };
        Seal {
            origin: segment.first_batch_crc.map(origin),
            log_bytes: Some(segment.size),
            end_offset: Some(end_offset),
            times_crc,
            aborted_crc: crc32c::crc32c(aborted),
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let log_bytes = self
            .log_bytes
            .map_or_else(String::new, |len| format!("log-bytes {len}\n"));
        let end_offset = self
            .end_offset
            .map_or_else(String::new, |end| format!("end-offset {end}\n"));
        let origin = self.origin.map_or_else(String::new, |origin| {
            format!("origin {} {}\n", origin.partition, origin.first_batch_crc)
        });
        with_checksum(format!(
            "{SEAL_VERSION_LINE}\ntimes {}\naborted {}\n{log_bytes}{end_offset}{origin}",
            self.times_crc, self.aborted_crc
        ))
    }

    /// Describes what is wrong with a segment whose file has `log_bytes` and whose successor begins at `next`, if
    /// anything.
    pub(crate) fn mismatch(&self, log_bytes: u64, next: Offset) -> Option<String> {
        if let Some(sealed) = self.log_bytes.filter(|sealed| *sealed != log_bytes) {
            return Some(format!(
                "the complete segment had {sealed} bytes, the file has {log_bytes}"
            ));
        }
        let end = self.end_offset.filter(|end| *end != next)?;
        Some(format!(
            "the segment that begins at {end} is missing, the next one begins at {next}"
        ))
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut lines = verified_lines(bytes)?;
        if lines.next()? != SEAL_VERSION_LINE {
            return None;
        }
        Some(Seal {
            times_crc: number(lines.next(), "times")?,
            aborted_crc: number(lines.next(), "aborted")?,
            log_bytes: number(lines.next(), "log-bytes"),
            end_offset: number(lines.next(), "end-offset"),
            origin: value(lines.next(), "origin").and_then(SegmentOrigin::decode),
        })
    }
}
