//! Reads the messages of a set one after the other, also of a compressed one.

use super::invalid::InvalidMessageSet;
use super::message::{MESSAGE_BYTES_MIN, Message};
use crate::codec::{Codec, CompressionError};
use crate::compression::{Decompressor, WINDOW_BYTES};
use crate::header::LOG_OVERHEAD;

/// The messages of a set. Holds one message at a time. The size that a message states allocates nothing by itself.
pub(super) struct MessageStream<'a> {
    stream: Decompressor<'a>,
    /// Holds the current message, and what has been read after it.
    buffer: Vec<u8>,
    /// Position of the next message in the buffer.
    at: usize,
    /// A compressed set with a longer message is refused before the message is decompressed.
    len_max: usize,
}

impl<'a> MessageStream<'a> {
    /// `set` may decompress to at most `max_bytes`.
    pub(super) fn new(codec: Codec, set: &'a [u8], max_bytes: usize) -> Result<Self, CompressionError> {
        Ok(MessageStream {
            stream: Decompressor::new(codec, set, max_bytes)?,
            buffer: Vec::new(),
            at: 0,
            len_max: if codec == Codec::None {
                usize::MAX
            } else {
                max_bytes
            },
        })
    }

    /// Returns the next message. `None` at the end. An incomplete message is an error, although Kafka ignores it,
    /// because its producer would regard it as written.
    pub(super) fn next(&mut self) -> Result<Option<Message<'_>>, InvalidMessageSet> {
        if !self.fill(LOG_OVERHEAD)? {
            return match self.rest().is_empty() {
                true => Ok(None),
                false => Err(InvalidMessageSet::Incomplete),
            };
        }
        let size = self
            .rest()
            .get(8..LOG_OVERHEAD)
            .and_then(|size| size.first_chunk());
        let size = size.map_or(0, |size| i32::from_be_bytes(*size));
        let size = usize::try_from(size)
            .ok()
            .filter(|size| *size >= MESSAGE_BYTES_MIN);
        let len = LOG_OVERHEAD.saturating_add(size.ok_or(InvalidMessageSet::Size)?);
        if len > self.len_max {
            let max_bytes = self.len_max;
            return Err(CompressionError::TooLarge { max_bytes }.into());
        }
        if !self.fill(len)? {
            return Err(InvalidMessageSet::Incomplete);
        }
        let message = self.at..self.at.saturating_add(len);
        self.at = message.end;
        Message::parse(self.buffer.get(message).unwrap_or_default()).map(Some)
    }

    fn rest(&self) -> &[u8] {
        self.buffer.get(self.at..).unwrap_or_default()
    }

    /// Reads until `len` bytes are available. Returns `false` if the set ends before that.
    fn fill(&mut self, len: usize) -> Result<bool, InvalidMessageSet> {
        if self.rest().len() >= len {
            return Ok(true);
        }
        self.buffer.drain(..self.at);
        self.at = 0;
        let mut window = [0; WINDOW_BYTES];
        while self.buffer.len() < len {
            let read = self.stream.read(&mut window)?;
            if read == 0 {
                return Ok(false);
            }
            self.buffer
                .extend_from_slice(window.get(..read).unwrap_or_default());
        }
        Ok(true)
    }
}
