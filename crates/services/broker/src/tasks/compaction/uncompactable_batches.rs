//! Reports batches that compaction cannot decode, because their values outlive the tombstones of their keys.

use std::collections::HashMap;

use strom_broker_core::partition::Partition;
use strom_broker_core::partitions::Partitions;
use strom_broker_core::risks::Risks;
use strom_log::CompactionStats;
use strom_proto::v1::node_problem::Kind;
use strom_types::{Offset, TopicIdPartition};
use tracing::warn;

/// The first such batch of each log. After a restart, the next pass over the log finds it again.
#[derive(Default)]
pub(super) struct UncompactableBatches(HashMap<TopicIdPartition, Offset>);

impl UncompactableBatches {
    pub(super) fn record_pass(&mut self, risks: &Risks, partition: &Partition, stats: &CompactionStats) {
        let (key, topic) = (partition.key(), partition.topic());
        let known = self.0.get(&key).copied();
        // A pass that has ended before the batch has not seen it.
        if stats.unreadable_batch == known || known.is_some_and(|offset| stats.end <= offset) {
            return;
        }
        self.0.remove(&key);
        let detail = stats.unreadable_batch.map(|offset| {
            warn!(%topic, partition = key.partition, offset, "cannot compact a batch that is damaged or too large");
            self.0.insert(key, offset);
            format!("{topic}-{} has such a batch at offset {offset}", key.partition)
        });
        risks.set(Kind::UncompactableBatch, &key.to_string(), detail);
    }

    /// Ends the reports of batches that were deleted, or whose topics are no longer compacted.
    pub(super) fn prune(&mut self, risks: &Risks, partitions: &Partitions) {
        self.0.retain(|key, offset| {
            let remains = partitions.get(*key).is_some_and(|partition| {
                partition.config().cleanup_policy.compact && partition.log().log_start_offset() <= *offset
            });
            if !remains {
                risks.set(Kind::UncompactableBatch, &key.to_string(), None);
            }
            remains
        });
    }
}
