//! Encodes and decodes the records of share groups: those of Kafka (record types 10 to 14), and the delivery states of
//! partitions, which have a format of Strom's own.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message as _;
use strom_groups::{
    DeliveryState, GroupEpoch, Record, ShareAssignment, ShareGroupRecord, ShareMemberMetadata,
    SharePartitionState, ShareStateBatch, TargetEpoch,
};
use strom_kafka_codec::coordinator::{self as wire, RecordKey};
use strom_kafka_codec::{DecodeError, EncodeError};
use strom_proto::v1;
use strom_types::{LeaderEpoch, TopicId, TopicIdPartition, WallMs};
use uuid::Uuid;

use super::consumer::{by_topic, key_value, partitions, read};
use super::{shared, text};
use crate::coordinator::KeyValue;

/// The record type of delivery states. Kafka's types are small numbers, and its tools skip types that they do not know.
pub(super) const PARTITION_TYPE: i16 = 1000;

/// The lowest bits of a batch's last number contain the state of its records.
const STATE_BITS: u32 = 3;

pub(super) fn encode(group: &str, record: &ShareGroupRecord) -> Result<KeyValue, EncodeError> {
    let group_id = text(group);
    match record {
        ShareGroupRecord::Metadata(value) => {
            let value = value.map(|value| wire::ShareGroupMetadataValue {
                epoch: value.epoch,
                metadata_hash: value.metadata_hash,
            });
            key_value(&wire::ShareGroupMetadataKey { group_id }, value)
        }
        ShareGroupRecord::Member { member_id, value } => {
            let member_id = text(member_id);
            let value = value.as_deref().map(|value| wire::ShareGroupMemberMetadataValue {
                rack_id: value.rack_id.as_deref().map(text),
                client_id: text(&value.client_id),
                client_host: text(&value.client_host),
                subscribed_topic_names: value
                    .subscribed_topic_names
                    .iter()
                    .map(|name| text(name))
                    .collect(),
            });
            key_value(&wire::ShareGroupMemberMetadataKey { group_id, member_id }, value)
        }
        ShareGroupRecord::TargetEpoch(value) => {
            let value = value.map(|value| wire::ShareGroupTargetAssignmentMetadataValue {
                assignment_epoch: value.assignment_epoch,
                assignment_timestamp: value.timestamp.0,
            });
            key_value(&wire::ShareGroupTargetAssignmentMetadataKey { group_id }, value)
        }
        ShareGroupRecord::Target { member_id, value } => {
            use wire::share_group_target_assignment_member_value::TopicPartition;
            let member_id = text(member_id);
            let topics = value.as_deref().map(by_topic);
            let value = topics.map(|topics| wire::ShareGroupTargetAssignmentMemberValue {
                topic_partitions: topics
                    .map(|(topic_id, partitions)| TopicPartition { topic_id, partitions })
                    .collect(),
            });
            let key = wire::ShareGroupTargetAssignmentMemberKey { group_id, member_id };
            key_value(&key, value)
        }
        ShareGroupRecord::Current { member_id, value } => {
            let member_id = text(member_id);
            let key = wire::ShareGroupCurrentMemberAssignmentKey { group_id, member_id };
            key_value(&key, value.as_deref().map(current_value))
        }
        ShareGroupRecord::Partition { partition, value } => Ok(KeyValue {
            key: partition_key(group, *partition)?,
            value: value
                .as_deref()
                .map(|state| Bytes::from(stored(state).encode_to_vec())),
        }),
    }
}

