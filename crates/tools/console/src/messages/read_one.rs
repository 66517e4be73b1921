//! Reads a single message.

use std::time::Duration;

use strom_kafka_client::consume::fetch::{FetchSettings, Fetcher};
use strom_kafka_client::consume::offsets::{LATEST, OffsetSpecs};
use strom_kafka_client::{Client, KafkaError, TopicPartition};
use strom_records::{BatchHeader, Record};
use strom_types::Offset;

use super::DECOMPRESSED_BYTES_MAX;
use crate::error::{ApiError, ErrorKind};

/// The record at an offset, and the header of its batch.
pub(crate) async fn read_one(
    client: &Client,
    key: TopicPartition,
    offset: Offset,
) -> Result<(Record, BatchHeader), ApiError> {
    let missing = || {
        ApiError::new(
            ErrorKind::NotFound,
            format!("{key} has no message at offset {offset}"),
        )
    };
    if !client
        .topic(&key.topic)
        .await?
        .partitions
        .contains_key(&key.partition)
    {
        return Err(missing());
    }
    // A fetch at the end offset would wait for new messages.
    let ends = client
        .list_offsets(&OffsetSpecs::from([(key.clone(), LATEST)]), false)
        .await?;
    if ends.get(&key).is_none_or(|end| offset >= *end) {
        return Err(missing());
    }
    let settings = FetchSettings {
        max_wait: Duration::from_millis(100),
        partition_max_bytes: 64 << 10,
        ..FetchSettings::default()
    };
    let mut fetcher = Fetcher::new(client, settings);
    fetcher.assign([(key.clone(), offset)].into());
    while fetcher
        .positions()
        .get(&key)
        .is_some_and(|position| *position <= offset)
    {
        for batch in fetcher.next().await?.iter().flat_map(|part| &part.batches) {
            let unreadable =
                |error: strom_records::RecordError| KafkaError::Records(key.to_string(), error.to_string());
            for record in batch.records(DECOMPRESSED_BYTES_MAX).map_err(unreadable)? {
                let record = record.map_err(unreadable)?;
                if record.offset == offset {
                    return Ok((record, batch.header));
                }
            }
        }
    }
    Err(missing())
}
