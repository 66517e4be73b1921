//! The entries of log files, as rows of a table and as JSON.

use bytes::Bytes;
use serde::Serialize;
use strom_log::inspect::PlacedBatch;
use strom_log::{AbortedTransaction, ProducerState};
use strom_records::{NO_TIMESTAMP, Record};
use strom_types::{LeaderEpoch, Offset};

use super::coordinator::{self, CoordinatorRecord};
use crate::datetime::rfc3339;
use crate::output::or_dash;
use crate::verbs::consume::text_of;

/// One line of a dump.
pub(super) trait Entry: Serialize {
    const COLUMNS: &'static [&'static str];
    /// Columns that a narrow terminal leaves out.
    const OPTIONAL: &'static [&'static str] = &[];
    fn cells(&self) -> Vec<String>;
}

#[derive(Serialize)]
pub(super) struct BatchEntry {
    position: u64,
    base_offset: i64,
    last_offset: i64,
    records: i32,
    bytes: usize,
    leader_epoch: i32,
    compression: String,
    max_timestamp: i64,
    producer_id: Option<i64>,
    producer_epoch: i16,
    base_sequence: i32,
    transactional: bool,
    control: bool,
}

impl From<&PlacedBatch> for BatchEntry {
    fn from(placed: &PlacedBatch) -> Self {
        let header = &placed.batch.header;
        BatchEntry {
            position: placed.position,
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            records: header.record_count,
            bytes: header.total_len(),
            leader_epoch: header.partition_leader_epoch.get(),
            compression: header
                .codec()
                .map_or_else(|error| error.to_string(), |codec| codec.name().to_owned()),
            max_timestamp: header.max_timestamp,
            producer_id: header.has_producer_id().then(|| header.producer_id.get()),
            producer_epoch: header.producer_epoch.get(),
            base_sequence: header.base_sequence,
            transactional: header.is_transactional(),
            control: header.is_control(),
        }
    }
}

impl Entry for BatchEntry {
    const COLUMNS: &'static [&'static str] = &[
        "POSITION",
        "OFFSETS",
        "RECORDS",
        "BYTES",
        "EPOCH",
        "COMPRESSION",
        "NEWEST",
        "PRODUCER",
        "SEQUENCE",
        "KIND",
    ];
    const OPTIONAL: &'static [&'static str] = &["SEQUENCE", "PRODUCER", "EPOCH", "COMPRESSION"];

    fn cells(&self) -> Vec<String> {
        let kind = match (self.control, self.transactional) {
            (true, _) => "control",
            (false, true) => "transactional",
            (false, false) => "-",
        };
        let producer = self.producer_id.map(|id| format!("{id}/{}", self.producer_epoch));
        vec![
            self.position.to_string(),
            format!("{}-{}", self.base_offset, self.last_offset),
            self.records.to_string(),
            self.bytes.to_string(),
            self.leader_epoch.to_string(),
            self.compression.clone(),
            time(self.max_timestamp),
            or_dash(producer),
            or_dash(self.producer_id.map(|_| self.base_sequence)),
            kind.to_owned(),
        ]
    }
}

#[derive(Serialize)]
pub(super) struct RecordEntry {
    offset: i64,
    timestamp: i64,
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    headers: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    meaning: Option<CoordinatorRecord>,
}

impl RecordEntry {
    /// Records of the coordinators' topics are decoded.
    pub(super) fn new(record: &Record, topic: Option<&str>) -> Self {
        let text = |bytes: Option<&Bytes>| {
            let (text, base64) = text_of(bytes);
            (text.map(str::to_owned), base64)
        };
        let (key, key_base64) = text(record.key.as_ref());
        let (value, value_base64) = text(record.value.as_ref());
        RecordEntry {
            offset: record.offset,
            timestamp: record.timestamp,
            key,
            key_base64,
            value,
            value_base64,
            headers: record.headers.len(),
            meaning: topic.and_then(|topic| coordinator::decode(topic, record)),
        }
    }
}

