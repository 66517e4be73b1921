//! Builds a batch for a dead-letter topic, with headers that describe where each record comes from.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use strom_records::{Batch, BatchBuilder, Codec, Compression, NewRecord, Record, RecordHeader};
use strom_share_partitions::{DeadLetter, DeadLetterReason};
use strom_tasks::join;
use strom_types::{ErrorCode, Offset};
use tokio::task::spawn_blocking;

use crate::data::{RemoteOutcomes, RemoteRead, RemoteReads, StreamRemoteReads};
use crate::partition::{Partition, PartitionRead, Source};
use crate::share::batch_pieces::{BatchPieces, decompressed_bytes_max};

/// Size of one read of the source partition.
const READ_BYTES: usize = 256 << 10;
/// Upper limits for the encoded lengths and deltas of a record, and of a header.
const RECORD_OVERHEAD_BYTES: usize = 36;
const HEADER_OVERHEAD_BYTES: usize = 10;

/// Whether a dead letter has the key, value and headers of its record, or why not.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LetterContent {
    Copied,
    Disabled,
    TooLarge,
    /// Retention, DeleteRecords or compaction has removed the record.
    Deleted,
    /// The record's batch cannot be decoded.
    Unreadable,
}

impl LetterContent {
    /// The value of the header `__dlq.strom.record`.
    fn name(self) -> &'static str {
        match self {
            LetterContent::Copied => "copied",
            LetterContent::Disabled => "disabled",
            LetterContent::TooLarge => "too-large",
            LetterContent::Deleted => "deleted",
            LetterContent::Unreadable => "unreadable",
        }
    }
}

/// A batch with one record for each of the first letters that fit.
pub(super) struct LetterBatch {
    source: Arc<Partition>,
    /// `strom.former.topic.ids` of the source. By these, a cluster that a mirror writes back to recognizes its topic.
    former_ids: Option<String>,
    group_id: Arc<str>,
    /// The limit before compression. Only a single record may exceed it.
    bytes_max: usize,
    /// The letters that are still to be added. Empty when the batch is full.
    left: VecDeque<DeadLetter>,
    records: BatchBuilder,
    /// The codec of the first record's batch. A large record may fit only with it.
    codec: Codec,
}

impl LetterBatch {
    pub(super) fn new(
        source: Arc<Partition>,
        former_ids: Option<String>,
        group_id: Arc<str>,
        letters: &[DeadLetter],
        bytes_max: usize,
    ) -> Self {
        LetterBatch {
            source,
            former_ids,
            group_id,
            bytes_max,
            left: letters.iter().copied().collect(),
            records: BatchBuilder::new(),
            codec: Codec::None,
        }
    }

    /// Returns the batch and the number of its letters. The source is read only for [`LetterContent::Copied`].
    pub(super) async fn build(
        mut self,
        content: LetterContent,
        remote_reads: &RemoteReads,
    ) -> Result<(Bytes, usize), ErrorCode> {
        let remote_reads = remote_reads.of_stream();
        while content == LetterContent::Copied && !self.left.is_empty() {
            self = self.copy_next(&remote_reads).await?;
        }
        join(spawn_blocking(move || self.finish(content))).await
    }

    fn finish(mut self, content: LetterContent) -> Result<(Bytes, usize), ErrorCode> {
        self.omit_below(Offset::MAX, content)?;
        let count = usize::try_from(self.records.count()).unwrap_or(0);
        let compression = Compression {
            codec: self.codec,
            level: None,
        };
        let batch = self.records.compression(compression).build();
        Ok((batch.map_err(|_| ErrorCode::UnknownServerError)?, count))
    }

    fn next_offset(&self) -> Option<Offset> {
        self.left.front().map(|letter| letter.offset)
    }

    /// Adds the letters that one read of the source finds.
    async fn copy_next(mut self, remote_reads: &StreamRemoteReads) -> Result<Self, ErrorCode> {
        let log_start = self.source.unified_log().log_start_offset()?;
        self.omit_below(log_start, LetterContent::Deleted)?;
        let Some(offset) = self.next_offset() else {
            return Ok(self);
        };
        let is_remote = self.source.unified_log().is_only_remote(offset)?;
        let reads = Vec::from_iter(is_remote.then(|| RemoteRead {
            partition: self.source.clone(),
            offset,
            max_bytes: READ_BYTES,
            read_committed: false,
        }));
        let remote = remote_reads.prefetch(reads).await.read(READ_BYTES).await;
        join(spawn_blocking(move || self.read(offset, &remote))).await
    }

