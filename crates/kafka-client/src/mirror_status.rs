//! The progress of a mirror's topics, summed up over their partitions.

use serde::Serialize;
use strom_kafka_codec::messages::describe_mirrors_response::{DescribedMirror, MirrorPartition, MirrorTopic};

use crate::mirrors::CopyState;

/// Copies that had everything this recently count as complete.
const COMPLETE_WITHIN_MS: i64 = 10_000;

/// A topic of a mirror.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct TopicStatus {
    pub topic: String,
    /// COPYING, MIRRORING, PROMOTING, PROMOTED or FAILED.
    pub state: &'static str,
    pub partitions: usize,
    /// Records of the source that are not here yet; null if its end is unknown.
    pub lag_records: Option<i64>,
    /// Seconds since the copy last had everything that the source had; null if no broker reports it.
    pub lag_seconds: Option<i64>,
    /// Null if the source's end is unknown.
    pub copied_percent: Option<i64>,
    /// Records that the source deleted before they were copied.
    pub missed_records: i64,
    /// Records that were written to the source after the promotion.
    pub late_records: i64,
}

/// The state of a partition. A state of a newer server counts as copying.
pub fn state_of(partition: &MirrorPartition) -> CopyState {
    CopyState::from_i8(partition.state).unwrap_or(CopyState::Copying)
}

/// The number of records that a partition still needs.
pub fn lag_of(partition: &MirrorPartition) -> Option<i64> {
    let known = partition.source_end_offset >= 0 && partition.end_offset >= 0;
    let begin = partition.end_offset.max(partition.source_start_offset);
    known.then(|| (partition.source_end_offset - begin).max(0))
}

/// The topics of a mirror, in the order of their names.
pub fn topics(mirror: &DescribedMirror) -> Vec<TopicStatus> {
    mirror.mirror_topics.iter().map(TopicStatus::of).collect()
}

impl TopicStatus {
    pub fn of(topic: &MirrorTopic) -> Self {
        let partitions = &topic.partitions;
        let copying = || {
            partitions
                .iter()
                .filter(|one| state_of(one) != CopyState::Promoted)
        };
        let lag_ms: Option<Vec<i64>> = copying()
            .map(|one| Some(one.lag_ms).filter(|ms| *ms >= 0))
            .collect();
        let lag_ms = lag_ms.map(|lags| lags.into_iter().max().unwrap_or(0));
        let lag_records: Option<i64> = copying().map(lag_of).sum();
        let size = |one: &MirrorPartition| one.source_end_offset - one.source_start_offset;
        let total: i64 = copying().map(size).sum();
        TopicStatus {
            topic: topic.topic.to_string(),
            state: state(partitions, lag_ms),
            partitions: partitions.len(),
            lag_records,
            lag_seconds: lag_ms.map(|ms| ms / 1_000),
            copied_percent: lag_records.map(|lag| match total {
                ..=0 => 100,
                // Only a complete copy has 100 %.
                total => (total - lag).max(0).saturating_mul(100) / total,
            }),
            missed_records: partitions.iter().map(|one| one.missed_records).sum(),
            late_records: partitions.iter().map(|one| one.late_records).sum(),
        }
    }
}

/// The state of the partition that has come least far.
fn state(partitions: &[MirrorPartition], lag_ms: Option<i64>) -> &'static str {
    let states = || partitions.iter().map(state_of);
    if states().any(|state| state == CopyState::Failed) {
        return "FAILED";
    }
    match states().min() {
        Some(CopyState::Copying) if lag_ms.is_some_and(|ms| ms <= COMPLETE_WITHIN_MS) => "MIRRORING",
        Some(CopyState::Copying) | None => "COPYING",
        Some(CopyState::Promoting | CopyState::FailingOver) => "PROMOTING",
        Some(CopyState::Promoted) => "PROMOTED",
        Some(CopyState::Failed) => "FAILED",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(state: CopyState, end_offset: i64, lag_ms: i64) -> MirrorPartition {
        MirrorPartition {
            state: state as i8,
            source_start_offset: 100,
            source_end_offset: 300,
            end_offset,
            lag_ms,
            ..Default::default()
        }
    }

    #[test]
    fn the_slowest_partition_determines_the_state() {
        use CopyState::{Copying, Failed, Promoted, Promoting};
        let status = |partitions: Vec<MirrorPartition>| {
            let topic = MirrorTopic {
                topic: "orders".into(),
                partitions,
            };
            let status = TopicStatus::of(&topic);
            (
                status.state,
                status.lag_records,
                status.lag_seconds,
                status.copied_percent,
            )
        };
        let complete = partition(Copying, 300, 500);
        let half = partition(Copying, 200, 90_000);
        assert_eq!(
            status(vec![complete.clone(), half.clone()]),
            ("COPYING", Some(100), Some(90), Some(75))
        );
        assert_eq!(
            status(vec![complete.clone()]),
            ("MIRRORING", Some(0), Some(0), Some(100))
        );
        let unknown = MirrorPartition::default();
        assert_eq!(status(vec![complete, unknown]), ("COPYING", None, None, None));
        let promoted = partition(Promoted, 300, 0);
        assert_eq!(status(vec![promoted.clone()]).0, "PROMOTED");
        let promoting = partition(Promoting, 300, 0);
        assert_eq!(status(vec![promoted.clone(), promoting]).0, "PROMOTING");
        let failed = partition(Failed, 300, 0);
        assert_eq!(status(vec![promoted, failed]).0, "FAILED");
    }
}