impl Entry for RecordEntry {
    const COLUMNS: &'static [&'static str] = &["OFFSET", "TIME", "KEY", "VALUE"];

    fn cells(&self) -> Vec<String> {
        let (key, value) = match &self.meaning {
            Some(meaning) => meaning.cells(),
            None => {
                let base64 = |text: &String| format!("base64:{text}");
                let key = self.key.clone().or_else(|| self.key_base64.as_ref().map(base64));
                let value = self
                    .value
                    .clone()
                    .or_else(|| self.value_base64.as_ref().map(base64));
                (or_dash(key), or_dash(value))
            }
        };
        vec![self.offset.to_string(), time(self.timestamp), key, value]
    }
}

#[derive(Serialize)]
pub(super) struct OffsetEntry {
    pub(super) last_offset: i64,
    pub(super) position: u64,
}

impl Entry for OffsetEntry {
    const COLUMNS: &'static [&'static str] = &["LAST-OFFSET", "POSITION"];

    fn cells(&self) -> Vec<String> {
        vec![self.last_offset.to_string(), self.position.to_string()]
    }
}

#[derive(Serialize)]
pub(super) struct TimeEntry {
    pub(super) timestamp: i64,
    pub(super) offset: i64,
}

impl Entry for TimeEntry {
    const COLUMNS: &'static [&'static str] = &["NEWEST", "OFFSET"];

    fn cells(&self) -> Vec<String> {
        vec![time(self.timestamp), self.offset.to_string()]
    }
}

#[derive(Serialize)]
pub(super) struct AbortedEntry {
    producer_id: i64,
    first_offset: i64,
    last_offset: i64,
    last_stable_offset: i64,
}

impl From<AbortedTransaction> for AbortedEntry {
    fn from(aborted: AbortedTransaction) -> Self {
        AbortedEntry {
            producer_id: aborted.producer_id.get(),
            first_offset: aborted.first_offset,
            last_offset: aborted.last_offset,
            last_stable_offset: aborted.last_stable_offset,
        }
    }
}

impl Entry for AbortedEntry {
    const COLUMNS: &'static [&'static str] = &["PRODUCER", "OFFSETS", "LAST-STABLE-OFFSET"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.producer_id.to_string(),
            format!("{}-{}", self.first_offset, self.last_offset),
            self.last_stable_offset.to_string(),
        ]
    }
}

#[derive(Serialize)]
pub(super) struct SealEntry {
    pub(super) log_bytes: Option<u64>,
}

impl Entry for SealEntry {
    const COLUMNS: &'static [&'static str] = &["LOG-BYTES"];

    fn cells(&self) -> Vec<String> {
        vec![or_dash(self.log_bytes)]
    }
}

#[derive(Serialize)]
pub(super) struct ProducerEntry {
    producer_id: i64,
    producer_epoch: i16,
    last_sequence: i32,
    last_timestamp: i64,
    transaction_start_offset: Option<i64>,
}

impl From<ProducerState> for ProducerEntry {
    fn from(producer: ProducerState) -> Self {
        ProducerEntry {
            producer_id: producer.producer_id.get(),
            producer_epoch: producer.producer_epoch.get(),
            last_sequence: producer.last_sequence,
            last_timestamp: producer.last_timestamp,
            transaction_start_offset: Some(producer.txn_start_offset).filter(|offset| *offset >= 0),
        }
    }
}

impl Entry for ProducerEntry {
    const COLUMNS: &'static [&'static str] = &["PRODUCER", "LAST-SEQUENCE", "LAST-TIME", "TRANSACTION-START"];

    fn cells(&self) -> Vec<String> {
        vec![
            format!("{}/{}", self.producer_id, self.producer_epoch),
            self.last_sequence.to_string(),
            time(self.last_timestamp),
            or_dash(self.transaction_start_offset),
        ]
    }
}

#[derive(Serialize)]
pub(super) struct EpochEntry {
    leader_epoch: i32,
    start_offset: i64,
}

impl From<(LeaderEpoch, Offset)> for EpochEntry {
    fn from((epoch, start_offset): (LeaderEpoch, Offset)) -> Self {
        EpochEntry {
            leader_epoch: epoch.get(),
            start_offset,
        }
    }
}

impl Entry for EpochEntry {
    const COLUMNS: &'static [&'static str] = &["LEADER-EPOCH", "START-OFFSET"];

    fn cells(&self) -> Vec<String> {
        vec![self.leader_epoch.to_string(), self.start_offset.to_string()]
    }
}

fn time(ms: i64) -> String {
    match ms {
        NO_TIMESTAMP => "-".to_owned(),
        ms => rfc3339(ms),
    }
}
