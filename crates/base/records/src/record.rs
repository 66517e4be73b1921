//! The records of a batch: finding their fields, and reading them as slices of one buffer.

use std::ops::Range;

use bytes::Bytes;
use strom_types::Offset;

use crate::attributes::TimestampType;
use crate::codec::Codec;
use crate::compression::decompress;
use crate::error::RecordError;
use crate::header::BatchHeader;
use crate::varint::{ByteSource, Reader};

/// Default for the maximum size of a decompressed batch. zstd may use all of it as its window. With this value, a batch
/// of 1 MiB costs a broker less than 64 MiB.
pub const MAX_DECOMPRESSED_BYTES: usize = 48 << 20;

/// The limit for decompressing a batch that is stored already. The topic's limit would not do, because it may have been lowered.
pub const MAX_STORED_BATCH_BYTES: usize = 1 << 30;

/// The maximum size of a decompressed batch in a topic with this `max.message.bytes`. Brokers accept no more.
pub fn decompressed_bytes_max(max_message_bytes: impl TryInto<usize>) -> usize {
    MAX_DECOMPRESSED_BYTES.max(max_message_bytes.try_into().unwrap_or(0))
}

/// Minimum length of a record header: two lengths.
const MIN_HEADER_LEN: usize = 2;

/// A record, as slices of the decompressed batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    pub offset: Offset,
    /// Milliseconds. The batch's `max_timestamp` under LogAppendTime. -1 = none.
    pub timestamp: i64,
    pub key: Option<Bytes>,
    /// `None` is a tombstone on a compacted topic.
    pub value: Option<Bytes>,
    pub headers: Headers,
}

/// The contents of a record, borrowed from its batch. Unlike a [`Record`], it changes no reference counts.
#[derive(Clone, Copy, Debug)]
pub struct BorrowedRecord<'a> {
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    /// Size of the record without its length field.
    pub size: usize,
    headers: &'a [u8],
}

impl<'a> BorrowedRecord<'a> {
    /// The value of the last header with this key. `None` if there is no such header, or if its value is null.
    #[inline]
    pub fn last_header(&self, key: &[u8]) -> Option<&'a [u8]> {
        let (mut reader, mut last) = (Reader::new(self.headers), None);
        while reader.remaining() > 0 {
            let (found, value) = read_header(&mut reader).ok()?;
            if found == key {
                last = value;
            }
        }
        last
    }
}

/// A record header. Kafka's keys are UTF-8, but the bytes are kept as received.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordHeader {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

/// The headers of a record. They are validated but stay encoded, since a header takes two bytes encoded and sixty in
/// memory. Order and duplicate keys are kept.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Headers {
    count: usize,
    encoded: Bytes,
}

impl Headers {
    pub fn len(&self) -> usize {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub fn iter(&self) -> impl Iterator<Item = RecordHeader> + '_ {
        let mut reader = Reader::new(&self.encoded);
        (0..self.count).map_while(move |_| {
            let (key, value) = read_header(&mut reader).ok()?;
            let value = value.map(|value| self.encoded.slice_ref(value));
            Some(RecordHeader {
                key: self.encoded.slice_ref(key),
                value,
            })
        })
    }

    pub fn to_vec(&self) -> Vec<RecordHeader> {
        self.iter().collect()
    }

    pub(crate) fn encoded(&self) -> &[u8] {
        &self.encoded
    }
}

/// Reads the next header. [`RecordLayout::read`] has validated it.
fn read_header<'a>(reader: &mut Reader<'a>) -> Result<(&'a [u8], Option<&'a [u8]>), RecordError> {
    let len = length(reader.varint()?)?;
    let key = reader.take(len)?;
    let value = match reader.varint()? {
        -1 => None,
        len => Some(reader.take(length(len)?)?),
    };
    Ok((key, value))
}

#[inline]
fn length(varint: i32) -> Result<usize, RecordError> {
    usize::try_from(varint).map_err(|_| RecordError::Length(varint))
}

/// The positions of a record's fields in its source. They can be computed without storing the record.
pub(crate) struct RecordLayout {
    /// Size of the record without its length field.
    pub(crate) len: usize,
    pub(crate) timestamp_delta: i64,
    pub(crate) offset_delta: i32,
    pub(crate) key: Option<Range<usize>>,
    value: Option<Range<usize>>,
    headers_count: usize,
    headers: Range<usize>,
}

impl RecordLayout {
    /// Reads the next record and checks every length in it, including those of its headers. Every produced record
    /// passes through this function. Inlining it reduces the time per record from 18 ns to 10 ns.
    #[inline(always)]
    pub(crate) fn read(source: &mut impl ByteSource) -> Result<Self, RecordError> {
        let len = length(source.varint()?)?;
        let end = source.position().saturating_add(len);
        let _attributes = source.byte()?;
        let timestamp_delta = source.varlong()?;
        let offset_delta = source.varint()?;
        let key = nullable(source, end)?;
        let value = nullable(source, end)?;
        let headers_count = length(source.varint()?)?;
        let headers_at = source.position();
        if headers_count > end.saturating_sub(headers_at) / MIN_HEADER_LEN {
            return Err(RecordError::Truncated);
        }
        for _ in 0..headers_count {
            let key_len = source.varint()?;
            span(source, key_len, end)?;
            nullable(source, end)?;
        }
        match end.checked_sub(source.position()) {
            Some(0) => Ok(RecordLayout {
                len,
                timestamp_delta,
                offset_delta,
                key,
                value,
                headers_count,
                headers: headers_at..end,
            }),
            Some(left) => Err(RecordError::RecordSize(left)),
            None => Err(RecordError::Truncated),
        }
    }
}

