//! What operators see of the partitions that this broker copies.

use std::sync::Arc;

use strom_mirror::MirrorStatus;
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_types::{Offset, TopicIdPartition};

#[derive(Clone, Debug)]
pub(crate) struct PartitionStatus {
    pub(crate) topic: Arc<str>,
    pub(crate) end: Offset,
    pub(crate) is_promoted: bool,
    pub(crate) copy: MirrorStatus,
}

impl PartitionStatus {
    /// Number of records that are not copied yet, in either direction. `None` = unknown.
    pub(crate) fn lag_records(&self) -> Option<i64> {
        let source = self.copy.extent?;
        let of_copy = (source.end - self.end.max(source.start)).max(0);
        Some(self.copy.reverse_lag.unwrap_or(of_copy))
    }

    pub(crate) fn to_proto(&self, key: TopicIdPartition) -> v1::MirrorPartitionStatus {
        let millis = |time: std::time::Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        let MirrorStatus {
            extent,
            lag,
            is_lag_unknown,
            written,
            observed,
            missed,
            late,
            waits_for,
            problem,
            reverse_lag,
            ..
        } = &self.copy;
        let waits_for = waits_for.as_ref().map(ToString::to_string);
        let details: Vec<&str> = [waits_for.as_deref(), problem.as_deref()]
            .into_iter()
            .flatten()
            .collect();
        v1::MirrorPartitionStatus {
            topic_id: topic_id_bytes(key.topic_id),
            partition: key.partition,
            source_start_offset: extent.map_or(-1, |extent| extent.start),
            source_end_offset: extent.map_or(-1, |extent| extent.end),
            end_offset: self.end,
            lag_ms: if *is_lag_unknown { -1 } else { millis(*lag) },
            missed_records: *missed,
            written_ms: written.map_or(-1, millis),
            observed_ms: Some(millis(*observed)),
            late_records: *late,
            reverse_lag: reverse_lag.unwrap_or(-1),
            detail: details.join("; "),
        }
    }
}
