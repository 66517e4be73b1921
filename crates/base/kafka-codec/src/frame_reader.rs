//! Splits a byte stream into frames without trusting the announced lengths.

use bytes::{Buf, Bytes, BytesMut};
use thiserror::Error;

/// Free space for a connection that has not sent anything large yet.
const STEP_MIN: usize = 4 * 1024;
/// Maximum free space while the length of the next frame is unknown.
const STEP_UNANNOUNCED_MAX: usize = 64 * 1024;
/// Maximum free space for a connection that has sent frames of this size.
const STEP_MAX: usize = 1024 * 1024;

/// With less free space than this, a read is not worthwhile.
const READ_MIN: usize = 4 * 1024;
/// Number of frames of the usual size to read at once.
const FRAMES_AT_ONCE: usize = 4;

/// An invalid frame size. The connection must be closed.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum FrameError {
    #[error("a frame cannot have {0} bytes")]
    Negative(i32),
    #[error("a frame of {len} bytes exceeds the limit of {limit}")]
    TooLarge { len: usize, limit: usize },
}

/// The receiving side of a connection, without the IO.
///
/// Read into [`buffer_mut`](Self::buffer_mut), then take frames until there are none. The buffer grows with the bytes
/// that were *received*: at most to twice its content plus 1 MiB, and it grows by 1 MiB only for a connection that has
/// sent frames of that size before. An announced length allocates nothing until the caller asks for that.
#[derive(Debug)]
pub struct FrameReader {
    buffer: BytesMut,
    limit: usize,
    step: usize,
    /// The largest of the recent frames.
    usual_len: usize,
}

impl FrameReader {
    /// A reader for frames of up to `limit` bytes.
    pub fn new(limit: usize) -> Self {
        Self {
            buffer: BytesMut::new(),
            limit,
            step: STEP_MIN,
            usual_len: 0,
        }
    }

    /// The buffer for received bytes. It has free space.
    pub fn buffer_mut(&mut self) -> &mut BytesMut {
        let held = self.buffer.len();
        let room = self.room(held);
        // A small remainder of free space is used only if it is worth a read or completes the frame.
        if self.buffer.capacity() - held < room.min(READ_MIN) {
            self.buffer.reserve(room);
        }
        &mut self.buffer
    }

    /// Whether a frame is announced that is at most twice as large as a recent one.
    pub fn has_usual_size(&self) -> bool {
        matches!(self.announced(), Some(Ok(len)) if len / 2 <= self.usual_len)
    }

    /// Makes room for the rest of a frame of the [usual size](Self::has_usual_size), so that the buffer does not grow by
    /// copying.
    pub fn reserve_frame(&mut self) {
        if let Some(Ok(len)) = self.announced()
            && self.has_usual_size()
        {
            self.buffer.reserve((len + 4).saturating_sub(self.buffer.len()));
        }
    }

    /// Gives back the room that [`reserve_frame`](Self::reserve_frame) has made, for a frame that arrives slowly.
    pub fn release_reserved_room(&mut self) {
        if self.buffer.capacity() > 2 * self.buffer.len() + STEP_MAX {
            self.buffer = BytesMut::from(self.buffer.as_ref());
        }
    }

    /// Frees an empty buffer of the minimum size. A larger one is kept, because the next frames share it with earlier ones.
    pub fn release_small_buffer(&mut self) {
        if self.buffer.is_empty() && self.step == STEP_MIN {
            self.buffer = BytesMut::new();
        }
    }

    /// How much free space to add to a buffer with `held` bytes.
    fn room(&self, held: usize) -> usize {
        let several = (self.step - STEP_MIN) * FRAMES_AT_ONCE + STEP_MIN;
        let unannounced = several.min(STEP_UNANNOUNCED_MAX);
        match self.announced() {
            // The next frame is small, so the following ones are read with it.
            Some(Ok(len)) if len < unannounced => unannounced,
            Some(Ok(len)) => {
                // The buffer doubles, or grows by the size of earlier frames, but not past the end of this frame.
                let missing = len.saturating_add(4).saturating_sub(held);
                missing.clamp(1, held.max(self.step))
            }
            _ => unannounced,
        }
    }

    fn announced(&self) -> Option<Result<usize, FrameError>> {
        let len = i32::from_be_bytes(*self.buffer.first_chunk::<4>()?);
        Some(match usize::try_from(len) {
            Ok(len) if len <= self.limit => Ok(len),
            Ok(len) => Err(FrameError::TooLarge {
                len,
                limit: self.limit,
            }),
            Err(_) => Err(FrameError::Negative(len)),
        })
    }

    /// The next whole frame without its size, as a slice of the buffer. The size is checked as soon as its four bytes
    /// have arrived. After an error the stream is out of sync and must be closed.
    pub fn next_frame(&mut self) -> Result<Option<Bytes>, FrameError> {
        let Some(len) = self.announced().transpose()? else {
            return Ok(None);
        };
        if self.buffer.len() - 4 < len {
            return Ok(None);
        }
        // The step follows the size of the frames: it grows immediately and shrinks by halves.
        self.step = len.max(self.step / 2).clamp(STEP_MIN, STEP_MAX);
        // A producer's requests vary widely, because each has the batches that happen to be ready.
        self.usual_len = len.max(self.usual_len - self.usual_len / 16);
        self.buffer.advance(4);
        Ok(Some(self.buffer.split_to(len).freeze()))
    }

    /// Size, API key and API version of the next frame, once its first eight bytes have arrived.
    pub fn next_header(&self) -> Option<(usize, i16, i16)> {
        let len = self.announced()?.ok()?;
        let [_, _, _, _, key @ .., v0, v1] = *self.buffer.first_chunk::<8>()?;
        Some((len, i16::from_be_bytes(key), i16::from_be_bytes([v0, v1])))
    }

    /// Number of bytes received of an incomplete frame, after [`next_frame`](Self::next_frame) has returned `None`.
    pub fn partial_len(&self) -> usize {
        self.buffer.len()
    }
}
