//! Checks that the source cluster has the records of a copy, so that deleting the copy loses nothing.

use strom_config::{FORMER_TOPIC_IDS, split_topic_ids};
use strom_kafka_codec::messages::describe_mirrors_response::MirrorTopic;
use strom_mirror::{BatchIdentity, RecopyRule};
use strom_operations::mirror_status::state_of;
use strom_records::Batch;
use strom_types::Offset;

use crate::kafka::admin::configs::Resource;
use crate::kafka::admin::mirrors::CopyState;
use crate::kafka::consume::offsets::stored_range;
use crate::kafka::{Client, KafkaError, TopicPartition, TopicView};

/// The error says why that is not certain.
pub(super) async fn check_source_has_records(
    topic: &MirrorTopic,
    source: &Client,
    here: &Client,
) -> Result<(), String> {
    let mut partitions = topic.partitions.iter();
    if let Some(own) = partitions.find(|one| !matches!(state_of(one), CopyState::Copying | CopyState::Failed))
    {
        return Err(format!(
            "partition {} is promoted, or about to be",
            own.partition_index
        ));
    }
    let unread = |error: KafkaError| format!("they cannot be compared: {error}");
    let copy = here.topic(&topic.topic).await.map_err(unread)?;
    let original = source.topic(&topic.topic).await.map_err(unread)?;
    let is_same_topic = is_copy_of(&original, here).await.map_err(unread)?;
    let failed = topic
        .partitions
        .iter()
        .filter(|one| state_of(one) == CopyState::Failed);
    let rule = RecopyRule::of(
        &Vec::from_iter(failed.map(|one| one.detail.as_str())),
        is_same_topic,
    );
    for key in copy.keys() {
        let missing = first_missing(rule, &key, (source, &original), (here, &copy)).await;
        if let Some(offset) = missing.map_err(unread)? {
            return Err(format!(
                "the source cluster lacks the records of {key} at offset {offset}"
            ));
        }
    }
    Ok(())
}

/// The first of a copy's former ids is that of its source topic.
async fn is_copy_of(original: &TopicView, here: &Client) -> Result<bool, KafkaError> {
    let configs = here.describe_configs(&Resource::topic(&original.name)).await?;
    let entry = configs.into_iter().find(|entry| entry.key == FORMER_TOPIC_IDS);
    let ids = entry.and_then(|entry| entry.value).unwrap_or_default();
    Ok(split_topic_ids(&ids).next() == Some(original.id.to_string().as_str()))
}

/// The offset of the first batch of the copy that the source lacks.
async fn first_missing(
    rule: RecopyRule,
    key: &TopicPartition,
    (source, original): (&Client, &TopicView),
    (here, copy): (&Client, &TopicView),
) -> Result<Option<Offset>, KafkaError> {
    let leader = |view: &TopicView| view.partitions.get(&key.partition).map(|one| one.leader);
    let range = stored_range(here, key).await?;
    if range.is_empty() {
        return Ok(None);
    }
    let (Some(source_leader), Some(leader)) = (leader(original), leader(copy)) else {
        return Ok(Some(range.start));
    };
    if let Some(offset) = RecopyRule::first_uncovered(&stored_range(source, key).await?, &range) {
        return Ok(Some(offset));
    }
    let mut at = range.start;
    while at < range.end {
        let (of_source, of_copy) = tokio::try_join!(
            source.stored_batches(key, source_leader, at),
            here.stored_batches(key, leader, at),
        )?;
        match rule.compared_until(&identities(&of_source), &identities(&of_copy)) {
            Ok(until) if until > at => at = until,
            Ok(_) => return Ok(Some(at)),
            Err(missing) => return Ok(Some(missing)),
        }
    }
    Ok(None)
}

fn identities(batches: &[Batch]) -> Vec<BatchIdentity> {
    let identities = batches.iter().map(|Batch { header, .. }| BatchIdentity {
        base_offset: header.base_offset,
        last_offset: header.last_offset(),
        record_count: header.record_count,
        crc: header.crc,
        has_delete_horizon: header.delete_horizon_ms().is_some(),
        producer: header.producer_batch(),
    });
    identities.collect()
}
