//! Finds out whether the transactions of messages were committed or aborted, or are still open.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use strom_kafka_client::consume::fetch::{FetchSettings, Fetcher};
use strom_kafka_client::consume::offsets::{LATEST, OffsetSpecs};
use strom_kafka_client::{Client, KafkaError, TopicPartition};
use strom_records::BatchHeader;
use strom_types::Offset;
use tokio::time::timeout;

/// Outcomes that take longer to find stay unknown.
const TIME_MAX: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Outcome {
    Committed,
    Aborted,
    Open,
    Unknown,
}

/// The transaction that a message belongs to. In JSON, it is only its outcome.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(transparent)]
pub(crate) struct Transaction {
    outcome: Outcome,
    #[serde(skip)]
    partition: i32,
    #[serde(skip)]
    offset: Offset,
    #[serde(skip)]
    producer_id: i64,
}

impl Transaction {
    /// `None` if the batch is not transactional.
    pub(super) fn of(partition: i32, offset: Offset, batch: &BatchHeader) -> Option<Self> {
        batch.is_transactional().then_some(Transaction {
            outcome: Outcome::Unknown,
            partition,
            offset,
            producer_id: batch.producer_id.0,
        })
    }

    /// For messages that were read with read_committed.
    pub(super) fn set_committed(&mut self) {
        self.outcome = Outcome::Committed;
    }
}

/// By partition, and by the offset of the message.
type Transactions<'a> = BTreeMap<TopicPartition, BTreeMap<Offset, &'a mut Transaction>>;

/// Sets the outcomes of transactions in one topic. After an error they stay unknown, because the messages are still useful.
pub(crate) async fn find_outcomes(client: &Client, topic: &str, transactions: Vec<&mut Transaction>) {
    let mut unknown = Transactions::new();
    for transaction in transactions {
        let key = TopicPartition::new(topic, transaction.partition);
        unknown
            .entry(key)
            .or_default()
            .insert(transaction.offset, transaction);
    }
    if let Ok(Err(error)) = timeout(TIME_MAX, Box::pin(find(client, topic, unknown))).await {
        tracing::debug!(%error, topic, "cannot find the outcomes of transactions");
    }
}

async fn find(client: &Client, topic: &str, mut stable: Transactions<'_>) -> Result<(), KafkaError> {
    let specs: OffsetSpecs = stable.keys().map(|key| (key.clone(), LATEST)).collect();
    let last_stable = client.list_offsets(&specs, true).await?;
    let mut unstable = Transactions::new();
    for (key, transactions) in &mut stable {
        let from = last_stable.get(key).copied().unwrap_or(0);
        unstable.insert(key.clone(), transactions.split_off(&from));
    }
    unstable.retain(|_, transactions| !transactions.is_empty());
    find_ended(client, stable).await?;
    find_open(client, topic, unstable).await
}

/// Reads messages below the last stable offset again with read_committed, which leaves out the aborted ones.
async fn find_ended(client: &Client, mut unknown: Transactions<'_>) -> Result<(), KafkaError> {
    let settings = FetchSettings {
        read_committed: true,
        max_wait: Duration::from_millis(100),
        max_bytes: 8 << 20,
        partition_max_bytes: 64 << 10,
    };
    let mut fetcher = Fetcher::new(client, settings);
    let first = unknown
        .iter()
        .filter_map(|(key, left)| Some((key.clone(), *left.keys().next()?)));
    fetcher.assign(first.collect());
    while !fetcher.positions().is_empty() {
        for part in fetcher.next().await? {
            let (Some(left), Some(&reached)) =
                (unknown.get_mut(&part.key), fetcher.positions().get(&part.key))
            else {
                continue;
            };
            for (offset, transaction) in left.range_mut(part.from..reached) {
                let mut headers = part.batches.iter().map(|batch| &batch.header);
                transaction.outcome =
                    match headers.any(|one| (one.base_offset..=one.last_offset()).contains(offset)) {
                        true => Outcome::Committed,
                        false => Outcome::Aborted,
                    };
            }
            match left.range(reached..).next() {
                Some((&next, _)) => fetcher.seek(&part.key, next),
                None => fetcher.remove(&part.key),
            }
        }
    }
    Ok(())
}

/// A message after the last stable offset can also belong to a transaction that has ended. Its outcome stays unknown.
async fn find_open(client: &Client, topic: &str, mut unknown: Transactions<'_>) -> Result<(), KafkaError> {
    if unknown.is_empty() {
        return Ok(());
    }
    let view = client.topic(topic).await?;
    for (key, transactions) in &mut unknown {
        let leader = view.partitions.get(&key.partition).map_or(-1, |view| view.leader);
        let producers = client.producers(leader, std::slice::from_ref(key)).await?;
        for (_, producer) in producers
            .iter()
            .filter(|(_, one)| one.current_txn_start_offset >= 0)
        {
            for (_, transaction) in transactions.range_mut(producer.current_txn_start_offset..) {
                if transaction.producer_id == producer.producer_id {
                    transaction.outcome = Outcome::Open;
                }
            }
        }
    }
    Ok(())
}
