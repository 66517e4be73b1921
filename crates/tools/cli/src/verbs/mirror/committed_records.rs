//! Reads the records of a partition that a `read_committed` consumer gets.

use std::ops::Range;

use strom_records::{MAX_STORED_BATCH_BYTES, Record, RecordError};
use strom_types::Offset;

use crate::kafka::consume::fetch::{FetchSettings, Fetcher};
use crate::kafka::consume::offsets::{EARLIEST, LATEST, Offsets, offset_at};
use crate::kafka::{Client, KafkaError, TopicPartition};

/// The offsets from the start of a partition to its last stable offset.
pub(super) async fn committed_range(
    client: &Client,
    key: &TopicPartition,
) -> Result<Range<Offset>, KafkaError> {
    Ok(offset_at(client, key, EARLIEST, true).await?..offset_at(client, key, LATEST, true).await?)
}

/// Passes the committed records at these offsets to `take`, in order.
pub(super) async fn read_committed(
    client: &Client,
    key: &TopicPartition,
    offsets: Range<Offset>,
    take: &mut (dyn FnMut(&Record) + Send),
) -> Result<(), KafkaError> {
    let settings = FetchSettings {
        read_committed: true,
        ..FetchSettings::default()
    };
    let mut fetcher = Fetcher::new(client, settings);
    fetcher.assign(Offsets::from([(key.clone(), offsets.start)]));
    let unreadable = |error: RecordError| KafkaError::Records(key.to_string(), error.to_string());
    let (mut position, mut deadline) = (offsets.start, client.deadline());
    while position < offsets.end {
        for batch in fetcher.next().await?.iter().flat_map(|fetched| &fetched.batches) {
            for record in batch.records(MAX_STORED_BATCH_BYTES).map_err(unreadable)? {
                let record = record.map_err(unreadable)?;
                if (position..offsets.end).contains(&record.offset) {
                    take(&record);
                }
            }
        }
        match fetcher.positions().get(key) {
            Some(&next) if next > position => (position, deadline) = (next, client.deadline()),
            _ if deadline.has_passed() => {
                return Err(deadline.timeout_error(format!("reading {key} at offset {position}"), None));
            }
            _ => {}
        }
    }
    Ok(())
}