/// `None` for other kinds of records.
pub(super) fn decode(kind: i16, key: &Bytes, value: Option<&Bytes>) -> Result<Option<Record>, DecodeError> {
    let (group, record) = match kind {
        wire::ShareGroupMetadataKey::TYPE => {
            let key: wire::ShareGroupMetadataKey = wire::decode_key(key.clone())?;
            let value = read(value, |value: wire::ShareGroupMetadataValue| GroupEpoch {
                epoch: value.epoch,
                metadata_hash: value.metadata_hash,
            })?;
            (shared(&key.group_id), ShareGroupRecord::Metadata(value))
        }
        wire::ShareGroupMemberMetadataKey::TYPE => {
            let key: wire::ShareGroupMemberMetadataKey = wire::decode_key(key.clone())?;
            let member_id = shared(&key.member_id);
            let value = read(value, |value| Arc::new(member(&value)))?;
            (
                shared(&key.group_id),
                ShareGroupRecord::Member { member_id, value },
            )
        }
        wire::ShareGroupTargetAssignmentMetadataKey::TYPE => {
            let key: wire::ShareGroupTargetAssignmentMetadataKey = wire::decode_key(key.clone())?;
            let value = read(value, |value: wire::ShareGroupTargetAssignmentMetadataValue| {
                TargetEpoch {
                    assignment_epoch: value.assignment_epoch,
                    timestamp: WallMs(value.assignment_timestamp),
                }
            })?;
            (shared(&key.group_id), ShareGroupRecord::TargetEpoch(value))
        }
        wire::ShareGroupTargetAssignmentMemberKey::TYPE => {
            let key: wire::ShareGroupTargetAssignmentMemberKey = wire::decode_key(key.clone())?;
            let member_id = shared(&key.member_id);
            let value = read(value, |value: wire::ShareGroupTargetAssignmentMemberValue| {
                let topics = value.topic_partitions.into_iter();
                Arc::new(partitions(topics.map(|topic| (topic.topic_id, topic.partitions))))
            })?;
            (
                shared(&key.group_id),
                ShareGroupRecord::Target { member_id, value },
            )
        }
        wire::ShareGroupCurrentMemberAssignmentKey::TYPE => {
            let key: wire::ShareGroupCurrentMemberAssignmentKey = wire::decode_key(key.clone())?;
            let member_id = shared(&key.member_id);
            let value = read(value, |value| Arc::new(current(value)))?;
            (
                shared(&key.group_id),
                ShareGroupRecord::Current { member_id, value },
            )
        }
        PARTITION_TYPE => {
            let (group, partition) = partition_of(key).ok_or(DecodeError::Invalid("share partition"))?;
            let state = |value: &Bytes| {
                state(value)
                    .map(Arc::new)
                    .ok_or(DecodeError::Invalid("delivery state"))
            };
            let value = value.map(state).transpose()?;
            (group, ShareGroupRecord::Partition { partition, value })
        }
        _ => return Ok(None),
    };
    Ok(Some(Record::ShareGroup { group, record }))
}

fn member(value: &wire::ShareGroupMemberMetadataValue) -> ShareMemberMetadata {
    let names: BTreeSet<Arc<str>> = value.subscribed_topic_names.iter().map(shared).collect();
    ShareMemberMetadata {
        rack_id: value.rack_id.as_ref().map(shared),
        client_id: shared(&value.client_id),
        client_host: shared(&value.client_host),
        subscribed_topic_names: names.into_iter().collect(),
    }
}

fn current_value(current: &ShareAssignment) -> wire::ShareGroupCurrentMemberAssignmentValue {
    use wire::share_group_current_member_assignment_value::TopicPartitions;
    let topics = by_topic(&current.partitions);
    wire::ShareGroupCurrentMemberAssignmentValue {
        member_epoch: current.member_epoch,
        previous_member_epoch: current.previous_member_epoch,
        // Stable. Members of share groups revoke nothing.
        state: 0,
        assigned_partitions: topics
            .map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions })
            .collect(),
    }
}

fn current(value: wire::ShareGroupCurrentMemberAssignmentValue) -> ShareAssignment {
    let topics = value.assigned_partitions.into_iter();
    ShareAssignment {
        member_epoch: value.member_epoch,
        previous_member_epoch: value.previous_member_epoch,
        partitions: Arc::new(partitions(topics.map(|topic| (topic.topic_id, topic.partitions)))),
    }
}

