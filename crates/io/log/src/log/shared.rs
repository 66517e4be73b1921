//! What the logs of a directory share: storage, queues, limits, and whether the directory has failed.

pub(crate) mod append_priority;
pub(crate) mod deleted_segments;
pub(crate) mod epoch_journal;
mod flush_deadlines;
pub(crate) mod io_errors;
pub(crate) mod kept_epochs;
pub(crate) mod mutations;
mod open_files;
pub(crate) mod producer_budget;
mod recent_pages;
mod reclaiming_file;
mod retrying_storage;
pub(crate) mod sync_set;
mod tail_cache;
mod watchdog;
pub(crate) mod work_queue;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use strom_locks::Mutex;
use strom_types::{DirectoryIndex, TopicIdPartition};

use super::listener::LogListener;
use crate::config::{LogDirConfig, disk_reserve};
use crate::durable_offsets::DurableOffsetMarks;
use crate::error::{AppendError, LogError};
use crate::format::oldest_segments::{OldestSegment, OldestSegments};
use crate::log::Log;
use crate::storage::Storage;
use crate::trash::Trash;
use crate::wal::Wal;
use append_priority::AppendPriority;
use deleted_segments::DeletedSegments;
use epoch_journal::{EpochJournal, EpochJournalFile};
use flush_deadlines::FlushDeadlines;
use io_errors::IoErrors;
use kept_epochs::KeptEpochs;
use mutations::MutationQueue;
use open_files::OpenFiles;
use producer_budget::ProducerBudget;
use recent_pages::RecentPages;
use retrying_storage::RetryingStorage;
use tail_cache::TailCache;
use watchdog::Watchdog;
use work_queue::WorkQueue;

/// What was read from the disk when the directory was opened.
pub(crate) struct StoredDirState {
    /// The sequence of the checkpoint, or 0 if there is none.
    pub(crate) checkpoint_seq: u64,
    /// Whether the checkpoint is damaged.
    pub(crate) checkpoint_lost: bool,
    pub(crate) durable_offsets: DurableOffsetMarks,
    pub(crate) journal: EpochJournal,
    pub(crate) index: DirectoryIndex,
}

pub(crate) struct DirShared {
    pub(crate) path: PathBuf,
    pub(crate) storage: Arc<dyn Storage>,
    pub(crate) config: LogDirConfig,
    pub(crate) listener: Arc<dyn LogListener>,
    pub(crate) queues: Queues,
    pub(crate) checkpoints: CheckpointState,
    space: DiskSpace,
    /// Held for a round of mutations.
    pub(crate) mutation_lock: Mutex<()>,
    pub(crate) journal: EpochJournalFile,
    pub(crate) kept_epochs: KeptEpochs,
    pub(crate) watchdog: Watchdog,
    pub(crate) io_errors: IoErrors,
    pub(crate) wal: Wal<Log>,
    pub(crate) open_files: Arc<OpenFiles>,
    pub(crate) tail_cache: TailCache,
    pub(crate) recent_pages: RecentPages,
    pub(crate) producer_budget: Arc<ProducerBudget>,
    pub(crate) durable_offsets: DurableOffsetMarks,
    pub(crate) deleted_segments: DeletedSegments,
    pub(crate) trash: Arc<Trash>,
    oldest_segments: OldestSegments,
    closing: AtomicBool,
    root_dirty: AtomicBool,
    /// Whether a partition's directory was renamed and the rename may not be durable yet.
    renamed: Mutex<bool>,
    failed: OnceLock<LogError>,
}

/// The logs that wait for one of the directory's threads.
#[derive(Default)]
pub(crate) struct Queues {
    pub(crate) write: WorkQueue,
    pub(crate) flush: WorkQueue,
    /// Logs in page-cache mode: no client waits for their flush, and it can take seconds.
    pub(crate) late_flush: WorkQueue,
    /// Holds no logs. It wakes the thread that empties the write-ahead log.
    pub(crate) wal_upkeep: WorkQueue,
    /// When `flush.ms` puts logs into `late_flush`.
    pub(crate) flush_deadlines: FlushDeadlines,
    /// Truncations, restarts and new log starts.
    pub(crate) mutations: MutationQueue,
    /// Starts of leader epochs, which wait for no other mutation.
    pub(crate) epoch_starts: MutationQueue,
}

/// How much may be appended before the memory or the disk is full.
struct DiskSpace {
    /// Appended bytes that wait to be written.
    queued_bytes: AtomicUsize,
    /// Bytes appended since the directory was opened.
    appended_bytes: AtomicU64,
    /// The value of `appended_bytes` at which no space is left, according to the last measurement.
    appended_bytes_max: AtomicU64,
    /// The configured reserve.
    reserve: AtomicU64,
    /// The reserve for a disk of this size, at the last measurement.
    measured_reserve: AtomicU64,
    is_full: AtomicBool,
}

