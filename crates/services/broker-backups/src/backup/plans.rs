//! Plans what this broker has to upload for a restore point.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use strom_broker_core::partition::{HeldEnd, Partition};
use strom_log::LogSegments;
use strom_proto::v1;
use strom_remote_log::RemoteLog;
use strom_remote_log::backup::{
    FinishedCopy, LogAtPoint, PartitionPlan, PartitionProgress, RestorePoint, RestorePointId, TombstoneTimes,
    UploadedRecords, plan_compacted, plan_partition,
};
use strom_types::{LeaderEpoch, MetadataOffset, Offset, TopicIdPartition, WallMs};

use super::copies::CopyJob;
use super::error::BackupError;
use super::{Backup, LedProgress};

/// The restore point to plan.
#[derive(Clone, Copy)]
pub(super) struct NextPoint {
    at: MetadataOffset,
    time: WallMs,
    /// The last one in the object store.
    last: Option<MetadataOffset>,
    /// Compacted logs have all tombstones since the last one.
    continues: bool,
}

impl NextPoint {
    pub(super) fn new(
        id: &RestorePointId,
        last: Option<&v1::StoredRestorePoint>,
        times: TombstoneTimes,
    ) -> Self {
        let is_continued = |last: &v1::StoredRestorePoint| times.is_continued(WallMs(last.time_ms), id.time);
        NextPoint {
            at: id.index,
            time: id.time,
            last: last.map(|last| MetadataOffset(last.index)),
            continues: last.is_some_and(is_continued),
        }
    }
}

/// A partition that this broker led at the restore point.
pub(super) struct PlannedPartition {
    pub(super) partition: Arc<Partition>,
    pub(super) held: HeldEnd,
    pub(super) plan: PartitionPlan,
    /// Leader epochs of the local log.
    pub(super) history: Vec<(LeaderEpoch, Offset)>,
    since: WallMs,
    is_left_out: bool,
    copies: (u64, std::time::Duration),
}

pub(super) type Plans = BTreeMap<TopicIdPartition, PlannedPartition>;

impl PlannedPartition {
    pub(super) fn progress(&self) -> LedProgress {
        LedProgress {
            leader_epoch: self.held.leader_epoch,
            log: (self.held.log_start, self.held.end),
            is_left_out: self.is_left_out,
            since: self.since,
            progress: self.plan.progress.clone(),
        }
    }

    /// Call this once the records have been read. Compaction may go on, unless the whole log is copied next.
    pub(super) fn release_compaction(&mut self, now: WallMs) {
        if !self.plan.progress.wants_copy(self.since, now, self.copies) {
            self.held.compaction = None;
        }
    }

    /// Takes the limit of compaction along if the whole log should be copied after this restore point.
    pub(super) fn take_copy_job(&mut self, at: MetadataOffset, now: WallMs) -> Option<CopyJob> {
        let is_due = self.plan.progress.wants_copy(self.since, now, self.copies);
        let compaction = self.held.compaction.take_if(|_| is_due)?;
        Some(CopyJob {
            partition: self.partition.clone(),
            leader_epoch: self.held.leader_epoch,
            end: self.held.end,
            at,
            since: now,
            compaction,
        })
    }
}

/// The records of a partition in written segments. Empty while the newest manifest is not read yet.
struct WrittenSegments<'a>(Option<&'a RemoteLog>);

impl UploadedRecords for WrittenSegments<'_> {
    fn end(&self) -> Offset {
        self.0.map_or(0, RemoteLog::uploaded_end)
    }

    fn has_all(&self, offsets: &Range<Offset>) -> bool {
        self.0.is_some_and(|log| log.has_all(offsets))
    }
}

impl Backup {
    /// May read the files of logs. `previous` is the last restore point in the object store.
    pub(super) fn plan(
        &self,
        next: NextPoint,
        ends: BTreeMap<TopicIdPartition, HeldEnd>,
        previous: Option<&RestorePoint>,
    ) -> Result<Plans, BackupError> {
        let now = self.inner.broker.clock().wall();
        let copies = (self.limits().copy_bytes_min, self.limits().copy_interval);
        let mut plans = Plans::new();
        let (mut bytes, mut not_copied) = (0u64, None);
        for (key, held) in ends {
            let Some(partition) = self.inner.broker.partitions().get(key) else {
                continue;
            };
            let known = self.known_progress(key, held.leader_epoch);
            let since = known.as_ref().map_or(now, |known| known.since);
            if !partition.config().backup.is_enabled() {
                let plan = PartitionPlan::left_out(next.at, held.end);
                let planned = PlannedPartition {
                    partition,
                    held,
                    plan,
                    history: Vec::new(),
                    since,
                    is_left_out: true,
                    copies,
                };
                plans.insert(key, planned);
                continue;
            }
            let is_unchanged = known
                .as_ref()
                .is_some_and(|known| !known.is_left_out && known.log == (held.log_start, held.end));
            let elsewhere = || {
                let previous = previous?;
                let end = previous.partitions.get(&key)?;
                Some(PartitionProgress::after(previous.id.index, end.clone()))
            };
            let progress = known.map(|known| known.progress).or_else(elsewhere);
            let progress = progress.filter(|_| next.continues || held.compaction.is_none());
            let history = match &progress {
                // The log has not been replaced in this leader epoch. So its files need not be read.
                Some(progress) if is_unchanged => vec![(progress.stored().last_epoch, 0)],
                _ => partition.log().epoch_entries()?,
            };
            let plan = self.plan_led(&partition, &held, next, progress.as_ref(), &history)?;
            bytes = bytes.saturating_add(increment_bytes(&partition, &plan.increment)?);
            let planned = PlannedPartition {
                partition,
                held,
                plan,
                history,
                since,
                is_left_out: false,
                copies,
            };
            // The copies of all large logs begin now.
            match self.check_size(planned, next.at) {
                Ok(planned) => drop(plans.insert(key, planned)),
                Err(error) => not_copied = Some(error),
            }
        }
        match not_copied {
            Some(error) => Err(error),
            None if bytes > self.limits().increments_bytes_max => {
                Err(BackupError::Behind { mib: bytes >> 20 })
            }
            None => Ok(plans),
        }
    }