fn partition_key(group: &str, partition: TopicIdPartition) -> Result<Bytes, EncodeError> {
    let mut key = BytesMut::with_capacity(group.len() + 24);
    key.put_i16(PARTITION_TYPE);
    key.put_i16(i16::try_from(group.len()).map_err(|_| EncodeError::TooLong(group.len()))?);
    key.put_slice(group.as_bytes());
    key.put_slice(partition.topic_id.as_bytes());
    key.put_i32(partition.partition);
    Ok(key.freeze())
}

fn partition_of(key: &Bytes) -> Option<(Arc<str>, TopicIdPartition)> {
    let mut key = key.clone();
    key.try_get_i16().ok()?;
    let length = usize::try_from(key.try_get_i16().ok()?).ok()?;
    if key.len() < length {
        return None;
    }
    let group = key.split_to(length);
    let group = std::str::from_utf8(&group).ok()?;
    let topic = TopicId(Uuid::from_u128(key.try_get_u128().ok()?));
    let partition = TopicIdPartition::new(topic, key.try_get_i32().ok()?);
    Some((Arc::from(group), partition))
}

fn stored(state: &SharePartitionState) -> v1::StoredSharePartition {
    let mut next = state.start_offset;
    let batches = state.batches.iter().flat_map(|batch| {
        let gap = unsigned(batch.first_offset.saturating_sub(next));
        next = batch.last_offset.saturating_add(1);
        let count = unsigned(i64::from(batch.delivery_count));
        let length = unsigned(batch.offsets() - 1);
        [gap, length, count << STATE_BITS | unsigned(batch.state as i64)]
    });
    v1::StoredSharePartition {
        batches: batches.collect(),
        state_epoch: state.state_epoch,
        leader_epoch: state.leader_epoch.get(),
        version: state.version,
        start_offset: state.start_offset,
    }
}

/// Offsets and counts are not negative.
fn unsigned(number: i64) -> u64 {
    u64::try_from(number).unwrap_or(0)
}

/// `None` if the value is damaged.
fn state(value: &Bytes) -> Option<SharePartitionState> {
    let stored = v1::StoredSharePartition::decode(value.clone()).ok()?;
    let mut next = stored.start_offset;
    let batches = stored.batches.chunks(3).map(|batch| {
        let [gap, length, rest] = *batch else {
            return None;
        };
        let first_offset = next.checked_add_unsigned(gap)?;
        let last_offset = first_offset.checked_add_unsigned(length)?;
        next = last_offset.checked_add(1)?;
        Some(ShareStateBatch {
            first_offset,
            last_offset,
            state: DeliveryState::from_id(i32::try_from(rest & ((1 << STATE_BITS) - 1)).ok()?)?,
            delivery_count: i16::try_from(rest >> STATE_BITS).ok()?,
        })
    });
    Some(SharePartitionState {
        batches: batches.collect::<Option<_>>()?,
        state_epoch: stored.state_epoch,
        leader_epoch: LeaderEpoch(stored.leader_epoch),
        version: stored.version,
        start_offset: stored.start_offset,
    })
}

#[cfg(test)]
mod tests {
    use super::super::{decode, encode};
    use super::*;

    fn partition(low: u64, partition: i32) -> TopicIdPartition {
        TopicIdPartition::new(TopicId(Uuid::from_u64_pair(0xa2, low)), partition)
    }

    fn record(record: ShareGroupRecord) -> Record {
        let group = Arc::from("zażółć");
        Record::ShareGroup { group, record }
    }

    fn batch(
        first_offset: i64,
        last_offset: i64,
        state: DeliveryState,
        delivery_count: i16,
    ) -> ShareStateBatch {
        ShareStateBatch {
            first_offset,
            last_offset,
            state,
            delivery_count,
        }
    }

