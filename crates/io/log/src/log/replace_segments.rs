//! Replaces segments with the compacted segment that was made from them. After a crash, the log has either the old ones
//! or the new one.
//!
//! The new segment's files lie beside the old ones, complete and synced, as `*.cleaned`. Writing a small file,
//! `<base>.swap`, makes the new segment valid. After a crash from then on, the next start finishes the replacement
//! before it opens the log. Truncations and new log starts wait until the replacement is done. Readers of an old
//! segment keep its file open and continue to read it.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use strom_trash::{EntryId, Reason};
use strom_types::Offset;

use super::Log;
use super::loader::LogLoader;
use crate::checksummed_text::{number, verified_lines, with_checksum};
use crate::error::LogError;
use crate::segment::{LogPosition, SEAL_BYTES_MAX, Segment, SegmentFile, offset_of_name, snapshot_path};
use crate::storage::{DirEntry, StorageFile, read_file, resize, write_all_at};

const CLEANED: &str = ".cleaned";
const SWAP: &str = "swap";
const SWAP_VERSION_LINE: &str = "strom-segment-swap 1";

/// A complete segment that a compaction pass reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SourceSegment {
    pub(crate) base: Offset,
    /// Where the next segment begins.
    pub(crate) end: Offset,
    pub(crate) size: u64,
    /// Whether it has an index of aborted transactions. Producer snapshots refer to the length of that index.
    pub(crate) has_aborted: bool,
}

/// A compacted segment that is complete on the disk.
pub(crate) struct Replacement<'a> {
    /// Adjacent segments. The new segment begins where the first of them does.
    pub(crate) sources: &'a [SourceSegment],
    pub(crate) segment: Segment,
    /// [`super::LogState::generation`] when they were read.
    pub(crate) generation: u64,
    /// Whether transaction markers were dropped.
    pub(crate) lacks_markers: bool,
    /// Why the sources from this base offset on enter the trash.
    pub(crate) trashed: Option<(Reason, Offset)>,
}

/// The contents of a swap file.
#[derive(Clone, Copy)]
struct SwapNote {
    /// Where the replaced segments end.
    end: Offset,
    /// The entry of the trash for the replaced segments from this base offset on.
    trash: Option<(EntryId, Offset)>,
}

impl SwapNote {
    fn entry_for(self, base: Offset) -> Option<EntryId> {
        self.trash
            .filter(|(_, from)| *from <= base)
            .map(|(entry, _)| entry)
    }

    fn encode(self) -> Vec<u8> {
        let trash = self
            .trash
            .map(|(entry, from)| format!("trash-entry {}\ntrash-from {from}\n", entry.0));
        with_checksum(format!(
            "{SWAP_VERSION_LINE}\nend {}\n{}",
            self.end,
            trash.unwrap_or_default()
        ))
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut lines = verified_lines(bytes)?;
        lines.next().filter(|line| *line == SWAP_VERSION_LINE)?;
        Some(SwapNote {
            end: number(lines.next(), "end")?,
            trash: number(lines.next(), "trash-entry")
                .map(EntryId)
                .zip(number(lines.next(), "trash-from")),
        })
    }
}

impl Replacement<'_> {
    /// Whether there is an index of aborted transactions, or an old one that has to be replaced by an empty one.
    fn has_txn_index(&self) -> bool {
        self.segment.aborted.len() > 0 || self.sources.iter().any(|source| source.has_aborted)
    }
}

/// Replaces segments with the compacted segments that were made from them.
pub(crate) struct SegmentReplacer<'a> {
    log: &'a Log,
}

impl Log {
    pub(crate) fn replacer(&self) -> SegmentReplacer<'_> {
        SegmentReplacer { log: self }
    }
}

