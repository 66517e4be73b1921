//! Reads the primitive values of Avro's binary encoding.

use strom_records::take_varlong;
use thiserror::Error;

use crate::encode_error::EncodeError;

const INT_BYTES_MAX: usize = 5;
const LONG_BYTES_MAX: usize = 10;

#[derive(Clone, Copy, Debug, Error)]
pub(super) enum CursorError {
    #[error("the message ends here")]
    Truncated,
    #[error("the number has more than {0} bits")]
    TooManyBits(u32),
    #[error("expected a length or an index, not {0}")]
    InvalidIndex(i64),
    #[error("the string is not valid UTF-8")]
    InvalidUtf8,
}

impl From<CursorError> for EncodeError {
    #[cold]
    fn from(error: CursorError) -> Self {
        EncodeError::new(error.to_string())
    }
}

/// Arrays and maps are encoded as blocks of items.
pub(super) struct Block {
    pub(super) items: u64,
    /// Writers may add the size, so that readers can skip the block.
    pub(super) bytes: Option<usize>,
}

/// The part of a message that has not been read.
pub(super) struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    pub(super) fn new(payload: &'a [u8]) -> Self {
        Cursor(payload)
    }

    pub(super) fn remaining(&self) -> usize {
        self.0.len()
    }

    pub(super) fn take(&mut self, len: usize) -> Result<&'a [u8], CursorError> {
        self.0.split_off(..len).ok_or(CursorError::Truncated)
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], CursorError> {
        self.take(N)?.first_chunk().copied().ok_or(CursorError::Truncated)
    }

    #[inline(always)]
    pub(super) fn long(&mut self) -> Result<i64, CursorError> {
        take_varlong(&mut self.0).map_err(|_| match self.remaining() < LONG_BYTES_MAX {
            true => CursorError::Truncated,
            false => CursorError::TooManyBits(i64::BITS),
        })
    }

    #[inline]
    pub(super) fn int(&mut self) -> Result<i32, CursorError> {
        let before = self.remaining();
        let number = i32::try_from(self.long()?).ok();
        let number = number.filter(|_| before - self.remaining() <= INT_BYTES_MAX);
        number.ok_or(CursorError::TooManyBits(i32::BITS))
    }

    /// A length, or the index of a symbol or a branch.
    #[inline]
    pub(super) fn index(&mut self) -> Result<usize, CursorError> {
        let number = self.long()?;
        usize::try_from(number).map_err(|_| CursorError::InvalidIndex(number))
    }

    #[inline]
    pub(super) fn bytes(&mut self) -> Result<&'a [u8], CursorError> {
        let len = self.index()?;
        self.take(len)
    }

    /// The bytes of a string, which are valid UTF-8.
    #[inline]
    pub(super) fn text(&mut self) -> Result<&'a [u8], CursorError> {
        let bytes = self.bytes()?;
        // Most strings are short and ASCII. `from_utf8` reads these byte by byte.
        match bytes.is_ascii() || str::from_utf8(bytes).is_ok() {
            true => Ok(bytes),
            false => Err(CursorError::InvalidUtf8),
        }
    }

    /// Reads the header of a block. Returns `None` at the end of the array or map.
    pub(super) fn block(&mut self) -> Result<Option<Block>, CursorError> {
        let count = self.long()?;
        let bytes = (count < 0).then(|| self.index()).transpose()?;
        let items = count.unsigned_abs();
        Ok((items > 0).then_some(Block { items, bytes }))
    }
}
