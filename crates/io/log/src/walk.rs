//! Selects whole batches in a buffer, using only their headers.

use std::ops::Range;

use strom_records::{BatchHeader, HEADER_LEN, HeaderError};
use strom_types::Offset;

/// The batches that a reader requests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadRange {
    /// Start with the batch that contains this offset, or with the first one after it.
    pub(crate) from: Offset,
    /// Take no batch that reaches this offset.
    pub(crate) bound: Offset,
    pub(crate) bytes_max: usize,
    /// Take the first batch even if it is larger.
    pub(crate) min_one: bool,
}

/// Why a selection ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Stop {
    /// At the end of the buffer, which is also the end of a batch.
    End,
    /// The last batch is cut off. It has `need` bytes. `last_offset` is known if its header is there.
    Cut {
        need: usize,
        last_offset: Option<Offset>,
    },
    Bound,
    Full,
    Bad(HeaderError),
    /// A batch begins before the previous one ends.
    OutOfOrder(Offset),
}

/// The selected batches. If there are none, the range is empty and lies where the selection stopped.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Selection {
    pub(crate) range: Range<usize>,
    pub(crate) base_offset: Offset,
    pub(crate) next_offset: Offset,
    pub(crate) stop: Stop,
    /// The batch after `range` must begin at this offset or later.
    pub(crate) floor: Offset,
    /// Where the last selected batch begins, if a gap comes before it.
    pub(crate) gap_end: Option<Offset>,
}

/// No batch may begin before `floor`.
pub(crate) fn select(buffer: &[u8], read_range: ReadRange, mut floor: Offset) -> Selection {
    let mut gap_end = None;
    let (mut start, mut at) = (0, 0);
    let (mut base_offset, mut next_offset) = (read_range.from, read_range.from);
    let stop = loop {
        let rest = buffer.get(at..).unwrap_or_default();
        if rest.is_empty() {
            break Stop::End;
        }
        let header = match BatchHeader::parse(rest) {
            Ok(header) => header,
            Err(HeaderError::TooShort { .. }) => {
                break Stop::Cut {
                    need: HEADER_LEN,
                    last_offset: None,
                };
            }
            Err(error) => break Stop::Bad(error),
        };
        let (len, last_offset) = (header.total_len(), header.last_offset());
        if header.base_offset < floor {
            break Stop::OutOfOrder(header.base_offset);
        }
        let nothing_yet = start == at;
        if last_offset < read_range.from && nothing_yet {
            if rest.len() < len {
                break Stop::Cut {
                    need: len,
                    last_offset: Some(last_offset),
                };
            }
            at += len;
            (start, floor) = (at, header.next_offset());
            continue;
        }
        if last_offset >= read_range.bound {
            break Stop::Bound;
        }
        if at - start + len > read_range.bytes_max && !(nothing_yet && read_range.min_one) {
            break Stop::Full;
        }
        if rest.len() < len {
            break Stop::Cut {
                need: len,
                last_offset: Some(last_offset),
            };
        }
        if nothing_yet {
            base_offset = header.base_offset;
        }
        gap_end = Some(header.base_offset).filter(|base| *base > floor);
        (next_offset, floor) = (header.next_offset(), header.next_offset());
        at += len;
    };
    Selection {
        range: start..at,
        base_offset,
        next_offset,
        stop,
        floor,
        gap_end,
    }
}
