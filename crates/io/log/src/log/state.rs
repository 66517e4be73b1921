//! Everything that a log keeps in memory, and the order of its offsets.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Instant;

use strom_types::Offset;

use super::lending::Loans;
use super::page_cache::{FileReads, RecentRecords};
use super::recent_producers::RecentProducers;
use super::record_hold::RecordHolds;
use super::repeated_loans::RepeatedLoans;
use super::shared::epoch_journal::EpochStart;
use super::unsynced::{PendingSync, UnsyncedFiles};
use crate::config::LogConfig;
use crate::epoch_cache::EpochCache;
use crate::error::LogError;
use crate::format::leader_epoch_checkpoint::{CleanerCheckpoint, EpochFileUpdate};
use crate::format::log_checkpoint::CheckpointEntry;
use crate::producers::Producers;
use crate::segment::{LogPosition, Segment};
use crate::storage::StorageFile;
use crate::tail::Tail;

#[derive(Debug)]
pub(crate) enum Phase {
    /// Known from the checkpoint of a clean stop. The log's files have not been read yet.
    Closed(CheckpointEntry),
    Open,
    /// It could not be opened, because it is damaged below the offset that was fsynced. Only a repair changes its files.
    Quarantined(LogError),
    Deleted,
}

/// Everything that a log's `state` lock guards.
pub(crate) struct LogState {
    pub(crate) phase: Phase,
    pub(crate) config: LogConfig,
    pub(crate) offsets: Offsets,
    pub(crate) epochs: EpochCache,
    pub(crate) epoch_file: EpochFileChanges,
    pub(crate) producers: Producers,
    pub(crate) recent_producers: RecentProducers,
    pub(crate) snapshots: Snapshots,
    /// Oldest first. The last one is the active segment. Empty until the first append.
    pub(crate) segments: Vec<Segment>,
    pub(crate) tail: Tail,
    /// Segment boundaries in the unwritten tail. Each has the producer state as of there, for a snapshot.
    pub(crate) rolls: VecDeque<(Offset, Producers)>,
    pub(crate) partition_dir: PartitionDir,
    /// Files that the next flush syncs.
    pub(crate) unsynced: UnsyncedFiles,
    /// Number of flushes begun.
    pub(crate) flushes: u64,
    /// The safe offset under earlier settings, with its `generation`. A change of settings must not lower the safe
    /// offset.
    pub(crate) safe_before: (u64, Offset),
    /// When a checkpoint first found written bytes that no flush covers yet, as happens in page-cache mode.
    pub(crate) unflushed_since: Option<Instant>,
    pub(crate) queued: QueueMembership,
    /// Something that a checkpoint records has changed since the last one.
    pub(crate) checkpoint_dirty: bool,
    /// The files are still longer than the log. Nothing may be appended until they are cut.
    pub(crate) is_cut_pending: bool,
    /// The writer could not open a file. Nothing may be appended until it can.
    pub(crate) lacks_file_handle: bool,
    /// The log's newest entry in the write-ahead log, or 0.
    pub(crate) wal_seq: u64,
    /// See [`segment_ms`](Self::segment_ms).
    pub(crate) jitter_seed: u32,
    /// Number of truncations. Work that is done without the lock checks it to notice a truncation.
    pub(crate) generation: u64,
    /// Number of segments that compaction has replaced. Positions in an old file mean nothing in the new one.
    pub(crate) replacements: u64,
    pub(crate) cleaned: CleanerCheckpoint,
    pub(crate) reads: Reads,
    pub(crate) loans: Loans,
    pub(crate) holds: RecordHolds,
}

/// The log's offsets. `start` ≤ `end`, and `durable`, `entered` and `written` ≤ `end`. The tail holds everything from
/// `written` on. This is checked after every change. `start` passes `durable` only if DeleteRecords is faster than the
/// disk.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Offsets {
    pub(crate) start: Offset,
    /// Everything below it is on the disk, either in the segments or in the write-ahead log.
    pub(crate) durable: LogPosition,
    /// Everything below it is durable, or in an entry of the write-ahead log that is being written.
    pub(crate) entered: Offset,
    /// Everything below it is in the page cache.
    pub(crate) written: LogPosition,
    pub(crate) end: Offset,
}

/// Changes that the partition's epoch file lacks, and the pending writes of it.
#[derive(Debug, Default)]
pub(crate) struct EpochFileChanges {
    /// The epoch cache has entries that the file lacks.
    pub(crate) lacks_epochs: bool,
    /// Entries in the directory's journal of epoch starts that the file lacks, oldest first.
    pub(crate) journaled: Vec<EpochStart>,
    /// The epoch cache includes the journal up to this sequence.
    pub(crate) journal_seq: u64,
    /// Changes that the next checkpoint will include: see `LeaderEpochCheckpoint`.
    pub(crate) update: EpochFileUpdate,
    /// Number of rewrites of the file.
    pub(crate) version: u64,
    /// A mutation that replaces the file is under way.
    pub(crate) is_pending: bool,
    /// The file has epochs that begin past the log's end, because a crash has shortened the log.
    pub(crate) has_epochs_past_end: bool,
}

/// The producer snapshots on the disk.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    pub(crate) offsets: Vec<Offset>,
    /// Snapshots at the starts of segments that recovery could not write. The log start waits for the one that it needs.
    pub(crate) unwritten: BTreeMap<Offset, Vec<u8>>,
    /// Bytes of batches since the newest snapshot. May be too high, never too low.
    pub(crate) bytes_since: u64,
}

