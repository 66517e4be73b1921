//! Finds and aborts transactions through their coordinators and the leaders of partitions (KIP-664).

use std::collections::BTreeMap;

use futures::future::try_join_all;
use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::describe_producers_request::TopicRequest;
use strom_kafka_codec::messages::describe_producers_response::ProducerState;
use strom_kafka_codec::messages::describe_transactions_response::TransactionState;
use strom_kafka_codec::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use strom_kafka_codec::messages::{
    DescribeProducersRequest, DescribeProducersResponse, DescribeTransactionsRequest,
    DescribeTransactionsResponse, ListTransactionsRequest, ListTransactionsResponse, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};
use strom_types::ErrorCode;

use crate::{Client, Deadline, KafkaError, Target, TopicPartition};

/// Number of partitions in one DescribeProducers request, as in Kafka's tool.
const PARTITIONS_PER_REQUEST: usize = 500;

/// The states of a transaction that has begun, and whose markers are not all written.
pub const OPEN_STATES: [&str; 4] = ["Ongoing", "PrepareAbort", "PrepareCommit", "PrepareEpochFence"];

/// A transactional id in its coordinator's list.
#[derive(Clone, Debug)]
pub struct ListedTransaction {
    pub transactional_id: String,
    pub coordinator: i32,
    pub producer_id: i64,
    pub state: String,
}

/// The producer whose transaction to abort.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MarkedProducer {
    pub id: i64,
    pub epoch: i16,
    pub coordinator_epoch: i32,
}

impl Client {
    /// The transactional ids that a broker coordinates and that match `filter`.
    pub async fn list_transactions(
        &self,
        broker: i32,
        filter: &ListTransactionsRequest,
    ) -> Result<Vec<ListedTransaction>, KafkaError> {
        let subject = format!("listing the transactions of broker {broker}");
        let build = |_: i16, _: Deadline| filter.clone();
        let failure =
            |response: &ListTransactionsResponse| KafkaError::from_code(&subject, response.error_code, None);
        let response = self
            .request_ok(Target::Broker(broker), &subject, build, failure)
            .await?;
        let listed = response.transaction_states.iter().map(|state| ListedTransaction {
            transactional_id: state.transactional_id.to_string(),
            coordinator: broker,
            producer_id: state.producer_id,
            state: state.transaction_state.to_string(),
        });
        Ok(listed.collect())
    }

    pub async fn describe_transaction(&self, transactional_id: &str) -> Result<TransactionState, KafkaError> {
        let subject = format!("transactional id {transactional_id}");
        let build = |_: i16, _: Deadline| DescribeTransactionsRequest {
            transactional_ids: vec![ByteStr::from(transactional_id.to_owned())],
        };
        let failure = |response: &DescribeTransactionsResponse| {
            let mut states = response.transaction_states.iter();
            states.find_map(|state| KafkaError::from_code(&subject, state.error_code, None))
        };
        let target = Target::Transaction(transactional_id);
        let response = self.request_ok(target, &subject, build, failure).await?;
        let found = response.transaction_states.into_iter().next();
        found.ok_or_else(|| KafkaError::Server {
            subject,
            code: ErrorCode::UnknownServerError,
            message: Some("the server left it out of its reply".to_owned()),
        })
    }

    /// The idempotent and transactional producers of these partitions, from their leader.
    pub async fn producers(
        &self,
        leader: i32,
        keys: &[TopicPartition],
    ) -> Result<Vec<(TopicPartition, ProducerState)>, KafkaError> {
        let mut found = Vec::new();
        for chunk in keys.chunks(PARTITIONS_PER_REQUEST) {
            found.extend(self.producers_at(leader, chunk).await?);
        }
        Ok(found)
    }

