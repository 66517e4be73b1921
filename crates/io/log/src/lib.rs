//! Partition logs on disk: Kafka's segments, one writer and one group-commit flusher per directory, and crash recovery.
//!
//! [`LogDir`] owns a data directory, and [`Log`] is one partition in it. *Written* means in the page cache, *flushed*
//! means on the disk. A [`LogListener`] receives events for both. `OVERVIEW.md` beside this crate's manifest describes
//! the design.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests damage files"))]

mod aborted;
mod batch_reader;
mod batch_search;
mod checksummed_text;
mod compaction;
mod config;
mod dir;
mod dirs;
mod durable_offsets;
mod epoch_cache;
mod error;
mod format;
mod index;
pub mod inspect;
mod intact_batches;
mod log;
mod neighbours;
mod partition_checksum;
mod partition_dirs;
mod producers;
mod retention;
mod scrub;
mod segment;
mod storage;
mod tail;
#[cfg(test)]
mod test_log;
mod trash;
mod wal;
mod walk;

pub use compaction::{
    CompactionConfig, CompactionControl, CompactionError, CompactionMemory, CompactionStats, CompactionTerms,
    Dirtiness, SkipError, SkipPlan, skip_damage,
};
pub use config::{
    AppendInfo, FollowerAppend, LeaderAppend, LogConfig, LogDirConfig, ReadChunk, SyncMode, TailChunk,
    disk_reserve,
};
pub use dir::{
    DamagedLogFiles, LogDir, MetadataFile, MetadataFrame, ScrubStep, Scrubber, SetAsideLog,
    make_starting_room, make_starting_room_on,
};
pub use dirs::{LogDirs, MissingDir};
pub use error::{AppendError, LogError, ReadError};
pub use log::{
    CompleteSegment, CompletedMutation, DamagedRange, LendingLog, LentChunk, Log, LogExtent, LogIoError,
    LogLayout, LogListener, LogRepair, LogSegments, Mutation, RecordHold, TieredLog, snapshot_stable_offset,
};
pub use neighbours::first_neighbour;
pub use producers::{AbortedTransaction, NewTransaction, PRODUCER_BYTES, ProducerError, ProducerState};
pub use retention::Retention;
#[cfg(any(test, feature = "fault-storage"))]
pub use storage::FaultStorage;
pub use storage::{DirEntry, DiskStorage, DurableFile, Storage, StorageFile, StorageLock, UncachedFile};
pub use trash::{Disposal, Trash, TrashPin, TrashPolicy};