    #[test]
    fn every_record_is_read_back() {
        let id = || Arc::from("m");
        let (p, q) = (partition(1, 2), partition(7, 0));
        let member = ShareMemberMetadata {
            rack_id: Some("r".into()),
            client_id: "c".into(),
            client_host: "/h".into(),
            subscribed_topic_names: vec!["t".into(), "u".into()],
        };
        let assignment = ShareAssignment {
            member_epoch: 4,
            previous_member_epoch: 2,
            partitions: Arc::new([p, q].into()),
        };
        let (first, last) = (1_000_000_007, 1_000_000_020);
        let state = SharePartitionState {
            state_epoch: 3,
            leader_epoch: LeaderEpoch(9),
            version: 70_000,
            start_offset: first,
            batches: vec![
                batch(first, first, DeliveryState::Available, 3),
                batch(first + 5, last, DeliveryState::Acknowledged, 1),
                batch(last + 1, i64::MAX - 1, DeliveryState::Archived, i16::MAX),
            ],
        };
        let unset = SharePartitionState {
            state_epoch: 1,
            leader_epoch: LeaderEpoch::NONE,
            version: 0,
            start_offset: -1,
            batches: Vec::new(),
        };
        let states = [Some(Arc::new(state)), Some(Arc::new(unset)), None];
        let states = states.map(|value| ShareGroupRecord::Partition { partition: p, value });
        let epoch = GroupEpoch {
            epoch: 5,
            metadata_hash: -6,
        };
        let target = TargetEpoch {
            assignment_epoch: 5,
            timestamp: WallMs(77),
        };
        let records = [
            ShareGroupRecord::Metadata(Some(epoch)),
            ShareGroupRecord::Metadata(None),
            ShareGroupRecord::Member {
                member_id: id(),
                value: Some(Arc::new(member)),
            },
            ShareGroupRecord::Member {
                member_id: id(),
                value: None,
            },
            ShareGroupRecord::TargetEpoch(Some(target)),
            ShareGroupRecord::TargetEpoch(None),
            ShareGroupRecord::Target {
                member_id: id(),
                value: Some(Arc::new([p, q].into())),
            },
            ShareGroupRecord::Current {
                member_id: id(),
                value: Some(Arc::new(assignment)),
            },
        ];
        for written in records.into_iter().chain(states).map(record) {
            let bytes = encode(&written).unwrap();
            assert_eq!(decode(&bytes.key, bytes.value.as_ref()), Ok(Some(written)));
        }
    }

    #[test]
    fn delivery_states_are_small() {
        let batches = (0..1_000).map(|n| batch(n * 2, n * 2, DeliveryState::Acknowledged, 1));
        let state = SharePartitionState {
            state_epoch: 1,
            leader_epoch: LeaderEpoch(1),
            version: 1,
            start_offset: 0,
            batches: batches.collect(),
        };
        let encoded = stored(&state).encoded_len();
        assert!(encoded < 3_100, "{encoded} bytes");
    }

    #[test]
    fn damaged_delivery_states_are_refused() {
        let bytes = encode(&record(ShareGroupRecord::Partition {
            partition: partition(1, 2),
            value: None,
        }));
        let key = bytes.unwrap().key;
        for length in 2..key.len() {
            assert!(decode(&key.slice(..length), None).is_err(), "{length} bytes");
        }
        for batches in [
            vec![1],
            vec![0, 0, 0, 0],
            vec![0, 0, 1],
            vec![u64::MAX, 0, 0],
            vec![0, u64::MAX, 0],
            vec![0, 0, u64::MAX],
        ] {
            let stored = v1::StoredSharePartition {
                batches,
                ..Default::default()
            };
            let value = Bytes::from(stored.encode_to_vec());
            assert!(decode(&key, Some(&value)).is_err(), "{stored:?}");
        }
    }
}
