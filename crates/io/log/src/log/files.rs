//! A log's files, and the operations on them that take no lock.

use std::io;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use strom_trash::EntryId;
use strom_types::{Offset, TopicIdPartition};

use super::loader::LogLoader;
use super::replay::Replay;
use super::shared::DirShared;
use super::truncation::Truncation;
use super::{Log, LogState, Phase};
use crate::batch_reader::BatchReader;
use crate::error::{LogError, is_out_of_handles};
use crate::format::log_checkpoint::CheckpointEntry;
use crate::index::{
    ActiveIndex, INDEX_BYTES_MAX, IndexLookup, OffsetEntry, ReleasedEntries, TimeEntry, find_in_file,
    parse_times,
};
use crate::partition_dirs::create_partition;
use crate::segment::{SEAL_BYTES_MAX, Seal, Segment, SegmentFile};
use crate::storage::{StorageFile, read_file, remove_file_if_exists};

/// Bytes read at a time to find a batch near an index entry. Entries are `index.interval.bytes` apart, 4 KiB by
/// default.
const INDEXED_BYTES: usize = 16 << 10;

/// The part of a log that needs no lock. Callers of methods that take a [`LogState`] hold its lock.
pub(crate) struct LogFiles {
    pub(crate) id: TopicIdPartition,
    pub(crate) topic: Arc<str>,
    /// The partition's directory.
    pub(crate) path: Box<Path>,
    /// The data directory.
    pub(crate) dir: Arc<DirShared>,
    /// Whether a transaction may hold back the last stable offset. If not, readers need not take the `state` lock.
    pub(super) may_have_transactions: AtomicBool,
    /// The log itself, for queues that keep a reference to it.
    pub(crate) weak: Weak<Log>,
}

