//! One compaction pass: reads the keys of the log's dirty part, then rewrites one segment after the other.

use std::cell::Cell;
use std::io;
use std::sync::Arc;
use std::time::Instant;

use strom_records::MAX_DECOMPRESSED_BYTES;
use strom_trash::Reason;
use strom_types::{LeaderEpoch, Offset};

use super::batches::SegmentBatches;
use super::dirty::CleanableSegments;
use super::filter::{BatchRetention, Filter};
use super::key_map::KeyMap;
use super::transactions::Transactions;
use super::writer::SegmentWriter;
use super::{CompactionControl, CompactionError, CompactionMemory, CompactionStats, CompactionTerms};
use crate::error::LogError;
use crate::format::leader_epoch_checkpoint::CleanerCheckpoint;
use crate::log::{Log, Replacement, SourceSegment};
use crate::segment::{Segment, SegmentFile};
use crate::storage::StorageFile;

/// With smaller reads and writes, system calls cost more than the bytes.
const IO_BYTES_MIN: usize = 16 << 10;

pub(super) struct Pass<'a> {
    pub(super) log: &'a Log,
    control: &'a dyn CompactionControl,
    generation: u64,
    pub(super) io_bytes: usize,
    /// Whether consumers are reading the log's files.
    has_readers: bool,
    bytes_read: Cell<u64>,
    bytes_written: Cell<u64>,
}

impl Log {
    /// Runs a compaction pass. This takes long, so the caller must not hold a lock that other threads need.
    pub fn compact(
        &self,
        terms: &CompactionTerms,
        memory: CompactionMemory,
        control: &dyn CompactionControl,
    ) -> Result<CompactionStats, CompactionError> {
        let Some(_turn) = self.compaction.try_lock() else {
            return Err(CompactionError::ConcurrentChange);
        };
        let Some(cleanable) = CleanableSegments::of(self, terms)? else {
            return Ok(CompactionStats::default());
        };
        let pass = Pass::new(self, control, cleanable.generation, memory.io_bytes);
        let mut leftovers = TemporaryFiles { of: Some(self) };
        let stats = pass.run(&cleanable, terms, memory)?;
        leftovers.of = None;
        Ok(stats)
    }

    /// Records how far the log is compacted.
    fn record_cleaned(&self, cleaned: CleanerCheckpoint, generation: u64) {
        let mut state = self.state.lock();
        if state.generation == generation {
            state.cleaned = cleaned;
            // The epoch file stores it.
            state.epoch_file.lacks_epochs = true;
            state.checkpoint_dirty = true;
        }
    }
}

/// Removes the temporary files of an unfinished pass, even after a panic.
pub(super) struct TemporaryFiles<'a> {
    pub(super) of: Option<&'a Log>,
}

impl Drop for TemporaryFiles<'_> {
    fn drop(&mut self) {
        if let Some(log) = self.of {
            log.replacer().discard_cleaned();
        }
    }
}

impl<'a> Pass<'a> {
    pub(super) fn new(
        log: &'a Log,
        control: &'a dyn CompactionControl,
        generation: u64,
        io_bytes: usize,
    ) -> Self {
        Pass {
            log,
            control,
            generation,
            io_bytes: io_bytes.max(IO_BYTES_MIN),
            has_readers: log.state.lock().reads.from_files.are_recent(Instant::now()),
            bytes_read: Cell::new(0),
            bytes_written: Cell::new(0),
        }
    }

    fn run(
        &self,
        cleanable: &CleanableSegments,
        terms: &CompactionTerms,
        memory: CompactionMemory,
    ) -> Result<CompactionStats, CompactionError> {
        let bytes_before = self.log.size_bytes();
        let keys = self.map_keys(cleanable, memory)?;
        let end = keys.end;
        let producers = self.log.state.lock().producers.clone();
        let mut filter = Filter {
            keys,
            last_of_producers: producers.last_offsets().collect(),
            known_by_markers: producers.known_by_markers().collect(),
            transactions: self.transactions_in(&cleanable.sources)?,
            aborted: Vec::new(),
            lacks_markers: false,
            terms: *terms,
            first_dirty: cleanable.first_dirty,
            has_dropped_tombstones: false,
            unreadable_batch: None,
            tombstones_until_ms: 0,
            epoch: LeaderEpoch::NONE,
        };
        let before = cleanable.sources.partition_point(|source| source.base < end);
        let sources = cleanable.sources.get(..before).unwrap_or_default();
        for group in groups(sources, u64::from(self.log.config().segment_bytes)) {
            self.rewrite(group, &mut filter)?;
        }
        let cleaned = CleanerCheckpoint {
            end,
            tombstones_until_ms: filter.tombstones_until_ms,
        };
        self.log.record_cleaned(cleaned, self.generation);
        Ok(CompactionStats {
            bytes_read: self.bytes_read.get(),
            bytes_written: self.bytes_written.get(),
            bytes_freed: bytes_before.saturating_sub(self.log.size_bytes()),
            end,
            unreadable_batch: filter.unreadable_batch,
        })
    }

