//! Bounds-checked reading and writing of Kafka's zigzag varints.

use bytes::BufMut;

use crate::error::RecordError;

/// A source of encoded records: bytes in memory or a decompressed stream.
pub(crate) trait ByteSource {
    fn byte(&mut self) -> Result<u8, RecordError>;

    fn skip(&mut self, len: usize) -> Result<(), RecordError>;

    /// Number of bytes read so far.
    fn position(&self) -> usize;

    fn is_at_end(&mut self) -> Result<bool, RecordError>;

    /// Reads a zigzag varint of at most 5 bytes.
    #[inline(always)]
    fn varint(&mut self) -> Result<i32, RecordError> {
        let first = u32::from(self.byte()?);
        if first & 0x80 == 0 {
            return Ok((first >> 1).cast_signed() ^ -(first & 1).cast_signed());
        }
        let mut value = first & 0x7f;
        for shift in [7, 14, 21, 28] {
            let byte = self.byte()?;
            value |= u32::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok((value >> 1).cast_signed() ^ -(value & 1).cast_signed());
            }
        }
        Err(RecordError::Varint)
    }

    /// Reads a zigzag varint of at most 10 bytes.
    #[inline(always)]
    fn varlong(&mut self) -> Result<i64, RecordError> {
        let first = u64::from(self.byte()?);
        if first & 0x80 == 0 {
            return Ok((first >> 1).cast_signed() ^ -(first & 1).cast_signed());
        }
        let mut value = first & 0x7f;
        for shift in [7, 14, 21, 28, 35, 42, 49, 56, 63] {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok((value >> 1).cast_signed() ^ -(value & 1).cast_signed());
            }
        }
        Err(RecordError::Varint)
    }
}

/// A cursor over received bytes. Every read is checked, and nothing is allocated.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reader<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Reader { bytes, at: 0 }
    }

    pub(crate) fn starting_at(bytes: &'a [u8], at: usize) -> Self {
        Reader { bytes, at }
    }

    #[inline]
    pub(crate) fn remaining(&self) -> usize {
        self.rest().len()
    }

    #[inline]
    pub(crate) fn rest(&self) -> &'a [u8] {
        self.bytes.get(self.at..).unwrap_or_default()
    }

    #[inline]
    pub(crate) fn take(&mut self, len: usize) -> Result<&'a [u8], RecordError> {
        let end = self.at.saturating_add(len);
        let taken = self.bytes.get(self.at..end).ok_or(RecordError::Truncated)?;
        self.at = end;
        Ok(taken)
    }
}

impl ByteSource for Reader<'_> {
    #[inline]
    fn byte(&mut self) -> Result<u8, RecordError> {
        let byte = *self.bytes.get(self.at).ok_or(RecordError::Truncated)?;
        self.at += 1;
        Ok(byte)
    }

    #[inline]
    fn skip(&mut self, len: usize) -> Result<(), RecordError> {
        self.take(len)?;
        Ok(())
    }

    #[inline]
    fn position(&self) -> usize {
        self.at
    }

    fn is_at_end(&mut self) -> Result<bool, RecordError> {
        Ok(self.at >= self.bytes.len())
    }
}

/// Removes a zigzag varint of at most 10 bytes from the start of `bytes`. Avro uses the same encoding.
#[inline(always)]
pub fn take_varlong(bytes: &mut &[u8]) -> Result<i64, RecordError> {
    let mut reader = Reader::new(bytes);
    let value = reader.varlong()?;
    *bytes = reader.rest();
    Ok(value)
}

pub(crate) fn put_varint(out: &mut impl BufMut, value: i32) {
    let mut zigzag = ((value << 1) ^ (value >> 31)).cast_unsigned();
    while zigzag >= 0x80 {
        out.put_u8(low_seven(u64::from(zigzag)) | 0x80);
        zigzag >>= 7;
    }
    out.put_u8(low_seven(u64::from(zigzag)));
}

/// Appends a zigzag varint, the opposite of [`take_varlong`]. Avro uses the same encoding.
pub fn put_varlong(out: &mut impl BufMut, value: i64) {
    let mut zigzag = ((value << 1) ^ (value >> 63)).cast_unsigned();
    while zigzag >= 0x80 {
        out.put_u8(low_seven(zigzag) | 0x80);
        zigzag >>= 7;
    }
    out.put_u8(low_seven(zigzag));
}

fn low_seven(value: u64) -> u8 {
    u8::try_from(value & 0x7f).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn varints_read_back(small in any::<i32>(), large in any::<i64>()) {
            let mut bytes = Vec::new();
            put_varint(&mut bytes, small);
            put_varlong(&mut bytes, large);
            let mut reader = Reader::new(&bytes);
            prop_assert_eq!(reader.varint(), Ok(small));
            prop_assert_eq!(reader.varlong(), Ok(large));
            prop_assert_eq!(reader.remaining(), 0);
        }
    }

    #[test]
    fn endless_varints_are_refused() {
        assert_eq!(Reader::new(&[0xff; 20]).varint(), Err(RecordError::Varint));
        assert_eq!(Reader::new(&[0xff; 20]).varlong(), Err(RecordError::Varint));
        assert_eq!(Reader::new(&[0x80]).varint(), Err(RecordError::Truncated));
    }

    #[test]
    fn varlongs_are_taken_up_to_the_longest() {
        for (bytes, number) in [
            (&[0][..], 0),
            (&[1], -1),
            (&[0x83, 0x01], -66),
            (
                &[0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01],
                i64::MAX,
            ),
            (
                &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01],
                i64::MIN,
            ),
        ] {
            let mut rest = bytes;
            assert_eq!((take_varlong(&mut rest), rest), (Ok(number), &[][..]));
        }
        assert_eq!(take_varlong(&mut &[0x80][..]), Err(RecordError::Truncated));
        assert_eq!(take_varlong(&mut &[0x80; 11][..]), Err(RecordError::Varint));
    }
}
