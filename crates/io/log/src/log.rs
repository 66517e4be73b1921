//! One partition's log: its state, its invariants and plain accessors. Each operation has a file of its own below this
//! one.

mod append_as_follower;
mod append_as_leader;
mod append_copied;
mod checkpoint;
mod epoch_file;
mod files;
mod first_batch;
mod flush;
mod gap_batch;
mod index_check;
mod kept_records;
mod lending;
mod listener;
mod loader;
mod log_start_offset;
mod mutate;
mod mutation;
mod page_cache;
mod read;
mod read_file;
mod recent_producers;
mod record_hold;
mod repair;
mod repeated_loans;
mod replace_segments;
mod replay;
mod retain;
mod roll;
mod scrub;
mod sealer;
mod segment_copy;
pub(crate) mod shared;
mod snapshot_check;
mod state;
mod tiered;
mod timestamps;
mod transactions;
mod trashing;
mod truncation;
mod unsynced;
mod wal_part;
mod write;

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{SystemTime, UNIX_EPOCH};

use strom_locks::{Mutex, MutexGuard};
use strom_types::{LeaderEpoch, Offset, TopicIdPartition, WallMs};

use crate::config::LogConfig;
use crate::error::LogError;
use crate::format::log_checkpoint::CheckpointEntry;
use crate::producers::ProducerState;
use crate::tail::Tail;
use shared::DirShared;
use shared::epoch_journal::EpochStart;

pub(crate) use checkpoint::LogCheckpoint;
pub(crate) use files::LogFiles;
pub(crate) use flush::{CloseOutcome, FlushTicket};
pub(crate) use lending::Loans;
pub use lending::{LendingLog, LentChunk};
pub use listener::LogListener;
pub(crate) use mutate::MutationStep;
pub use mutation::{CompletedMutation, Mutation};
pub use record_hold::RecordHold;
pub use repair::{DamagedRange, LogRepair};
pub(crate) use replace_segments::{Replacement, SourceSegment};
pub(crate) use scrub::{ScrubOutcome, SegmentScrub};
pub use shared::io_errors::LogIoError;
pub(crate) use state::{LogState, Phase};
pub use tiered::{CompleteSegment, LogSegments, TieredLog, snapshot_stable_offset};
pub use transactions::LogLayout;
pub(crate) use trashing::DepartingLog;
pub(crate) use wal_part::WalCandidate;
pub(crate) use write::WriteResult;

/// The lock that a caller must hold to change a log's files.
pub(crate) type IoGuard<'a> = MutexGuard<'a, ()>;

/// One partition's log. It has two locks. `io` serializes everything that changes files (a round of the writer, a
/// truncation, a deletion) and is taken first. `state` guards everything in memory and is held for microseconds.
pub struct Log {
    pub(crate) files: LogFiles,
    io: Mutex<()>,
    pub(crate) state: Mutex<LogState>,
    /// Held while a compaction pass runs.
    pub(crate) compaction: Mutex<()>,
}

/// The log's offsets and size.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LogExtent {
    pub start: Offset,
    pub end: Offset,
    pub size_bytes: u64,
    /// 0 if the log's files have not been read since a clean stop.
    pub segments: usize,
    /// Number of idempotent and transactional producers that the log remembers.
    pub producers: usize,
}

/// What is left to clean up after a log was deleted.
pub(crate) struct DeletedLog {
    pub(crate) has_dir: bool,
    pub(crate) is_in_wal: bool,
}

impl Log {
    /// `entry` is what a clean stop recorded. Without it, the log is new or still has to be [recovered](Self::recover).
    pub(crate) fn new(
        id: TopicIdPartition,
        topic: &str,
        dir: Arc<DirShared>,
        config: LogConfig,
        entry: Option<CheckpointEntry>,
        journaled: Vec<EpochStart>,
    ) -> Arc<Self> {
        let is_unread = entry.is_some();
        let state = LogState {
            jitter_seed: roll::jitter_seed(id),
            ..LogState::new(config, entry, journaled)
        };
        let path = dir.path.join(id.to_string()).into_boxed_path();
        Arc::new_cyclic(|weak| Log {
            files: LogFiles {
                id,
                topic: topic.into(),
                path,
                dir,
                may_have_transactions: AtomicBool::new(is_unread),
                weak: weak.clone(),
            },
            io: Mutex::new(()),
            state: Mutex::new(state),
            compaction: Mutex::default(),
        })
    }

    /// Opens the log after a crash, or without a checkpoint, and finds its end. A damaged log is quarantined. Returns
    /// whether the epoch file is wrong and must be [replaced](Mutation::TruncateTo) before anything is appended.
    pub(crate) fn recover(&self, entry: Option<&CheckpointEntry>) -> Result<bool, LogError> {
        let mut state = self.state.lock();
        self.files
            .load(&mut state, entry)
            .map(|()| state.epoch_file.has_epochs_past_end)
    }

    pub fn id(&self) -> TopicIdPartition {
        self.files.id
    }

    /// The data directory that holds the log.
    pub fn data_dir(&self) -> &Path {
        &self.files.dir.path
    }

    pub fn topic(&self) -> &str {
        &self.files.topic
    }

    pub fn config(&self) -> LogConfig {
        self.state.lock().config
    }

    pub fn set_config(&self, config: LogConfig) {
        let mut state = self.state.lock();
        if !config.durable {
            state.safe_before = (state.generation, state.safe_offset());
        }
        state.config = config;
        // Until now, bytes may have been left in the page cache.
        if state.lacks_sync() || state.has_too_many_unflushed() {
            self.files.queue_flush(&mut state);
        }
    }

    pub fn log_start_offset(&self) -> Offset {
        self.state.lock().offsets.start
    }