/// The sequences of the directory's checkpoints; 0 = none.
pub(crate) struct CheckpointState {
    /// The checkpoint that was read at the start.
    loaded_seq: u64,
    is_lost: bool,
    /// The newest checkpoint begun.
    seq: AtomicU64,
    /// The newest checkpoint on the disk.
    durable_seq: AtomicU64,
}

impl CheckpointState {
    fn new(loaded_seq: u64, is_lost: bool) -> Self {
        CheckpointState {
            loaded_seq,
            is_lost,
            seq: AtomicU64::new(loaded_seq),
            durable_seq: AtomicU64::new(loaded_seq),
        }
    }

    pub(crate) fn loaded_seq(&self) -> u64 {
        self.loaded_seq
    }

    /// Whether the checkpoint was damaged when the directory was opened.
    pub(crate) fn is_lost(&self) -> bool {
        self.is_lost
    }

    pub(crate) fn seq(&self) -> u64 {
        self.seq.load(Ordering::Acquire)
    }

    pub(crate) fn durable_seq(&self) -> u64 {
        self.durable_seq.load(Ordering::Acquire)
    }

    /// Called before the first log's part of a checkpoint is collected. Returns the new sequence.
    pub(crate) fn begin(&self) -> u64 {
        self.seq.fetch_add(1, Ordering::AcqRel) + 1
    }

    /// Called once the checkpoint is on the disk.
    pub(crate) fn finish(&self, seq: u64) {
        self.durable_seq.store(seq, Ordering::Release);
    }
}

impl DirShared {
    pub(crate) fn new(
        path: PathBuf,
        storage: Arc<dyn Storage>,
        config: LogDirConfig,
        listener: Arc<dyn LogListener>,
        found: StoredDirState,
    ) -> Self {
        let files = Arc::new(OpenFiles::new(config.open_files_idle_max, config.open_files_max));
        let of_trash = Arc::new(RetryingStorage::new(storage.clone(), files.clone(), None));
        let trash = Arc::new(Trash::open(of_trash, &path, found.index));
        if !config.awaits_trash_pins {
            trash.confirm_pins();
        }
        let reserve = disk_reserve(
            config.disk_reserve_bytes,
            storage.total_bytes().unwrap_or(u64::MAX),
        );
        if storage
            .available_bytes()
            .is_ok_and(|available| available / 2 <= reserve)
        {
            // The first appends need the trash's space, so this cannot wait for the background.
            trash.measure();
        }
        let storage: Arc<dyn Storage> =
            Arc::new(RetryingStorage::new(storage, files.clone(), Some(trash.clone())));
        let wal = Wal::new(
            &path,
            storage.clone(),
            config.wal_bytes_max,
            config.wal_file_bytes,
            config.wal_release_bytes_max,
        );
        DirShared {
            path,
            storage,
            wal,
            listener,
            queues: Queues::default(),
            checkpoints: CheckpointState::new(found.checkpoint_seq, found.checkpoint_lost),
            space: DiskSpace {
                queued_bytes: AtomicUsize::new(0),
                appended_bytes: AtomicU64::new(0),
                appended_bytes_max: AtomicU64::new(u64::MAX),
                reserve: AtomicU64::new(config.disk_reserve_bytes),
                measured_reserve: AtomicU64::new(0),
                is_full: AtomicBool::new(false),
            },
            watchdog: Watchdog::default(),
            kept_epochs: KeptEpochs::default(),
            mutation_lock: Mutex::default(),
            journal: EpochJournalFile::new(found.journal),
            open_files: files,
            recent_pages: RecentPages::new(config.page_cache_bytes_max),
            producer_budget: ProducerBudget::new(config.recent_producers_bytes_max),
            tail_cache: TailCache::new(
                config.tail_cache_bytes_max,
                Duration::from_millis(config.tail_cache_ms_max),
            ),
            config,
            durable_offsets: found.durable_offsets,
            deleted_segments: DeletedSegments::default(),
            trash,
            oldest_segments: OldestSegments::default(),
            closing: AtomicBool::new(false),
            root_dirty: AtomicBool::new(false),
            renamed: Mutex::new(false),
            io_errors: IoErrors::default(),
            failed: OnceLock::new(),
        }
    }

    /// Checks whether `bytes` more may be appended now. `priority` is called only if the disk is full.
    pub(crate) fn admit(
        &self,
        bytes: usize,
        priority: impl FnOnce() -> AppendPriority,
    ) -> Result<(), AppendError> {
        self.check_alive()?;
        let reserve = self.space.measured_reserve.load(Ordering::Relaxed);
        let limit = self.space.appended_bytes_max.load(Ordering::Relaxed);
        let free = limit.saturating_sub(self.appended_bytes());
        if free < reserve {
            // Producers could otherwise fill the whole reserve before the next measurement.
            self.set_full(true);
        }
        if self.is_full() && !priority().may_leave(free.saturating_sub(bytes as u64), reserve) {
            return Err(AppendError::DiskFull);
        }
        let queued = self.backlog_bytes();
        // A batch that is larger than the whole limit is accepted if nothing else waits.
        if queued > 0 && queued.saturating_add(bytes) > self.config.queue_bytes_max {
            return Err(AppendError::Overloaded);
        }
        Ok(())
    }

