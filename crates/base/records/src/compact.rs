//! Removing records from a batch during compaction (Kafka's `MemoryRecords.filterTo`, KIP-534).

use bytes::Bytes;
use thiserror::Error;

use crate::batches::Batch;
use crate::builder::{BatchBuilder, BuildError};
use crate::codec::Compression;
use crate::error::RecordError;
use crate::header::BatchHeader;
use crate::record::Record;

/// Why the records of a batch cannot be filtered. The batch then stays unchanged.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum CompactError {
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    Build(#[from] BuildError),
}

/// The part of a batch that remains.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RetainedRecords {
    /// All records remain, and the batch is unchanged.
    Whole,
    /// The batch with fewer records, or with a new delete horizon.
    Part(Bytes),
    /// No record remains. [`without_records`] keeps the producer's state.
    Nothing,
}

/// The result of filtering a batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FilteredBatch {
    pub retained: RetainedRecords,
    /// When the tombstones in the batch may be removed. `None` if there are none.
    pub delete_horizon_ms: Option<i64>,
}

/// Keeps the records of a batch for which `keep` returns true. Offsets, sequences, producer, leader epoch and codec
/// stay. A batch with tombstones gets `delete_horizon_ms`, unless it has that or a later one.
pub fn retain_records(
    batch: &Batch,
    delete_horizon_ms: i64,
    decompressed_bytes_max: usize,
    mut keep: impl FnMut(&Record) -> bool,
) -> Result<FilteredBatch, CompactError> {
    let header = &batch.header;
    let records = batch.records(decompressed_bytes_max)?;
    // One flag per record, since the records themselves take much more memory than the batch.
    let mut kept = Vec::new();
    let mut has_tombstones = false;
    for record in records.clone() {
        let record = record?;
        let keeps = keep(&record);
        has_tombstones |= keeps && record.value.is_none();
        kept.push(keeps);
    }
    if !kept.contains(&true) {
        return Ok(FilteredBatch {
            retained: RetainedRecords::Nothing,
            delete_horizon_ms: None,
        });
    }
    let known_horizon = header
        .delete_horizon_ms()
        .filter(|known| *known >= delete_horizon_ms);
    let gets_horizon = has_tombstones && known_horizon.is_none();
    let horizon = has_tombstones.then(|| known_horizon.unwrap_or(delete_horizon_ms));
    if !gets_horizon && !kept.contains(&false) {
        return Ok(FilteredBatch {
            retained: RetainedRecords::Whole,
            delete_horizon_ms: horizon,
        });
    }
    let stay = records.zip(kept).filter(|(_, keeps)| *keeps);
    let new_horizon = gets_horizon.then_some(delete_horizon_ms);
    Ok(FilteredBatch {
        retained: RetainedRecords::Part(rebuild(header, new_horizon, stay.map(|(record, _)| record))?),
        delete_horizon_ms: horizon,
    })
}

/// The whole batch with a delete horizon, for the marker of a transaction without remaining records.
pub fn with_delete_horizon(
    batch: &Batch,
    delete_horizon_ms: i64,
    decompressed_bytes_max: usize,
) -> Result<Bytes, CompactError> {
    let records = batch.records(decompressed_bytes_max)?;
    rebuild(&batch.header, Some(delete_horizon_ms), records)
}

/// The batch with only these records.
fn rebuild(
    header: &BatchHeader,
    new_horizon_ms: Option<i64>,
    records: impl Iterator<Item = Result<Record, RecordError>>,
) -> Result<Bytes, CompactError> {
    let mut of = *header;
    if let Some(horizon) = new_horizon_ms {
        of.attributes = of.attributes.with_delete_horizon(true);
        of.base_timestamp = horizon;
    }
    let codec = header.codec().map_err(RecordError::from)?;
    let mut builder = BatchBuilder::replacing(&of, Compression::of(codec));
    for record in records {
        builder.push_record(&record?)?;
    }
    Ok(builder.build()?)
}

/// The batch without its records. The header remains, because it contains the producer's last sequence number (Kafka's
/// `writeEmptyHeader`).
pub fn without_records(of: &BatchHeader) -> Result<Bytes, BuildError> {
    let attributes = of.attributes.with_delete_horizon(false);
    BatchBuilder::replacing(&BatchHeader { attributes, ..*of }, Compression::NONE).build()
}
