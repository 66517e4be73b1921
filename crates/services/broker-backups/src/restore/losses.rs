//! Logs what a restore leaves out.

use strom_broker_core::broker::Broker;
use strom_log::ProducerState;
use strom_types::TopicIdPartition;
use tracing::warn;

/// Without a topic, the loss concerns the whole cluster.
pub(super) fn log_loss(topic: &str, partition: Option<i32>, detail: &str) {
    warn!(topic, partition, loss = %detail, "a restore is incomplete");
}

/// The losses of one partition.
pub(super) struct LossReporter {
    pub(super) broker: Broker,
    pub(super) key: TopicIdPartition,
}

impl LossReporter {
    /// Call this before the log changes, because a resumed attempt may not meet the same loss again.
    pub(super) fn report(&self, detail: &str) {
        if let Some(topic) = self.broker.metadata().image().topic(self.key.topic_id) {
            log_loss(&topic.name, Some(self.key.partition), detail);
        }
    }

    /// The producer's open transaction is aborted because its outcome is unknown.
    pub(super) fn report_aborted(&self, producer: &ProducerState) {
        self.report(&format!(
            "the transaction that begins at offset {} is aborted, although it may have been committed",
            producer.txn_start_offset
        ));
    }
}