/// What is known of the partition's directory.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PartitionDir {
    pub(crate) exists: bool,
    /// The directory's own name is durable.
    pub(crate) is_durable: bool,
    /// Names in the directory that were changed.
    pub(crate) names: PendingSync,
    /// The file that names the topic.
    pub(crate) metadata: PendingSync,
}

/// The queues that the log is in.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct QueueMembership {
    pub(crate) write: bool,
    pub(crate) flush: bool,
    /// The log is in the directory's `flush_deadlines`.
    pub(crate) flush_by_age: bool,
    /// The offset of a requested log start.
    pub(crate) start: Option<Offset>,
}

/// Where recent reads of the log's files ended. Used as hints for the next ones.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    pub(crate) from_files: FileReads,
    pub(crate) recent: RecentRecords,
    /// Where recent readers are expected to continue, oldest first.
    pub(crate) hints: Vec<LogPosition>,
    /// Absent in the many logs that never lend.
    pub(crate) repeated_loans: Option<Box<RepeatedLoans>>,
}

impl LogState {
    /// `entry` is what a clean stop recorded of the log.
    pub(super) fn new(config: LogConfig, entry: Option<CheckpointEntry>, journaled: Vec<EpochStart>) -> Self {
        let entry = entry.map(|mut entry| {
            if let Some(start) = journaled.last().filter(|start| start.seq > entry.journal_seq) {
                entry.latest_epoch = entry.latest_epoch.max(start.epoch);
            }
            entry
        });
        let end = entry.as_ref().map(|entry| entry.recovery).unwrap_or_default();
        LogState {
            config,
            offsets: Offsets {
                start: entry.as_ref().map_or(0, |entry| entry.log_start),
                durable: end,
                entered: 0,
                written: end,
                end: end.offset,
            },
            partition_dir: PartitionDir {
                exists: entry.is_some(),
                is_durable: entry.is_some(),
                ..PartitionDir::default()
            },
            phase: entry.map_or(Phase::Open, Phase::Closed),
            epochs: EpochCache::default(),
            epoch_file: EpochFileChanges {
                journaled,
                ..EpochFileChanges::default()
            },
            producers: Producers::default(),
            recent_producers: RecentProducers::default(),
            snapshots: Snapshots::default(),
            segments: Vec::new(),
            tail: Tail::default(),
            rolls: VecDeque::new(),
            unsynced: UnsyncedFiles::default(),
            flushes: 0,
            safe_before: (0, 0),
            unflushed_since: None,
            queued: QueueMembership::default(),
            checkpoint_dirty: false,
            is_cut_pending: false,
            lacks_file_handle: false,
            wal_seq: 0,
            jitter_seed: 0,
            generation: 0,
            replacements: 0,
            cleaned: CleanerCheckpoint::default(),
            reads: Reads::default(),
            loans: Loans::default(),
            holds: RecordHolds::default(),
        }
    }

    /// Ends the log at `end`. Everything below it is in files.
    pub(super) fn end_at(&mut self, end: LogPosition) {
        self.offsets.written = end;
        self.offsets.durable = end;
        self.offsets.entered = end.offset;
        self.offsets.end = end.offset;
    }

    /// Size of all segments, including bytes that are only in memory.
    pub(crate) fn size_bytes(&self) -> u64 {
        match &self.phase {
            Phase::Closed(entry) => entry.size_bytes,
            _ => self.segments.iter().map(|segment| segment.size).sum(),
        }
    }

    pub(crate) fn assert_order(&self) {
        let offsets = &self.offsets;
        debug_assert!(offsets.start <= offsets.end, "{offsets:?}");
        debug_assert!(offsets.durable.offset <= offsets.end, "{offsets:?}");
        debug_assert!(offsets.entered <= offsets.end, "{offsets:?}");
        debug_assert!(offsets.written.offset <= offsets.end, "{offsets:?}");
        debug_assert!(offsets.written.offset == offsets.end || self.tail.covers(offsets.written.offset));
    }

    /// See [`Log::safe_offset`](super::Log::safe_offset).
    pub(crate) fn safe_offset(&self) -> Offset {
        let durable = self.offsets.durable.offset;
        if self.config.durable {
            return durable;
        }
        let unflushed_max = self.config.flush_messages.max(1) - 1;
        let safe = self
            .offsets
            .written
            .offset
            .min(durable.saturating_add(unflushed_max));
        let (generation, before) = self.safe_before;
        let before = if generation == self.generation { before } else { 0 };
        safe.max(durable).max(before)
    }

    /// Whether producers in page-cache mode wait for the next flush.
    pub(crate) fn has_too_many_unflushed(&self) -> bool {
        let unflushed = self
            .offsets
            .written
            .offset
            .saturating_sub(self.offsets.durable.offset);
        !self.config.durable && unflushed >= self.config.flush_messages
    }

    /// Whether the write-ahead log has bytes that the segments lack.
    pub(crate) fn is_behind_wal(&self) -> bool {
        self.offsets.written.offset < self.offsets.durable.offset.max(self.offsets.entered)
    }

    /// Whether the segments have bytes that should be durable and are not.
    pub(crate) fn lacks_sync(&self) -> bool {
        self.config.durable && self.offsets.written.offset > self.offsets.durable.offset
    }

    /// The file that was written last, if it is open.
    pub(crate) fn written_file(&self) -> Option<Arc<dyn StorageFile>> {
        let base = self.offsets.written.segment_base;
        let segment = self.segments.iter().rev().find(|s| s.base_offset == base)?;
        segment.file.clone()
    }

    pub(crate) fn latest_snapshot_at_most(&self, offset: Offset) -> Option<Offset> {
        self.snapshots
            .offsets
            .iter()
            .copied()
            .filter(|snapshot| *snapshot <= offset)
            .max()
    }
}
