//! The transactions that have been open for longer than usual.

use strom_diagnosis::OpenTransaction;
use strom_kafka_client::admin::transactions::open_transactions;
use strom_kafka_client::{Client, KafkaError, TopicPartition, TopicView};
use strom_types::TRANSACTION_STATE_TOPIC;

const OPEN_MS_MIN: i64 = 15_000;
const REPORTED_MAX: usize = 50;
const ONGOING: &str = "Ongoing";

pub(super) async fn open_for_long(
    client: &Client,
    brokers: &[i32],
    topics: &[TopicView],
) -> Result<Vec<OpenTransaction>, KafkaError> {
    // Most clusters have no transactions.
    if topics.iter().all(|topic| topic.name != TRANSACTION_STATE_TOPIC) {
        return Ok(Vec::new());
    }
    let mut open = open_transactions(client, brokers, Some(OPEN_MS_MIN)).await?;
    // The others no longer wait for their producer.
    open.retain(|state| &*state.transaction_state == ONGOING);
    open.sort_by_key(|state| state.transaction_start_time_ms);
    let open = open.into_iter().take(REPORTED_MAX).map(|state| {
        let partitions = state.topics.iter().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|partition| TopicPartition::new(&topic.topic, *partition))
        });
        OpenTransaction {
            id: state.transactional_id.to_string(),
            started_ms: state.transaction_start_time_ms,
            timeout_ms: u64::try_from(state.transaction_timeout_ms).unwrap_or(0),
            partitions: partitions.collect(),
        }
    });
    Ok(open.collect())
}
