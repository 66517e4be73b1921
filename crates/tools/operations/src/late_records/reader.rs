//! Reads the committed records of the source that do not come from this cluster.

use std::ops::Range;

use strom_kafka_client::consume::offsets::stored_range;
use strom_kafka_client::{Client, KafkaError, TopicPartition};
use strom_mirror::{LatePolicy, LocalWrites, SourceWriter};
use strom_records::{BatchHeader, Codec, RecordIter, decompressed_bytes_max};
use strom_redrive::StoredRecord;
use strom_types::{Offset, ProducerBatch};

use super::error::LateError;
use crate::record_reader::RecordReader;

pub(super) struct LateReader<'a> {
    pub(super) source: RecordReader<'a>,
    pub(super) offsets: Range<Offset>,
    pub(super) here: &'a Client,
    pub(super) policy: LatePolicy,
    /// Both logs are equal before this offset.
    pub(super) equal_end: Offset,
    pub(super) message_bytes_max: usize,
    /// Read only if a batch needs it.
    pub(super) writes: Option<LocalWrites>,
    pub(super) open: Option<(RecordIter, Codec)>,
}

impl LateReader<'_> {
    pub(super) async fn next_record(&mut self) -> Result<Option<StoredRecord>, LateError> {
        loop {
            while let Some((records, codec)) = &mut self.open
                && let Some(record) = records.next().transpose()?
            {
                if self.offsets.contains(&record.offset) {
                    return Ok(Some(StoredRecord {
                        record,
                        codec: *codec,
                    }));
                }
            }
            self.open = None;
            let Some(batch) = self.source.next_batch().await? else {
                return Ok(None);
            };
            if self.is_late(&batch.header).await? {
                let records = batch.records(decompressed_bytes_max(self.message_bytes_max))?;
                self.open = Some((records, batch.header.codec().unwrap_or_default()));
            }
        }
    }

    async fn is_late(&mut self, header: &BatchHeader) -> Result<bool, LateError> {
        let batch = match self.policy.writer(idempotent_producer(header)) {
            SourceWriter::Client => return Ok(true),
            SourceWriter::ReverseCopy => return Ok(false),
            SourceWriter::Either(batch) => batch,
        };
        let writes = match self.writes.take() {
            Some(writes) => writes,
            None => Box::pin(local_writes(self.here, self.source.key(), self.equal_end)).await?,
        };
        Ok(self
            .policy
            .is_missing(self.writes.insert(writes), batch, header.base_offset)?)
    }
}

fn idempotent_producer(header: &BatchHeader) -> Option<ProducerBatch> {
    header
        .producer_batch()
        .filter(|_| !header.is_transactional() && !header.is_control())
}

/// Reads the log from an offset to its end. It includes markers, which would otherwise look like gaps.
pub(super) async fn local_writes(
    here: &Client,
    key: &TopicPartition,
    from: Offset,
) -> Result<LocalWrites, KafkaError> {
    let stored = stored_range(here, key).await?;
    let topic = here.topic(&key.topic).await?;
    let leader = topic.partitions.get(&key.partition).map_or(-1, |one| one.leader);
    let (mut writes, mut at) = (LocalWrites::new(from..stored.end), from.max(stored.start));
    while at < stored.end {
        let batches = here.stored_batches(key, leader, at).await?;
        let end = batches.last().map(|last| last.header.next_offset());
        let Some(end) = end.filter(|end| *end > at) else {
            let reason = format!("the leader returns none at offset {at}");
            return Err(KafkaError::Records(key.to_string(), reason));
        };
        for header in batches.iter().map(|batch| &batch.header) {
            writes.add(
                header.base_offset..header.next_offset(),
                idempotent_producer(header),
            );
        }
        at = end;
    }
    Ok(writes)
}
