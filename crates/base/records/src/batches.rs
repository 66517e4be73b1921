//! Reading consecutive batches from one buffer, such as a segment or a fetch response.

use bytes::Bytes;
use strom_types::Offset;

use crate::assign::body_of;
use crate::crc::{CrcError, verify_crc};
use crate::error::RecordError;
use crate::header::{BatchHeader, HeaderError, LOG_OVERHEAD};
use crate::record::RecordIter;

/// One whole batch, as a slice of its buffer. `bytes` is `header.total_len()` long.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Batch {
    pub header: BatchHeader,
    pub bytes: Bytes,
}

impl Batch {
    /// Returns the first batch in `bytes`. `None` if it is not complete.
    pub fn first_of(bytes: &Bytes) -> Result<Option<Batch>, HeaderError> {
        let header = match BatchHeader::parse(bytes) {
            Ok(header) => header,
            Err(HeaderError::TooShort { .. }) => return short_tail(bytes),
            Err(error) => return Err(error),
        };
        let len = header.total_len();
        if bytes.len() < len {
            return Ok(None);
        }
        Ok(Some(Batch {
            header,
            bytes: bytes.slice(..len),
        }))
    }

    /// Parses `bytes`, which must be exactly one batch.
    pub fn whole(bytes: Bytes) -> Result<Batch, HeaderError> {
        let header = BatchHeader::parse(&bytes)?;
        match header.total_len() == bytes.len() {
            true => Ok(Batch { header, bytes }),
            false => Err(HeaderError::Length(header.batch_length)),
        }
    }

    pub fn verify_crc(&self) -> Result<(), CrcError> {
        verify_crc(&self.bytes)
    }

    /// The records without the header, still compressed.
    pub fn body(&self) -> Bytes {
        body_of(&self.bytes)
    }

    /// The records, decompressed to at most `max_bytes` (see [`crate::MAX_DECOMPRESSED_BYTES`]).
    pub fn records(&self, max_bytes: usize) -> Result<RecordIter, RecordError> {
        RecordIter::new(&self.header, &self.body(), max_bytes)
    }
}

/// Fewer than 61 bytes are an incomplete batch, unless their length field is already invalid.
fn short_tail(bytes: &Bytes) -> Result<Option<Batch>, HeaderError> {
    let length = bytes.get(8..LOG_OVERHEAD).and_then(|field| field.first_chunk());
    match length.map(|field| i32::from_be_bytes(*field)) {
        Some(length) if length < 49 => Err(HeaderError::Length(length)),
        _ => Ok(None),
    }
}

/// Iterates over the whole batches in a buffer, and ends after the first error. An incomplete batch at the end is not
/// an error, since a fetch may return one (KIP-74). It remains in [`tail`](Self::tail).
#[derive(Clone, Debug)]
pub struct BatchIter {
    rest: Bytes,
    position: usize,
    done: bool,
}

impl BatchIter {
    pub fn new(records: Bytes) -> Self {
        BatchIter {
            rest: records,
            position: 0,
            done: false,
        }
    }

    /// Number of bytes in the batches returned so far. The next batch, the error or the tail begins there.
    pub fn position(&self) -> usize {
        self.position
    }

    /// The remaining bytes. After an end without an error, this is the incomplete last batch.
    pub fn tail(&self) -> &Bytes {
        &self.rest
    }
}

impl Iterator for BatchIter {
    type Item = Result<Batch, HeaderError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.done || self.rest.is_empty() {
            return None;
        }
        match Batch::first_of(&self.rest) {
            Ok(Some(batch)) => {
                self.rest = self.rest.slice(batch.bytes.len()..);
                self.position = self.position.saturating_add(batch.bytes.len());
                Some(Ok(batch))
            }
            Ok(None) => {
                self.done = true;
                None
            }
            Err(error) => {
                self.done = true;
                Some(Err(error))
            }
        }
    }
}

/// The first whole batch whose last offset is at or after `offset`, and its byte position in `records`.
pub fn first_batch_containing(
    records: &Bytes,
    offset: Offset,
) -> Result<Option<(usize, Batch)>, HeaderError> {
    let mut batches = BatchIter::new(records.clone());
    loop {
        let position = batches.position();
        match batches.next().transpose()? {
            None => return Ok(None),
            Some(batch) if batch.header.last_offset() >= offset => return Ok(Some((position, batch))),
            Some(_) => {}
        }
    }
}
