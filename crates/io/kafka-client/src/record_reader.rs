//! Reads a range of one partition, record by record.

use std::collections::VecDeque;
use std::ops::Range;

use strom_records::{Batch, Codec, MAX_DECOMPRESSED_BYTES, Record, RecordError, RecordIter};
use strom_types::Offset;

use super::fetch::{FetchSettings, Fetcher};
use super::leaders::no_leader;
use super::offsets::{EARLIEST, LATEST, OffsetSpecs, Offsets};
use super::{Client, KafkaError, TopicPartition};

/// Small, because a caller that seeks may use only one record of a fetch.
const FETCH_BYTES: i32 = 256 << 10;

/// A record, and the compression of its batch.
#[derive(Debug)]
pub(crate) struct StoredRecord {
    pub(crate) record: Record,
    pub(crate) codec: Codec,
}

pub(crate) struct RecordReader<'a> {
    client: &'a Client,
    key: TopicPartition,
    fetcher: Fetcher<'a>,
    /// The offsets that are still to be read.
    left: Range<Offset>,
    batches: VecDeque<Batch>,
    open: Option<(Codec, RecordIter)>,
}

impl<'a> RecordReader<'a> {
    pub(crate) fn new(
        client: &'a Client,
        key: TopicPartition,
        range: Range<Offset>,
        read_committed: bool,
    ) -> Self {
        let settings = FetchSettings {
            read_committed,
            partition_max_bytes: FETCH_BYTES,
            ..Default::default()
        };
        let mut fetcher = Fetcher::new(client, settings);
        fetcher.assign(Offsets::from([(key.clone(), range.start)]));
        RecordReader {
            client,
            key,
            fetcher,
            left: range,
            batches: VecDeque::new(),
            open: None,
        }
    }

    pub(crate) fn key(&self) -> &TopicPartition {
        &self.key
    }

    pub(crate) fn end(&self) -> Offset {
        self.left.end
    }

    fn fetched_end(&self) -> Offset {
        let position = self.fetcher.positions().get(&self.key);
        position.copied().unwrap_or(self.left.end)
    }

    pub(crate) fn seek(&mut self, offset: Offset) {
        if !(self.left.start..self.fetched_end()).contains(&offset) {
            self.batches.clear();
            self.open = None;
            self.fetcher.seek(&self.key, offset);
        }
        self.left.start = offset;
    }

    /// The next batch that overlaps the range, or `None` at its end. Markers are left out.
    pub(crate) async fn next_batch(&mut self) -> Result<Option<Batch>, KafkaError> {
        let mut deadline = self.client.deadline();
        loop {
            while let Some(batch) = self.batches.pop_front() {
                if batch.header.next_offset() > self.left.start && batch.header.base_offset < self.left.end {
                    return Ok(Some(batch));
                }
            }
            let from = self.fetched_end();
            if from >= self.left.end {
                return Ok(None);
            }
            for fetched in self.fetcher.next().await? {
                self.batches.extend(fetched.batches);
            }
            if self.fetched_end() > from {
                deadline = self.client.deadline();
            } else if deadline.has_passed() {
                return Err(deadline.timeout_error(format!("reading {} from offset {from}", self.key), None));
            }
        }
    }

    /// The next record, or `None` at the end of the range.
    pub(crate) async fn next_record(&mut self) -> Result<Option<StoredRecord>, KafkaError> {
        loop {
            if let Some((codec, records)) = &mut self.open {
                for record in records {
                    let record = record.map_err(|error| unreadable(&self.key, &error))?;
                    if self.left.contains(&record.offset) {
                        self.left.start = record.offset.saturating_add(1);
                        return Ok(Some(StoredRecord {
                            record,
                            codec: *codec,
                        }));
                    }
                }
            }
            self.open = None;
            let Some(batch) = self.next_batch().await? else {
                return Ok(None);
            };
            let records = batch.records(MAX_DECOMPRESSED_BYTES);
            let records = records.map_err(|error| unreadable(&self.key, &error))?;
            self.open = Some((batch.header.codec().unwrap_or_default(), records));
        }
    }
}

fn unreadable(key: &TopicPartition, error: &RecordError) -> KafkaError {
    KafkaError::Records(key.to_string(), error.to_string())
}

/// The offset of one partition for a timestamp of ListOffsets.
pub(crate) async fn offset_at(
    client: &Client,
    key: &TopicPartition,
    timestamp: i64,
    read_committed: bool,
) -> Result<Offset, KafkaError> {
    let wanted = OffsetSpecs::from([(key.clone(), timestamp)]);
    let offsets = client.list_offsets(&wanted, read_committed).await?;
    offsets
        .get(key)
        .copied()
        .ok_or_else(|| no_leader("offsets", &wanted))
}

/// The offsets from the start of a partition to its high watermark.
pub(crate) async fn stored_range(client: &Client, key: &TopicPartition) -> Result<Range<Offset>, KafkaError> {
    let start = offset_at(client, key, EARLIEST, false).await?;
    let end = offset_at(client, key, LATEST, false).await?;
    Ok(start..end.max(start))
}
