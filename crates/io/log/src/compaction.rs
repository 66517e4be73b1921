//! Log compaction: keeps the last record of each key, like Kafka's `LogCleaner`.
//!
//! The *dirty* part of a log is what no pass has covered yet. A pass records the latest offset of each key in the dirty
//! part. Then it reads all complete segments up to the end of that part, oldest first, and rewrites those that hold
//! superseded records. `log/replace_segments.rs` puts the new segments in place. Offsets do not change. Because of this
//! order, a tombstone is dropped only after every older record of its key.

mod batches;
mod dirty;
mod erasure;
mod filter;
mod key_map;
mod pass;
mod skip;
mod transactions;
mod writer;

use strom_types::{ExpiryHold, Offset, TopicIdPartition, WallMs};
use thiserror::Error;

pub(crate) use self::erasure::erase_deleted;
pub use self::skip::{SkipError, SkipPlan, skip_damage};
use crate::error::LogError;

/// A topic's settings, under Kafka's names.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct CompactionConfig {
    pub min_cleanable_dirty_ratio: f64,
    pub min_compaction_lag_ms: i64,
    pub max_compaction_lag_ms: i64,
    pub delete_retention_ms: i64,
}

/// The conditions under which a log is compacted.
#[derive(Clone, Copy, Debug)]
pub struct CompactionTerms {
    pub config: CompactionConfig,
    /// Records from this offset on are not compacted. It is the high watermark, or the first offset of an open
    /// transaction.
    pub below: Offset,
    pub now: WallMs,
    /// Which records and tombstones have not aged by `now` yet.
    pub hold: ExpiryHold,
    /// It is later than `now` if this broker's clock is behind.
    pub cluster_time: Option<WallMs>,
    /// Whether every replica has everything below the high watermark. A replica that missed a tombstone would keep the
    /// record that the tombstone deletes.
    pub may_drop_tombstones: bool,
}

impl CompactionTerms {
    /// The delete horizon for tombstones and markers that have none. It must still be right after the clock is corrected.
    fn new_horizon_ms(&self) -> i64 {
        let latest = self.cluster_time.map_or(self.now, |time| time.max(self.now));
        latest.0.saturating_add(self.config.delete_retention_ms)
    }

    fn has_passed(&self, horizon_ms: i64) -> bool {
        let set_at = WallMs(horizon_ms.saturating_sub(self.config.delete_retention_ms));
        horizon_ms <= self.hold.time_for(set_at, self.now).0
    }

    /// Whether `min.compaction.lag.ms` protects a record with this timestamp.
    fn is_too_young(&self, written: WallMs) -> bool {
        let now = self.hold.time_for(written, self.now);
        written.0 > now.0.saturating_sub(self.config.min_compaction_lag_ms)
    }
}

/// Memory limits of a compaction pass.
#[derive(Clone, Copy, Debug)]
pub struct CompactionMemory {
    /// Size of the map of keys. Keys that do not fit are left to the next pass.
    pub keys_bytes_max: usize,
    /// How full the map of keys may get.
    pub load_factor: f64,
    /// Number of bytes read or written at a time.
    pub io_bytes: usize,
}

/// Lets the broker throttle and stop a running pass.
pub trait CompactionControl {
    /// Called after this many bytes were read or written. Sleeps as long as the configured rate demands. If it returns
    /// `false`, the pass ends.
    fn proceed(&self, bytes: u64) -> bool;

    /// The current value of [`CompactionTerms::may_drop_tombstones`].
    fn may_drop_tombstones(&self) -> bool;
}

/// How much of a log is not compacted yet.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Dirtiness {
    /// The dirty share of the log's bytes (Kafka's `cleanableRatio`).
    pub ratio: f64,
    /// Whether a pass should run because of the ratio, the lag, or expired tombstones.
    pub is_due: bool,
}

/// The result of a compaction pass.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CompactionStats {
    pub bytes_read: u64,
    pub bytes_written: u64,
    /// Number of bytes by which the log has shrunk.
    pub bytes_freed: u64,
    /// The log is compacted up to this offset.
    pub end: Offset,
    /// The first batch that could not be decoded. It was kept, and so were all later tombstones.
    pub unreadable_batch: Option<Offset>,
}

/// Why a pass ended early. Segments that it has replaced by then stay replaced.
#[derive(Clone, Debug, Error)]
pub enum CompactionError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error("stopped")]
    Stopped,
    #[error("another pass is running, or the log was truncated or deleted")]
    ConcurrentChange,
    #[error("{partition}: segment {segment} is damaged at byte {position}: {what}")]
    Damaged {
        partition: TopicIdPartition,
        segment: Offset,
        position: u64,
        what: String,
    },
}

impl CompactionError {
    /// The damage found in the log, if that is why the pass ended.
    pub fn damage(&self) -> Option<LogError> {
        match self {
            CompactionError::Log(error @ LogError::Corrupt { .. }) => Some(error.clone()),
            CompactionError::Damaged {
                partition,
                segment,
                position,
                what,
            } => Some(LogError::Corrupt {
                partition: *partition,
                offset: *segment,
                what: format!("segment {segment}, byte {position}: {what}"),
            }),
            _ => None,
        }
    }
}
