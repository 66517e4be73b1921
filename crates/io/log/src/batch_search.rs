//! Finds the first intact batch after a damaged one, where no index shows it.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use strom_records::{BatchHeader, HEADER_LEN};
use strom_types::Offset;

use crate::batch_reader::{BatchReader, ReadFault};

const PIECE_BYTES: usize = 1 << 20;
/// Each candidate costs a read of its whole batch.
const CANDIDATES_MAX: usize = 64;

/// Returns the position and header of the first intact batch from `offset_min` on. `bytes` begins with the damaged batch.
///
/// A record may contain what looks like a batch. So the bytes are searched only if the damaged batch's own length leads nowhere.
pub(crate) fn next_intact_batch(
    bytes: Range<u64>,
    offset_min: Offset,
    read: impl Fn(u64, usize) -> io::Result<Bytes>,
) -> io::Result<Option<(u64, BatchHeader)>> {
    // The offsets of a segment differ by less than this.
    let offsets = offset_min..offset_min.saturating_add(u32::MAX.into());
    let is_plausible = |header: &BatchHeader| offsets.contains(&header.base_offset);
    let intact_at = |position: u64| match BatchReader::new(position..bytes.end, HEADER_LEN).next(&read) {
        Ok(batch) => Ok(batch.map(|batch| (position, batch.header))),
        Err(ReadFault::Damaged(_)) => Ok(None),
        Err(ReadFault::Unreadable(error)) => Err(error),
    };
    if let Ok(damaged) = BatchHeader::parse(&read(bytes.start, HEADER_LEN)?)
        && let Some(next) = intact_at(bytes.start + damaged.total_len() as u64)?
        && is_plausible(&next.1)
    {
        return Ok(Some(next));
    }
    let mut candidates = 0;
    for start in (bytes.start + 1..bytes.end).step_by(PIECE_BYTES) {
        let piece = read(start, PIECE_BYTES + HEADER_LEN - 1)?;
        for (position, head) in (start..).zip(piece.windows(HEADER_LEN)) {
            if BatchHeader::parse(head).is_ok_and(|header| is_plausible(&header)) {
                let intact = intact_at(position)?;
                candidates += 1;
                if intact.is_some() || candidates == CANDIDATES_MAX {
                    return Ok(intact);
                }
            }
        }
    }
    Ok(None)
}
