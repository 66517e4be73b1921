//! Settings of a log directory and of one log, and the parameters and results of appends and reads.

use bytes::Bytes;
use strom_types::{DirectoryIndex, LeaderEpoch, Offset, WallMs};

/// The default of [`LogDirConfig::disk_reserve_bytes`]. On a small disk, at most a tenth of the disk is reserved.
pub(crate) const DISK_RESERVE_DEFAULT: u64 = 256 << 20;
const SMALL_DISK_SHARE: u64 = 10;

/// Number of bytes to keep free on a disk of `total` bytes.
pub fn disk_reserve(configured: u64, total: u64) -> u64 {
    if configured == DISK_RESERVE_DEFAULT {
        configured.min(total / SMALL_DISK_SHARE)
    } else {
        configured
    }
}

/// How a flush makes many files durable. docs/concepts/durability.md has measurements.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum SyncMode {
    /// Whichever of the two is currently cheaper.
    #[default]
    Auto,
    /// One `fdatasync` for each file, many at once.
    EachFile,
    /// One `syncfs` for the whole file system.
    FileSystem,
}

/// Settings of a data directory. The defaults suit a broker, except for `node_id`, which must be set.
#[derive(Clone, Debug)]
pub struct LogDirConfig {
    /// `None` until the cluster is known: see [`crate::LogDir::registered`].
    pub cluster_id: Option<String>,
    pub node_id: i32,
    /// The index of a new directory. An existing directory remembers its own.
    pub directory_index: DirectoryIndex,
    /// Appends are refused if the file system has less free space than this, except those of groups and those that end
    /// transactions. By default, at most a tenth of a small disk is reserved.
    pub disk_reserve_bytes: u64,
    /// Limit for appended bytes that wait to be written to their segments, for all logs together.
    pub queue_bytes_max: usize,
    /// Limit for recently written bytes that are kept in memory for readers, for all logs together.
    pub tail_cache_bytes_max: usize,
    /// Age after which bytes are removed from the tail cache.
    pub tail_cache_ms_max: u64,
    /// Limit for recently written bytes that stay in the page cache, for all logs together.
    pub page_cache_bytes_max: u64,
    /// Limit for earlier producer states, which shorten truncations, for all logs together.
    pub recent_producers_bytes_max: usize,
    /// Whether logs [lend](crate::LendingLog::lend) ranges of their files. Once a process has set it, the directory keeps it.
    pub lends_ranges: bool,
    /// Until `Trash::confirm_pins`, the trash evicts only to keep writes from failing.
    pub awaits_trash_pins: bool,
    /// Limit for idle segment files that stay open, for all logs together.
    pub open_files_idle_max: usize,
    /// Limit for open segment files. When it is reached, work that opens more waits for a sync, after which some are
    /// closed.
    pub open_files_max: usize,
    /// Time between two recovery checkpoints. If little is appended, it is six times as long.
    pub checkpoint_interval_ms: u64,
    /// A write or sync that takes longer than this counts as failed, unless the disk finishes another operation
    /// meanwhile. 0 disables this.
    pub disk_timeout_ms: u64,
    /// How long to wait for another process that holds the directory's lock. A killed process may take a moment to end.
    pub lock_wait_ms: u64,
    pub sync_mode: SyncMode,
    /// Disk space for the write-ahead log of small appends. With 0 there is no write-ahead log, and every flush syncs
    /// the segments.
    pub wal_bytes_max: u64,
    pub wal_file_bytes: u64,
    /// With many busy logs, the write-ahead log is emptied less often, but at least after this many bytes. They wait in
    /// memory, in addition to `queue_bytes_max`.
    pub wal_release_bytes_max: u64,
    /// Number of threads that write large rounds to the segments.
    pub writers: usize,
    /// Whether to run background threads. Without them, tests call `LogDir::{write_round, flush_round, housekeep}`.
    pub threads: bool,
}

/// More idle files than this have no benefit.
const OPEN_FILES_IDLE_MAX: usize = 4_096;
/// Each writer copies about a gigabyte per second, and no disk takes more than this many.
const WRITERS_MAX: usize = 16;

