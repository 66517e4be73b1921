//! Collects the records of one transaction in batches that their topics accept.

use std::collections::BTreeMap;

use strom_records::{BatchBuilder, Compression, HEADER_LEN, NewRecord, decompressed_bytes_max};
use strom_types::{Offset, TopicPartition};
use uuid::Uuid;

use crate::letter::{Obstacle, Origin, RecordContent};
use crate::progress::PendingWrite;

/// These limits keep a transaction far below its timeout.
const BYTES_MAX: usize = 8 << 20;
const PARTITIONS_MAX: usize = 100;
const BATCH_BYTES_MAX: usize = 512 << 10;
/// Records get their timestamp when a step begins, and may be this old when they arrive.
const STEP_MS: i64 = 10_000;

/// A topic that records are sent back to.
#[derive(Clone, Copy, Debug, Default)]
pub struct OriginalTopic {
    pub id: Uuid,
    pub partitions: usize,
    pub message_bytes_max: usize,
    /// `None` if the user may not read the topic's settings.
    pub is_compacted: Option<bool>,
    /// `message.timestamp.before.max.ms`, if the topic keeps the timestamps of producers.
    pub age_ms_max: Option<i64>,
}

#[derive(Default)]
struct PartitionRecords {
    origins: Vec<Origin>,
    batches: Vec<BatchBuilder>,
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

    pub(crate) fn push(
        &mut self,
        key: &TopicPartition,
        topic: OriginalTopic,
        origin: Origin,
        content: &RecordContent,
    ) -> Result<(), Obstacle> {
        if topic.is_compacted == Some(true) && content.key.is_none() {
            return Err(Obstacle::KeyMissing);
        }
        if topic.age_ms_max.is_some_and(|limit| limit < STEP_MS) {
            return Err(Obstacle::TimestampLimit);
        }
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
        // A large record may fit only with the compression that it had.
        let mut alone = BatchBuilder::new().compression(Compression::of(content.codec));
        alone.push(&record).map_err(|_| Obstacle::TooLarge)?;
        let bytes = alone.uncompressed_len();
        if bytes.saturating_sub(HEADER_LEN) > decompressed_bytes_max(topic.message_bytes_max) {
            return Err(Obstacle::TooLarge);
        }
        // Compression can make a batch larger, but never twice as large.
        let safe_bytes = BATCH_BYTES_MAX.min(topic.message_bytes_max / 2);
        if bytes > safe_bytes
            && !alone
                .clone()
                .build()
                .is_ok_and(|batch| batch.len() <= topic.message_bytes_max)
        {
            return Err(Obstacle::TooLarge);
        }
        let partition = self.partitions.entry(key.clone()).or_default();
        match partition.batches.last_mut() {
            Some(batch) if batch.uncompressed_len() + bytes <= safe_bytes => {
                batch.push(&record).map_err(|_| Obstacle::TooLarge)?;
            }
            _ => partition.batches.push(alone),
        }
        partition.origins.push(origin);
        self.bytes += bytes;
        Ok(())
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
        let writes = self.partitions.iter().map(|(key, records)| PendingWrite {
            topic: key.topic.to_string(),
            partition: key.partition,
            from: ends.get(key).copied().unwrap_or(0),
            producer_id,
            producer_epoch,
            origins: records.origins.clone(),
        });
        writes.collect()
    }

    pub(crate) fn into_batches(self) -> Vec<(TopicPartition, BatchBuilder)> {
        let partitions = self.partitions.into_iter();
        partitions
            .flat_map(|(key, records)| records.batches.into_iter().map(move |batch| (key.clone(), batch)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use strom_records::{Codec, MAX_DECOMPRESSED_BYTES};

    use super::*;

    const TOPIC: OriginalTopic = OriginalTopic {
        id: Uuid::nil(),
        partitions: 1,
        message_bytes_max: 2000,
        is_compacted: None,
        age_ms_max: Some(STEP_MS),
    };

    fn push(outbox: &mut Outbox, topic: OriginalTopic, bytes: usize, codec: Codec) -> Result<(), Obstacle> {
        let content = RecordContent {
            value: Some(vec![0_u8; bytes].into()),
            codec,
            ..Default::default()
        };
        outbox.push(&TopicPartition::new("jobs", 0), topic, Origin(0, 0, 0), &content)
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
            assert_eq!(push(&mut outbox, TOPIC, bytes, codec), Ok(()));
        }
        assert_eq!(
            push(&mut outbox, TOPIC, 1990, Codec::None),
            Err(Obstacle::TooLarge)
        );
        assert_eq!(outbox.pending_writes(&BTreeMap::new(), 1, 0)[0].origins.len(), 4);
        let batches = outbox.into_batches();
        let counts: Vec<i32> = batches.iter().map(|(_, batch)| batch.count()).collect();
        assert_eq!(counts, [2, 1, 1]);
        for (_, batch) in batches {
            assert!(batch.build().unwrap().len() <= TOPIC.message_bytes_max);
        }
    }

    #[test]
    fn a_compacted_topic_needs_keys() {
        let topic = OriginalTopic {
            is_compacted: Some(true),
            ..TOPIC
        };
        assert_eq!(
            push(&mut Outbox::new(1), topic, 1, Codec::None),
            Err(Obstacle::KeyMissing)
        );
    }

    #[test]
    fn a_record_must_also_fit_after_decompression() {
        let topic = OriginalTopic {
            message_bytes_max: 1 << 20,
            ..TOPIC
        };
        let pushed = push(&mut Outbox::new(1), topic, MAX_DECOMPRESSED_BYTES, Codec::Zstd);
        assert_eq!(pushed, Err(Obstacle::TooLarge));
    }

    #[test]
    fn a_topic_must_accept_timestamps_from_the_start_of_a_step() {
        for (age_ms_max, expected) in [(Some(0), Err(Obstacle::TimestampLimit)), (None, Ok(()))] {
            let topic = OriginalTopic { age_ms_max, ..TOPIC };
            assert_eq!(push(&mut Outbox::new(1), topic, 1, Codec::None), expected);
        }
    }
}
