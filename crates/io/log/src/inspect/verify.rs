//! Checks that a partition's files are complete and consistent with each other.

use std::path::{Path, PathBuf};

use strom_records::BatchHeader;
use strom_types::{LeaderEpoch, Offset};

use super::{Batches, Contents, Fault, PlacedBatch, entries, name_of, open, read, read_if_there, read_seal};
use crate::batch_reader::BatchOrder;
use crate::durable_offsets;
use crate::index::{OFFSET_ENTRY_LEN, TIME_ENTRY_LEN};
use crate::segment::{SegmentFile, offset_of_name};
use crate::wal;

/// Limit for the decompressed size of a batch. No topic allows more.
const DECOMPRESSED_BYTES_MAX: usize = 1 << 30;

/// What was checked, and the faults that were found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VerifyReport {
    pub segments: u64,
    pub batches: u64,
    pub records: u64,
    pub bytes: u64,
    pub faults: Vec<Fault>,
    /// The end of the last segment is incomplete, as after a crash. The next start cuts it off.
    pub torn_tail: Option<Fault>,
}

/// Checks all files in a partition's directory.
pub fn verify(partition: &Path) -> Result<VerifyReport, Fault> {
    let files = entries(partition)?;
    let base = |path: &PathBuf| offset_of_name(&name_of(path), "log");
    let bases: Vec<Offset> = files.iter().filter_map(base).collect();
    let mut walk = Walk {
        partition,
        verified: VerifyReport::default(),
        order: BatchOrder {
            next_offset: Offset::MIN,
            epoch: LeaderEpoch::NONE,
        },
        last_end: None,
    };
    for (at, base) in bases.iter().enumerate() {
        walk.segment(*base, at + 1 == bases.len());
    }
    // The other files were checked with their segments.
    let own = |path: &&PathBuf| name_of(path).ends_with(".snapshot") || !name_of(path).contains('.');
    for file in files.iter().filter(own) {
        if let Err(fault) = open(file) {
            walk.verified.faults.push(fault);
        }
    }
    Ok(walk.verified)
}

/// The offset up to which the log is known to be fsynced. Nothing below it can be a torn tail. Unknown for copied
/// files, and while there is a write-ahead log that may still complete the segments.
fn fsynced_end(partition: &Path) -> Option<Offset> {
    let dir = partition.parent()?;
    if dir.join(wal::DIR).exists() {
        return None;
    }
    let id = name_of(partition).parse().ok()?;
    durable_offsets::end_in(&read(&dir.join(durable_offsets::FILE)).ok()?, id)
}

/// The state of a check that reads a partition's segments in order.
struct Walk<'a> {
    partition: &'a Path,
    verified: VerifyReport,
    order: BatchOrder,
    /// Where the previous segment ends, if it is complete. The next one must begin there.
    last_end: Option<Offset>,
}

/// An index file that is compared with the batches as they are read.
struct Index<T> {
    path: PathBuf,
    entry_len: usize,
    entries: Vec<T>,
    /// Number of entries that have been compared.
    passed: usize,
}

impl<T: Copy> Index<T> {
    fn new(path: PathBuf, entry_len: usize) -> Self {
        Index {
            path,
            entry_len,
            entries: Vec::new(),
            passed: 0,
        }
    }

    /// The next entry, if the check has reached it.
    fn pass(&mut self, is_reached: impl Fn(T) -> bool) -> Option<T> {
        let next = self
            .entries
            .get(self.passed)
            .copied()
            .filter(|next| is_reached(*next));
        self.passed += usize::from(next.is_some());
        next
    }

    /// A fault in the entry that was compared last.
    fn fault(&self, what: String) -> Fault {
        let position = self.passed.saturating_sub(1) * self.entry_len;
        Fault::new(&self.path, position as u64, what)
    }
}

struct Indexes {
    offsets: Index<(Offset, u64)>,
    times: Index<(i64, Offset)>,
}