    async fn producers_at(
        &self,
        leader: i32,
        keys: &[TopicPartition],
    ) -> Result<Vec<(TopicPartition, ProducerState)>, KafkaError> {
        let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for key in keys {
            topics.entry(&key.topic).or_default().push(key.partition);
        }
        let build = |_: i16, _: Deadline| DescribeProducersRequest {
            topics: topics
                .iter()
                .map(|(topic, partitions)| TopicRequest {
                    name: ByteStr::from((*topic).to_owned()),
                    partition_indexes: partitions.clone(),
                })
                .collect(),
        };
        let failure = |response: &DescribeProducersResponse| {
            response.topics.iter().find_map(|topic| {
                topic.partitions.iter().find_map(|partition| {
                    let subject = format!("producers of {}-{}", topic.name, partition.partition_index);
                    KafkaError::from_code(subject, partition.error_code, partition.error_message.as_deref())
                })
            })
        };
        let subject = "describing producers";
        let response = self
            .request_ok(Target::Broker(leader), subject, build, failure)
            .await?;
        let mut found = Vec::new();
        for topic in response.topics {
            for partition in topic.partitions {
                let key = TopicPartition::new(&topic.name, partition.partition_index);
                let producers = partition.active_producers.into_iter();
                found.extend(producers.map(|producer| (key.clone(), producer)));
            }
        }
        Ok(found)
    }

    /// Writes an abort marker to one partition without asking the transaction's coordinator.
    pub async fn abort_transaction(
        &self,
        leader: i32,
        key: &TopicPartition,
        producer: MarkedProducer,
    ) -> Result<(), KafkaError> {
        let subject = format!("the transaction of producer {} in {key}", producer.id);
        let build = |_: i16, _: Deadline| abort_markers(key, &[producer]);
        let failure = |response: &WriteTxnMarkersResponse| marker_failure(&subject, response);
        self.request_ok(Target::Broker(leader), &subject, build, failure)
            .await?;
        Ok(())
    }
}

/// The open transactions that these brokers coordinate, by id. With `open_ms_min`, newer ones are left out.
pub async fn open_transactions(
    client: &Client,
    brokers: &[i32],
    open_ms_min: Option<i64>,
) -> Result<Vec<TransactionState>, KafkaError> {
    let filter = ListTransactionsRequest {
        state_filters: OPEN_STATES.map(ByteStr::from_static).into(),
        duration_filter: open_ms_min.unwrap_or(-1),
        ..Default::default()
    };
    let states = try_join_all(brokers.iter().map(|&id| describe_listed(client, id, &filter))).await?;
    let mut open = Vec::from_iter(states.into_iter().flatten());
    // Transactions may have ended since they were listed, or moved to another coordinator.
    open.retain(|state| state.error_code == 0 && OPEN_STATES.contains(&state.transaction_state.as_str()));
    // A gateway that answers for several brokers lists the transactions of all.
    open.sort_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
    open.dedup_by(|a, b| a.transactional_id == b.transactional_id);
    Ok(open)
}

async fn describe_listed(
    client: &Client,
    broker: i32,
    filter: &ListTransactionsRequest,
) -> Result<Vec<TransactionState>, KafkaError> {
    let listed = client.list_transactions(broker, filter).await?;
    if listed.is_empty() {
        return Ok(Vec::new());
    }
    let request = DescribeTransactionsRequest {
        transactional_ids: listed
            .into_iter()
            .map(|one| one.transactional_id.into())
            .collect(),
    };
    let subject = format!("describing the transactions of broker {broker}");
    let response: DescribeTransactionsResponse = client
        .request(Target::Broker(broker), &subject, |_, _| request.clone(), |_| None)
        .await?;
    Ok(response.transaction_states)
}

/// A request that writes a marker for each producer, in this order.
pub fn abort_markers(key: &TopicPartition, producers: &[MarkedProducer]) -> WriteTxnMarkersRequest {
    let topic = ByteStr::from(key.topic.to_string());
    let markers = producers.iter().map(|producer| WritableTxnMarker {
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        transaction_result: false,
        topics: vec![WritableTxnMarkerTopic {
            name: topic.clone(),
            partition_indexes: vec![key.partition],
        }],
        coordinator_epoch: producer.coordinator_epoch,
        ..Default::default()
    });
    WriteTxnMarkersRequest {
        markers: markers.collect(),
    }
}

pub fn marker_failure(subject: &str, response: &WriteTxnMarkersResponse) -> Option<KafkaError> {
    let topics = response.markers.iter().flat_map(|marker| &marker.topics);
    let mut partitions = topics.flat_map(|topic| &topic.partitions);
    partitions.find_map(|partition| KafkaError::from_code(subject, partition.error_code, None))
}
