//! The compression codecs of record batches, with Kafka's ids and names.

use std::fmt;

use thiserror::Error;

/// A codec id that Kafka does not have (5 to 7).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("unknown compression codec {0}")]
pub struct UnknownCodec(pub i16);

/// How the records of a batch are compressed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum Codec {
    #[default]
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl Codec {
    pub const ALL: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

    /// The id in a batch's attributes.
    pub const fn id(self) -> i16 {
        match self {
            Codec::None => 0,
            Codec::Gzip => 1,
            Codec::Snappy => 2,
            Codec::Lz4 => 3,
            Codec::Zstd => 4,
        }
    }

    pub fn from_id(id: i16) -> Result<Self, UnknownCodec> {
        Self::ALL
            .into_iter()
            .find(|codec| codec.id() == id)
            .ok_or(UnknownCodec(id))
    }

    /// Kafka's name, as in a producer's `compression.type`.
    pub const fn name(self) -> &'static str {
        match self {
            Codec::None => "none",
            Codec::Gzip => "gzip",
            Codec::Snappy => "snappy",
            Codec::Lz4 => "lz4",
            Codec::Zstd => "zstd",
        }
    }

    /// Parses the `compression.type` of a producer or topic. `None` for a topic's `producer`, which is not a codec.
    pub fn from_name(name: &str) -> Option<Self> {
        if name == "uncompressed" {
            return Some(Codec::None);
        }
        Self::ALL.into_iter().find(|codec| codec.name() == name)
    }
}

impl fmt::Display for Codec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A codec for writing and its level (`compression.{gzip,lz4,zstd}.level`). `None` = the codec's default level.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Compression {
    pub codec: Codec,
    pub level: Option<i32>,
}

impl Compression {
    pub const NONE: Compression = Compression::of(Codec::None);

    pub const fn of(codec: Codec) -> Self {
        Compression { codec, level: None }
    }
}

/// Why bytes cannot be compressed or decompressed.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum CompressionError {
    #[error("the records decompress to more than {max_bytes} bytes")]
    TooLarge { max_bytes: usize },
    #[error("invalid {codec} data: {reason}")]
    Corrupt { codec: Codec, reason: String },
    #[error("cannot compress with {codec}: {reason}")]
    Compress { codec: Codec, reason: String },
}