impl Walk<'_> {
    fn segment(&mut self, base: Offset, is_last: bool) {
        let path = SegmentFile::Log.path(self.partition, base);
        let batches = match open(&path) {
            Ok(Some(Contents::Batches(batches))) => batches,
            Ok(_) => return,
            Err(fault) => return self.verified.faults.push(fault),
        };
        let bytes = batches.file_bytes();
        self.verified.segments += 1;
        self.verified.bytes += bytes;
        if let Some(end) = self.last_end.take().filter(|end| *end != base) {
            let what = format!("the segment before it ends at offset {end}");
            self.verified.faults.push(Fault::new(&path, 0, what));
        }
        self.order.next_offset = base;
        let mut indexes = self.indexes(base);
        if let Err(fault) = self.batches(batches, &mut indexes) {
            let is_fsynced = fsynced_end(self.partition).is_some_and(|end| self.order.next_offset < end);
            if is_last && !is_fsynced {
                self.verified.torn_tail = Some(fault);
                return;
            }
            return self.verified.faults.push(fault);
        }
        let end = self.order.next_offset;
        self.last_end = Some(end);
        if is_last && let Some(fsynced) = fsynced_end(self.partition).filter(|fsynced| *fsynced > end) {
            let what = format!("the log ends at offset {end}, and was fsynced up to {fsynced}");
            self.verified.faults.push(Fault::new(&path, bytes, what));
        }
        // After a crash, the last segment's index may be ahead of its log.
        if !is_last && let Some((offset, position)) = indexes.offsets.pass(|_| true) {
            let what = format!("no batch begins at {position} and ends with offset {offset}");
            self.verified.faults.push(indexes.offsets.fault(what));
        }
        if let Err(fault) = self.seal(base, bytes) {
            self.verified.faults.push(fault);
        }
    }

    fn indexes(&mut self, base: Offset) -> Indexes {
        let path = |kind: SegmentFile| kind.path(self.partition, base);
        let mut indexes = Indexes {
            offsets: Index::new(path(SegmentFile::OffsetIndex), OFFSET_ENTRY_LEN),
            times: Index::new(path(SegmentFile::TimeIndex), TIME_ENTRY_LEN),
        };
        let aborted = path(SegmentFile::TxnIndex);
        for path in [indexes.offsets.path.clone(), indexes.times.path.clone(), aborted] {
            if !path.exists() {
                continue;
            }
            match open(&path) {
                Ok(Some(Contents::Offsets(entries))) => indexes.offsets.entries = entries,
                Ok(Some(Contents::Times(entries))) => indexes.times.entries = entries,
                Ok(_) => {}
                Err(fault) => self.verified.faults.push(fault),
            }
        }
        indexes
    }

    fn batches(&mut self, batches: Batches, indexes: &mut Indexes) -> Result<(), Fault> {
        let path = batches.path().to_owned();
        for placed in batches {
            let PlacedBatch { position, batch } = placed?;
            let header = batch.header;
            let fault = |what: String| Fault::new(&path, position, what);
            let mut order = self.order;
            order.follow(&header).map_err(fault)?;
            let records = batch.records(DECOMPRESSED_BYTES_MAX);
            let records = records
                .and_then(|mut records| records.try_fold(0, |count, record| record.map(|_| count + 1)));
            self.verified.records += records.map_err(|error| fault(error.to_string()))?;
            self.verified.batches += 1;
            self.order = order;
            self.compare(&header, position, indexes);
        }
        Ok(())
    }

    /// Compares the index entries of this batch with the batch.
    fn compare(&mut self, header: &BatchHeader, position: u64, indexes: &mut Indexes) {
        let Indexes { offsets, times } = indexes;
        let last_offset = header.last_offset();
        while let Some((offset, at)) = offsets.pass(|(_, at)| at <= position) {
            if (offset, at) != (last_offset, position) {
                let what = format!("no batch begins at {at} and ends with offset {offset}");
                self.verified.faults.push(offsets.fault(what));
            }
        }
        while let Some((timestamp, offset)) = times.pass(|(_, offset)| offset <= last_offset) {
            if (timestamp, offset) != (header.max_timestamp, last_offset) {
                let what = format!("no batch ends with offset {offset} and timestamp {timestamp}");
                self.verified.faults.push(times.fault(what));
            }
        }
    }

    /// Compares the seal of a complete segment with its files.
    fn seal(&self, base: Offset, log_bytes: u64) -> Result<(), Fault> {
        let file = |kind: SegmentFile| kind.path(self.partition, base);
        let path = file(SegmentFile::Seal);
        if !path.exists() {
            return Ok(());
        }
        let found = read_seal(&path)?;
        let (times, aborted) = (file(SegmentFile::TimeIndex), file(SegmentFile::TxnIndex));
        if let Some(sealed) = found.log_bytes.filter(|sealed| *sealed != log_bytes) {
            let what = format!("the complete segment had {sealed} bytes, the file has {log_bytes}");
            return Err(Fault::new(&file(SegmentFile::Log), log_bytes.min(sealed), what));
        }
        let log = file(SegmentFile::Log);
        if let (Some(origin), Some(Contents::Batches(mut batches))) = (found.origin, open(&log)?)
            && let Some(Ok(first)) = batches.next()
            && first.batch.header.crc != origin.first_batch_crc
        {
            return Err(Fault::new(
                &log,
                0,
                "the first batch differs from the one in the segment's seal",
            ));
        }
        for (path, sealed) in [(times, found.times_crc), (aborted, found.aborted_crc)] {
            if crc32c::crc32c(&read_if_there(&path)?) != sealed {
                return Err(Fault::new(
                    &path,
                    0,
                    "the checksum differs from the one in the segment's seal",
                ));
            }
        }
        Ok(())
    }
}
