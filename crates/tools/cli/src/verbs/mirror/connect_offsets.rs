//! Recognizes the topics in which Kafka Connect stores the positions of its source connectors.

use std::time::Duration;

use serde_json::Value;
use strom_config::CleanupPolicy;
use strom_kafka_codec::messages::describe_mirrors_response::MirrorTopic;
use strom_operations::mirror_status::state_of;
use strom_operations::partition_names::named;
use strom_records::{MAX_STORED_BATCH_BYTES, RecordError};
use tokio::time::{Instant, timeout_at};

use crate::kafka::admin::configs::ConfigEntry;
use crate::kafka::consume::fetch::{FetchSettings, Fetcher};
use crate::kafka::consume::offsets::{Offsets, stored_range};
use crate::kafka::{Client, KafkaError, TopicPartition};

const CLEANUP_POLICY: &str = "cleanup.policy";
const RISK: &str = "These positions may be copied further than the connectors' output, which is then never produced \
                    again. Before you start the connectors here, set each position back to one before which all output is \
                    committed here. If that is unknown, delete the position";

/// What a failover of these topics risks. An error here must not prevent a failover.
pub(super) async fn warnings(client: &Client, topics: &[MirrorTopic], limit: Duration) -> Vec<String> {
    let mut copies = Vec::from_iter(topics);
    copies.retain(|topic| !topic.partitions.iter().all(|one| state_of(one).is_writable()));
    let names = Vec::from_iter(copies.iter().map(|topic| topic.topic.to_string()));
    // On a shared connection, the failover would wait behind a request that has timed out.
    let client = &client.with_own_connections(limit);
    let deadline = Instant::now() + limit;
    let request = Box::pin(client.topics_configs(&names, Some(&[CLEANUP_POLICY])));
    let configs = timeout_at(deadline, request).await.ok();
    let configs = configs.and_then(Result::ok).unwrap_or_default();
    let (mut found, mut unknown) = (Vec::new(), Vec::new());
    for topic in copies {
        let name = topic.topic.to_string();
        // Connect refuses a topic that is not compacted.
        if matches!(configs.get(&name), Some(Ok(entries)) if !is_compacted(entries)) {
            continue;
        }
        match timeout_at(deadline, Box::pin(has_positions(client, topic))).await {
            Ok(Ok(true)) => found.push(name),
            Ok(Ok(false)) => {}
            _ => unknown.push(name),
        }
    }
    let mut texts = Vec::new();
    for (text, listed) in [("stores", found), ("may store", unknown)] {
        if !listed.is_empty() {
            texts.push(format!(
                "warning: Kafka Connect {text} the positions of source connectors in {}. {RISK}",
                named(&listed)
            ));
        }
    }
    texts
}

fn is_compacted(entries: &[ConfigEntry]) -> bool {
    let policy = entries.iter().find(|entry| entry.key == CLEANUP_POLICY);
    let policy = policy.and_then(|entry| entry.value.as_deref());
    policy.is_none_or(|policy| CleanupPolicy::parse(policy).compact)
}

/// Only the workers know the name of their topic, so the key of its first record decides.
async fn has_positions(client: &Client, topic: &MirrorTopic) -> Result<bool, KafkaError> {
    let fullest = topic.partitions.iter().max_by_key(|one| one.end_offset);
    let key = TopicPartition::new(topic.topic.as_str(), fullest.map_or(0, |one| one.partition_index));
    let offsets = stored_range(client, &key).await?;
    let mut fetcher = Fetcher::new(client, FetchSettings::default());
    fetcher.assign(Offsets::from([(key.clone(), offsets.start)]));
    let unreadable = |error: RecordError| KafkaError::Records(key.to_string(), error.to_string());
    while fetcher
        .positions()
        .get(&key)
        .is_some_and(|&next| next < offsets.end)
    {
        for batch in fetcher.next().await?.iter().flat_map(|one| &one.batches) {
            let mut records = batch.records(MAX_STORED_BATCH_BYTES).map_err(unreadable)?;
            if let Some(record) = records.next().transpose().map_err(unreadable)? {
                return Ok(record.key.as_deref().is_some_and(is_position_key));
            }
        }
    }
    Ok(false)
}

/// Connect's `OffsetStorageWriter` writes `[connector, source partition]` as JSON. Old workers add an envelope.
fn is_position_key(key: &[u8]) -> bool {
    let json: Value = serde_json::from_slice(key).unwrap_or_default();
    let parts = json.get("payload").unwrap_or(&json).as_array();
    matches!(
        parts.map(Vec::as_slice),
        Some([Value::String(_), Value::Object(_) | Value::Null])
    )
}
