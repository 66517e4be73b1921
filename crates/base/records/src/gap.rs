//! Batches without records, which fill gaps between offsets.

use strom_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use crate::attributes::Attributes;
use crate::crc::compute_crc;
use crate::header::{BatchHeader, HEADER_LEN, LOG_OVERHEAD, MAGIC_V2, NO_SEQUENCE, NO_TIMESTAMP};

/// A batch that has offsets but no records, like those that compaction leaves.
pub fn empty_batch(base_offset: Offset, last_offset_delta: i32, epoch: LeaderEpoch) -> BatchHeader {
    let header = BatchHeader {
        base_offset,
        batch_length: i32::try_from(HEADER_LEN - LOG_OVERHEAD).unwrap_or(0),
        partition_leader_epoch: epoch,
        magic: MAGIC_V2,
        crc: 0,
        attributes: Attributes(0),
        last_offset_delta,
        base_timestamp: NO_TIMESTAMP,
        max_timestamp: NO_TIMESTAMP,
        producer_id: ProducerId(-1),
        producer_epoch: ProducerEpoch(-1),
        base_sequence: NO_SEQUENCE,
        record_count: 0,
    };
    BatchHeader {
        crc: compute_crc(&header.encode()).unwrap_or_default(),
        ..header
    }
}
