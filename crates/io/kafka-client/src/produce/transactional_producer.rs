//! Writes batches in transactions, one request at a time.
//!
//! It uses the protocol of KIP-890: a write adds its partition to the transaction, and each transaction has its own
//! epoch. All clusters with share groups support it.

use std::collections::BTreeMap;

use bytes::Bytes;
use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::produce_request::{PartitionProduceData, TopicProduceData};
use strom_kafka_codec::messages::{
    EndTxnRequest, EndTxnResponse, InitProducerIdRequest, InitProducerIdResponse, ProduceRequest,
};
use strom_records::BatchBuilder;
use strom_types::{ErrorCode, ProducerEpoch, ProducerId};

use crate::{Client, Deadline, KafkaError, Target, TopicPartition};

/// The transaction of a killed process blocks read_committed consumers for this long.
const TRANSACTION_TIMEOUT_MS: i32 = 60_000;
const ACKS_ALL: i16 = -1;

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

    /// Writes the batches in this order, in one transaction. After an error, the producer cannot be used any more.
    pub async fn commit(&mut self, batches: Vec<(TopicPartition, BatchBuilder)>) -> Result<(), KafkaError> {
        for (key, batch) in batches {
            if let Err(error) = self.write(&key, batch).await {
                // If the abort fails as well, the transaction times out.
                let _ = self.end(false).await;
                return Err(error);
            }
        }
        self.end(true).await
    }

    async fn write(&mut self, key: &TopicPartition, batch: BatchBuilder) -> Result<(), KafkaError> {
        let subject = format!("producing to {key}");
        let sequence = self.sequences.get(key).copied().unwrap_or(0);
        self.sequences
            .insert(key.clone(), sequence.saturating_add(batch.count()));
        let batch = batch.producer(ProducerId(self.id), ProducerEpoch(self.epoch), sequence);
        let batch = batch.transactional(true).build();
        let batch = batch.map_err(|error| KafkaError::Records(subject.clone(), error.to_string()))?;
        let deadline = self.client.deadline();
        let mut retries = self.client.retries(&subject, deadline);
        loop {
            // The leader recognizes a repeated batch by its sequence number.
            match self.write_once(key, &batch, &subject, deadline).await {
                Ok(()) => return Ok(()),
                Err(error) => retries.pause(error).await?,
            }
        }
    }

    async fn write_once(
        &self,
        key: &TopicPartition,
        batch: &Bytes,
        subject: &str,
        deadline: Deadline,
    ) -> Result<(), KafkaError> {
        let failure = |code: ErrorCode| KafkaError::Server {
            subject: subject.to_owned(),
            code,
            message: None,
        };
        let topic = self.client.topic(&key.topic).await?;
        let leader = topic
            .partitions
            .get(&key.partition)
            .map_or(-1, |partition| partition.leader);
        if leader < 0 {
            return Err(failure(ErrorCode::LeaderNotAvailable));
        }
        let request = ProduceRequest {
            transactional_id: Some(ByteStr::from(self.transactional_id.clone())),
            acks: ACKS_ALL,
            timeout_ms: deadline.remaining_ms(),
            topic_data: vec![TopicProduceData {
                name: ByteStr::from(topic.name),
                partition_data: vec![PartitionProduceData {
                    index: key.partition,
                    records: Some(batch.clone()),
                }],
                ..Default::default()
            }],
        };
        let connection = self.client.broker(leader, deadline).await?;
        let response = connection.call(deadline, |_| request).await?;
        let result = response
            .responses
            .first()
            .and_then(|topic| topic.partition_responses.first());
        let result = result.ok_or_else(|| failure(ErrorCode::UnknownServerError))?;
        KafkaError::check(subject, result.error_code, result.error_message.as_deref())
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
