//! A record in the form that the pages show.

use bytes::Bytes;
use serde::Serialize;
use strom_http_clients::registry::MessagePart;
use strom_records::{BatchHeader, Record, TimestampType};
use strom_types::Offset;

use super::content::Content;
use super::deserializer::Deserializer;
use super::outcome::Transaction;

/// Maximum number of headers to show. Producers may send thousands.
const HEADERS_MAX: usize = 100;

/// Maximum size of the text of a key or value, and of a header.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TextLimits {
    content: usize,
    header: usize,
}

pub(crate) const LIST_LIMITS: TextLimits = TextLimits {
    content: 2 << 10,
    header: 256,
};
pub(crate) const DETAIL_LIMITS: TextLimits = TextLimits {
    content: 1 << 20,
    header: 16 << 10,
};

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Message {
    pub(crate) partition: i32,
    pub(crate) offset: Offset,
    /// In milliseconds.
    pub(crate) time: Option<i64>,
    /// Whether `time` was set by the producer (`create`) or the broker (`append`).
    time_of: &'static str,
    /// `None` if the message was not written in a transaction.
    pub(crate) transaction: Option<Transaction>,
    pub(crate) key: Option<Content>,
    pub(crate) value: Option<Content>,
    headers: Vec<Header>,
    headers_total: usize,
    /// Total size of key, value and headers.
    size: usize,
}

#[derive(Clone, Debug, Serialize)]
struct Header {
    name: String,
    value: Option<Content>,
}

impl Message {
    /// Marks a message that was read with read_committed as committed.
    pub(super) fn read_with(mut self, read_committed: bool) -> Self {
        if let Some(transaction) = self.transaction.as_mut().filter(|_| read_committed) {
            transaction.set_committed();
        }
        self
    }

    pub(crate) async fn of(
        partition: i32,
        record: &Record,
        batch: &BatchHeader,
        deserializer: &Deserializer,
        limits: TextLimits,
    ) -> Self {
        let headers = record.headers.iter().take(HEADERS_MAX).map(|header| {
            let name = String::from_utf8_lossy(&header.key);
            Header {
                name: name.chars().take(limits.header).collect(),
                value: header.value.map(|value| Content::plain(&value, limits.header)),
            }
        });
        let headers = headers.collect();
        let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let in_headers = |header: strom_records::RecordHeader| header.key.len() + len(&header.value);
        Message {
            partition,
            offset: record.offset,
            time: (record.timestamp >= 0).then_some(record.timestamp),
            time_of: match batch.timestamp_type() {
                TimestampType::CreateTime => "create",
                TimestampType::LogAppendTime => "append",
            },
            transaction: Transaction::of(partition, record.offset, batch),
            key: content(MessagePart::Key, record, deserializer, limits).await,
            value: content(MessagePart::Value, record, deserializer, limits).await,
            headers,
            headers_total: record.headers.len(),
            size: len(&record.key)
                + len(&record.value)
                + record.headers.iter().map(in_headers).sum::<usize>(),
        }
    }
}

async fn content(
    part: MessagePart,
    record: &Record,
    deserializer: &Deserializer,
    limits: TextLimits,
) -> Option<Content> {
    let bytes = match part {
        MessagePart::Key => record.key.as_ref()?,
        MessagePart::Value => record.value.as_ref()?,
    };
    let payload = deserializer.read(part, bytes, &record.headers).await;
    Some(Content::of(payload, bytes.len(), limits.content))
}
