//! Handles the replies to produce requests: a batch is acknowledged, retried or fails.

use strom_kafka_codec::messages::ProduceResponse;
use strom_kafka_codec::messages::produce_response::PartitionProduceResponse;
use strom_types::ErrorCode;
use tokio::time::Instant;

use super::producer::{DeliveredBatch, Producer, RequestBatches, SealedBatch};
use crate::KafkaError;

impl Producer<'_> {
    pub(super) fn finish(&mut self, index: i32, batch: SealedBatch, base_offset: i64) -> DeliveredBatch {
        if let Some(queue) = self.queues.get_mut(&index) {
            queue.in_flight.remove(&batch.ordinal);
            queue.is_producer_known = true;
        }
        self.buffered_bytes = self.buffered_bytes.saturating_sub(batch.bytes.len());
        DeliveredBatch {
            partition: index,
            base_offset,
            stamps: batch.stamps,
            payload_bytes: batch.payload_bytes,
            acked: Instant::now(),
        }
    }

    pub(super) fn take_reply(
        &mut self,
        leader: i32,
        sent: RequestBatches,
        result: Result<ProduceResponse, KafkaError>,
        delivered: &mut Vec<DeliveredBatch>,
    ) -> Result<(), KafkaError> {
        if let Some(count) = self.requests.get_mut(&leader) {
            *count = count.saturating_sub(1);
        }
        let response = match result {
            Ok(response) => response,
            Err(mut error) => {
                self.connections.remove(&leader);
                // The deadline can pass during any retry. The user needs to know why there were retries.
                if let KafkaError::Timeout { last, .. } = &mut error
                    && sent.iter().any(|(_, batch)| batch.is_retry)
                {
                    *last = self.last_error.take().map(Box::new);
                }
                return self.retry(sent, error);
            }
        };
        for (index, batch) in sent {
            let mut answers = response
                .responses
                .iter()
                .flat_map(|topic| &topic.partition_responses);
            let Some(answer) = answers.find(|answer| answer.index == index) else {
                let subject = format!("producing to {}-{index}", self.topic.name);
                let message = Some("the server left the partition out of its reply".to_owned());
                return Err(KafkaError::Server {
                    subject,
                    code: ErrorCode::UnknownServerError,
                    message,
                });
            };
            match self.error_of(index, answer) {
                None => delivered.push(self.finish(index, batch, answer.base_offset)),
                Some(error) => self.retry(vec![(index, batch)], error)?,
            }
        }
        Ok(())
    }

    fn error_of(&self, index: i32, answer: &PartitionProduceResponse) -> Option<KafkaError> {
        let subject = format!("producing to {}-{index}", self.topic.name);
        let detail = answer
            .record_errors
            .first()
            .and_then(|record| record.batch_index_error_message.as_deref());
        let message = detail.or(answer.error_message.as_deref());
        let error = KafkaError::from_code(subject, answer.error_code, message)?;
        // A retried batch whose first attempt had succeeded.
        (error.code() != Some(ErrorCode::DuplicateSequenceNumber)).then_some(error)
    }

    /// Schedules the batches for another attempt, unless the error is permanent.
    pub(super) fn retry(&mut self, sent: RequestBatches, error: KafkaError) -> Result<(), KafkaError> {
        for (index, mut batch) in sent {
            let Some(queue) = self.queues.get_mut(&index) else {
                continue;
            };
            queue.in_flight.remove(&batch.ordinal);
            // An earlier batch of the partition failed, although its reply may be handled later. So this batch was out
            // of order, and both are sent again.
            let behind =
                error.code() == Some(ErrorCode::OutOfOrderSequenceNumber) && queue.has_before(batch.ordinal);
            if !(error.is_retriable() || behind) {
                return Err(error);
            }
            if batch.deadline.has_passed() {
                let what = format!("delivering a batch to {}-{index}", self.topic.name);
                return Err(batch.deadline.timeout_error(what, Some(error)));
            }
            batch.is_retry = true;
            queue.retries.push(batch);
            if queue.in_flight.is_empty() {
                queue.requeue();
            }
        }
        self.pause(error);
        Ok(())
    }

    /// Requeues the batches to retry, and fails if a batch has passed its deadline.
    pub(super) fn expire(&mut self) -> Result<(), KafkaError> {
        for (index, queue) in &mut self.queues {
            if queue.in_flight.is_empty() && !queue.retries.is_empty() {
                queue.requeue();
            }
            if let Some(batch) = queue.ready.front().filter(|batch| batch.deadline.has_passed()) {
                let what = format!("delivering a batch to {}-{index}", self.topic.name);
                return Err(batch.deadline.timeout_error(what, self.last_error.take()));
            }
        }
        Ok(())
    }
}
