//! Collects the records of one transaction in batches that their topics accept.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use strom_records::{BatchBuilder, Compression, HEADER_LEN, NewRecord, RecordHeader, decompressed_bytes_max};
use strom_types::{Offset, TopicPartition};

use crate::letter::{Obstacle, Origin, RecordContent};
use crate::progress::PendingWrite;
use crate::report::LetterOffset;
use crate::topic_ids::TopicIds;

/// These limits keep a transaction far below its timeout.
const BYTES_MAX: usize = 8 << 20;
const PARTITIONS_MAX: usize = 100;
const BATCH_BYTES_MAX: usize = 512 << 10;
/// Records get their timestamp when a step begins, and may be this old when they arrive.
const STEP_MS: i64 = 10_000;

/// A topic that records are sent back to.
#[derive(Clone, Debug, Default)]
pub struct OriginalTopic {
    pub ids: TopicIds,
    pub partitions: usize,
    pub message_bytes_max: usize,
    /// `None` if the user may not read the topic's settings.
    pub is_compacted: Option<bool>,
    /// `message.timestamp.before.max.ms`, if the topic keeps the timestamps of producers.
    pub age_ms_max: Option<i64>,
}

/// A record to send back, and its letter.
#[derive(Debug)]
pub(crate) struct OutgoingRecord {
    pub(crate) letter: LetterOffset,
    pub(crate) origin: Origin,
    pub(crate) content: RecordContent,
    /// Whether the record comes from an earlier topic with the same name.
    pub(crate) is_recreated: bool,
    pub(crate) has_topic_id: bool,
}

#[derive(Default)]
struct PartitionRecords {
    /// Only a single record may exceed it.
    batch_bytes_max: usize,
    /// With the size of a batch that has only this record. Never empty.
    records: VecDeque<(OutgoingRecord, usize)>,
}

pub(crate) struct Outbox {
    /// Of all records. With their old timestamps, retention could delete them before they are delivered.
    timestamp: i64,
    partitions: BTreeMap<TopicPartition, PartitionRecords>,
    bytes: usize,
}

impl Outbox {
    pub(crate) fn new(timestamp: i64) -> Self {
        Outbox {
            timestamp,
            partitions: BTreeMap::new(),
            bytes: 0,
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX || self.partitions.len() >= PARTITIONS_MAX
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    pub(crate) fn push(
        &mut self,
        key: &TopicPartition,
        topic: &OriginalTopic,
        mut record: OutgoingRecord,
    ) -> Result<(), Obstacle> {
        let content = &record.content;
        if topic.is_compacted == Some(true) && content.key.is_none() {
            return Err(Obstacle::KeyMissing);
        }
        if topic.age_ms_max.is_some_and(|limit| limit < STEP_MS) {
            return Err(Obstacle::TimestampLimit);
        }
        // A large record may fit only with the compression that it had.
        let mut alone = BatchBuilder::new().compression(Compression::of(content.codec));
        self.encode(content, &mut alone)?;
        let bytes = alone.uncompressed_len();
        if bytes.saturating_sub(HEADER_LEN) > decompressed_bytes_max(topic.message_bytes_max) {
            return Err(Obstacle::TooLarge);
        }
        // Compression can make a batch larger, but never twice as large.
        let safe_bytes = BATCH_BYTES_MAX.min(topic.message_bytes_max / 2);
        if bytes > safe_bytes
            && !alone
                .build()
                .is_ok_and(|batch| batch.len() <= topic.message_bytes_max)
        {
            return Err(Obstacle::TooLarge);
        }
        record.content = detached(content);
        let partition = self.partitions.entry(key.clone()).or_default();
        partition.batch_bytes_max = safe_bytes;
        partition.records.push_back((record, bytes));
        self.bytes += bytes;
        Ok(())
    }

    fn encode(&self, content: &RecordContent, batch: &mut BatchBuilder) -> Result<(), Obstacle> {
        let headers = content.headers.iter();
        let headers: Vec<_> = headers
            .map(|header| (&*header.key, header.value.as_deref()))
            .collect();
        let record = NewRecord {
            timestamp: self.timestamp,
            key: content.key.as_deref(),
            value: content.value.as_deref(),
            headers: &headers,
        };
        batch.push(&record).map(drop).map_err(|_| Obstacle::TooLarge)
    }

    pub(crate) fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.partitions.keys()
    }

    pub(crate) fn pending_writes(
        &self,
        ends: &BTreeMap<TopicPartition, Offset>,
        producer_id: i64,
        producer_epoch: i16,
    ) -> Vec<PendingWrite> {
        let writes = self.partitions.iter().map(|(key, partition)| PendingWrite {
            topic: key.topic.to_string(),
            partition: key.partition,
            from: ends.get(key).copied().unwrap_or(0),
            producer_id,
            producer_epoch,
            origins: partition
                .records
                .iter()
                .map(|(record, _)| record.origin)
                .collect(),
        });
        writes.collect()
    }

    /// A batch with the first records of the first partition. They stay in the outbox.
    pub(crate) fn first_batch(&self, records_max: usize) -> Option<(TopicPartition, BatchBuilder)> {
        let (key, partition) = self.partitions.first_key_value()?;
        let (first, _) = partition.records.front()?;
        let mut batch = BatchBuilder::new().compression(Compression::of(first.content.codec));
        for (record, bytes) in partition.records.iter().take(records_max) {
            let fits = batch.is_empty() || batch.uncompressed_len() + bytes <= partition.batch_bytes_max;
            if !fits || self.encode(&record.content, &mut batch).is_err() {
                break;
            }
        }
        Some((key.clone(), batch))
    }

    /// Removes the first record of the first partition.
    pub(crate) fn pop(&mut self) -> Option<(TopicPartition, OutgoingRecord)> {
        let mut partition = self.partitions.first_entry()?;
        let (record, _) = partition.get_mut().records.pop_front()?;
        let key = partition.key().clone();
        if partition.get().records.is_empty() {
            partition.remove();
        }
        Some((key, record))
    }
}

/// A copy that does not keep the record's whole batch in memory.
fn detached(content: &RecordContent) -> RecordContent {
    let copy = |bytes: &Option<Bytes>| bytes.as_deref().map(Bytes::copy_from_slice);
    let headers = content.headers.iter().map(|header| RecordHeader {
        key: Bytes::copy_from_slice(&header.key),
        value: copy(&header.value),
    });
    RecordContent {
        key: copy(&content.key),
        value: copy(&content.value),
        headers: headers.collect(),
        codec: content.codec,
    }
}

#[cfg(test)]
mod tests {
    use strom_records::{Codec, MAX_DECOMPRESSED_BYTES};
    use uuid::Uuid;

