//! Writes batches in transactions, one request at a time.
//!
//! It uses the protocol of KIP-890: a write adds its partition to the transaction, and each transaction has its own
//! epoch. All clusters with share groups support it.

use std::collections::BTreeMap;

use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::{
    EndTxnRequest, EndTxnResponse, InitProducerIdRequest, InitProducerIdResponse,
};
use strom_records::BatchBuilder;
use strom_types::{ProducerBatch, ProducerEpoch, ProducerId};

use super::single_batch::write_batch;
use crate::{Client, Deadline, KafkaError, Target, TopicPartition};

/// The transaction of a killed process blocks read_committed consumers for this long.
const TRANSACTION_TIMEOUT_MS: i32 = 60_000;

pub struct TransactionalProducer<'a> {
    client: &'a Client,
    transactional_id: String,
    id: i64,
    epoch: i16,
    /// The next sequence numbers in the open transaction.
    sequences: BTreeMap<TopicPartition, i32>,
}

impl<'a> TransactionalProducer<'a> {
    /// Fences earlier producers with this transactional id, and waits until their last transaction has ended.
    pub async fn start(client: &'a Client, transactional_id: String) -> Result<Self, KafkaError> {
        let subject = format!("transactional id {transactional_id}");
        let build = |_: i16, _: Deadline| InitProducerIdRequest {
            transactional_id: Some(ByteStr::from(transactional_id.clone())),
            transaction_timeout_ms: TRANSACTION_TIMEOUT_MS,
            ..Default::default()
        };
        let failure =
            |response: &InitProducerIdResponse| KafkaError::from_code(&subject, response.error_code, None);
        let target = Target::Transaction(&transactional_id);
        let response = client.request_ok(target, &subject, build, failure).await?;
        Ok(TransactionalProducer {
            client,
            transactional_id,
            id: response.producer_id,
            epoch: response.producer_epoch,
            sequences: BTreeMap::new(),
        })
    }

    /// The producer id of the next transaction. It changes when its epochs are exhausted.
    pub fn id(&self) -> i64 {
        self.id
    }

    /// The epoch of the next transaction. A commit increases it by one, unless the producer id changes.
    pub fn epoch(&self) -> i16 {
        self.epoch
    }

    /// Writes a last batch, and commits the transaction. After an error, the producer cannot be used any more.
    pub async fn commit(&mut self, (key, batch): (TopicPartition, BatchBuilder)) -> Result<(), KafkaError> {
        match self.write(&key, batch).await? {
            Ok(()) => self.end(true).await,
            Err(refusal) => Err(self.abort(refusal).await),
        }
    }

    /// Adds a batch to the transaction. The inner error means that the topic has refused a record: nothing was written,
    /// and the transaction continues. After the outer one, the producer cannot be used any more.
    pub async fn write(
        &mut self,
        key: &TopicPartition,
        batch: BatchBuilder,
    ) -> Result<Result<(), KafkaError>, KafkaError> {
        let sequence = self.sequences.get(key).copied().unwrap_or(0);
        let next = sequence.saturating_add(batch.count());
        let producer = ProducerBatch {
            id: ProducerId(self.id),
            epoch: ProducerEpoch(self.epoch),
            sequence,
        };
        let written = write_batch(self.client, key, batch, producer, Some(&self.transactional_id)).await;
        match written {
            Ok(Ok(())) => {
                self.sequences.insert(key.clone(), next);
                Ok(Ok(()))
            }
            Ok(Err(refusal)) => Ok(Err(refusal)),
            Err(error) => Err(self.abort(error).await),
        }
    }

    async fn abort(&mut self, cause: KafkaError) -> KafkaError {
        // If the abort fails as well, the transaction times out.
        let _ = Box::pin(self.end(false)).await;
        cause
    }

    async fn end(&mut self, committed: bool) -> Result<(), KafkaError> {
        let subject = format!("ending the transaction of {}", self.transactional_id);
        let request = EndTxnRequest {
            transactional_id: ByteStr::from(self.transactional_id.clone()),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
        };
        let build = |_: i16, _: Deadline| request.clone();
        let failure = |response: &EndTxnResponse| KafkaError::from_code(&subject, response.error_code, None);
        let target = Target::Transaction(&self.transactional_id);
        let response = self.client.request_ok(target, &subject, build, failure).await?;
        (self.id, self.epoch) = (response.producer_id, response.producer_epoch);
        self.sequences.clear();
        Ok(())
    }
}
