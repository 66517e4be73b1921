//! Builds the copies of records for a dead-letter topic. Headers describe where each record comes from.

use std::sync::Arc;

use bytes::Bytes;
use strom_records::{BatchBuilder, MAX_DECOMPRESSED_BYTES, NewRecord, Record, RecordHeader};
use strom_share_partitions::{DeadLetterReason, DeadLetters};
use strom_types::{ErrorCode, Offset};

use crate::data::{RemoteOutcomes, RemoteRead};
use crate::partition::{Partition, PartitionRead, Source};
use crate::share::batch_pieces::BatchPieces;

/// A batch ends after about this many bytes.
pub(super) const BATCH_BYTES: usize = 256 << 10;

/// The copies of some records.
pub(super) struct ReadLetters {
    /// `None` = the log no longer has these records.
    pub(super) batch: Option<Bytes>,
    pub(super) next_offset: Offset,
}

/// What to read from the object store before [`read`], if the first of the `letters` are only there.
pub(super) fn remote_read(
    source: &Arc<Partition>,
    letters: &DeadLetters,
) -> Result<Vec<RemoteRead>, ErrorCode> {
    let offset = letters.first_offset.max(source.unified_log().log_start_offset()?);
    let read = source.unified_log().is_only_remote(offset)?.then(|| RemoteRead {
        partition: source.clone(),
        offset,
        max_bytes: BATCH_BYTES,
        read_committed: false,
    });
    Ok(read.into_iter().collect())
}

/// Copies the first `letters`. Keys, values and headers are copied only with `copies_records`. Reads from disk.
pub(super) fn read(
    source: &Partition,
    remote: &RemoteOutcomes,
    group_id: &str,
    letters: &DeadLetters,
    copies_records: bool,
) -> Result<ReadLetters, ErrorCode> {
    let bounds = source.admit_read(None, None)?;
    let wanted = PartitionRead {
        offset: letters.first_offset.max(source.unified_log().log_start_offset()?),
        last_fetched_epoch: None,
        read_committed: false,
        max_bytes: BATCH_BYTES,
        min_one: true,
    };
    let finished = ReadLetters {
        batch: None,
        next_offset: letters.last_offset + 1,
    };
    if wanted.offset > letters.last_offset {
        return Ok(finished);
    }
    let records = source.read(bounds, &wanted, Source::Files(remote.get(source)))?;
    let records = records.unwrap_or_default();
    if records.is_late {
        return Err(ErrorCode::KafkaStorageError);
    }
    let mut copies = BatchBuilder::new();
    let mut next_offset = wanted.offset;
    let pieces = BatchPieces::new(records.pieces)?;
    for (header, range) in &pieces.headers {
        next_offset = header.next_offset();
        if header.is_control() {
            continue;
        }
        let records = pieces.batch(range.clone())?.records(MAX_DECOMPRESSED_BYTES);
        for record in records.map_err(|_| ErrorCode::CorruptMessage)? {
            let record = record.map_err(|_| ErrorCode::CorruptMessage)?;
            if !(wanted.offset..=letters.last_offset).contains(&record.offset) {
                continue;
            }
            if copies.uncompressed_len() >= BATCH_BYTES {
                return built(copies, record.offset);
            }
            let origin = Origin {
                source,
                group_id,
                letters,
            };
            origin.push(&record, copies_records, &mut copies)?;
        }
    }
    match next_offset == wanted.offset {
        true => Ok(finished),
        false => built(copies, next_offset),
    }
}

fn built(copies: BatchBuilder, next_offset: Offset) -> Result<ReadLetters, ErrorCode> {
    let batch = match copies.is_empty() {
        true => None,
        false => Some(copies.build().map_err(|_| ErrorCode::MessageTooLarge)?),
    };
    Ok(ReadLetters { batch, next_offset })
}

struct Origin<'a> {
    source: &'a Partition,
    group_id: &'a str,
    letters: &'a DeadLetters,
}

impl Origin<'_> {
    fn push(&self, record: &Record, copies_record: bool, to: &mut BatchBuilder) -> Result<(), ErrorCode> {
        let reason = match self.letters.reason {
            DeadLetterReason::Rejected => "rejected by a consumer",
            DeadLetterReason::DeliveryCountLimit => "delivered too often without success",
        };
        let origin = [
            ("topic", self.source.topic().to_string()),
            ("partition", self.source.key().partition.to_string()),
            ("offset", record.offset.to_string()),
            ("group", self.group_id.to_owned()),
            ("delivery.count", self.letters.delivery_count.to_string()),
            ("message", reason.to_owned()),
        ];
        let mut headers = match copies_record {
            true => record.headers.to_vec(),
            false => Vec::new(),
        };
        headers.extend(origin.into_iter().map(|(name, value)| RecordHeader {
            key: Bytes::from(format!("__dlq.errors.{name}")),
            value: Some(Bytes::from(value)),
        }));
        let headers: Vec<_> = headers
            .iter()
            .map(|header| (&*header.key, header.value.as_deref()))
            .collect();
        let copy = NewRecord {
            timestamp: self.source.clock().wall().0,
            key: record.key.as_deref().filter(|_| copies_record),
            value: record.value.as_deref().filter(|_| copies_record),
            headers: &headers,
        };
        to.push(&copy).map(drop).map_err(|_| ErrorCode::MessageTooLarge)
    }
}
