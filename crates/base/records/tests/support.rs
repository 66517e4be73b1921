//! Code shared by the tests of damaged batches.
// Each test uses a part of it.

use bytes::Bytes;
use strom_records::*;
use strom_types::{LeaderEpoch, Offset};

/// The batch with correct lengths and CRC, as a producer would send it, so that validation continues to the damaged
/// part.
pub(crate) fn sealed(mut bytes: Vec<u8>) -> Bytes {
    if bytes.len() >= HEADER_LEN {
        let length = i32::try_from(bytes.len() - LOG_OVERHEAD).unwrap();
        bytes[..8].fill(0);
        bytes[8..12].copy_from_slice(&length.to_be_bytes());
        bytes[16] = 2;
        let crc = compute_crc(&bytes).unwrap();
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    }
    bytes.into()
}

/// A validated batch as a log stores it.
pub(crate) fn stored(batch: &Batch, base_offset: Offset, leader_epoch: LeaderEpoch) -> Bytes {
    let header = batch.header.at(base_offset, leader_epoch).encode();
    [&header[..], &batch.body()[..]].concat().into()
}
