//! Reads records from a compressed stream, one window at a time.

use super::{Decompressor, WINDOW_BYTES};
use crate::error::RecordError;
use crate::varint::ByteSource;

/// The output of a decompressor, one window at a time.
pub(crate) struct StreamReader<'a> {
    stream: Decompressor<'a>,
    window: Vec<u8>,
    /// Unread part of the window.
    at: usize,
    end: usize,
    /// Total length of the previous windows.
    before: usize,
}

impl<'a> StreamReader<'a> {
    pub(crate) fn new(stream: Decompressor<'a>) -> Self {
        StreamReader {
            stream,
            window: vec![0; WINDOW_BYTES],
            at: 0,
            end: 0,
            before: 0,
        }
    }

    /// Decompresses the next window if the current one is used up. Returns `false` at the end.
    #[inline]
    fn fill(&mut self) -> Result<bool, RecordError> {
        if self.at < self.end {
            return Ok(true);
        }
        self.refill()
    }

    #[cold]
    fn refill(&mut self) -> Result<bool, RecordError> {
        self.before = self.before.saturating_add(self.end);
        (self.at, self.end) = (0, 0);
        self.end = self.stream.read(&mut self.window)?;
        Ok(self.end > 0)
    }
}

impl ByteSource for StreamReader<'_> {
    #[inline]
    fn byte(&mut self) -> Result<u8, RecordError> {
        if !self.fill()? {
            return Err(RecordError::Truncated);
        }
        let byte = self.window.get(self.at).copied();
        self.at += 1;
        byte.ok_or(RecordError::Truncated)
    }

    fn skip(&mut self, mut len: usize) -> Result<(), RecordError> {
        while len > 0 {
            if !self.fill()? {
                return Err(RecordError::Truncated);
            }
            let step = len.min(self.end - self.at);
            self.at += step;
            len -= step;
        }
        Ok(())
    }

    fn position(&self) -> usize {
        self.before.saturating_add(self.at)
    }

    fn is_at_end(&mut self) -> Result<bool, RecordError> {
        Ok(!self.fill()?)
    }
}
