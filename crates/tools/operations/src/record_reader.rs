//! Reads a range of one partition, record by record.

use std::collections::VecDeque;
use std::ops::Range;

use strom_kafka_client::consume::fetch::{FetchSettings, Fetcher};
use strom_kafka_client::consume::offsets::Offsets;
use strom_kafka_client::{Client, KafkaError, TopicPartition};
use strom_records::{Batch, BatchHeader, RecordError, RecordIter, decompressed_bytes_max};
use strom_redrive::StoredRecord;
use strom_types::Offset;

/// Small, because a caller that seeks may use only one record of a fetch.
const FETCH_BYTES: i32 = 256 << 10;

/// An offset in a batch that cannot be decoded.
#[derive(Debug)]
pub(crate) struct UnreadableRecord {
    pub(crate) offset: Offset,
    pub(crate) reason: String,
}

/// The batch whose records are being read.
struct BatchCursor {
    header: BatchHeader,
    records: Result<RecordIter, RecordError>,
}

impl BatchCursor {
    /// `message_bytes_max` is the topic's `max.message.bytes`.
    fn new(batch: &Batch, message_bytes_max: usize) -> Self {
        BatchCursor {
            header: batch.header,
            records: batch.records(decompressed_bytes_max(message_bytes_max)),
        }
    }

    /// The batch's next record in the range, which then begins behind it.
    fn take(&mut self, left: &mut Range<Offset>) -> Option<Result<StoredRecord, UnreadableRecord>> {
        loop {
            let records = self.records.as_mut().map_err(|error| error.to_string());
            let next = records.map(|records| records.next());
            match next {
                Ok(None) => return None,
                Ok(Some(Ok(record))) if left.contains(&record.offset) => {
                    left.start = record.offset.saturating_add(1);
                    let codec = self.header.codec().unwrap_or_default();
                    return Some(Ok(StoredRecord { record, codec }));
                }
                Ok(Some(Ok(_))) => {}
                Ok(Some(Err(error))) => self.records = Err(error),
                Err(reason) => {
                    let offset = left.start.max(self.header.base_offset);
                    if offset >= left.end.min(self.header.next_offset()) {
                        return None;
                    }
                    left.start = offset.saturating_add(1);
                    return Some(Err(UnreadableRecord { offset, reason }));
                }
            }
        }
    }
}

pub(crate) struct RecordReader<'a> {
    client: &'a Client,
    key: TopicPartition,
    fetcher: Fetcher<'a>,
    /// The offsets that are still to be read.
    left: Range<Offset>,
    batches: VecDeque<Batch>,
    open: Option<BatchCursor>,
    message_bytes_max: usize,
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
            message_bytes_max: 0,
        }
    }

    /// Sets the topic's `max.message.bytes`, which can raise [`decompressed_bytes_max`].
    pub(crate) fn message_bytes_max(mut self, bytes: usize) -> Self {
        self.message_bytes_max = bytes;
        self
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

    /// The next record, or `None` at the end of the range. Reading can continue after an unreadable record.
    pub(crate) async fn next_record(
        &mut self,
    ) -> Result<Option<Result<StoredRecord, UnreadableRecord>>, KafkaError> {
        loop {
            if let Some(open) = &mut self.open
                && let Some(next) = open.take(&mut self.left)
            {
                return Ok(Some(next));
            }
            self.open = None;
            let Some(batch) = self.next_batch().await? else {
                return Ok(None);
            };
            self.open = Some(BatchCursor::new(&batch, self.message_bytes_max));
        }
    }
}

#[cfg(test)]
mod tests {
    use strom_records::{BatchBuilder, Codec, Compression, MAX_DECOMPRESSED_BYTES, NewRecord};

    use super::*;

    #[test]
    fn a_large_batch_is_read_if_its_topic_allows_it_and_passed_otherwise() {
        let value = vec![0; MAX_DECOMPRESSED_BYTES / 3];
        let record = NewRecord {
            value: Some(&value[..]),
            ..NewRecord::default()
        };
        let mut builder = BatchBuilder::new().compression(Compression::of(Codec::Zstd));
        for _ in 0..4 {
            builder.push(&record).unwrap();
        }
        let batch = Batch::whole(builder.build().unwrap()).unwrap();
        let read = |message_bytes_max: usize, mut left: Range<Offset>| -> Vec<Result<Offset, Offset>> {
            let mut open = BatchCursor::new(&batch, message_bytes_max);
            std::iter::from_fn(|| open.take(&mut left))
                .map(|next| {
                    next.map(|stored| stored.record.offset)
                        .map_err(|unreadable| unreadable.offset)
                })
                .collect()
        };
        assert_eq!(read(2 * MAX_DECOMPRESSED_BYTES, 1..3), [Ok(1), Ok(2)]);
        assert_eq!(read(0, 1..3), [Err(1), Err(2)]);
        assert_eq!(read(0, 3..9), [Err(3)]);
    }
}
