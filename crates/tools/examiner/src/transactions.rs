//! The transactions that have been open for longer than usual.

use futures::future::{join_all, try_join_all};
use strom_diagnosis::OpenTransaction;
use strom_kafka_client::{Client, KafkaError, TopicPartition, TopicView};
use strom_kafka_codec::messages::ListTransactionsRequest;
use strom_types::TRANSACTION_STATE_TOPIC;

const OPEN_MS_MIN: i64 = 15_000;
const DESCRIBED_MAX: usize = 50;
const ONGOING: &str = "Ongoing";

pub(crate) async fn open_for_long(
    client: &Client,
    brokers: &[i32],
    topics: &[TopicView],
) -> Result<Vec<OpenTransaction>, KafkaError> {
    // Most clusters have no transactions.
    if topics.iter().all(|topic| topic.name != TRANSACTION_STATE_TOPIC) {
        return Ok(Vec::new());
    }
    let filter = ListTransactionsRequest {
        state_filters: vec![ONGOING.into()],
        duration_filter: OPEN_MS_MIN,
        ..Default::default()
    };
    let listed = try_join_all(brokers.iter().map(|&id| client.list_transactions(id, &filter))).await?;
    let listed = listed.iter().flatten().take(DESCRIBED_MAX);
    let states = join_all(listed.map(|one| client.describe_transaction(&one.transactional_id))).await;
    // The others have ended in the meantime.
    let open = states
        .into_iter()
        .flatten()
        .filter(|state| &*state.transaction_state == ONGOING);
    let open = open.map(|state| {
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
