//! The CRC-32C of a batch: computing and checking it, and updating it after a header change without reading the
//! records.

use bytes::Buf;
use thiserror::Error;

use crate::header::{BatchHeader, HEADER_LEN};

/// Positions of the stored CRC and of the first byte that it covers.
const CRC_AT: usize = 17;
const COVERED_FROM: usize = 21;

/// Why a batch's CRC is wrong.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum CrcError {
    #[error("a batch cannot have only {have} bytes")]
    TooShort { have: usize },
    #[error("stored crc {stored:#010x}, computed {computed:#010x}")]
    Mismatch { stored: u32, computed: u32 },
}

/// The CRC of one whole batch. `None` if `batch` is shorter than a header.
pub fn compute_crc(batch: &[u8]) -> Option<u32> {
    if batch.len() < HEADER_LEN {
        return None;
    }
    batch.get(COVERED_FROM..).map(crc32c::crc32c)
}

/// Checks the stored CRC of one whole batch. `batch` must end where the batch ends.
pub fn verify_crc(batch: &[u8]) -> Result<(), CrcError> {
    let too_short = CrcError::TooShort { have: batch.len() };
    let computed = compute_crc(batch).ok_or(too_short)?;
    let stored = batch.get(CRC_AT..COVERED_FROM).ok_or(too_short)?.get_u32();
    if stored == computed {
        Ok(())
    } else {
        Err(CrcError::Mismatch { stored, computed })
    }
}

/// The CRC of `header` followed by `body`.
pub(crate) fn crc_of(header: &BatchHeader, body: &[u8]) -> u32 {
    crc32c::crc32c_append(crc_of_header(header), body)
}

/// The CRC after `old` has become `new`, with an unchanged body of `body_len` bytes. This takes O(log `body_len`),
/// because a CRC is linear: the contributions of both headers can be moved past the body without reading it. The result
/// is correct only if `old.crc` is.
pub(crate) fn crc_after_change(old: &BatchHeader, new: &BatchHeader, body_len: usize) -> u32 {
    let change = crc_of_header(old) ^ crc_of_header(new);
    crc32c::crc32c_combine(change, old.crc, body_len) ^ if body_len == 0 { old.crc } else { 0 }
}

fn crc_of_header(header: &BatchHeader) -> u32 {
    let bytes = header.encode();
    let (_, covered) = bytes.split_at(COVERED_FROM);
    crc32c::crc32c(covered)
}
