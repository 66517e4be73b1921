//! Reports what a restore leaves out, in the log and to the controllers.

use strom_broker_core::broker::Broker;
use strom_grpc_client::RetrySafety;
use strom_log::ProducerState;
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_types::{TopicId, TopicIdPartition};
use tracing::warn;

use super::CALL_TIMEOUT;
use super::sources::RestoreError;

/// Logs a loss, and returns its record.
pub(super) fn logged_loss(
    id: TopicId,
    topic: &str,
    partition: Option<i32>,
    detail: String,
) -> v1::RestoreLoss {
    warn!(topic, partition, loss = %detail, "a restore is incomplete");
    v1::RestoreLoss {
        topic_id: topic_id_bytes(id),
        topic: topic.to_owned(),
        partition,
        detail,
        reported_ms: 0,
    }
}

/// The losses of one partition.
pub(super) struct LossReporter {
    pub(super) broker: Broker,
    pub(super) key: TopicIdPartition,
}

impl LossReporter {
    /// Call this before the log changes, because a resumed attempt may not meet the same loss again.
    pub(super) async fn report(&self, detail: String) -> Result<(), RestoreError> {
        let (broker, image) = (&self.broker, self.broker.metadata().image());
        let Some(topic) = image.topic(self.key.topic_id) else {
            return Ok(());
        };
        let loss = logged_loss(topic.id, &topic.name, Some(self.key.partition), detail);
        if image.new_restore_loss(&loss).is_none() {
            return Ok(());
        }
        let request = v1::CompleteRestoreRequest {
            broker_id: broker.id().get(),
            broker_epoch: broker.epoch().get(),
            partitions: Vec::new(),
            losses: vec![loss],
        };
        let call = broker.controller().call(
            CALL_TIMEOUT,
            RetrySafety::Idempotent,
            request,
            |mut stub, request| async move { stub.complete_restore(request).await },
        );
        call.await?;
        Ok(())
    }

    /// The producer's open transaction is aborted because its outcome is unknown.
    pub(super) async fn report_aborted(&self, producer: &ProducerState) -> Result<(), RestoreError> {
        let detail = format!(
            "the transaction that begins at offset {} is aborted, although it may have been committed",
            producer.txn_start_offset
        );
        self.report(detail).await
    }
}