impl SegmentReplacer<'_> {
    /// Returns whether the segments were replaced. They are not if they have changed since they were read.
    pub(crate) fn replace_segments(&self, new: Replacement<'_>) -> Result<bool, LogError> {
        let (Some(first), Some(last)) = (new.sources.first(), new.sources.last()) else {
            return Ok(false);
        };
        let note = swap_path(&self.log.files.path, first.base);
        let file = self.create_own(&note)?;
        if new.lacks_markers {
            self.remove_snapshots_before(last.end)?;
        }
        self.log.files.sync_dir()?;
        let _turn = self.log.files.dir.mutation_lock.lock();
        self.log.files.dir.check_alive()?;
        {
            let state = self.log.state.lock();
            if !state.has(new.sources, new.generation) || first.end <= state.offsets.start {
                return Ok(false);
            }
        }
        let trash = new.trashed.and_then(|(reason, from)| {
            let offsets = from.max(self.log.log_start_offset())..last.end;
            let records = self.log.files.deleted(&self.log.state.lock(), reason, offsets);
            Some((self.log.files.dir.trash.begin(&records)?, from))
        });
        let swap = SwapNote { end: last.end, trash };
        // From here on the new segment is valid. If a crash leaves the swap file incomplete, the new segment is not
        // valid.
        write_all_at(&*file, &swap.encode(), 0).map_err(|error| LogError::io("write", &note, error))?;
        let synced = file.sync_data();
        synced.map_err(|error| self.log.files.dir.fail_with(LogError::io("sync", &note, error)))?;
        let removed = self.put_in_place(new, swap)?;
        self.log.files.sync_dir()?;
        {
            let _io = self.log.io.lock();
            self.log.files.check_open(&self.log.state.lock())?;
            self.log
                .files
                .remove(&note)
                .map_err(|error| self.log.files.dir.fail_with(error))?;
        }
        self.log.files.sync_dir()?;
        // Dropped last, since freeing disk space takes time.
        drop(removed);
        Ok(true)
    }

    /// Removes snapshots that may contain an open transaction whose marker is about to be dropped. After a replay from
    /// such a snapshot, the transaction would never end.
    fn remove_snapshots_before(&self, offset: Offset) -> Result<(), LogError> {
        let _io = self.log.io.lock();
        let snapshots = {
            let mut state = self.log.state.lock();
            self.log.files.check_open(&state)?;
            state.snapshots.unwritten.retain(|base, _| *base >= offset);
            state.snapshots.offsets.clone()
        };
        for snapshot in snapshots.iter().filter(|snapshot| **snapshot < offset) {
            self.log
                .files
                .remove(&snapshot_path(&self.log.files.path, *snapshot))?;
        }
        let mut state = self.log.state.lock();
        state.snapshots.offsets.retain(|snapshot| *snapshot >= offset);
        state.recent_producers.forget_before(offset);
        Ok(())
    }

    /// Moves the new segment's files to their final names. Returns the old segments.
    fn put_in_place(&self, new: Replacement<'_>, swap: SwapNote) -> Result<Vec<Segment>, LogError> {
        let _io = self.log.io.lock();
        let base = new.segment.base_offset;
        let end = swap.end;
        let files = &self.log.files;
        let has_txn_index = new.has_txn_index();
        let (mut removed, snapshots) = {
            let mut state = self.log.state.lock();
            // If the log was deleted or quarantined meanwhile, its files are left as they are.
            self.log.files.check_open(&state)?;
            let at = state
                .segments
                .partition_point(|segment| segment.base_offset < base);
            if let Some(segment) = state.segments.get_mut(at) {
                // The file stays open, so that its disk space is not freed under the lock.
                let file = self.log.files.segment_file(segment).ok();
                segment.file = file;
            }
            files
                .dir
                .trash
                .take_segment(swap.entry_for(base), &files.path, base);
            for kind in SegmentFile::ALL {
                if kind != SegmentFile::TxnIndex || has_txn_index {
                    let to = kind.path(&self.log.files.path, base);
                    let renamed = self.log.files.dir.storage.rename(&cleaned(&to), &to);
                    renamed
                        .map_err(|error| self.log.files.dir.fail_with(LogError::io("replace", &to, error)))?;
                }
            }
            let old = at..at + new.sources.len();
            let removed: Vec<_> = state.segments.splice(old, [new.segment]).collect();
            state.forget_unsynced(&removed);
            // The durable end may be that of the last old segment, whose position is no longer valid.
            if state.offsets.durable.segment_base < end {
                state.offsets.durable = LogPosition::start_of(end);
            }
            // The tail may have records that were removed, at positions that are no longer valid.
            state.tail.evict(end);
            state.reads.hints.clear();
            state.replacements += 1;
            state.checkpoint_dirty = true;
            // The snapshots at the segment's ends are enough to begin a replay from.
            let is_inside = |snapshot: &mut Offset| (base + 1..end).contains(snapshot);
            let snapshots: Vec<_> = state.snapshots.offsets.extract_if(.., is_inside).collect();
            state
                .snapshots
                .unwritten
                .retain(|at, _| !(base + 1..end).contains(at));
            state.recent_producers.forget_before(end);
            (removed, snapshots)
        };
        for segment in removed.iter_mut().skip(1) {
            files
                .remove_segment(swap.entry_for(segment.base_offset), segment)
                .map_err(|error| self.log.files.dir.fail_with(error))?;
        }
        for snapshot in snapshots {
            self.log
                .files
                .remove(&snapshot_path(&self.log.files.path, snapshot))
                .map_err(|error| self.log.files.dir.fail_with(error))?;
        }
        Ok(removed)
    }

    pub(crate) fn create_cleaned(
        &self,
        kind: SegmentFile,
        base: Offset,
    ) -> Result<Arc<dyn StorageFile>, LogError> {
        self.create_own(&cleaned(&kind.path(&self.log.files.path, base)))
    }

    /// Creates an empty file. The lock and the check are needed because the directory of a deleted log may belong to a
    /// new one.
    pub(crate) fn create_own(&self, path: &Path) -> Result<Arc<dyn StorageFile>, LogError> {
        let _io = self.log.io.lock();
        self.log.files.check_open(&self.log.state.lock())?;
        let file = self.log.files.dir.storage.open(path, true);
        let file = file.and_then(|file| resize(&*file, path, 0).map(|()| file));
        file.map_err(|error| LogError::io("create", path, error))
    }

    /// Removes the temporary files of an unfinished pass.
    pub(crate) fn discard_cleaned(&self) {
        let _io = self.log.io.lock();
        if self.log.files.dir.check_alive().is_err()
            || self.log.files.check_open(&self.log.state.lock()).is_err()
        {
            return;
        }
        let entries = self
            .log
            .files
            .dir
            .storage
            .list(&self.log.files.path)
            .unwrap_or_default();
        for entry in entries.iter().filter(|entry| is_of_replacement(entry)) {
            if let Err(error) = self.log.files.remove(&self.log.files.path.join(&entry.name)) {
                tracing::warn!(partition = %self.log.files.id, %error, "cannot delete an incomplete compacted segment; the next start will");
            }
        }
    }
}

