//! What a led partition has at a restore point.

use std::time::Duration;

use strom_remote_log::backup::TombstoneTimes;
use strom_types::{ErrorCode, LeaderEpoch, Offset};

use super::compaction_holds::CompactionHold;
use super::{Inner, Partition};

/// The end of a led log while high watermarks stand still.
pub struct HeldEnd {
    pub leader_epoch: LeaderEpoch,
    /// On this disk.
    pub log_start: Offset,
    /// Everything that clients have seen is below. The high watermark may have yet to reach it.
    pub end: Offset,
    /// `None` unless the topic is compacted.
    pub compaction: Option<CompactionHold>,
}

impl Inner {
    /// Refuses records that the last restore point of the topic might lack. Transaction markers do not come here.
    pub(super) fn check_not_deleted(&self) -> Result<(), ErrorCode> {
        match self.is_deletion_pending {
            true => Err(ErrorCode::UnknownTopicOrPartition),
            false => Ok(()),
        }
    }
}

impl Partition {
    /// Call this before the partition can lead, and when the metadata changes.
    pub(crate) fn set_deletion_pending(&self, is_pending: bool) {
        self.inner.lock().is_deletion_pending = is_pending;
    }

    /// `None` if this replica does not lead. Call this once high watermarks stand still. It takes the partition's lock,
    /// so no step is left that began before.
    pub fn held_end(&self) -> Option<HeldEnd> {
        let inner = self.inner.lock();
        let (leader_epoch, end) = inner.replica.restore_point_end()?;
        // Records above the high watermark have been acknowledged with acks=1, or may still be acknowledged.
        let end = match inner.is_deletion_pending {
            true => self.log.local().log_end_offset(),
            false => end,
        };
        let is_compacted = inner.config.cleanup_policy.compact;
        Some(HeldEnd {
            leader_epoch,
            log_start: self.log.local().log_start_offset(),
            end,
            compaction: is_compacted.then(|| self.compaction_holds.hold(end)),
        })
    }

    /// The epoch in which this replica leads, also while it still prepares to serve, and its high watermark.
    pub fn led_high_watermark(&self) -> Option<(LeaderEpoch, Offset)> {
        let inner = self.inner.lock();
        let (leader_epoch, _) = inner.replica.restore_point_end()?;
        Some((leader_epoch, inner.replica.high_watermark()))
    }

    /// How long backups need tombstones and transaction markers.
    pub fn tombstone_retention(&self) -> Duration {
        let backup = self.config().backup;
        let last = self.context.backed_up_at().filter(|_| !backup.is_left_out);
        let limits = self.context.remote_storage().map(|storage| storage.limits);
        let times = TombstoneTimes::new(limits.unwrap_or_default().tombstone_retention);
        times.retention(backup.is_enabled(), last, self.expiry_time())
    }
}
