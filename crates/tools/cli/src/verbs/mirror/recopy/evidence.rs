//! Checks that the source cluster has each batch of a copy, so that deleting the copy loses nothing.

use strom_kafka_codec::messages::describe_mirrors_response::MirrorTopic;
use strom_operations::mirror_status::state_of;
use strom_records::Batch;
use strom_types::Offset;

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
    for key in copy.keys() {
        let missing = first_missing(&key, (source, &original), (here, &copy)).await;
        if let Some(offset) = missing.map_err(unread)? {
            return Err(format!(
                "the source cluster lacks the records of {key} at offset {offset}"
            ));
        }
    }
    Ok(())
}

/// The offset of the first batch of the copy that the source lacks.
async fn first_missing(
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
    let (mut at, source_range) = (range.start, stored_range(source, key).await?);
    while at < range.end {
        if !source_range.contains(&at) {
            return Ok(Some(at));
        }
        let (of_source, of_copy) = tokio::try_join!(
            source.stored_batches(key, source_leader, at),
            here.stored_batches(key, leader, at),
        )?;
        match compared_until(&of_source, &of_copy) {
            Ok(until) if until > at => at = until,
            Ok(_) => return Ok(Some(at)),
            Err(missing) => return Ok(Some(missing)),
        }
    }
    Ok(None)
}

/// The offset up to which both clusters have returned their batches, or that of the first one that the source lacks.
fn compared_until(source: &[Batch], copy: &[Batch]) -> Result<Offset, Offset> {
    let end = |batches: &[Batch]| batches.last().map_or(0, |last| last.header.next_offset());
    let until = end(source).min(end(copy));
    let headers = copy.iter().map(|batch| batch.header);
    let mut with_records = headers.filter(|header| header.base_offset < until && header.record_count > 0);
    // The CRC covers everything but the offset and the leader epoch, which is different in each cluster.
    let missing = with_records.find(|header| {
        let found = source.binary_search_by_key(&header.base_offset, |batch| batch.header.base_offset);
        let same = found.ok().and_then(|index| source.get(index));
        same.is_none_or(|same| same.header.crc != header.crc)
    });
    missing.map_or(Ok(until), |header| Err(header.base_offset))
}

#[cfg(test)]
mod tests {
    use strom_records::{BatchBuilder, NewRecord};

    use super::*;

    fn batches(values: &[(Offset, &str)]) -> Vec<Batch> {
        let batches = values.iter().map(|&(offset, value)| {
            let mut batch = BatchBuilder::new().base_offset(offset);
            let record = NewRecord {
                value: Some(value.as_bytes()),
                ..Default::default()
            };
            batch.push(&record).unwrap();
            Batch::whole(batch.build().unwrap()).unwrap()
        });
        batches.collect()
    }

    #[test]
    fn each_batch_of_the_copy_must_be_in_the_source() {
        let copy = batches(&[(0, "a"), (2, "c")]);
        let compared = |source: &[(Offset, &str)]| compared_until(&batches(source), &copy);
        assert_eq!(compared(&[(0, "a"), (1, "b"), (2, "c"), (3, "d")]), Ok(3));
        assert_eq!(compared(&[(0, "a")]), Ok(1), "the next fetch shows more");
        assert_eq!(compared(&[(0, "a"), (2, "x")]), Err(2));
        assert_eq!(compared(&[(2, "c")]), Err(0));
    }
}