impl LogLoader<'_> {
    /// Called after a crash, before the log's segments are read. Finishes a replacement that has a swap file and
    /// removes all other temporary files. Returns whether there was anything to do.
    pub(super) fn finish_replacements(&self, entries: &[DirEntry]) -> Result<bool, LogError> {
        if !entries.iter().any(is_of_replacement) {
            return Ok(false);
        }
        let swaps = entries
            .iter()
            .filter_map(|entry| offset_of_name(&entry.name, SWAP));
        for base in swaps {
            let path = swap_path(&self.files.path, base);
            let note = read_file(&*self.files.dir.storage, &path, SEAL_BYTES_MAX);
            let note = note.map_err(|error| LogError::io("read", &path, error))?;
            match note.as_deref().and_then(SwapNote::decode) {
                Some(swap) => self.finish_swap(entries, base, swap)?,
                None => self.files.remove(&path)?,
            }
        }
        for entry in entries.iter().filter(|entry| entry.name.ends_with(CLEANED)) {
            self.files.remove(&self.files.path.join(&entry.name))?;
        }
        Ok(true)
    }

    fn finish_swap(&self, entries: &[DirEntry], base: Offset, swap: SwapNote) -> Result<(), LogError> {
        tracing::info!(partition = %self.files.id, segment = base, "finishing the replacement of compacted segments");
        for kind in SegmentFile::ALL {
            let to = kind.path(&self.files.path, base);
            let from = cleaned(&to);
            if entries.iter().any(|entry| from.ends_with(&entry.name)) {
                if kind == SegmentFile::Log {
                    self.files
                        .dir
                        .trash
                        .take_segment(swap.entry_for(base), &self.files.path, base);
                }
                let renamed = self.files.dir.storage.rename(&from, &to);
                renamed.map_err(|error| LogError::io("replace", &to, error))?;
            }
        }
        let inside = |suffix: &'static str| {
            let offsets = entries
                .iter()
                .filter_map(move |entry| offset_of_name(&entry.name, suffix));
            offsets.filter(move |offset| (base + 1..swap.end).contains(offset))
        };
        for old in inside("log") {
            self.files.discard_segment(swap.entry_for(old), old)?;
        }
        for snapshot in inside("snapshot") {
            self.files.remove(&snapshot_path(&self.files.path, snapshot))?;
        }
        self.files.sync_dir()?;
        self.files.remove(&swap_path(&self.files.path, base))?;
        self.files.sync_dir()
    }
}

fn is_of_replacement(entry: &DirEntry) -> bool {
    entry.name.ends_with(CLEANED) || offset_of_name(&entry.name, SWAP).is_some()
}

fn cleaned(path: &Path) -> PathBuf {
    let mut name = OsString::from(path);
    name.push(CLEANED);
    name.into()
}

fn swap_path(dir: &Path, base: Offset) -> PathBuf {
    dir.join(format!("{base:020}.{SWAP}"))
}
