//! Encodes and decodes the records of `__consumer_offsets`, in Kafka's format where Kafka has the record.

mod consumer;
mod share;
mod streams;

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use strom_groups::{
    GroupMetadataValue, MemberMetadata, OffsetCommitValue, OffsetKey, Record, SourceOffsetValue,
};
use strom_kafka_codec::coordinator::{self as wire, RecordKey};
use strom_kafka_codec::{ByteStr, DecodeError, EncodeError, versioned};
use strom_types::{LeaderEpoch, TopicId, WallMs};

use crate::coordinator::KeyValue;

/// The version of `GroupMetadataValue` that Kafka 4.3 writes: the newest one without tagged fields.
const GROUP_METADATA_VERSION: i16 = 3;
/// The last version of `OffsetCommitValue` with an expiry time. It has no leader epoch.
const OFFSET_WITH_EXPIRY_VERSION: i16 = 1;
const OFFSET_VERSION: i16 = 3;
/// The first version of `OffsetCommitValue` with a topic id. It is written only if there is one, since tools before
/// Kafka 3.5 cannot read it.
const OFFSET_WITH_TOPIC_ID_VERSION: i16 = 4;
const NO_TIMESTAMP: i64 = -1;
/// The record type of offsets in the trash. The key continues with the deleted topic's id and the offset's own key, and
/// the value is that of an offset. Kafka's tools and earlier releases skip types that they do not know.
const TRASHED_OFFSET_TYPE: i16 = 1001;
/// The record type of a group's offsets in the source cluster of a mirror. The key continues with the offset's own key,
/// and the value is an int64 and a boolean.
const SOURCE_OFFSET_TYPE: i16 = 1002;

/// Fails if a string is too long for its field.
pub(super) fn encode(record: &Record) -> Result<KeyValue, EncodeError> {
    let (key, value) = match record {
        Record::OffsetCommit { key, value } => (encode_offset_key(key)?, Some(encode_offset(value)?)),
        Record::OffsetTombstone { key } => (encode_offset_key(key)?, None),
        Record::TrashedOffset { key, topic_id, value } => {
            let value = value.as_ref().map(encode_offset).transpose()?;
            (encode_trashed_key(key, *topic_id)?, value)
        }
        Record::SourceOffset { key, offset } => {
            let key = [
                SOURCE_OFFSET_TYPE.to_be_bytes().as_slice(),
                &encode_offset_key(key)?,
            ]
            .concat();
            let value = offset.map(|value| {
                let offset = value.offset.to_be_bytes().into_iter();
                Bytes::from_iter(offset.chain([u8::from(value.is_superseded)]))
            });
            (Bytes::from(key), value)
        }
        Record::GroupMetadata { group, value } => (encode_group_key(group)?, Some(encode_group(value)?)),
        Record::GroupTombstone { group } => (encode_group_key(group)?, None),
        Record::ConsumerGroup { group, record } => return consumer::encode(group, record),
        Record::ShareGroup { group, record } => return share::encode(group, record),
        Record::StreamsGroup { group, record } => return streams::encode(group, record),
    };
    Ok(KeyValue { key, value })
}

/// `None` for other kinds of records.
pub(super) fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Record>, DecodeError> {
    let kind = wire::record_type(key)?;
    let record = match kind {
        wire::OffsetCommitKey::TYPE => {
            let key: wire::OffsetCommitKey = wire::decode_key(key.clone())?;
            offset_record(offset_key(&key.group, &key.topic, key.partition), value)?
        }
        // The oldest key format has the same fields, and its values are the same, too.
        wire::LegacyOffsetCommitKey::TYPE => {
            let key: wire::LegacyOffsetCommitKey = wire::decode_key(key.clone())?;
            offset_record(offset_key(&key.group, &key.topic, key.partition), value)?
        }
        TRASHED_OFFSET_TYPE => trashed_record(key.clone(), value)?,
        SOURCE_OFFSET_TYPE => source_offset_record(key.clone(), value)?,
        wire::GroupMetadataKey::TYPE => {
            let key: wire::GroupMetadataKey = wire::decode_key(key.clone())?;
            let group = shared(&key.group);
            match value {
                None => Record::GroupTombstone { group },
                Some(value) => Record::GroupMetadata {
                    group,
                    value: group_value(&versioned::decode(value.clone())?),
                },
            }
        }
        _ => {
            for decode in [consumer::decode, share::decode, streams::decode] {
                if let Some(record) = decode(kind, key, value)? {
                    return Ok(Some(record));
                }
            }
            return Ok(None);
        }
    };
    Ok(Some(record))
}

fn encode_offset_key(key: &OffsetKey) -> Result<Bytes, EncodeError> {
    wire::encode_key(&wire::OffsetCommitKey {
        group: text(&key.group),
        topic: text(&key.topic),
        partition: key.partition,
    })
}

fn encode_trashed_key(key: &OffsetKey, topic_id: TopicId) -> Result<Bytes, EncodeError> {
    let mut bytes = BytesMut::new();
    bytes.put_i16(TRASHED_OFFSET_TYPE);
    bytes.put_slice(topic_id.as_bytes());
    bytes.put_slice(&encode_offset_key(key)?);
    Ok(bytes.freeze())
}