    /// The log end offset (LEO): the offset of the next record.
    pub fn log_end_offset(&self) -> Offset {
        self.state.lock().offsets.end
    }

    /// Everything below this offset survives the end of the process: it is in the page cache or on the disk.
    pub fn written_offset(&self) -> Offset {
        let state = self.state.lock();
        state.offsets.written.offset.max(state.offsets.durable.offset)
    }

    /// Everything below this offset is as safe as the topic's settings demand. In durable mode it survives a power
    /// loss. In page-cache mode it survives the end of the process, and records that `flush.messages` covers count once
    /// they are on the disk.
    pub fn safe_offset(&self) -> Offset {
        self.state.lock().safe_offset()
    }

    /// Everything below this offset survives a power loss.
    pub fn durable_offset(&self) -> Offset {
        self.state.lock().offsets.durable.offset
    }

    /// Size of all segments, including bytes that are only in memory.
    pub fn size_bytes(&self) -> u64 {
        self.state.lock().size_bytes()
    }

    pub fn extent(&self) -> LogExtent {
        let state = self.state.lock();
        LogExtent {
            start: state.offsets.start,
            end: state.offsets.end,
            size_bytes: state.size_bytes(),
            segments: state.segments.len(),
            producers: state.producers.len(),
        }
    }

    /// The epoch of the newest batch or the newest epoch assigned, whichever is later. [`LeaderEpoch::NONE`] if there
    /// is none.
    pub fn latest_epoch(&self) -> LeaderEpoch {
        let state = self.state.lock();
        match &state.phase {
            Phase::Closed(entry) => entry.latest_epoch,
            _ => state.epochs.latest(),
        }
    }

    /// Whether the log's files have been read. After a clean stop this happens at first use.
    pub fn is_loaded(&self) -> bool {
        !matches!(self.state.lock().phase, Phase::Closed(_))
    }

    /// Whether the log takes requests: false once it is deleted or quarantined.
    pub fn is_in_service(&self) -> bool {
        matches!(self.state.lock().phase, Phase::Open | Phase::Closed(_))
    }

    /// Reads the log's files, unless this has been done already.
    pub fn preload(&self) -> Result<(), LogError> {
        self.opened().map(drop)
    }

    /// The damage because of which the log is quarantined, if any.
    pub fn quarantined(&self) -> Option<LogError> {
        match &self.state.lock().phase {
            Phase::Quarantined(error) => Some(error.clone()),
            _ => None,
        }
    }

    /// The largest epoch that is at most `epoch`, and its end offset (KIP-101, `EpochEndOffset`). `None` if the log
    /// does not know the epoch yet.
    pub fn end_offset_for_epoch(
        &self,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, LogError> {
        let state = self.opened()?;
        Ok(state.epochs.end_offset_for(epoch, state.offsets.end))
    }

    /// The first leader epoch that the log knows. [`LeaderEpoch::NONE`] if there is none.
    pub fn oldest_epoch(&self) -> Result<LeaderEpoch, LogError> {
        let state = self.opened()?;
        let oldest = state.epochs.entries().first();
        Ok(oldest.map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch))
    }

    /// Leader epochs with their start offsets, oldest first.
    pub fn epoch_entries(&self) -> Result<Vec<(LeaderEpoch, Offset)>, LogError> {
        Ok(self.opened()?.epochs.entries().to_vec())
    }

    /// All idempotent and transactional producers, sorted by id.
    pub fn producer_states(&self) -> Result<Vec<ProducerState>, LogError> {
        Ok(self.opened()?.producers.states())
    }

    /// Forgets producers that have been idle for `producer.id.expiration.ms`. If a producer is forgotten too early, its
    /// retry is appended twice. So `now` must not come from a clock that has just jumped ahead.
    pub fn expire_producers(&self, now: WallMs) {
        let mut state = self.state.lock();
        let expiration_ms = state.config.producer_id_expiration_ms;
        state.producers.expire(now, expiration_ms);
    }

    pub(crate) fn lock_io(&self) -> IoGuard<'_> {
        self.io.lock()
    }

    /// Closes the log permanently: later requests are refused. Returns whether the caller has to remove a directory,
    /// and whether the write-ahead log holds bytes that must not be replayed.
    pub(crate) fn mark_deleted(&self) -> DeletedLog {
        let _io = self.io.lock();
        let mut state = self.state.lock();
        let waiting: usize = state
            .tail
            .from(state.offsets.written.offset)
            .map(crate::tail::TailBatches::len)
            .sum();
        self.files.dir.release(waiting);
        self.files.dir.io_errors.forget(self.files.id);
        state.phase = Phase::Deleted;
        state.generation += 1;
        state.tail = Tail::default();
        state.rolls.clear();
        state.segments.clear();
        state.unsynced.clear();
        DeletedLog {
            has_dir: std::mem::take(&mut state.partition_dir.exists),
            is_in_wal: self.files.dir.wal.counts(state.wal_seq),
        }
    }

    /// Locks the state, after reading the log's files if necessary.
    fn opened(&self) -> Result<MutexGuard<'_, LogState>, LogError> {
        let mut state = self.state.lock();
        self.ensure_open(&mut state)?;
        Ok(state)
    }

    fn ensure_open(&self, state: &mut LogState) -> Result<(), LogError> {
        match &state.phase {
            Phase::Open => Ok(()),
            Phase::Quarantined(error) => Err(error.clone()),
            Phase::Deleted => Err(LogError::Deleted(self.files.id)),
            Phase::Closed(entry) => {
                let entry = entry.clone();
                self.files.load(state, Some(&entry))
            }
        }
    }
}

pub(crate) fn wall_now() -> WallMs {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    WallMs(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log")
            .field("id", &self.files.id)
            .field("topic", &self.files.topic)
            .finish_non_exhaustive()
    }
}