/// Reads length-prefixed bytes of a record that ends at `end`. Length -1 is null. Other negative lengths are errors.
#[inline(always)]
fn nullable(source: &mut impl ByteSource, end: usize) -> Result<Option<Range<usize>>, RecordError> {
    match source.varint()? {
        -1 => Ok(None),
        len => span(source, len, end).map(Some),
    }
}

#[inline(always)]
fn span(source: &mut impl ByteSource, len: i32, end: usize) -> Result<Range<usize>, RecordError> {
    let len = length(len)?;
    let start = source.position();
    if len > end.saturating_sub(start) {
        return Err(RecordError::Truncated);
    }
    source.skip(len)?;
    Ok(start..start.saturating_add(len))
}

/// The decompressed records. `max_bytes` limits their size.
fn payload_of(header: &BatchHeader, body: &Bytes, max_bytes: usize) -> Result<Bytes, RecordError> {
    match header.codec()? {
        Codec::None => Ok(body.clone()),
        // An empty batch, as compaction leaves it, has no compressed stream.
        _ if header.record_count == 0 => Ok(body.clone()),
        codec => Ok(Bytes::from(decompress(codec, body, max_bytes)?)),
    }
}

/// Iterates over the records of one batch, and ends after the first error. Bytes after the last record are an error,
/// too. Compressed records are decompressed once, at the start.
#[derive(Clone, Debug)]
pub struct RecordIter {
    payload: Bytes,
    /// Where the next record begins in `payload`.
    position: usize,
    left: i32,
    base_offset: Offset,
    base_timestamp: i64,
    append_time: Option<i64>,
    done: bool,
}

impl RecordIter {
    /// `body` is everything after the header.
    pub fn new(header: &BatchHeader, body: &Bytes, max_bytes: usize) -> Result<Self, RecordError> {
        if header.record_count < 0 {
            return Err(RecordError::Count(header.record_count));
        }
        let append_time = match header.timestamp_type() {
            TimestampType::CreateTime => None,
            TimestampType::LogAppendTime => Some(header.max_timestamp),
        };
        Ok(RecordIter {
            payload: payload_of(header, body, max_bytes)?,
            position: 0,
            left: header.record_count,
            base_offset: header.base_offset,
            base_timestamp: header.base_timestamp,
            append_time,
            done: false,
        })
    }

    /// Like [`next`](Self::next), for callers that do not keep the record.
    pub fn next_borrowed(&mut self) -> Option<Result<BorrowedRecord<'_>, RecordError>> {
        let layout = self.next_layout()?;
        let field = |range: Range<usize>| self.payload.get(range).unwrap_or_default();
        Some(layout.map(|layout| BorrowedRecord {
            key: layout.key.map(field),
            value: layout.value.map(field),
            size: layout.len,
            headers: field(layout.headers),
        }))
    }

    #[inline(always)]
    fn next_layout(&mut self) -> Option<Result<RecordLayout, RecordError>> {
        if self.done {
            return None;
        }
        if self.left == 0 {
            self.done = true;
            return (self.position < self.payload.len()).then_some(Err(RecordError::TrailingBytes));
        }
        self.left -= 1;
        let mut reader = Reader::starting_at(&self.payload, self.position);
        let layout = RecordLayout::read(&mut reader);
        (self.position, self.done) = (reader.position(), layout.is_err());
        Some(layout)
    }
}

impl Iterator for RecordIter {
    type Item = Result<Record, RecordError>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.next_layout()?.map(|layout| {
            Record {
                // Wraps as in Kafka, since both values come from a client.
                offset: self.base_offset.wrapping_add(i64::from(layout.offset_delta)),
                timestamp: self
                    .append_time
                    .unwrap_or_else(|| self.base_timestamp.wrapping_add(layout.timestamp_delta)),
                key: layout.key.map(|key| self.payload.slice(key)),
                value: layout.value.map(|value| self.payload.slice(value)),
                headers: Headers {
                    count: layout.headers_count,
                    encoded: self.payload.slice(layout.headers),
                },
            }
        }))
    }
}

#[cfg(test)]
mod tests {
    use crate::{Batch, BatchBuilder, NewRecord};

    #[test]
    fn a_borrowed_record_has_the_last_header_with_a_key() {
        let [a, b, c]: [&[u8]; 3] = [b"a", b"b", b"c"];
        let mut batch = BatchBuilder::new();
        batch.push(&NewRecord::default()).unwrap();
        let record = NewRecord {
            timestamp: 0,
            key: Some(a),
            value: Some(b),
            headers: &[(a, Some(b)), (b, Some(a)), (a, Some(c)), (b, None)],
        };
        batch.push(&record).unwrap();
        let batch = Batch::whole(batch.build().unwrap()).unwrap();
        let mut records = batch.records(1 << 20).unwrap();

        let empty = records.next_borrowed().unwrap().unwrap();
        assert_eq!([empty.key, empty.value, empty.last_header(a)], [None; 3]);
        let full = records.next_borrowed().unwrap().unwrap();
        assert_eq!([full.key, full.value], [Some(a), Some(b)]);
        assert_eq!([a, b, c].map(|key| full.last_header(key)), [Some(c), None, None]);
        assert!(records.next_borrowed().is_none());
    }
}
