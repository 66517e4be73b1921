//! Converts a produced message set to one record batch.

use bytes::{BufMut, Bytes, BytesMut};

use super::invalid::InvalidMessageSet;
use super::lz4_checksum;
use super::message::{MAGIC_V0, Message};
use super::message_stream::MessageStream;
use crate::attributes::TimestampType;
use crate::builder::{BuildError, NewRecord, header_without_records, int, put_fields};
use crate::codec::{Codec, Compression};
use crate::compression::Compressor;
use crate::crc::crc_of;
use crate::header::{BatchHeader, HEADER_LEN, LOG_OVERHEAD};
use crate::varint::put_varint;

/// Converts a message set of magic 0 or 1 to a batch with the same codec. The leader assigns offsets, so those of the
/// messages are ignored. Holds one message in addition to the batch. The set may decompress to at most
/// `decompressed_bytes_max`.
pub fn batch_from_message_set(set: &[u8], decompressed_bytes_max: usize) -> Result<Bytes, InvalidMessageSet> {
    let mut messages = MessageStream::new(Codec::None, set, set.len())?;
    let Some(first) = messages.next()? else {
        return Err(InvalidMessageSet::Empty);
    };
    let (codec, magic) = (first.codec()?, first.magic);
    if codec == Codec::None {
        return convert(MessageStream::new(codec, set, set.len())?, magic, codec);
    }
    if first.total_len() != set.len() {
        return Err(InvalidMessageSet::MoreThanOne);
    }
    if first.timestamp_type() == TimestampType::LogAppendTime {
        return Err(InvalidMessageSet::TimestampType);
    }
    let inner = first.value.ok_or(InvalidMessageSet::NoValue)?;
    match codec {
        Codec::Zstd => Err(InvalidMessageSet::Zstd),
        Codec::Lz4 if magic == MAGIC_V0 => {
            let mut inner = inner.to_vec();
            lz4_checksum::correct(&mut inner);
            convert(
                MessageStream::new(codec, &inner, decompressed_bytes_max)?,
                magic,
                codec,
            )
        }
        _ => convert(
            MessageStream::new(codec, inner, decompressed_bytes_max)?,
            magic,
            codec,
        ),
    }
}

fn convert(mut messages: MessageStream<'_>, magic: i8, codec: Codec) -> Result<Bytes, InvalidMessageSet> {
    let is_inner = codec != Codec::None;
    let mut batch = BatchWriter::new(codec)?;
    while let Some(message) = messages.next()? {
        if message.magic != magic {
            return Err(InvalidMessageSet::MixedMagic);
        }
        if message.codec()? != Codec::None {
            return Err(match is_inner {
                true => InvalidMessageSet::Nested,
                false => InvalidMessageSet::MoreThanOne,
            });
        }
        // The type of a compressed message applies to the messages in it.
        if !is_inner && message.timestamp_type() == TimestampType::LogAppendTime {
            return Err(InvalidMessageSet::TimestampType);
        }
        batch.push(&message)?;
    }
    batch.finish()
}

/// Compresses records as they are added, so that they are never in memory together.
struct BatchWriter {
    header: BatchHeader,
    codec: Codec,
    body: Compressor,
    record: Vec<u8>,
    length: Vec<u8>,
}

impl BatchWriter {
    fn new(codec: Codec) -> Result<Self, InvalidMessageSet> {
        Ok(BatchWriter {
            header: header_without_records(),
            codec,
            body: Compressor::new(Compression::of(codec), 0, usize::MAX)?,
            record: Vec::new(),
            length: Vec::new(),
        })
    }

    fn push(&mut self, message: &Message<'_>) -> Result<(), InvalidMessageSet> {
        let header = &mut self.header;
        if header.record_count == 0 {
            header.base_timestamp = message.timestamp;
        }
        let record = NewRecord {
            timestamp: message.timestamp,
            key: message.key,
            value: message.value,
            headers: &[],
        };
        let offset_delta = header.record_count;
        self.record.clear();
        put_fields(&mut self.record, &record, header.base_timestamp, offset_delta)?;
        put_varint(&mut self.record, 0);
        self.length.clear();
        put_varint(&mut self.length, int(self.record.len())?);
        self.body.write(&self.length)?;
        self.body.write(&self.record)?;
        header.last_offset_delta = offset_delta;
        header.record_count = offset_delta.checked_add(1).ok_or(BuildError::TooLarge)?;
        header.max_timestamp = header.max_timestamp.max(message.timestamp);
        Ok(())
    }

    fn finish(self) -> Result<Bytes, InvalidMessageSet> {
        let mut header = self.header;
        if header.record_count == 0 {
            return Err(InvalidMessageSet::Empty);
        }
        let body = self.body.finish()?;
        let size = body.len().saturating_add(HEADER_LEN);
        header.attributes = header.attributes.with_codec(self.codec);
        header.batch_length = int(size.saturating_sub(LOG_OVERHEAD))?;
        header.crc = crc_of(&header, &body);
        let mut batch = BytesMut::with_capacity(size);
        batch.put_slice(&header.encode());
        batch.put_slice(&body);
        Ok(batch.freeze())
    }
}