    pub(super) fn tombstones(&self) -> TombstoneTimes {
        TombstoneTimes::new(self.limits().tombstone_retention)
    }

    fn known_progress(&self, key: TopicIdPartition, leader_epoch: LeaderEpoch) -> Option<LedProgress> {
        let state = self.inner.state.lock();
        let known = state.progress.get(&key);
        known.filter(|known| known.leader_epoch == leader_epoch).cloned()
    }

    fn plan_led(
        &self,
        partition: &Arc<Partition>,
        held: &HeldEnd,
        next: NextPoint,
        progress: Option<&PartitionProgress>,
        history: &[(LeaderEpoch, Offset)],
    ) -> Result<PartitionPlan, BackupError> {
        let log_start = partition.remote().log_start(held.log_start);
        let log_start = log_start.map_err(|_| BackupError::ManifestUnread {
            topic: partition.topic().to_string(),
            partition: partition.key().partition,
        })?;
        let log = LogAtPoint {
            log_start: log_start.min(held.end),
            end: held.end,
            leader_epochs: history,
            is_compacted: held.compaction.is_some(),
        };
        if log.is_compacted {
            let finished = self.inner.copies.finished(partition.key(), held.leader_epoch);
            // Tombstones may have been dropped since an older copy.
            let is_recent = |copy: &FinishedCopy| {
                Some(copy.at) > next.last && self.tombstones().is_continued(copy.copy.made_at, next.time)
            };
            let is_usable = |copy: &FinishedCopy| progress.is_some() || is_recent(copy);
            return Ok(plan_compacted(
                progress,
                next.at,
                &log,
                finished.filter(is_usable),
            ));
        }
        let planned = partition.remote().change(held.leader_epoch, |led| {
            let ready = Some(&led.log).filter(|log| log.is_ready());
            plan_partition(progress, next.at, &log, &WrittenSegments(ready))
        });
        Ok(planned.unwrap_or_else(|| plan_partition(progress, next.at, &log, &WrittenSegments(None))))
    }

    /// A compacted log that is too large for an increment is copied first.
    fn check_size(
        &self,
        mut planned: PlannedPartition,
        at: MetadataOffset,
    ) -> Result<PlannedPartition, BackupError> {
        let (plan, held) = (&planned.plan, &mut planned.held);
        let is_whole = plan.end.copy.is_none() && plan.increment.start <= plan.end.log_start;
        let is_large = || planned.partition.log().size_bytes() > 2 * self.limits().copy_bytes_min;
        if !(plan.end.is_compacted && is_whole && !plan.increment.is_empty() && is_large()) {
            return Ok(planned);
        }
        let (end, leader_epoch) = (held.end, held.leader_epoch);
        if let Some(compaction) = held.compaction.take() {
            self.copy_log(CopyJob {
                partition: planned.partition.clone(),
                leader_epoch,
                end,
                at,
                since: self.inner.broker.clock().wall(),
                compaction,
            });
        }
        Err(BackupError::NotCopied {
            topic: planned.partition.topic().to_string(),
            partition: planned.partition.key().partition,
        })
    }
}

/// About how many bytes these records have.
fn increment_bytes(partition: &Partition, offsets: &Range<Offset>) -> Result<u64, BackupError> {
    if offsets.is_empty() {
        return Ok(0);
    }
    let segments = partition.log().tiered().segments_after(offsets.start)?;
    Ok(bytes_after(&segments, offsets.start))
}

/// Records of a segment count as equally large.
fn bytes_after(log: &LogSegments, from: Offset) -> u64 {
    let active_start = log.complete.last().map_or(log.log_start, |last| last.end_offset);
    let active = (active_start, log.log_end, log.active_bytes);
    let complete = log
        .complete
        .iter()
        .map(|segment| (segment.base_offset, segment.end_offset, segment.size_bytes));
    let part = |(start, end, bytes): (Offset, Offset, u64)| {
        let [wanted, all] = [end - from.clamp(start, end), end - start].map(|count| count.max(0) as f64);
        (bytes as f64 * (wanted / all.max(1.0))) as u64
    };
    complete.chain([active]).map(part).sum()
}

#[cfg(test)]
mod tests {
    use strom_log::CompleteSegment;

    use super::*;

    #[test]
    fn only_the_missing_part_of_a_segment_counts() {
        let log = LogSegments {
            log_start: 0,
            log_end: 30,
            leader_epochs: Vec::new(),
            complete: vec![CompleteSegment {
                base_offset: 10,
                end_offset: 20,
                size_bytes: 1_000,
            }],
            active_bytes: 500,
        };
        assert_eq!(
            [10, 15, 20, 28, 30].map(|from| bytes_after(&log, from)),
            [1_500, 1_000, 500, 100, 0]
        );
    }
}