impl LogFiles {
    pub(super) fn loader(&self) -> LogLoader<'_> {
        LogLoader { files: self }
    }

    /// Damage quarantines the log permanently. After any other error the log is unchanged and can be loaded again.
    pub(super) fn load(&self, state: &mut LogState, entry: Option<&CheckpointEntry>) -> Result<(), LogError> {
        let loaded = self.loader().load_files(state, entry);
        let errors = &self.dir.io_errors;
        errors.record_open(self.id, &self.topic, loaded.as_ref().err());
        match loaded {
            Err(error @ LogError::Corrupt { .. }) => Err(self.quarantine(state, error)),
            other => other,
        }
    }

    pub(super) fn replay(&self) -> Replay<'_> {
        Replay { files: self }
    }

    pub(super) fn truncation(&self) -> Truncation<'_> {
        Truncation { files: self }
    }

    pub(super) fn corrupt(&self, offset: Offset, what: impl Into<String>) -> LogError {
        LogError::Corrupt {
            partition: self.id,
            offset,
            what: what.into(),
        }
    }

    pub(crate) fn quarantine(&self, state: &mut LogState, error: LogError) -> LogError {
        tracing::error!(partition = %self.id, topic = %self.topic, dir = %self.path.display(), %error, "log quarantined");
        state.phase = Phase::Quarantined(error.clone());
        error
    }

    pub(super) fn out_of_range(&self, state: &LogState, offset: Offset) -> LogError {
        LogError::OutOfRange {
            partition: self.id,
            offset,
            log_start: state.offsets.start,
            log_end: state.offsets.end,
        }
    }

    pub(super) fn io_error(&self, action: &'static str, segment_base: Offset, error: io::Error) -> LogError {
        LogError::io(action, &SegmentFile::Log.path(&self.path, segment_base), error)
    }

    /// Records the error of a read that fails a request, and returns it.
    pub(super) fn read_failed(&self, error: LogError) -> LogError {
        self.dir.io_errors.record_read(self.id, &self.topic, &error);
        error
    }

    /// Fails if the log was deleted or quarantined since the mutation began.
    pub(super) fn check_open(&self, state: &LogState) -> Result<(), LogError> {
        match &state.phase {
            Phase::Open => Ok(()),
            Phase::Quarantined(error) => Err(error.clone()),
            Phase::Closed(_) | Phase::Deleted => Err(LogError::Deleted(self.id)),
        }
    }

    /// Creates the partition's directory unless it exists. The next flush syncs it.
    pub(crate) fn ensure_dir(&self, state: &mut LogState) -> Result<(), LogError> {
        if !state.partition_dir.exists {
            create_partition(&*self.dir.storage, &self.path, self.id, &self.topic)
                .map_err(|error| LogError::io("create", &self.path, error))?;
            state.partition_dir.exists = true;
            state.partition_dir.names.record();
            state.partition_dir.metadata.record();
            self.dir.root_dirty();
        }
        Ok(())
    }

    pub(super) fn sync_dir(&self) -> Result<(), LogError> {
        match self.dir.storage.sync_dir(&self.path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Err(LogError::Deleted(self.id)),
            synced => synced.map_err(|error| self.dir.fail_with(LogError::io("sync", &self.path, error))),
        }
    }

    pub(super) fn segment_file(&self, segment: &mut Segment) -> Result<Arc<dyn StorageFile>, LogError> {
        if let Some(file) = &segment.file {
            return Ok(file.clone());
        }
        let path = SegmentFile::Log.path(&self.path, segment.base_offset);
        let file = self
            .dir
            .storage
            .open(&path, false)
            .map_err(|error| self.read_failed(LogError::io("open", &path, error)))?;
        segment.file = Some(file.clone());
        segment.is_file_checked = false;
        self.dir.open_files.opened(&self.weak, segment.base_offset);
        Ok(file)
    }

    pub(super) fn last_write(&self, base_offset: Offset) -> Result<i64, LogError> {
        let path = SegmentFile::Log.path(&self.path, base_offset);
        match self
            .dir
            .storage
            .open(&path, false)
            .and_then(|file| file.modified_ms())
        {
            // The segment was removed meanwhile.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(i64::MAX),
            modified => modified.map_err(|error| LogError::io("stat", &path, error)),
        }
    }

    /// Allocates disk space for a new segment, unless that would use the disk reserve. Nothing depends on this: it only
    /// makes later writes cheaper.
    pub(super) fn preallocate(&self, file: &dyn StorageFile, bytes: u64) {
        let room = || {
            self.dir
                .storage
                .available_bytes()
                .unwrap_or(0)
                .saturating_sub(self.dir.trash.bytes())
                .saturating_sub(self.dir.disk_reserve())
        };
        if file.size().is_ok_and(|size| size == 0) && room() > bytes {
            let _ = file.preallocate(bytes);
        }
    }

    /// Completes a lookup of the last index entry at or below `target`. May read from the disk.
    pub(super) fn find_entry(
        &self,
        base_offset: Offset,
        lookup: IndexLookup,
        target: Offset,
    ) -> Option<OffsetEntry> {
        match lookup {
            IndexLookup::Entry(entry) => entry,
            IndexLookup::File { len } => {
                let file = self.index_file(base_offset)?;
                find_in_file(&*file, base_offset, len, |entry| entry.offset <= target).ok()?
            }
        }
    }

    pub(super) fn index_file(&self, base_offset: Offset) -> Option<Arc<dyn StorageFile>> {
        let path = SegmentFile::OffsetIndex.path(&self.path, base_offset);
        self.dir.storage.open(&path, false).ok()
    }

    pub(super) fn read_seal(&self, base: Offset) -> Option<Seal> {
        let path = SegmentFile::Seal.path(&self.path, base);
        read_file(&*self.dir.storage, &path, SEAL_BYTES_MAX)
            .ok()?
            .and_then(|bytes| Seal::decode(&bytes))
    }

    /// The entries of a sealed segment's time index. `None` if the file is missing or damaged.
    pub(super) fn times_of(&self, base_offset: Offset, end: Offset) -> Option<Vec<TimeEntry>> {
        let seal = self.read_seal(base_offset)?;
        let bytes = self.read_index(SegmentFile::TimeIndex, base_offset);
        if crc32c::crc32c(&bytes) != seal.times_crc || bytes.is_empty() {
            return None;
        }
        parse_times(&bytes, base_offset, end)
    }

    /// The same for the entries of an active segment that have left the memory.
    pub(super) fn released_times(&self, base: Offset, released: ReleasedEntries) -> Option<Vec<TimeEntry>> {
        let bytes = self.read_index(SegmentFile::TimeIndex, base);
        parse_times(released.verified(&bytes)?, base, Offset::MAX)
    }

    /// The contents of an index file. Empty if it cannot be read.
    pub(super) fn read_index(&self, kind: SegmentFile, base: Offset) -> Vec<u8> {
        let bytes = read_file(&*self.dir.storage, &kind.path(&self.path, base), INDEX_BYTES_MAX);
        bytes.ok().flatten().unwrap_or_default()
    }

    /// An active segment's index with all entries in memory. `None` if its files are damaged or cannot be read. Fails only
    /// for lack of a file handle.
    pub(super) fn reload_index(
        &self,
        base: Offset,
        index: &ActiveIndex,
    ) -> Result<Option<ActiveIndex>, LogError> {
        let read = |kind: SegmentFile| {
            let path = kind.path(&self.path, base);
            match read_file(&*self.dir.storage, &path, INDEX_BYTES_MAX) {
                Err(error) if is_out_of_handles(&error) => Err(LogError::io("read", &path, error)),
                bytes => Ok(bytes.ok().flatten().unwrap_or_default()),
            }
        };
        Ok(index.reloaded(&read(SegmentFile::OffsetIndex)?, &read(SegmentFile::TimeIndex)?))
    }

    /// Loads the segment's index up to `end`. The caller adds the batches after the last entry again. If the newest
    /// timestamp is not that of a batch, the result is empty: with a wrong timestamp, retention would delete records
    /// too early or keep them for years.
    pub(super) fn load_index(&self, base: Offset, end: OffsetEntry) -> ActiveIndex {
        let read = |kind| self.read_index(kind, base);
        let index = ActiveIndex::load(
            base,
            &read(SegmentFile::OffsetIndex),
            &read(SegmentFile::TimeIndex),
            end,
        );
        if self.has_newest_timestamp(base, &index) {
            return index;
        }
        tracing::warn!(partition = %self.id, segment = base, "rebuilding a damaged time index");
        ActiveIndex::new(base)
    }

    /// Whether the last entry of the time index matches a batch.
    fn has_newest_timestamp(&self, base: Offset, index: &ActiveIndex) -> bool {
        let newest = index.last_time();
        let from = newest.and_then(|newest| {
            let lookup = index.find_last(|entry| entry.offset <= newest.offset);
            self.find_entry(base, lookup, newest.offset)
        });
        let path = SegmentFile::Log.path(&self.path, base);
        let file = self.dir.storage.open(&path, false);
        let Ok((size, file)) = file.and_then(|file| Ok((file.size()?, file))) else {
            return false;
        };
        let mut batches = BatchReader::new(from.map_or(0, |entry| entry.position)..size, INDEXED_BYTES);
        while let Ok(Some(batch)) = batches.next(|position, len| file.read_at(position, len).map(Bytes::from))
        {
            let header = batch.header;
            match newest {
                Some(newest) if header.last_offset() < newest.offset => {}
                Some(newest) => {
                    return (header.last_offset(), header.max_timestamp) == (newest.offset, newest.timestamp);
                }
                // Time entries may be missing only if there are no offset entries either, or if the batches have no
                // timestamps.
                None => return index.last().is_none() || header.max_timestamp < 0,
            }
        }
        newest.is_none()
    }

    /// Removes a segment's files. The `.log` file stays open until the mutation ends: see `MutationStep::finish`.
    pub(super) fn remove_segment(
        &self,
        entry: Option<EntryId>,
        segment: &mut Segment,
    ) -> Result<(), LogError> {
        if segment.file.is_none() {
            let path = SegmentFile::Log.path(&self.path, segment.base_offset);
            segment.file = self.dir.storage.open(&path, false).ok();
        }
        self.discard_segment(entry, segment.base_offset)
    }

    /// Moves a segment into this entry of the trash, or else destroys it.
    pub(super) fn discard_segment(&self, entry: Option<EntryId>, base: Offset) -> Result<(), LogError> {
        self.dir
            .trash
            .discard_segment(entry, &self.path, base)
            .map_err(|error| self.io_error("remove", base, error))
    }

    /// Removes a file without records.
    pub(super) fn remove(&self, path: &Path) -> Result<(), LogError> {
        remove_file_if_exists(&*self.dir.storage, path).map_err(|error| LogError::io("remove", path, error))
    }
}