    /// Maps the latest offset of each key in the dirty part, or in as much of it as fits into the map.
    fn map_keys(
        &self,
        cleanable: &CleanableSegments,
        memory: CompactionMemory,
    ) -> Result<KeyMap, CompactionError> {
        let first_dirty = cleanable.first_dirty;
        let end = cleanable
            .sources
            .last()
            .map_or(first_dirty, |last| last.end.max(first_dirty));
        let mut keys = KeyMap::new(memory, u64::try_from(end - first_dirty).unwrap_or(0));
        keys.end = end;
        let dirty: Vec<_> = cleanable.dirty().copied().collect();
        let mut transactions = self.transactions_in(&dirty)?;
        for source in &dirty {
            let mut batches = SegmentBatches::new(self, *source)?;
            while let Some(batch) = batches.next()? {
                let header = &batch.header;
                if header.is_control() {
                    transactions.end(header);
                    continue;
                }
                if transactions.is_aborted(header) || header.next_offset() <= first_dirty {
                    continue;
                }
                let Ok(records) = batch.records(MAX_DECOMPRESSED_BYTES) else {
                    continue;
                };
                // A batch that cannot be read completely supersedes nothing.
                if records.clone().any(|record| record.is_err()) {
                    continue;
                }
                for record in records.flatten().filter(|record| record.offset >= first_dirty) {
                    let is_noted = record.key.is_none_or(|key| keys.put(&key, record.offset));
                    if !is_noted {
                        keys.end = record.offset;
                        return Ok(keys);
                    }
                }
            }
        }
        Ok(keys)
    }

    /// Rewrites the segments of a group as one, unless nothing would change.
    fn rewrite(&self, group: &[SourceSegment], filter: &mut Filter) -> Result<(), CompactionError> {
        let (Some(first), Some(last)) = (group.first(), group.last()) else {
            return Ok(());
        };
        let mut batches = SegmentBatches::new(self, *first)?;
        let original = (group.len() == 1).then(|| batches.file().clone());
        let mut writer = SegmentWriter::new(self, Segment::new(first.base), original);
        let mut rest = group.iter().skip(1);
        let mut first_original: Option<Offset> = None;
        loop {
            while let Some(batch) = batches.next()? {
                let is_last = batches.is_at_end() && rest.len() == 0;
                match filter.decide(&batch, is_last) {
                    BatchRetention::Keep => writer.keep(&batch.header, &batch.bytes)?,
                    BatchRetention::Delete => writer.differ()?,
                    BatchRetention::Replace(bytes) => {
                        let header = strom_records::BatchHeader::parse(&bytes).unwrap_or(batch.header);
                        writer.push(&header, &bytes)?;
                    }
                }
            }
            first_original = first_original.or(batches.base_if_original(filter.first_dirty));
            match rest.next() {
                Some(source) => batches = SegmentBatches::new(self, *source)?,
                None => break,
            }
        }
        let aborted = std::mem::take(&mut filter.aborted);
        let lacks_markers = std::mem::take(&mut filter.lacks_markers);
        let has_txn_index = !aborted.is_empty() || group.iter().any(|source| source.has_aborted);
        let aborted = has_txn_index.then_some(aborted);
        // Segments that are only joined stay originals.
        let trashed = first_original.filter(|_| writer.records < last.end - first.base);
        let Some(segment) = writer.finish(last.end, aborted.as_deref())? else {
            return Ok(());
        };
        if std::mem::take(&mut filter.has_dropped_tombstones) && !self.control.may_drop_tombstones() {
            return Err(CompactionError::ConcurrentChange);
        }
        let replaced = self.log.replacer().replace_segments(Replacement {
            sources: group,
            segment,
            generation: self.generation,
            lacks_markers,
            trashed: trashed.map(|from| (Reason::Compacted, from)),
        })?;
        replaced.then_some(()).ok_or(CompactionError::ConcurrentChange)
    }

    fn transactions_in(&self, sources: &[SourceSegment]) -> Result<Transactions, CompactionError> {
        let aborted = match (sources.first(), sources.last()) {
            (Some(first), Some(last)) => self.log.aborted_transactions(first.base, last.end)?,
            _ => Vec::new(),
        };
        Ok(Transactions::new(aborted))
    }

