//! A partition that this broker led at a restore point, and what the planner asks about its log.

use std::ops::Range;
use std::sync::Arc;

use strom_backup::{HeldLog, LogDetails, LogKind};
use strom_broker_core::partition::{HeldEnd, Partition};
use strom_log::{LogError, LogSegments, ProducerState};
use strom_remote_log::{ObjectId, RemoteLog};
use strom_types::{LeaderEpoch, MetadataOffset, Offset};

use super::error::BackupError;

pub(super) struct HeldPartition {
    pub(super) partition: Arc<Partition>,
    pub(super) end: HeldEnd,
    /// The store lacks it. While the remote log counts on it, increments get all records that are on the disk.
    pub(super) lost_object: Option<ObjectId>,
}

impl HeldPartition {
    /// The log at the restore point. A new leader of a tiered partition may have learned its start only afterwards.
    pub(super) fn log(&self) -> Result<HeldLog, BackupError> {
        let (mut log, remote) = (self.end.log, self.partition.remote());
        let unread = || BackupError::ManifestUnread {
            topic: self.partition.topic().to_string(),
            partition: self.partition.key().partition,
        };
        if self.end.lacks_log_start {
            log.log_start = remote.log_start(log.log_start).map_err(|_| unread())?;
        }
        // Only the manifest says how far other replicas may have compacted the log.
        let was_compacted = self.partition.config().history.compaction_ended_at > MetadataOffset(0);
        if was_compacted && log.kind == LogKind::Segmented {
            remote.led(|_| ()).ok_or_else(unread)?;
        }
        Ok(log)
    }
}

/// Fails if the broker no longer leads the partition in this epoch.
pub(super) fn led_high_watermark(
    partition: &Partition,
    leader_epoch: LeaderEpoch,
) -> Result<Offset, BackupError> {
    match partition.led_high_watermark() {
        Some((epoch, high_watermark)) if epoch == leader_epoch => Ok(high_watermark),
        _ => Err(BackupError::leadership_lost(partition)),
    }
}

impl LogDetails for HeldPartition {
    type Error = LogError;

    fn leader_epochs(&self) -> Result<Vec<(LeaderEpoch, Offset)>, LogError> {
        self.end.records.leader_epochs()
    }

    fn bytes(&self, offsets: Range<Offset>) -> Result<u64, LogError> {
        let segments = self.partition.log().tiered().segments_after(offsets.start)?;
        Ok(bytes_of(&segments, &offsets))
    }

    fn last_stable_offset(&self) -> Offset {
        let high_watermark = led_high_watermark(&self.partition, self.end.log.leader_epoch).unwrap_or(0);
        let stable = self.partition.log().known_last_stable_offset(high_watermark);
        stable.unwrap_or(high_watermark)
    }

    fn segments_reach(&self, from: Offset, at: MetadataOffset) -> Offset {
        let remote = self.partition.remote();
        let reached = remote.change(self.end.log.leader_epoch, |led| {
            let reached = led.log.segments_reach(from, at);
            match self.lost_object {
                Some(lost) if led.log.newest_objects().contains(&lost) => {
                    reached.min(self.end.records.start().max(from))
                }
                _ => reached,
            }
        });
        reached.unwrap_or(from)
    }

    fn gaps_end(&self) -> Offset {
        let remote = self.partition.remote();
        let end = remote.change(self.end.log.leader_epoch, |led| led.log.gaps_end());
        end.unwrap_or(Offset::MAX)
    }

    fn compacted_end(&self) -> Offset {
        self.partition.log().tiered().compacted_end()
    }

    fn replicas_compacted_end(&self) -> Offset {
        let noted = self.partition.remote().led(RemoteLog::compacted_end);
        self.compacted_end().max(noted.unwrap_or(0))
    }

    fn has_copied_transactions(&self) -> Result<Option<bool>, LogError> {
        if !self.end.is_mirroring || self.end.log.kind == LogKind::LeftOut {
            return Ok(None);
        }
        // Only a marker gives a producer the epoch of a coordinator.
        let is_transactional =
            |producer: &ProducerState| producer.txn_start_offset >= 0 || producer.coordinator_epoch >= 0;
        Ok(Some(
            self.partition
                .log()
                .producer_states()?
                .iter()
                .any(is_transactional),
        ))
    }
}

/// Records of a segment count as equally large.
fn bytes_of(log: &LogSegments, offsets: &Range<Offset>) -> u64 {
    let complete = log.complete.iter();
    let complete = complete.map(|segment| (segment.base_offset, segment.end_offset, segment.size_bytes));
    let part = |(start, end, bytes): (Offset, Offset, u64)| {
        let wanted = offsets.end.min(end) - offsets.start.max(start);
        let [wanted, all] = [wanted, end - start].map(|count| count.max(0) as f64);
        (bytes as f64 * (wanted / all.max(1.0))).ceil() as u64
    };
    complete
        .chain([(log.active_base, log.log_end, log.active_bytes)])
        .map(part)
        .sum()
}

#[cfg(test)]
mod tests {
    use strom_log::CompleteSegment;

    use super::*;

    #[test]
    fn only_the_wanted_part_of_a_segment_counts() {
        let log = LogSegments {
            log_start: 0,
            log_end: 30,
            leader_epochs: Vec::new(),
            complete: vec![CompleteSegment {
                base_offset: 10,
                end_offset: 20,
                size_bytes: 1_000,
            }],
            active_base: 20,
            active_bytes: 500,
        };
        let ranges = [10..30, 15..30, 15..25, 28..30, 30..30];
        assert_eq!(
            ranges.map(|offsets| bytes_of(&log, &offsets)),
            [1_500, 1_000, 750, 100, 0]
        );
    }
}
