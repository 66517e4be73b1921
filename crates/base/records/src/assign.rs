//! Assigning offsets, leader epoch and append time to a batch. The CRC covers only the append time.

use bytes::{Bytes, BytesMut};
use strom_types::{LeaderEpoch, Offset};

use crate::attributes::TimestampType;
use crate::crc::crc_after_change;
use crate::header::{BatchHeader, HEADER_LEN, HeaderError};

impl BatchHeader {
    /// The header at `base_offset` in this leader epoch. The CRC stays valid.
    #[must_use]
    pub fn at(self, base_offset: Offset, leader_epoch: LeaderEpoch) -> Self {
        BatchHeader {
            base_offset,
            partition_leader_epoch: leader_epoch,
            ..self
        }
    }

    /// The header with other timestamps and a matching CRC (Kafka's `setMaxTimestamp`). The records' timestamp deltas
    /// stay. `self.crc` must be correct, since the new CRC is derived from it without reading the records.
    #[must_use]
    pub fn with_max_timestamp(self, timestamp_type: TimestampType, max_timestamp: i64) -> Self {
        let attributes = self.attributes.with_timestamp_type(timestamp_type);
        let mut new = BatchHeader {
            attributes,
            max_timestamp,
            ..self
        };
        if new != self {
            new.crc = crc_after_change(&self, &new, self.body_len());
        }
        new
    }
}

/// Assigns offsets and leader epoch to one whole batch in its own buffer.
pub fn patch_in_place(
    mut batch: BytesMut,
    base_offset: Offset,
    leader_epoch: LeaderEpoch,
) -> Result<Bytes, HeaderError> {
    let header = BatchHeader::parse(&batch)?.at(base_offset, leader_epoch);
    write_header(&mut batch, &header);
    Ok(batch.freeze())
}

/// The bytes after the header. Empty if `batch` is shorter than a header.
pub(crate) fn body_of(batch: &Bytes) -> Bytes {
    if batch.len() < HEADER_LEN {
        Bytes::new()
    } else {
        batch.slice(HEADER_LEN..)
    }
}

pub(crate) fn write_header(batch: &mut BytesMut, header: &BatchHeader) {
    if let Some(head) = batch.first_chunk_mut::<HEADER_LEN>() {
        *head = header.encode();
    }
}
