//! The progress of a mirror's topics, summed up over their partitions.

use serde::Serialize;
use strom_kafka_client::admin::mirrors::CopyState;
use strom_kafka_codec::messages::describe_mirrors_response::{DescribedMirror, MirrorPartition, MirrorTopic};

/// Copies that had everything this recently count as complete.
const COMPLETE_WITHIN_MS: i64 = 10_000;

/// Producers that wrote this recently are probably still running.
const WRITTEN_WITHIN_MS: i64 = 60_000;

/// A topic of a mirror.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct TopicStatus {
    pub topic: String,
    /// COPYING, MIRRORING, PROMOTING, PROMOTED, REVERTING, DIVERGED or FAILED.
    pub state: &'static str,
    pub partitions: usize,
    /// Records that are not copied yet, or after the promotion, not copied back; null if the source's end is unknown.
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

/// Whether a promotion, or else a revert, has nothing more to do for the partition.
pub fn has_switched(partition: &MirrorPartition, is_revert: bool) -> bool {
    match state_of(partition) {
        CopyState::Copying | CopyState::Failed => is_revert,
        CopyState::Promoted | CopyState::Diverged => !is_revert,
        CopyState::Promoting | CopyState::FailingOver | CopyState::Reverting => false,
    }
}

/// Whether records are copied, from the source or back to it.
pub fn is_copied(partition: &MirrorPartition) -> bool {
    !state_of(partition).is_writable() || partition.reverse_lag >= 0
}

/// The number of records that are not copied yet, in either direction.
pub fn lag_of(partition: &MirrorPartition) -> Option<i64> {
    if partition.reverse_lag >= 0 {
        return Some(partition.reverse_lag);
    }
    let known = partition.source_end_offset >= 0 && partition.end_offset >= 0;
    let begin = partition.end_offset.max(partition.source_start_offset);
    known.then(|| (partition.source_end_offset - begin).max(0))
}

/// The topics of a mirror, in the order of their names.
pub fn topics(mirror: &DescribedMirror) -> Vec<TopicStatus> {
    mirror.mirror_topics.iter().map(TopicStatus::of).collect()
}

/// The copied topics to which producers wrote at the source in the last minute, and not through the mirror.
pub fn written_directly(topics: &[MirrorTopic]) -> Vec<String> {
    let is_recent = |one: &MirrorPartition| (0..WRITTEN_WITHIN_MS).contains(&one.written_ms);
    let written = topics
        .iter()
        .filter(|topic| topic.partitions.iter().any(is_recent));
    written.map(|topic| topic.topic.to_string()).collect()
}

/// The copied topics in which a leader may have missed such a write, because it has not observed the source for the
/// whole minute.
pub fn not_observed(topics: &[MirrorTopic]) -> Vec<String> {
    let is_unknown = |one: &MirrorPartition| {
        matches!(state_of(one), CopyState::Copying | CopyState::Promoting)
            && one.observed_ms < WRITTEN_WITHIN_MS
    };
    let unknown = topics
        .iter()
        .filter(|topic| topic.partitions.iter().any(is_unknown));
    unknown.map(|topic| topic.topic.to_string()).collect()
}

impl TopicStatus {
    pub fn of(topic: &MirrorTopic) -> Self {
        Self::with_lag_of(topic, is_copied)
    }

    /// The same without records that are copied back.
    pub fn of_copy(topic: &MirrorTopic) -> Self {
        Self::with_lag_of(topic, |one| !state_of(one).is_writable())
    }

    fn with_lag_of(topic: &MirrorTopic, counts: fn(&MirrorPartition) -> bool) -> Self {
        let partitions = &topic.partitions;
        let copying = || partitions.iter().filter(|one| counts(one));
        let lag_ms: Option<Vec<i64>> = copying()
            .map(|one| Some(one.lag_ms).filter(|ms| *ms >= 0))
            .collect();
        let lag_ms = lag_ms.map(|lags| lags.into_iter().max().unwrap_or(0));
        let lag_records: Option<i64> = copying().map(lag_of).sum();
        let size =
            |one: &MirrorPartition| one.source_end_offset + one.reverse_lag.max(0) - one.source_start_offset;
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

/// A failure or a switch of any partition, or else the state of the partition that has come least far.
fn state(partitions: &[MirrorPartition], lag_ms: Option<i64>) -> &'static str {
    let has = |state| partitions.iter().any(|one| state_of(one) == state);
    let urgent = [CopyState::Failed, CopyState::Diverged, CopyState::Reverting];
    let state = urgent.into_iter().find(|state| has(*state));
    match state.or_else(|| partitions.iter().map(state_of).min()) {
        Some(CopyState::Copying) if lag_ms.is_some_and(|ms| ms <= COMPLETE_WITHIN_MS) => "MIRRORING",
        Some(CopyState::FailingOver) => state_name(CopyState::Promoting),
        state => state_name(state.unwrap_or(CopyState::Copying)),
    }
}

/// The name that operators see.
pub fn state_name(state: CopyState) -> &'static str {
    match state {
        CopyState::Copying => "COPYING",
        CopyState::Promoting => "PROMOTING",
        CopyState::FailingOver => "FAILING OVER",
        CopyState::Promoted => "PROMOTED",
        CopyState::Failed => "FAILED",
        CopyState::Reverting => "REVERTING",
        CopyState::Diverged => "DIVERGED",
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
        use CopyState::{Copying, Diverged, Failed, Promoted, Promoting, Reverting};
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
        let reverting = MirrorPartition {
            reverse_lag: 50,
            ..partition(Reverting, 350, 2_000)
        };
        let reverted = partition(Copying, 300, 0);
        assert_eq!(
            status(vec![reverted, reverting]),
            ("REVERTING", Some(50), Some(2), Some(88))
        );
        assert_eq!(
            status(vec![promoted.clone(), partition(Diverged, 300, 0)]).0,
            "DIVERGED"
        );
        let failed = partition(Failed, 300, 0);
        assert_eq!(status(vec![promoted, failed]).0, "FAILED");
    }
}
