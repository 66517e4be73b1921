//! Compression and decompression with Kafka's four codecs. The size of the output is limited.

mod encode;
mod snappy;
mod stream;
mod stream_reader;

use std::fmt;

use crate::codec::{Codec, Compression, CompressionError};

pub(crate) use encode::Compressor;
pub(crate) use stream::Decompressor;
pub(crate) use stream_reader::StreamReader;

/// Number of bytes to decompress at a time.
pub(crate) const WINDOW_BYTES: usize = 16 << 10;

/// Compresses records as Kafka's Java client does: gzip, snappy in xerial blocks, an LZ4 frame of independent 64 KiB
/// blocks, or zstd. gzip has levels 1 to 9, zstd those of its library. -1 and invalid levels mean the default. LZ4 has
/// only one level here.
pub fn compress(codec: Codec, level: Option<i32>, data: &[u8]) -> Result<Vec<u8>, CompressionError> {
    let mut compressor = Compressor::new(Compression { codec, level }, data.len(), usize::MAX)?;
    compressor.write(data)?;
    compressor.finish()
}

/// Decompresses records to at most `max_bytes`. The codec needs a few MiB in addition. Lengths stated in the data cause
/// no allocation. `Decompressor` takes less memory where the output is not needed as a whole.
pub fn decompress(codec: Codec, data: &[u8], max_bytes: usize) -> Result<Vec<u8>, CompressionError> {
    let mut stream = Decompressor::new(codec, data, max_bytes)?;
    let mut out = Vec::new();
    let mut window = [0; WINDOW_BYTES];
    loop {
        let read = stream.read(&mut window)?;
        if read == 0 {
            return Ok(out);
        }
        out.extend_from_slice(window.get(..read).unwrap_or_default());
    }
}

fn corrupt(codec: Codec, reason: impl fmt::Display) -> CompressionError {
    CompressionError::Corrupt {
        codec,
        reason: reason.to_string(),
    }
}