fn encode_offset(value: &OffsetCommitValue) -> Result<Bytes, EncodeError> {
    let version = if value.expire_timestamp.is_some() {
        OFFSET_WITH_EXPIRY_VERSION
    } else if value.topic_id.is_zero() {
        OFFSET_VERSION
    } else {
        OFFSET_WITH_TOPIC_ID_VERSION
    };
    let value = wire::OffsetCommitValue {
        offset: value.offset,
        leader_epoch: value.leader_epoch.get(),
        metadata: text(&value.metadata),
        commit_timestamp: value.commit_timestamp.0,
        expire_timestamp: value.expire_timestamp.map_or(NO_TIMESTAMP, |time| time.0),
        topic_id: value.topic_id.0,
    };
    versioned::encode(&value, version)
}

fn encode_group_key(group: &str) -> Result<Bytes, EncodeError> {
    wire::encode_key(&wire::GroupMetadataKey { group: text(group) })
}

fn encode_group(value: &GroupMetadataValue) -> Result<Bytes, EncodeError> {
    let members = value
        .members
        .iter()
        .map(|member| wire::group_metadata_value::MemberMetadata {
            member_id: text(&member.member_id),
            group_instance_id: member.group_instance_id.as_deref().map(text),
            client_id: text(&member.client_id),
            client_host: text(&member.client_host),
            rebalance_timeout: member.rebalance_timeout_ms,
            session_timeout: member.session_timeout_ms,
            subscription: member.subscription.clone(),
            assignment: member.assignment.clone(),
        });
    let value = wire::GroupMetadataValue {
        protocol_type: text(&value.protocol_type),
        generation: value.generation,
        protocol: value.protocol.as_deref().map(text),
        leader: value.leader.as_deref().map(text),
        current_state_timestamp: value.current_state_timestamp.map_or(NO_TIMESTAMP, |time| time.0),
        members: members.collect(),
    };
    versioned::encode(&value, GROUP_METADATA_VERSION)
}

fn offset_key(group: &ByteStr, topic: &ByteStr, partition: i32) -> OffsetKey {
    OffsetKey {
        group: shared(group),
        topic: shared(topic),
        partition,
    }
}

fn offset_record(key: OffsetKey, value: Option<&Bytes>) -> Result<Record, DecodeError> {
    let Some(value) = value else {
        return Ok(Record::OffsetTombstone { key });
    };
    let value = offset_value(value)?;
    Ok(Record::OffsetCommit { key, value })
}

fn trashed_record(mut key: Bytes, value: Option<&Bytes>) -> Result<Record, DecodeError> {
    let topic_id = key.try_get_i16().and_then(|_| key.try_get_u128());
    let topic_id = topic_id.map_err(|_| DecodeError::Invalid("trashed offset"))?;
    let key: wire::OffsetCommitKey = wire::decode_key(key)?;
    Ok(Record::TrashedOffset {
        key: offset_key(&key.group, &key.topic, key.partition),
        topic_id: TopicId::from_bytes(topic_id.to_be_bytes()),
        value: value.map(offset_value).transpose()?,
    })
}

fn source_offset_record(mut key: Bytes, value: Option<&Bytes>) -> Result<Record, DecodeError> {
    let offset = value.cloned().map(|mut value| {
        let offset = value.try_get_i64()?;
        value.try_get_u8().map(|flag| SourceOffsetValue {
            offset,
            is_superseded: flag != 0,
        })
    });
    let offset = key.try_get_i16().and(offset.transpose());
    let offset = offset.map_err(|_| DecodeError::Invalid("source offset"))?;
    let key: wire::OffsetCommitKey = wire::decode_key(key)?;
    Ok(Record::SourceOffset {
        key: offset_key(&key.group, &key.topic, key.partition),
        offset,
    })
}

fn offset_value(value: &Bytes) -> Result<OffsetCommitValue, DecodeError> {
    let value: wire::OffsetCommitValue = versioned::decode(value.clone())?;
    Ok(OffsetCommitValue {
        offset: value.offset,
        leader_epoch: LeaderEpoch(value.leader_epoch),
        metadata: shared(&value.metadata),
        commit_timestamp: WallMs(value.commit_timestamp),
        expire_timestamp: timestamp(value.expire_timestamp),
        topic_id: TopicId(value.topic_id),
    })
}

/// Copies subscriptions and assignments, since they would otherwise keep the whole batch in memory.
fn group_value(value: &wire::GroupMetadataValue) -> GroupMetadataValue {
    let members = value.members.iter().map(|member| MemberMetadata {
        member_id: shared(&member.member_id),
        group_instance_id: member.group_instance_id.as_ref().map(shared),
        client_id: shared(&member.client_id),
        client_host: shared(&member.client_host),
        rebalance_timeout_ms: member.rebalance_timeout,
        session_timeout_ms: member.session_timeout,
        subscription: Bytes::copy_from_slice(&member.subscription),
        assignment: Bytes::copy_from_slice(&member.assignment),
    });
    GroupMetadataValue {
        protocol_type: shared(&value.protocol_type),
        generation: value.generation,
        protocol: value.protocol.as_ref().map(shared),
        leader: value.leader.as_ref().map(shared),
        current_state_timestamp: timestamp(value.current_state_timestamp),
        members: members.collect(),
    }
}

fn timestamp(ms: i64) -> Option<WallMs> {
    (ms != NO_TIMESTAMP).then_some(WallMs(ms))
}

fn text(text: &str) -> ByteStr {
    ByteStr::from(text.to_owned())
}

fn shared(text: &ByteStr) -> Arc<str> {
    Arc::from(text.as_str())
}

#[cfg(test)]
mod tests;
