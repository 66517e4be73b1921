//! An entry of the trash: the records that one deletion has removed from one log.

use std::ops::Range;
use std::sync::Arc;

use strom_types::{LeaderEpoch, Offset, TopicIdPartition, WallMs};

pub use strom_proto::v1::TrashReason as Reason;

/// Unique among the log directories of a broker, and never 0. In one directory, later entries have higher ids.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct EntryId(pub u64);

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TrashEntry {
    pub id: EntryId,
    pub partition: TopicIdPartition,
    pub topic: Arc<str>,
    pub reason: Reason,
    /// The deleted offsets that can still be read. The last ones may be in a segment that the log still has, or that a
    /// later entry has.
    pub offsets: Range<Offset>,
    /// Where `offsets` began, before segments were evicted.
    pub original_start: Offset,
    /// The end of the log at the deletion.
    pub log_end: Offset,
    /// No record has a higher leader epoch.
    pub last_epoch: LeaderEpoch,
    /// Size of the entry's own files.
    pub bytes: u64,
    /// Only for operators. No decision depends on the wall clock.
    pub deleted_at: WallMs,
    /// The uptime of the trash at the deletion. It is the sum of all times in which the log directory was open.
    pub deleted_uptime_ms: u64,
    /// `strom.trash.retention.ms` at the deletion.
    pub retention_ms: u64,
    /// The topic's retention or cleanup policy had just changed, so the entry never becomes routine.
    pub follows_config_change: bool,
    /// Earlier records that were deleted for the same reason have been evicted before their deadline.
    pub follows_eviction: bool,
    /// At the last check, a segment within `offsets` was missing, or the files could not be listed.
    pub lacks_segments: bool,
}

#[cfg(test)]
mod tests {
    use strom_types::TopicId;

    use super::*;

    impl TrashEntry {
        /// An entry that stays for a day, of a log that ended at offset 100.
        pub(crate) fn example(id: u64, partition: i32, reason: Reason, offsets: Range<Offset>) -> Self {
            TrashEntry {
                id: EntryId(id),
                partition: TopicIdPartition::new(TopicId::from_bytes([1; 16]), partition),
                topic: "orders".into(),
                reason,
                original_start: offsets.start,
                offsets,
                log_end: 100,
                last_epoch: LeaderEpoch(0),
                bytes: 0,
                deleted_at: WallMs(0),
                deleted_uptime_ms: 0,
                retention_ms: 86_400_000,
                follows_config_change: false,
                follows_eviction: false,
                lacks_segments: false,
            }
        }
    }
}
