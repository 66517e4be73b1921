//! Converts fetched record batches to a message set, as Kafka's `RecordsUtil.downConvert` does.

use bytes::Bytes;
use strom_types::{ErrorCode, Offset};
use thiserror::Error;

use super::lz4_checksum;
use super::message::{MAGIC_V0, Message};
use crate::batches::{Batch, BatchIter};
use crate::codec::{Codec, Compression, CompressionError};
use crate::compression::Compressor;
use crate::error::RecordError;
use crate::header::{BatchHeader, HeaderError};
use crate::record::Record;

/// Which records a consumer gets, and in which format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DownConversion {
    /// 0 or 1.
    pub magic: i8,
    /// The consumer's position. Earlier records of an uncompressed batch are left out.
    pub from_offset: Offset,
    /// Maximum size of the message set. The first message is returned even if it is larger, so that the consumer
    /// makes progress.
    pub max_bytes: usize,
}

/// The messages for the consumer. There may be none, since control batches are left out.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConvertedMessages {
    pub messages: Bytes,
    /// The offset after the last converted or omitted record. `None` if there was no complete batch.
    pub next_offset: Option<Offset>,
}

/// Why no message can be returned.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum DownConversionError {
    #[error("batches compressed with zstd cannot be converted")]
    Zstd,
    #[error("a message exceeds 2 GiB")]
    TooLarge,
    #[error(transparent)]
    Header(#[from] HeaderError),
    #[error(transparent)]
    Records(#[from] RecordError),
    #[error(transparent)]
    Compression(#[from] CompressionError),
}

impl DownConversionError {
    /// Kafka's error code.
    pub fn code(&self) -> ErrorCode {
        match self {
            DownConversionError::Zstd => ErrorCode::UnsupportedCompressionType,
            DownConversionError::TooLarge
            | DownConversionError::Header(_)
            | DownConversionError::Records(_)
            | DownConversionError::Compression(_) => ErrorCode::CorruptMessage,
        }
    }
}

impl DownConversion {
    /// Converts the complete batches in `records`. Headers and control batches are left out. Compressed batches stay
    /// compressed. Their decompressed size was limited when they were produced. An error after the first message ends
    /// the set, so that the consumer's next fetch returns it.
    pub fn convert(&self, records: &Bytes) -> Result<ConvertedMessages, DownConversionError> {
        let mut converted = MessageSet {
            rules: self,
            out: Vec::new(),
            next_offset: None,
        };
        for batch in BatchIter::new(records.clone()) {
            let added = batch
                .map_err(DownConversionError::from)
                .and_then(|batch| converted.add(&batch));
            match added {
                Ok(true) => {}
                Ok(false) => break,
                Err(error) if converted.out.is_empty() => return Err(error),
                Err(_) => break,
            }
        }
        Ok(ConvertedMessages {
            messages: converted.out.into(),
            next_offset: converted.next_offset,
        })
    }
}

struct MessageSet<'a> {
    rules: &'a DownConversion,
    out: Vec<u8>,
    next_offset: Option<Offset>,
}

impl MessageSet<'_> {
    /// Returns `false` if the set is full.
    fn add(&mut self, batch: &Batch) -> Result<bool, DownConversionError> {
        let header = &batch.header;
        let is_complete = match header.codec().map_err(RecordError::from)? {
            _ if header.is_control() || header.record_count == 0 => true,
            Codec::Zstd => return Err(DownConversionError::Zstd),
            Codec::None => self.add_each(batch)?,
            codec => self.add_compressed(batch, codec)?,
        };
        if is_complete {
            self.next_offset = Some(header.next_offset());
        }
        Ok(is_complete)
    }

    /// Adds each record as a message of its own. Some clients require that the first one has the offset that they
    /// request.
    fn add_each(&mut self, batch: &Batch) -> Result<bool, DownConversionError> {
        for record in batch.records(usize::MAX)? {
            let record = record?;
            if record.offset < self.rules.from_offset {
                continue;
            }
            let message = self.message(&batch.header, &record, record.offset);
            if !self.has_room(message.total_len()) {
                return Ok(false);
            }
            message
                .write(&mut self.out)
                .ok_or(DownConversionError::TooLarge)?;
            self.next_offset = Some(record.offset.saturating_add(1));
        }
        Ok(true)
    }

    /// Adds a compressed message that contains all records of the batch. Its offset is that of the last record.
    ///
    /// Compaction may have removed all records from the consumer's position on. Then nothing is added, because the
    /// consumer would ignore the message and request the same position again.
    fn add_compressed(&mut self, batch: &Batch, codec: Codec) -> Result<bool, DownConversionError> {
        let magic = self.rules.magic;
        let mut body = Compressor::new(Compression::of(codec), batch.bytes.len(), usize::MAX)?;
        let (mut base_offset, mut last_offset, mut max_timestamp) = (None, 0, -1);
        let mut inner = Vec::new();
        for record in batch.records(usize::MAX)? {
            let record = record?;
            // Inner offsets are relative since magic 1 (KIP-31).
            let base = *base_offset.get_or_insert(if magic == MAGIC_V0 { 0 } else { record.offset });
            let message = self.message(&batch.header, &record, record.offset.wrapping_sub(base));
            inner.clear();
            message.write(&mut inner).ok_or(DownConversionError::TooLarge)?;
            body.write(&inner)?;
            last_offset = record.offset;
            max_timestamp = max_timestamp.max(record.timestamp);
        }
        if last_offset < self.rules.from_offset {
            return Ok(true);
        }
        let mut body = body.finish()?;
        if codec == Codec::Lz4 && magic == MAGIC_V0 {
            lz4_checksum::make_old(&mut body);
        }
        let message = Message {
            offset: last_offset,
            magic,
            attributes: Message::attributes_of(magic, codec, batch.header.timestamp_type()),
            timestamp: max_timestamp,
            key: None,
            value: Some(&body),
        };
        if !self.has_room(message.total_len()) {
            return Ok(false);
        }
        message
            .write(&mut self.out)
            .ok_or(DownConversionError::TooLarge)?;
        Ok(true)
    }

    fn message<'r>(&self, header: &BatchHeader, record: &'r Record, offset: Offset) -> Message<'r> {
        let magic = self.rules.magic;
        Message {
            offset,
            magic,
            attributes: Message::attributes_of(magic, Codec::None, header.timestamp_type()),
            timestamp: record.timestamp,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
        }
    }

    fn has_room(&self, len: usize) -> bool {
        self.out.is_empty() || self.out.len().saturating_add(len) <= self.rules.max_bytes
    }
}
