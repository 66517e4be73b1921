//! Assembles a snapshot from the stream of its chunks.

use bytes::Bytes;
use thiserror::Error;

/// Why a snapshot stream is invalid.
#[derive(Debug, Error, PartialEq, Eq)]
pub(crate) enum AssembleError {
    #[error("chunk at {found}, expected {expected}")]
    Gap { expected: u64, found: u64 },
    #[error("chunk at {0} fails its CRC")]
    BadCrc(u64),
    #[error("snapshot of {0} bytes is over the limit")]
    TooLarge(u64),
    #[error("more bytes than announced")]
    TooLong,
    #[error("an empty chunk inside the stream")]
    EmptyChunk,
    #[error("only {got} of {total} bytes arrived")]
    Short { got: u64, total: u64 },
}

/// Collects the chunks of a snapshot. Memory use grows only with the received data, not with the announced size.
#[derive(Debug)]
pub(crate) struct SnapshotAssembler {
    total: u64,
    got: u64,
    chunks: Vec<Bytes>,
}

impl SnapshotAssembler {
    pub(crate) fn new(total: u64, bytes_max: u64) -> Result<Self, AssembleError> {
        if total > bytes_max {
            return Err(AssembleError::TooLarge(total));
        }
        Ok(SnapshotAssembler {
            total,
            got: 0,
            chunks: Vec::new(),
        })
    }

    pub(crate) fn push(&mut self, offset: u64, data: Bytes, crc: u32) -> Result<(), AssembleError> {
        if offset != self.got {
            return Err(AssembleError::Gap {
                expected: self.got,
                found: offset,
            });
        }
        if data.is_empty() {
            return if self.total == 0 {
                Ok(())
            } else {
                Err(AssembleError::EmptyChunk)
            };
        }
        if crc32c::crc32c(&data) != crc {
            return Err(AssembleError::BadCrc(offset));
        }
        let length = u64::try_from(data.len()).unwrap_or(u64::MAX);
        if length > self.total - self.got {
            return Err(AssembleError::TooLong);
        }
        self.got += length;
        self.chunks.push(data);
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<Vec<Bytes>, AssembleError> {
        if self.got == self.total {
            Ok(self.chunks)
        } else {
            Err(AssembleError::Short {
                got: self.got,
                total: self.total,
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_is_checked() {
        let data = Bytes::from_static(b"abc");
        let crc = crc32c::crc32c(&data);
        let mut whole = SnapshotAssembler::new(6, 10).unwrap();
        whole.push(0, data.clone(), crc).unwrap();
        assert_eq!(
            whole.push(2, data.clone(), crc),
            Err(AssembleError::Gap {
                expected: 3,
                found: 2
            })
        );
        assert_eq!(
            whole.push(3, data.clone(), crc ^ 1),
            Err(AssembleError::BadCrc(3))
        );
        assert_eq!(whole.push(3, Bytes::new(), 0), Err(AssembleError::EmptyChunk));
        whole.push(3, data.clone(), crc).unwrap();
        assert_eq!(whole.push(6, data.clone(), crc), Err(AssembleError::TooLong));
        assert_eq!(whole.finish().unwrap().len(), 2);
        assert_eq!(
            SnapshotAssembler::new(11, 10).unwrap_err(),
            AssembleError::TooLarge(11)
        );
        let short = SnapshotAssembler::new(6, 10).unwrap();
        assert_eq!(short.finish(), Err(AssembleError::Short { got: 0, total: 6 }));
    }
}