    /// Opens the segment's file. With its own handle, the pass can read the old bytes after the new file has taken over
    /// the name.
    pub(super) fn open(&self, source: &SourceSegment) -> Result<Arc<dyn StorageFile>, CompactionError> {
        let _io = self.log.lock_io();
        if !self.is_current(source) {
            return Err(CompactionError::ConcurrentChange);
        }
        let path = SegmentFile::Log.path(self.log.path(), source.base);
        let file = self.log.files.dir.storage.open(&path, false);
        file.map_err(|error| LogError::io("open", &path, error).into())
    }

    /// Creates a temporary file beside the segment's.
    pub(super) fn create(
        &self,
        kind: SegmentFile,
        base: Offset,
    ) -> Result<Arc<dyn StorageFile>, CompactionError> {
        Ok(self.log.replacer().create_cleaned(kind, base)?)
    }

    fn is_current(&self, source: &SourceSegment) -> bool {
        let state = self.log.state.lock();
        state.has(std::slice::from_ref(source), self.generation)
    }

    pub(super) fn damaged(&self, source: &SourceSegment, position: u64, what: String) -> CompactionError {
        // A truncation may have cut the file meanwhile.
        if !self.is_current(source) {
            return CompactionError::ConcurrentChange;
        }
        CompactionError::Damaged {
            partition: self.log.id(),
            segment: source.base,
            position,
            what,
        }
    }

    pub(super) fn after_read(&self, bytes: usize) -> Result<(), CompactionError> {
        self.proceed(&self.bytes_read, bytes)
    }

    pub(super) fn after_write(&self, bytes: usize) -> Result<(), CompactionError> {
        self.proceed(&self.bytes_written, bytes)
    }

    fn proceed(&self, count: &Cell<u64>, bytes: usize) -> Result<(), CompactionError> {
        let bytes = bytes as u64;
        count.set(count.get() + bytes);
        self.log.files.dir.check_alive()?;
        let goes_on = self.control.proceed(bytes);
        goes_on.then_some(()).ok_or(CompactionError::Stopped)
    }

    /// Checks the free disk space. A pass may use half of the disk reserve, because compaction can free space on a disk
    /// that is full of old values.
    pub(super) fn check_space(&self, bytes: usize) -> Result<(), CompactionError> {
        let dir = &self.log.files.dir;
        let available = dir.storage.available_bytes().unwrap_or(0);
        if available < dir.disk_reserve() / 2 + bytes as u64 {
            let error = io::ErrorKind::StorageFull.into();
            return Err(LogError::io("compact", self.log.path(), error).into());
        }
        Ok(())
    }

    /// Drops the file's pages from the page cache, unless consumers read them.
    pub(super) fn release_pages(&self, file: &Arc<dyn StorageFile>, end: u64) {
        if !self.has_readers {
            file.drop_from_page_cache(0..end);
        }
    }

    pub(super) fn io_error(&self, action: &'static str, base: Offset, error: io::Error) -> CompactionError {
        LogError::io(action, &SegmentFile::Log.path(self.log.path(), base), error).into()
    }

    /// After a failed sync, the contents of every file on the disk are unknown.
    pub(super) fn sync_error(&self, error: io::Error) -> CompactionError {
        let error = LogError::io("sync", self.log.path(), error);
        self.log.files.dir.fail_with(error).into()
    }
}

/// Groups adjacent segments that fit into one segment together, like Kafka's `groupSegmentsBySize`.
fn groups(sources: &[SourceSegment], segment_bytes: u64) -> impl Iterator<Item = &[SourceSegment]> {
    let mut group = None;
    sources.chunk_by(move |one, next| {
        let (first, bytes) = group.unwrap_or((one.base, one.size));
        let joined = bytes + next.size;
        let fits = joined <= segment_bytes
            && next.end - first <= i64::from(i32::MAX)
            && !one.has_aborted
            && !next.has_aborted;
        group = Some(if fits {
            (first, joined)
        } else {
            (next.base, next.size)
        });
        fits
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_neighbours_are_joined() {
        let source = |(base, size, has_aborted)| SourceSegment {
            base,
            end: base + 10,
            size,
            has_aborted,
        };
        let sources = [
            (0, 0, false),
            (10, 60, false),
            (20, 40, false),
            (30, 1, false),
            (40, 5, true),
            (50, 5, false),
            (60, 100, false),
            (70, 0, false),
            (3_000_000_000, 1, false),
        ]
        .map(source);
        let lens: Vec<_> = groups(&sources, 100).map(<[SourceSegment]>::len).collect();
        assert_eq!(lens, [3, 1, 1, 1, 2, 1]);
    }
}
