//! What a led partition has at a restore point.

use std::time::Duration;

use strom_backup::{HeldLog, LogKind, TombstoneTimes};
use strom_config::TopicBackup;
use strom_log::{Log, RecordHold};
use strom_metadata::RestorePointImage;
use strom_remote_log::RemoteLog;
use strom_types::{ErrorCode, LeaderEpoch, Offset, WallMs};

use super::compaction_holds::CompactionHold;
use super::{Inner, Partition};

/// A led log while high watermarks stand still. Its records stay readable until this is dropped.
pub struct HeldEnd {
    pub log: HeldLog,
    /// The topic is tiered, and the leader has not read yet where the log begins. `log` has the start on this disk.
    pub lacks_log_start: bool,
    /// The topic's deletion is pending, and a transaction may be open. It could still commit in other topics. Those of
    /// a mirror do not count, because only the source cluster can end them.
    pub delays_deletion: bool,
    /// A mirror copies the partition.
    pub is_mirroring: bool,
    pub records: RecordHold,
    pub compaction: CompactionHold,
}

impl Inner {
    /// See [`HeldEnd::delays_deletion`].
    fn delays_deletion(&self, log: &Log) -> bool {
        self.is_deletion_pending && !self.mirror.role().is_mirroring() && may_have_open_transaction(log)
    }

    /// Refuses records that the last restore point of the topic might lack. Transaction markers do not come here.
    pub(super) fn check_not_deleted(&self) -> Result<(), ErrorCode> {
        match self.is_deletion_pending {
            true => Err(ErrorCode::UnknownTopicOrPartition),
            false => Ok(()),
        }
    }
}

/// Also true if the log's files have not been read. It asks for offset 0, because the log would take the end of a
/// restore point for the high watermark.
fn may_have_open_transaction(log: &Log) -> bool {
    log.known_last_stable_offset(0).is_none() || log.oldest_transaction().is_some()
}

/// The time of the `last` restore point, stored or not, if a later one could still continue the topic's log. That is
/// possible until a restore point without the topic is stored.
fn continuable_time(backup: TopicBackup, last: Option<RestorePointImage>) -> Option<WallMs> {
    let last = last?;
    let is_stored_later = last
        .stored
        .is_some_and(|stored| stored.index > backup.left_out_index);
    let is_stored_without_topic = backup.is_left_out && is_stored_later;
    (!is_stored_without_topic).then_some(last.time)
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
        let kind = match inner.config.backup.is_enabled() {
            true if inner.config.cleanup_policy.compact => LogKind::Compacted,
            true => LogKind::Segmented,
            false => LogKind::LeftOut,
        };
        let (records, remote) = (RecordHold::new(self.log()), self.log.remote());
        let log_start = remote.log_start(records.start());
        // Segments are never uploaded below the manifest's log start, even if this disk still has such records.
        let deleted_end = remote
            .led(RemoteLog::deleted_end)
            .filter(|_| kind == LogKind::Segmented);
        let log = HeldLog {
            leader_epoch,
            kind,
            log_start: log_start.unwrap_or(records.start()).max(deleted_end.unwrap_or(0)),
            end,
        };
        // A restore may abort a transaction that is open now, so its records must not replace older ones when it commits.
        let high_watermark = inner.replica.high_watermark();
        let stable_end = self.log.local().known_last_stable_offset(high_watermark);
        Some(HeldEnd {
            log,
            lacks_log_start: log_start.is_err() && kind != LogKind::LeftOut,
            delays_deletion: inner.delays_deletion(&self.log.local()),
            is_mirroring: inner.mirror.role().is_mirroring(),
            records,
            compaction: self.compaction_holds.hold(stable_end.unwrap_or(0)),
        })
    }

    /// Compaction goes on, but keeps all tombstones and transaction markers.
    pub fn hold_tombstones(&self) -> CompactionHold {
        self.compaction_holds.hold(Offset::MAX)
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
        let last = continuable_time(backup, self.context.last_restore_point());
        let limits = self.context.remote_storage().map(|storage| storage.limits);
        let times = TombstoneTimes::new(limits.unwrap_or_default().tombstone_retention);
        times.retention(backup.is_enabled(), last, self.expiry_clock().now())
    }
}

#[cfg(test)]
mod tests {
    use strom_proto::v1;
    use strom_types::MetadataOffset;

    use super::*;

    /// Whether tombstones stay shortly after a restore point whose record names this one as stored.
    fn keeps_tombstones(backup: TopicBackup, stored: Option<u64>) -> bool {
        let last = RestorePointImage {
            index: MetadataOffset(30),
            time: WallMs(1_000),
            metadata: MetadataOffset(29),
            stored: stored.map(|index| v1::StoredRestorePoint {
                index,
                ..Default::default()
            }),
        };
        let (times, last) = (
            TombstoneTimes::new(Duration::from_secs(60)),
            continuable_time(backup, Some(last)),
        );
        !times
            .retention(backup.is_enabled(), last, WallMs(2_000))
            .is_zero()
    }

    #[test]
    fn tombstones_stay_during_a_pause_before_the_first_stored_restore_point() {
        let paused = TopicBackup {
            has_backups: false,
            had_backups: true,
            is_left_out: false,
            left_out_index: 0,
        };
        assert!(
            keeps_tombstones(paused, None),
            "a copy may end at the failed restore point"
        );
    }

    #[test]
    fn tombstones_stay_until_a_restore_point_without_the_topic_is_stored() {
        let left_out = TopicBackup {
            has_backups: true,
            had_backups: true,
            is_left_out: true,
            left_out_index: 20,
        };
        let kept = [None, Some(20), Some(21)].map(|stored| keeps_tombstones(left_out, stored));
        assert_eq!(kept, [true, true, false]);
    }
}
