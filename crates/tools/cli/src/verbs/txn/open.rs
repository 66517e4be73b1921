//! Open transactions in partitions, and whether a coordinator will complete them.

use std::collections::{BTreeMap, BTreeSet};

use strom_kafka_codec::messages::ListTransactionsRequest;
use strom_kafka_codec::messages::describe_producers_response::ProducerState;
use strom_types::{ErrorCode, TRANSACTION_STATE_TOPIC};

use super::list::list_everywhere;
use crate::exit::Error;
use crate::kafka::{Client, TopicPartition};

/// An open transaction in one of its partitions.
#[derive(Clone, Debug)]
pub(crate) struct OpenTransaction {
    pub(crate) key: TopicPartition,
    pub(super) producer: ProducerState,
}

/// The producers that have an open transaction in their partition.
pub(super) fn open(producers: Vec<(TopicPartition, ProducerState)>) -> Vec<OpenTransaction> {
    let producers = producers.into_iter();
    producers
        .filter(|(_, producer)| producer.current_txn_start_offset >= 0)
        .map(|(key, producer)| OpenTransaction { key, producer })
        .collect()
}

/// Transactions that a coordinator will complete: the producer, the partition, and the transactional id.
pub(super) struct CoordinatedTransactions(BTreeMap<(i64, TopicPartition), String>);

impl CoordinatedTransactions {
    /// Fetches the transactional ids of the producers, and the partitions of their transactions.
    pub(super) async fn of(client: &Client, open: &[OpenTransaction]) -> Result<Self, Error> {
        let producer_ids: BTreeSet<i64> = open.iter().map(|open| open.producer.producer_id).collect();
        let mut partitions = BTreeMap::new();
        if producer_ids.is_empty() {
            return Ok(CoordinatedTransactions(partitions));
        }
        check_coordinators(client).await?;
        let filter = ListTransactionsRequest {
            producer_id_filters: producer_ids.into_iter().collect(),
            ..Default::default()
        };
        for listed in list_everywhere(client, &filter).await? {
            let state = match client.describe_transaction(&listed.transactional_id).await {
                // The transactional id has expired in the meantime.
                Err(error) if error.code() == Some(ErrorCode::TransactionalIdNotFound) => continue,
                state => state?,
            };
            for topic in &state.topics {
                for partition in &topic.partitions {
                    let key = TopicPartition::new(&topic.topic, *partition);
                    partitions.insert((state.producer_id, key), listed.transactional_id.clone());
                }
            }
        }
        Ok(CoordinatedTransactions(partitions))
    }

    /// The transactional id whose coordinator will complete this transaction. Returns `None` if the transaction
    /// hangs.
    pub(super) fn by(&self, open: &OpenTransaction) -> Option<&str> {
        let key = (open.producer.producer_id, open.key.clone());
        self.0.get(&key).map(String::as_str)
    }
}

/// Fails if a coordinator is unavailable, because all of its transactions would seem to hang.
async fn check_coordinators(client: &Client) -> Result<(), Error> {
    let topics = client
        .existing_topics(&[TRANSACTION_STATE_TOPIC.to_owned()])
        .await?;
    let mut partitions = topics.iter().flat_map(|topic| topic.partitions.values());
    if partitions.any(|partition| partition.leader < 0) {
        return Err(Error::failed(
            format!(
                "some partitions of {TRANSACTION_STATE_TOPIC} have no leader, so hanging transactions cannot be detected"
            ),
            "`strom broker list` shows which brokers are up",
        ));
    }
    Ok(())
}
