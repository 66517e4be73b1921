//! Encodes and decodes the records of `__transaction_state` in Kafka's format.

use std::sync::Arc;

use bytes::Bytes;
use strom_kafka_codec::coordinator::transaction_log_value::PartitionsSchema;
use strom_kafka_codec::coordinator::{self as wire, RecordKey};
use strom_kafka_codec::{ByteStr, DecodeError, EncodeError, versioned};
use strom_transactions::{
    Partitions, Producer, Record, TransactionMetadata, TransactionState, TransactionVersion,
};
use strom_types::{ProducerEpoch, ProducerId, WallMs};

use crate::coordinator::KeyValue;

/// The first version of `TransactionLogValue` with the previous and next producer ids.
const VALUE_VERSION: i16 = 1;
/// Stands for a missing producer id, epoch or timestamp.
const NONE: i16 = -1;

/// Fails if a string is too long for its field.
pub(super) fn encode(record: &Record) -> Result<KeyValue, EncodeError> {
    let key = wire::encode_key(&wire::TransactionLogKey {
        transactional_id: text(record.transactional_id()),
    })?;
    let value = match record {
        Record::Transaction { value, .. } => Some(versioned::encode(&log_value(value), VALUE_VERSION)?),
        Record::Tombstone { .. } => None,
    };
    Ok(KeyValue { key, value })
}

/// `None` for record types of later versions.
pub(super) fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Record>, DecodeError> {
    if wire::record_type(key)? != wire::TransactionLogKey::TYPE {
        return Ok(None);
    }
    let key: wire::TransactionLogKey = wire::decode_key(key.clone())?;
    let transactional_id = Arc::from(key.transactional_id.as_str());
    let record = match value {
        None => Record::Tombstone { transactional_id },
        Some(value) => Record::Transaction {
            transactional_id,
            value: Arc::new(metadata(&versioned::decode(value.clone())?)?),
        },
    };
    Ok(Some(record))
}

fn log_value(value: &TransactionMetadata) -> wire::TransactionLogValue {
    let none = i64::from(NONE);
    let partitions = value
        .partitions
        .topics()
        .map(|(topic, partitions)| PartitionsSchema {
            topic: text(topic),
            partition_ids: partitions.iter().copied().collect(),
        });
    // For a producer without a transaction, Kafka writes null instead of an empty list.
    let has_begun = value.state != TransactionState::Empty;
    wire::TransactionLogValue {
        producer_id: value.producer.id.get(),
        previous_producer_id: value.previous.map_or(none, |previous| previous.id.get()),
        next_producer_id: value.next_producer_id.map_or(none, ProducerId::get),
        producer_epoch: value.producer.epoch.get(),
        last_producer_epoch: value.previous.map_or(NONE, |previous| previous.epoch.get()),
        transaction_timeout_ms: value.timeout_ms,
        transaction_status: value.state.id(),
        transaction_partitions: has_begun.then(|| partitions.collect()),
        transaction_last_update_timestamp_ms: value.last_update.0,
        transaction_start_timestamp_ms: value.started.map_or(none, |at| at.0),
        client_transaction_version: value.client_version.level().into(),
        ..wire::TransactionLogValue::default()
    }
}

fn metadata(value: &wire::TransactionLogValue) -> Result<TransactionMetadata, DecodeError> {
    let status = value.transaction_status;
    let state = TransactionState::from_id(status).ok_or(DecodeError::UnsupportedVersion {
        message: "TransactionState",
        version: status.into(),
    })?;
    let mut partitions = Partitions::default();
    for topic in value.transaction_partitions.iter().flatten() {
        for partition in &topic.partition_ids {
            partitions.insert(&topic.topic, *partition);
        }
    }
    // Kafka 4.3.1 does not write the epoch. Then a repeated request is not recognized.
    let previous = (value.last_producer_epoch != NONE)
        .then(|| producer(value.previous_producer_id, value.last_producer_epoch));
    Ok(TransactionMetadata {
        producer: producer(value.producer_id, value.producer_epoch),
        previous,
        next_producer_id: present(value.next_producer_id).map(ProducerId),
        timeout_ms: value.transaction_timeout_ms,
        state,
        partitions,
        last_update: WallMs(value.transaction_last_update_timestamp_ms),
        started: present(value.transaction_start_timestamp_ms).map(WallMs),
        client_version: TransactionVersion::from_level(value.client_transaction_version),
    })
}

fn producer(id: i64, epoch: i16) -> Producer {
    Producer {
        id: ProducerId(id),
        epoch: ProducerEpoch(epoch),
    }
}

fn present(value: i64) -> Option<i64> {
    (value != i64::from(NONE)).then_some(value)
}

fn text(text: &str) -> ByteStr {
    ByteStr::from(text.to_owned())
}

#[cfg(test)]
mod tests;