    use super::*;

    const TOPIC: OriginalTopic = OriginalTopic {
        ids: TopicIds {
            current: Uuid::nil(),
            former: Vec::new(),
        },
        partitions: 1,
        message_bytes_max: 2000,
        is_compacted: None,
        age_ms_max: Some(STEP_MS),
    };

    fn push(outbox: &mut Outbox, topic: &OriginalTopic, bytes: usize, codec: Codec) -> Result<(), Obstacle> {
        let content = RecordContent {
            value: Some(vec![0_u8; bytes].into()),
            codec,
            ..Default::default()
        };
        let record = OutgoingRecord {
            letter: LetterOffset {
                partition: 0,
                offset: 0,
            },
            origin: Origin(0, 0, 0),
            content,
            is_recreated: false,
            has_topic_id: true,
        };
        outbox.push(&TopicPartition::new("jobs", 0), topic, record)
    }

    #[test]
    fn batches_fit_into_their_topic() {
        let mut outbox = Outbox::new(1);
        for (bytes, codec) in [
            (300, Codec::None),
            (300, Codec::None),
            (1900, Codec::None),
            (9000, Codec::Gzip),
        ] {
            assert_eq!(push(&mut outbox, &TOPIC, bytes, codec), Ok(()));
        }
        assert_eq!(
            push(&mut outbox, &TOPIC, 1990, Codec::None),
            Err(Obstacle::TooLarge)
        );
        assert_eq!(outbox.pending_writes(&BTreeMap::new(), 1, 0)[0].origins.len(), 4);
        for count in [2, 1, 1] {
            let (_, batch) = outbox.first_batch(usize::MAX).unwrap();
            assert_eq!((batch.count(), outbox.is_empty()), (count, false));
            assert!((0..count).all(|_| outbox.pop().is_some()));
            assert!(batch.build().unwrap().len() <= TOPIC.message_bytes_max);
        }
        assert!(outbox.is_empty());
    }

    #[test]
    fn a_compacted_topic_needs_keys() {
        let topic = OriginalTopic {
            is_compacted: Some(true),
            ..TOPIC
        };
        assert_eq!(
            push(&mut Outbox::new(1), &topic, 1, Codec::None),
            Err(Obstacle::KeyMissing)
        );
    }

    #[test]
    fn a_record_must_also_fit_after_decompression() {
        let topic = OriginalTopic {
            message_bytes_max: 1 << 20,
            ..TOPIC
        };
        let pushed = push(&mut Outbox::new(1), &topic, MAX_DECOMPRESSED_BYTES, Codec::Zstd);
        assert_eq!(pushed, Err(Obstacle::TooLarge));
    }

    #[test]
    fn a_topic_must_accept_timestamps_from_the_start_of_a_step() {
        for (age_ms_max, expected) in [(Some(0), Err(Obstacle::TimestampLimit)), (None, Ok(()))] {
            let topic = OriginalTopic { age_ms_max, ..TOPIC };
            assert_eq!(push(&mut Outbox::new(1), &topic, 1, Codec::None), expected);
        }
    }
}
