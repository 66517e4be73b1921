//! The reasons for refusing a produced message set, with Kafka's error codes.

use strom_types::ErrorCode;
use thiserror::Error;

use crate::builder::BuildError;
use crate::codec::{CompressionError, UnknownCodec};

/// Why a message set is refused. Nothing of it has been written.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum InvalidMessageSet {
    #[error("the message set is empty")]
    Empty,
    #[error("the message set ends within a message")]
    Incomplete,
    #[error("the size of a message is too small")]
    Size,
    #[error("a message is corrupt: stored crc {stored}, computed {computed}")]
    Crc { stored: u32, computed: u32 },
    #[error("invalid magic {0}")]
    Magic(i8),
    #[error("the fields of a message do not match its size")]
    Fields,
    #[error("all messages of a set must have the same magic")]
    MixedMagic,
    #[error("a compressed message must be the only one of its set")]
    MoreThanOne,
    #[error("a compressed message has no value")]
    NoValue,
    #[error("a compressed message contains another one")]
    Nested,
    #[error("messages of magic 0 and 1 cannot use zstd")]
    Zstd,
    #[error("producers may not set the timestamp type LogAppendTime")]
    TimestampType,
    #[error(transparent)]
    UnknownCodec(#[from] UnknownCodec),
    #[error(transparent)]
    Compression(#[from] CompressionError),
    #[error(transparent)]
    Build(#[from] BuildError),
}

impl InvalidMessageSet {
    /// Kafka's error code (`LogValidator`, `UnifiedLog.analyzeAndValidateRecords`). Kafka returns UNKNOWN_SERVER_ERROR
    /// for an unknown codec, and ignores an incomplete message.
    pub fn code(&self) -> ErrorCode {
        match self {
            InvalidMessageSet::Incomplete
            | InvalidMessageSet::Size
            | InvalidMessageSet::Crc { .. }
            | InvalidMessageSet::Magic(_)
            | InvalidMessageSet::Fields => ErrorCode::CorruptMessage,
            InvalidMessageSet::TimestampType => ErrorCode::InvalidTimestamp,
            InvalidMessageSet::UnknownCodec(_) => ErrorCode::UnsupportedCompressionType,
            InvalidMessageSet::Compression(CompressionError::TooLarge { .. })
            | InvalidMessageSet::Build(_) => ErrorCode::MessageTooLarge,
            InvalidMessageSet::Empty
            | InvalidMessageSet::MixedMagic
            | InvalidMessageSet::MoreThanOne
            | InvalidMessageSet::NoValue
            | InvalidMessageSet::Nested
            | InvalidMessageSet::Zstd
            | InvalidMessageSet::Compression(_) => ErrorCode::InvalidRecord,
        }
    }
}
