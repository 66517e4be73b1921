//! The error type for records that cannot be read.

use thiserror::Error;

use crate::codec::{CompressionError, UnknownCodec};

/// Why the records of a batch cannot be read.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum RecordError {
    #[error(transparent)]
    UnknownCodec(#[from] UnknownCodec),
    #[error(transparent)]
    Compression(#[from] CompressionError),
    #[error("the records end before the count in the batch header is reached")]
    Truncated,
    #[error("a varint is longer than its type allows")]
    Varint,
    #[error("illegal length {0}")]
    Length(i32),
    #[error("record count {0} is negative")]
    Count(i32),
    #[error("{0} bytes are left in a record after its last field")]
    RecordSize(usize),
    #[error("bytes are left after the last record")]
    TrailingBytes,
}