    pub(crate) fn check_alive(&self) -> Result<(), LogError> {
        if self.is_closing() {
            return Err(LogError::DirFailed {
                path: self.path.clone(),
                reason: "it is closed".to_owned(),
            });
        }
        match self.failed.get() {
            None => Ok(()),
            Some(error) => Err(LogError::DirFailed {
                path: self.path.clone(),
                reason: error.to_string(),
            }),
        }
    }

    /// Reports the first failure. The directory then stays out of service until the process restarts.
    pub(crate) fn fail(&self, error: &LogError) {
        if self.failed.set(error.clone()).is_ok() {
            tracing::error!(dir = %self.path.display(), %error, "log directory failed");
            self.wal.fail(error);
            self.listener.failed(error);
        }
    }

    pub(crate) fn fail_with(&self, error: LogError) -> LogError {
        self.fail(&error);
        error
    }

    /// Makes everything in the directory durable. An error fails the directory.
    pub(crate) fn sync_all(&self) -> Result<(), LogError> {
        let synced = self.storage.sync_changes();
        synced.map_err(|error| self.fail_with(LogError::io("sync", &self.path, error)))
    }

    pub(crate) fn failure(&self) -> Option<&LogError> {
        self.failed.get()
    }

    pub(crate) fn queued(&self, bytes: usize) {
        self.space.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.space
            .appended_bytes
            .fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Bytes appended since this directory was opened.
    pub(crate) fn appended_bytes(&self) -> u64 {
        self.space.appended_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn release(&self, bytes: usize) {
        self.space.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    pub(crate) fn queued_bytes(&self) -> usize {
        self.space.queued_bytes.load(Ordering::Relaxed)
    }

    /// The queued bytes, less those that the write-ahead log keeps longer because many logs are busy.
    pub(crate) fn backlog_bytes(&self) -> usize {
        self.queued_bytes().saturating_sub(self.wal.postponed_bytes())
    }

    /// Whether appends may soon have to wait, because many bytes have not been written to their segments.
    pub(crate) fn is_backlogged(&self) -> bool {
        self.backlog_bytes() > self.config.queue_bytes_max / 4
    }

    pub(crate) fn disk_reserve(&self) -> u64 {
        let total = self.storage.total_bytes().unwrap_or(u64::MAX);
        disk_reserve(self.space.reserve.load(Ordering::Relaxed), total)
    }

    pub(crate) fn set_disk_reserve(&self, bytes: u64) {
        self.space.reserve.store(bytes, Ordering::Relaxed);
    }

    /// Records a measurement of the disk. No space is left when [`Self::appended_bytes`] reaches `appended_bytes_max`.
    pub(crate) fn record_space(&self, appended_bytes_max: u64, reserve: u64) {
        self.space
            .appended_bytes_max
            .store(appended_bytes_max, Ordering::Relaxed);
        self.space.measured_reserve.store(reserve, Ordering::Relaxed);
    }

    pub(crate) fn is_full(&self) -> bool {
        self.space.is_full.load(Ordering::Relaxed)
    }

    pub(crate) fn set_full(&self, full: bool) {
        if self.space.is_full.swap(full, Ordering::Relaxed) != full {
            if full {
                tracing::warn!(dir = %self.path.display(), "disk is full up to its reserve: appends are refused");
            } else {
                tracing::info!(dir = %self.path.display(), "disk has space again");
            }
        }
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Relaxed)
    }

    pub(crate) fn begin_closing(&self) -> bool {
        !self.closing.swap(true, Ordering::Relaxed)
    }

    /// Records that a partition's directory was created, renamed or removed.
    pub(crate) fn root_dirty(&self) {
        self.root_dirty.store(true, Ordering::Relaxed);
    }

    /// Records that a partition's directory was renamed away.
    pub(crate) fn renamed(&self) {
        self.root_dirty();
        *self.renamed.lock() = true;
    }

    /// Makes renames durable. Called before a log is created again, so that no old directory with its name can reappear
    /// after a crash.
    pub(crate) fn sync_renames(&self) -> Result<(), LogError> {
        let mut renamed = self.renamed.lock();
        if *renamed {
            let synced = self.storage.sync_dir(&self.path);
            synced.map_err(|error| self.fail_with(LogError::io("sync", &self.path, error)))?;
            *renamed = false;
        }
        Ok(())
    }

    pub(crate) fn take_root_dirty(&self) -> bool {
        self.root_dirty.swap(false, Ordering::Relaxed)
    }

    /// The oldest segment of a log whose files have not been read since the last clean stop.
    pub(crate) fn oldest_segment_of(&self, id: TopicIdPartition) -> Option<OldestSegment> {
        self.oldest_segments
            .of(&*self.storage, &self.path, self.checkpoints.loaded_seq(), id)
    }
}