    /// Reads from disk.
    fn read(mut self, offset: Offset, remote: &RemoteOutcomes) -> Result<Self, ErrorCode> {
        let bounds = self.source.admit_read(None, None)?;
        let wanted = PartitionRead {
            offset,
            last_fetched_epoch: None,
            read_committed: false,
            max_bytes: READ_BYTES,
            min_one: true,
        };
        let files = Source::Files(remote.get(&self.source));
        let fetched = self.source.read(bounds, &wanted, files)?;
        // A new leader's high watermark can be below records that were delivered.
        let fetched = fetched.filter(|fetched| !fetched.is_late && offset < fetched.high_watermark);
        let pieces = BatchPieces::new(fetched.ok_or(ErrorCode::OffsetNotAvailable)?.pieces)?;
        for (header, range) in &pieces.headers {
            self.omit_below(header.base_offset, LetterContent::Deleted)?;
            if !header.is_control() && self.next_offset().is_some_and(|next| next < header.next_offset()) {
                let others = self.copy_records(&pieces.batch(range.clone())?)?;
                self.omit_below(header.next_offset(), others)?;
            }
        }
        // If this letter is still left, the log has no record at its offset.
        self.omit_below(offset + 1, LetterContent::Deleted)?;
        Ok(self)
    }

    /// Adds the letters whose records are in this batch. Returns why further letters in its range have no record.
    fn copy_records(&mut self, batch: &Batch) -> Result<LetterContent, ErrorCode> {
        let Ok(records) = batch.records(decompressed_bytes_max(&self.source)) else {
            return Ok(LetterContent::Unreadable);
        };
        if self.records.is_empty() {
            self.codec = batch.header.codec().unwrap_or_default();
        }
        for record in records {
            let Ok(record) = record else {
                return Ok(LetterContent::Unreadable);
            };
            self.omit_below(record.offset, LetterContent::Deleted)?;
            if self.next_offset() == Some(record.offset) {
                self.push(LetterContent::Copied, Some(&record))?;
            }
        }
        Ok(LetterContent::Deleted)
    }

    /// Adds the letters below this offset without their records.
    fn omit_below(&mut self, end: Offset, content: LetterContent) -> Result<(), ErrorCode> {
        while self.next_offset().is_some_and(|next| next < end) {
            self.push(content, None)?;
        }
        Ok(())
    }

    /// Adds the next letter, or ends the batch if it does not fit.
    fn push(&mut self, content: LetterContent, record: Option<&Record>) -> Result<(), ErrorCode> {
        let Some(letter) = self.left.pop_front() else {
            return Ok(());
        };
        let mut headers = record.map_or_else(Vec::new, |record| record.headers.to_vec());
        headers.extend(self.origin(letter, content, record));
        let headers: Vec<_> = headers
            .iter()
            .map(|header| (&*header.key, header.value.as_deref()))
            .collect();
        let copy = NewRecord {
            timestamp: self.source.expiry_clock().timestamp().0,
            key: record.and_then(|record| record.key.as_deref()),
            value: record.and_then(|record| record.value.as_deref()),
            headers: &headers,
        };
        if !self.records.is_empty()
            && self.records.uncompressed_len() + encoded_len_max(&copy) > self.bytes_max
        {
            self.left.clear();
            return Ok(());
        }
        self.records
            .push(&copy)
            .map(drop)
            .map_err(|_| ErrorCode::UnknownServerError)
    }

    /// Kafka's headers, and those that are needed to restore the record exactly.
    fn origin(
        &self,
        letter: DeadLetter,
        content: LetterContent,
        record: Option<&Record>,
    ) -> Vec<RecordHeader> {
        let reason = match letter.reason {
            DeadLetterReason::Rejected => "rejected by a consumer",
            DeadLetterReason::DeliveryCountLimit => "delivered too often without success",
        };
        let mut origin = vec![
            ("__dlq.errors.topic", self.source.topic().to_string()),
            ("__dlq.errors.partition", self.source.key().partition.to_string()),
            ("__dlq.errors.offset", letter.offset.to_string()),
            ("__dlq.errors.group", self.group_id.to_string()),
            ("__dlq.errors.delivery.count", letter.delivery_count.to_string()),
            ("__dlq.errors.message", reason.to_owned()),
            ("__dlq.strom.topic.id", self.source.key().topic_id.to_string()),
            ("__dlq.strom.record", content.name().to_owned()),
        ];
        origin.extend(
            self.former_ids
                .clone()
                .map(|ids| ("__dlq.strom.former.topic.ids", ids)),
        );
        origin.extend(record.map(|record| ("__dlq.strom.timestamp", record.timestamp.to_string())));
        let headers = origin.into_iter().map(|(name, value)| RecordHeader {
            key: Bytes::from_static(name.as_bytes()),
            value: Some(Bytes::from(value)),
        });
        headers.collect()
    }
}

fn encoded_len_max(record: &NewRecord<'_>) -> usize {
    let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let headers = record.headers.iter();
    let headers = headers.map(|(key, value)| HEADER_OVERHEAD_BYTES + key.len() + len(*value));
    RECORD_OVERHEAD_BYTES + len(record.key) + len(record.value) + headers.sum::<usize>()
}
