//! Decodes the records in the internal topics of the coordinators.

use serde::Serialize;
use strom_kafka_codec::coordinator::{
    GroupMetadataKey, GroupMetadataValue, LegacyOffsetCommitKey, OffsetCommitKey, OffsetCommitValue,
    RecordKey, TransactionLogKey, TransactionLogValue, decode_key, record_type,
};
use strom_kafka_codec::{DecodeError, Message, versioned};
use strom_records::Record;

use crate::output::{joined, or_dash};

/// A decoded record. The state is `None` for a tombstone.
#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum CoordinatorRecord {
    Offset {
        group: String,
        topic: String,
        partition: i32,
        committed: Option<CommittedOffset>,
    },
    Group {
        group: String,
        state: Option<Group>,
    },
    Transaction {
        transactional_id: String,
        state: Option<Transaction>,
    },
    /// A record of an unknown type, or a damaged one.
    Unknown {
        record_type: Option<i16>,
        error: Option<String>,
    },
}

#[derive(Serialize)]
pub(super) struct CommittedOffset {
    offset: i64,
    leader_epoch: i32,
    metadata: String,
}

#[derive(Serialize)]
pub(super) struct Group {
    generation: i32,
    protocol: Option<String>,
    leader: Option<String>,
    members: Vec<String>,
}

#[derive(Serialize)]
pub(super) struct Transaction {
    producer_id: i64,
    producer_epoch: i16,
    status: i8,
}

/// Decodes a record. Returns `None` for other topics.
pub(super) fn decode(topic: &str, record: &Record) -> Option<CoordinatorRecord> {
    let decoded = match topic {
        "__consumer_offsets" => of_group(record),
        "__transaction_state" => of_transaction(record),
        _ => return None,
    };
    Some(decoded.unwrap_or_else(|error| CoordinatorRecord::Unknown {
        record_type: None,
        error: Some(error.to_string()),
    }))
}

fn of_group(record: &Record) -> Result<CoordinatorRecord, DecodeError> {
    let key = record.key.clone().unwrap_or_default();
    let offset = |group: &str, topic: &str, partition| -> Result<CoordinatorRecord, DecodeError> {
        Ok(CoordinatorRecord::Offset {
            group: group.to_owned(),
            topic: topic.to_owned(),
            partition,
            committed: value(record)?.map(|value: OffsetCommitValue| CommittedOffset {
                offset: value.offset,
                leader_epoch: value.leader_epoch,
                metadata: value.metadata.to_string(),
            }),
        })
    };
    match record_type(&key)? {
        OffsetCommitKey::TYPE => {
            let key: OffsetCommitKey = decode_key(key)?;
            offset(&key.group, &key.topic, key.partition)
        }
        LegacyOffsetCommitKey::TYPE => {
            let key: LegacyOffsetCommitKey = decode_key(key)?;
            offset(&key.group, &key.topic, key.partition)
        }
        GroupMetadataKey::TYPE => {
            let key: GroupMetadataKey = decode_key(key)?;
            Ok(CoordinatorRecord::Group {
                group: key.group.to_string(),
                state: value(record)?.map(|value: GroupMetadataValue| Group {
                    generation: value.generation,
                    protocol: value.protocol.map(|name| name.to_string()),
                    leader: value.leader.map(|id| id.to_string()),
                    members: value.members.iter().map(|m| m.member_id.to_string()).collect(),
                }),
            })
        }
        other => Ok(CoordinatorRecord::Unknown {
            record_type: Some(other),
            error: None,
        }),
    }
}

fn of_transaction(record: &Record) -> Result<CoordinatorRecord, DecodeError> {
    let key: TransactionLogKey = decode_key(record.key.clone().unwrap_or_default())?;
    Ok(CoordinatorRecord::Transaction {
        transactional_id: key.transactional_id.to_string(),
        state: value(record)?.map(|value: TransactionLogValue| Transaction {
            producer_id: value.producer_id,
            producer_epoch: value.producer_epoch,
            status: value.transaction_status,
        }),
    })
}

fn value<T: Message>(record: &Record) -> Result<Option<T>, DecodeError> {
    record.value.clone().map(versioned::decode).transpose()
}

impl CoordinatorRecord {
    /// The key and the value for the table.
    pub(super) fn cells(&self) -> (String, String) {
        match self {
            CoordinatorRecord::Offset {
                group,
                topic,
                partition,
                committed,
            } => (
                format!("offset of {group} in {topic}-{partition}"),
                or_dash(committed.as_ref().map(|committed| committed.offset)),
            ),
            CoordinatorRecord::Group { group, state } => {
                let state = state.as_ref().map(|state| {
                    let members = joined(&state.members);
                    format!("generation {}, members {members}", state.generation)
                });
                (format!("group {group}"), or_dash(state))
            }
            CoordinatorRecord::Transaction {
                transactional_id,
                state,
            } => {
                let state = state.as_ref().map(|state| {
                    let Transaction {
                        producer_id,
                        producer_epoch,
                        status,
                    } = state;
                    format!("producer {producer_id}/{producer_epoch}, status {status}")
                });
                (format!("transaction {transactional_id}"), or_dash(state))
            }
            CoordinatorRecord::Unknown { record_type, error } => {
                let kind = format!("record of type {}", or_dash(*record_type));
                (kind, or_dash(error.as_deref()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use strom_kafka_codec::coordinator::encode_key;
    use strom_records::Headers;

    use super::*;

    #[test]
    fn commits_and_tombstones_are_decoded() {
        let key = OffsetCommitKey {
            group: "readers".into(),
            topic: "orders".into(),
            partition: 3,
        };
        let value = OffsetCommitValue {
            offset: 42,
            ..Default::default()
        };
        let cells = |topic: &str, value: Option<Bytes>| {
            let record = Record {
                offset: 0,
                timestamp: 0,
                key: encode_key(&key).ok(),
                value,
                headers: Headers::default(),
            };
            decode(topic, &record).map(|meaning| meaning.cells())
        };
        let expected = |value: &str| Some(("offset of readers in orders-3".to_owned(), value.to_owned()));
        let encoded = versioned::encode(&value, 3).expect("fits");
        assert_eq!(cells("__consumer_offsets", Some(encoded.clone())), expected("42"));
        assert_eq!(cells("__consumer_offsets", None), expected("-"));
        assert_eq!(cells("orders", Some(encoded)), None);
        let cut = cells("__consumer_offsets", Some(Bytes::from_static(&[0]))).expect("decoded");
        assert_eq!(cut.0, "record of type -");
    }
}
