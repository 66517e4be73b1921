//! One message of magic 0 or 1: parsing it with its CRC, and writing it.

use bytes::BufMut;

use super::invalid::InvalidMessageSet;
use crate::attributes::TimestampType;
use crate::codec::Codec;
use crate::header::{LOG_OVERHEAD, MAGIC_AT, MAGIC_V2, NO_TIMESTAMP};
use crate::varint::Reader;

/// The format of Kafka 0.8 and 0.9, without timestamps.
pub const MAGIC_V0: i8 = 0;
/// The format of Kafka 0.10, with timestamps (KIP-32).
pub const MAGIC_V1: i8 = 1;

/// Whether records of a produce request are a message set, and not a record batch. The magic is at the same position.
pub fn is_message_set(records: &[u8]) -> bool {
    let magic = records.get(MAGIC_AT).map(|magic| i8::from_be_bytes([*magic]));
    magic != Some(MAGIC_V2)
}

/// Size of a message of magic 0 without key and value: CRC, magic, attributes and two lengths.
pub(super) const MESSAGE_BYTES_MIN: usize = 14;
const TIMESTAMP_BYTES: usize = 8;
const CRC_BYTES: usize = 4;
const LOG_APPEND_TIME: u8 = 1 << 3;
const CODEC_MASK: u8 = 0b111;

/// A message. `offset` and the size before it are not covered by the CRC.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Message<'a> {
    pub(super) offset: i64,
    pub(super) magic: i8,
    pub(super) attributes: u8,
    /// -1 = none, as always for magic 0.
    pub(super) timestamp: i64,
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
}

impl<'a> Message<'a> {
    /// Parses exactly one message, which begins with its offset and size.
    pub(super) fn parse(bytes: &'a [u8]) -> Result<Self, InvalidMessageSet> {
        let mut reader = Reader::new(bytes);
        let offset = i64::from_be_bytes(take(&mut reader)?);
        let _size: [u8; 4] = take(&mut reader)?;
        let stored = u32::from_be_bytes(take(&mut reader)?);
        let computed = crc(reader.rest());
        if stored != computed {
            return Err(InvalidMessageSet::Crc { stored, computed });
        }
        let [magic, attributes] = take(&mut reader)?;
        let magic = i8::from_be_bytes([magic]);
        let timestamp = match magic {
            MAGIC_V0 => NO_TIMESTAMP,
            MAGIC_V1 => i64::from_be_bytes(take(&mut reader)?),
            other => return Err(InvalidMessageSet::Magic(other)),
        };
        let message = Message {
            offset,
            magic,
            attributes,
            timestamp,
            key: take_nullable(&mut reader)?,
            value: take_nullable(&mut reader)?,
        };
        match reader.remaining() {
            0 => Ok(message),
            _ => Err(InvalidMessageSet::Fields),
        }
    }

    pub(super) fn codec(&self) -> Result<Codec, InvalidMessageSet> {
        Ok(Codec::from_id(i16::from(self.attributes & CODEC_MASK))?)
    }

    pub(super) fn timestamp_type(&self) -> TimestampType {
        match self.magic == MAGIC_V1 && self.attributes & LOG_APPEND_TIME != 0 {
            true => TimestampType::LogAppendTime,
            false => TimestampType::CreateTime,
        }
    }

    /// The attributes of a message. Magic 0 has no timestamp type.
    pub(super) fn attributes_of(magic: i8, codec: Codec, timestamp_type: TimestampType) -> u8 {
        let codec = u8::try_from(codec.id()).unwrap_or(0);
        match timestamp_type {
            TimestampType::LogAppendTime if magic == MAGIC_V1 => codec | LOG_APPEND_TIME,
            _ => codec,
        }
    }

    /// Length of the message with its offset and size.
    pub(super) fn total_len(&self) -> usize {
        let timestamp = if self.magic == MAGIC_V0 {
            0
        } else {
            TIMESTAMP_BYTES
        };
        let fields = [self.key, self.value].into_iter().flatten().map(<[u8]>::len);
        fields.fold(
            LOG_OVERHEAD + MESSAGE_BYTES_MIN + timestamp,
            usize::saturating_add,
        )
    }

    /// Appends the message. `None` if it exceeds 2 GiB.
    pub(super) fn write(&self, out: &mut Vec<u8>) -> Option<()> {
        let size = i32::try_from(self.total_len().checked_sub(LOG_OVERHEAD)?).ok()?;
        out.put_i64(self.offset);
        out.put_i32(size);
        let crc_at = out.len();
        out.put_u32(0);
        out.put_i8(self.magic);
        out.put_u8(self.attributes);
        if self.magic != MAGIC_V0 {
            out.put_i64(self.timestamp);
        }
        put_nullable(out, self.key)?;
        put_nullable(out, self.value)?;
        let covered_from = crc_at.checked_add(CRC_BYTES)?;
        let crc = crc(out.get(covered_from..)?);
        out.get_mut(crc_at..covered_from)?
            .copy_from_slice(&crc.to_be_bytes());
        Some(())
    }
}

/// The CRC-32 of gzip, which covers everything after it.
fn crc(bytes: &[u8]) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(bytes);
    crc.sum()
}

fn take<const N: usize>(reader: &mut Reader<'_>) -> Result<[u8; N], InvalidMessageSet> {
    let bytes = reader.take(N).map_err(|_| InvalidMessageSet::Fields)?;
    bytes.first_chunk().copied().ok_or(InvalidMessageSet::Fields)
}

fn take_nullable<'a>(reader: &mut Reader<'a>) -> Result<Option<&'a [u8]>, InvalidMessageSet> {
    let len = i32::from_be_bytes(take(reader)?);
    if len == -1 {
        return Ok(None);
    }
    let len = usize::try_from(len).map_err(|_| InvalidMessageSet::Fields)?;
    reader.take(len).map(Some).map_err(|_| InvalidMessageSet::Fields)
}

fn put_nullable(out: &mut Vec<u8>, field: Option<&[u8]>) -> Option<()> {
    match field {
        None => out.put_i32(-1),
        Some(field) => {
            out.put_i32(i32::try_from(field.len()).ok()?);
            out.put_slice(field);
        }
    }
    Some(())
}