impl Default for LogDirConfig {
    fn default() -> Self {
        // The other half is for connections, the controller's store, and short-lived files.
        let open_files_max = files_of_process() / 2;
        LogDirConfig {
            cluster_id: None,
            node_id: 0,
            directory_index: DirectoryIndex::FIRST,
            disk_reserve_bytes: DISK_RESERVE_DEFAULT,
            queue_bytes_max: 128 << 20,
            tail_cache_bytes_max: 32 << 20,
            tail_cache_ms_max: 2_000,
            page_cache_bytes_max: 1 << 30,
            recent_producers_bytes_max: 32 << 20,
            lends_ranges: false,
            awaits_trash_pins: false,
            open_files_idle_max: (open_files_max / 2).min(OPEN_FILES_IDLE_MAX),
            open_files_max,
            checkpoint_interval_ms: 10_000,
            disk_timeout_ms: 60_000,
            lock_wait_ms: 10_000,
            sync_mode: SyncMode::Auto,
            wal_bytes_max: 512 << 20,
            wal_file_bytes: 16 << 20,
            wal_release_bytes_max: 128 << 20,
            writers: strom_settings::cores().min(WRITERS_MAX),
            threads: true,
        }
    }
}

/// Number of files that this process may open.
fn files_of_process() -> usize {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    limit.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX))
}

/// Settings of one log, under Kafka's names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogConfig {
    pub segment_bytes: u32,
    pub segment_ms: i64,
    pub segment_jitter_ms: i64,
    /// How long the files of removed segments stay on the disk.
    pub file_delete_delay_ms: i64,
    /// How long deleted records stay in the trash. With 0, they do not enter it.
    pub trash_retention_ms: u64,
    pub index_interval_bytes: u32,
    pub segment_index_bytes: u32,
    pub producer_id_expiration_ms: i64,
    /// Whether appends are fsynced as they arrive (group commit). Otherwise they stay in the page cache until the
    /// segment rolls.
    pub durable: bool,
    /// In page-cache mode, once this many records are not fsynced, further records count as written only after an
    /// fsync.
    pub flush_messages: i64,
    /// In page-cache mode, written records are fsynced after this time.
    pub flush_ms: i64,
    /// Whether to allocate the disk space of a new segment up front.
    pub preallocate: bool,
}

impl Default for LogConfig {
    fn default() -> Self {
        LogConfig {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 3_600_000,
            segment_jitter_ms: 0,
            file_delete_delay_ms: 60_000,
            trash_retention_ms: 0,
            index_interval_bytes: 4_096,
            segment_index_bytes: 10 << 20,
            producer_id_expiration_ms: 24 * 3_600_000,
            durable: true,
            flush_messages: i64::MAX,
            flush_ms: i64::MAX,
            preallocate: false,
        }
    }
}

/// The parameters of a leader's append.
#[derive(Clone, Copy, Debug)]
pub struct LeaderAppend {
    pub leader_epoch: LeaderEpoch,
    pub now: WallMs,
    /// For `message.timestamp.type = LogAppendTime`: `now` replaces the batch's timestamps.
    pub log_append_time: bool,
}

/// The parameters of a follower's append.
#[derive(Clone, Copy, Debug)]
pub struct FollowerAppend {
    /// The epoch of the leader that sent the batches.
    pub leader_epoch: LeaderEpoch,
    pub now: WallMs,
}

/// The result of an append.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AppendInfo {
    pub base_offset: Offset,
    pub last_offset: Offset,
    /// Whether the batch is a retry of one that is already in the log. Then nothing was written, and the offsets are
    /// those of the first append.
    pub duplicate: bool,
    /// Set only for `LogAppendTime`.
    pub log_append_time: Option<WallMs>,
    pub log_start: Offset,
}

/// Whole batches, contiguous in memory. The first one contains the requested offset, or is the next one after it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReadChunk {
    pub records: Bytes,
    /// Offset of the first batch. If there are no records, the requested offset.
    pub base_offset: Offset,
    /// The offset to read from next.
    pub next_offset: Offset,
    /// The log's start and end before the read.
    pub log_start: Offset,
    pub log_end: Offset,
}

/// Like [`ReadChunk`], but in pieces, which saves a copy. See [`crate::Log::read_tail`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TailChunk {
    pub pieces: Vec<Bytes>,
    pub size_bytes: usize,
    pub base_offset: Offset,
    pub next_offset: Offset,
    pub log_start: Offset,
    pub log_end: Offset,
}
