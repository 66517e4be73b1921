//! Encodes and decodes the records of consumer groups (record types 3 to 8 and 16) in Kafka's format.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use strom_groups::{
    ClassicMemberMetadata, ConsumerGroupRecord, ConsumerMemberMetadata, CurrentAssignment, GroupEpoch,
    MemberState, Protocol, Record, ResolvedRegex, TargetEpoch,
};
use strom_kafka_codec::coordinator::{self as wire, RecordKey};
use strom_kafka_codec::{ByteStr, DecodeError, EncodeError, Message, versioned};
use strom_types::{TopicId, TopicIdPartition, WallMs};
use uuid::Uuid;

use super::{shared, text};
use crate::coordinator::KeyValue;

/// All these values have only one version.
const VERSION: i16 = 0;

pub(super) fn encode(group: &str, record: &ConsumerGroupRecord) -> Result<KeyValue, EncodeError> {
    let group_id = text(group);
    match record {
        ConsumerGroupRecord::Metadata(value) => {
            let value = value.map(|value| wire::ConsumerGroupMetadataValue {
                epoch: value.epoch,
                metadata_hash: value.metadata_hash,
            });
            key_value(&wire::ConsumerGroupMetadataKey { group_id }, value)
        }
        ConsumerGroupRecord::PartitionMetadata { exists } => {
            let value = exists.then(wire::ConsumerGroupPartitionMetadataValue::default);
            key_value(&wire::ConsumerGroupPartitionMetadataKey { group_id }, value)
        }
        ConsumerGroupRecord::Member { member_id, value } => {
            let member_id = text(member_id);
            let key = wire::ConsumerGroupMemberMetadataKey { group_id, member_id };
            key_value(&key, value.as_deref().map(member_value))
        }
        ConsumerGroupRecord::TargetEpoch(value) => {
            let value = value.map(|value| wire::ConsumerGroupTargetAssignmentMetadataValue {
                assignment_epoch: value.assignment_epoch,
                assignment_timestamp: value.timestamp.0,
            });
            key_value(
                &wire::ConsumerGroupTargetAssignmentMetadataKey { group_id },
                value,
            )
        }
        ConsumerGroupRecord::Target { member_id, value } => {
            let member_id = text(member_id);
            let key = wire::ConsumerGroupTargetAssignmentMemberKey { group_id, member_id };
            key_value(&key, value.as_deref().map(target_value))
        }
        ConsumerGroupRecord::Current { member_id, value } => {
            let member_id = text(member_id);
            let key = wire::ConsumerGroupCurrentMemberAssignmentKey { group_id, member_id };
            key_value(&key, value.as_deref().map(current_value))
        }
        ConsumerGroupRecord::RegularExpression { regex, value } => {
            let regular_expression = text(regex);
            let value = value
                .as_deref()
                .map(|value| wire::ConsumerGroupRegularExpressionValue {
                    topics: value.topics.iter().map(|topic| text(topic)).collect(),
                    // The metadata version does not matter, since patterns are resolved again after loading.
                    version: 0,
                    timestamp: value.timestamp.0,
                });
            let key = wire::ConsumerGroupRegularExpressionKey {
                group_id,
                regular_expression,
            };
            key_value(&key, value)
        }
    }
}

/// `None` for other kinds of records.
pub(super) fn decode(kind: i16, key: &Bytes, value: Option<&Bytes>) -> Result<Option<Record>, DecodeError> {
    let (group_id, record) = match kind {
        wire::ConsumerGroupMetadataKey::TYPE => {
            let key: wire::ConsumerGroupMetadataKey = wire::decode_key(key.clone())?;
            let value = read(value, |value: wire::ConsumerGroupMetadataValue| GroupEpoch {
                epoch: value.epoch,
                metadata_hash: value.metadata_hash,
            })?;
            (key.group_id, ConsumerGroupRecord::Metadata(value))
        }
        wire::ConsumerGroupPartitionMetadataKey::TYPE => {
            let key: wire::ConsumerGroupPartitionMetadataKey = wire::decode_key(key.clone())?;
            let exists = value.is_some();
            (key.group_id, ConsumerGroupRecord::PartitionMetadata { exists })
        }
        wire::ConsumerGroupMemberMetadataKey::TYPE => {
            let key: wire::ConsumerGroupMemberMetadataKey = wire::decode_key(key.clone())?;
            let (member_id, value) = (
                shared(&key.member_id),
                read(value, |value| Arc::new(member(&value)))?,
            );
            (key.group_id, ConsumerGroupRecord::Member { member_id, value })
        }
        wire::ConsumerGroupTargetAssignmentMetadataKey::TYPE => {
            let key: wire::ConsumerGroupTargetAssignmentMetadataKey = wire::decode_key(key.clone())?;
            let value = read(
                value,
                |value: wire::ConsumerGroupTargetAssignmentMetadataValue| TargetEpoch {
                    assignment_epoch: value.assignment_epoch,
                    timestamp: WallMs(value.assignment_timestamp),
                },
            )?;
            (key.group_id, ConsumerGroupRecord::TargetEpoch(value))
        }
        wire::ConsumerGroupTargetAssignmentMemberKey::TYPE => {
            let key: wire::ConsumerGroupTargetAssignmentMemberKey = wire::decode_key(key.clone())?;
            let (member_id, value) = (
                shared(&key.member_id),
                read(value, |value| Arc::new(target(value)))?,
            );
            (key.group_id, ConsumerGroupRecord::Target { member_id, value })
        }
        wire::ConsumerGroupCurrentMemberAssignmentKey::TYPE => {
            let key: wire::ConsumerGroupCurrentMemberAssignmentKey = wire::decode_key(key.clone())?;
            let (member_id, value) = (
                shared(&key.member_id),
                read(value, |value| Arc::new(current(&value)))?,
            );
            (key.group_id, ConsumerGroupRecord::Current { member_id, value })
        }
        wire::ConsumerGroupRegularExpressionKey::TYPE => {
            let key: wire::ConsumerGroupRegularExpressionKey = wire::decode_key(key.clone())?;
            let regex = shared(&key.regular_expression);
            let value = read(value, |value: wire::ConsumerGroupRegularExpressionValue| {
                Arc::new(ResolvedRegex {
                    topics: value.topics.iter().map(shared).collect(),
                    timestamp: WallMs(value.timestamp),
                })
            })?;
            (
                key.group_id,
                ConsumerGroupRecord::RegularExpression { regex, value },
            )
        }
        _ => return Ok(None),
    };
    let group = shared(&group_id);
    Ok(Some(Record::ConsumerGroup { group, record }))
}

pub(super) fn key_value<K: RecordKey>(key: &K, value: Option<K::Value>) -> Result<KeyValue, EncodeError> {
    let value = value.map(|value| versioned::encode(&value, VERSION));
    Ok(KeyValue {
        key: wire::encode_key(key)?,
        value: value.transpose()?,
    })
}

pub(super) fn read<V: Message, T>(
    value: Option<&Bytes>,
    convert: impl FnOnce(V) -> T,
) -> Result<Option<T>, DecodeError> {
    let value = value.map(|value| versioned::decode(value.clone())).transpose()?;
    Ok(value.map(convert))
}

pub(super) fn by_topic(
    partitions: &BTreeSet<TopicIdPartition>,
) -> impl Iterator<Item = (Uuid, Vec<i32>)> + use<> {
    let mut topics: BTreeMap<TopicId, Vec<i32>> = BTreeMap::new();
    for partition in partitions {
        topics
            .entry(partition.topic_id)
            .or_default()
            .push(partition.partition);
    }
    topics
        .into_iter()
        .map(|(topic, partitions)| (topic.0, partitions))
}

pub(super) fn partitions(topics: impl Iterator<Item = (Uuid, Vec<i32>)>) -> BTreeSet<TopicIdPartition> {
    let partitions = topics.flat_map(|(topic, partitions)| {
        let partitions = partitions.into_iter();
        partitions.map(move |partition| TopicIdPartition::new(TopicId(topic), partition))
    });
    partitions.collect()
}

fn member_value(member: &ConsumerMemberMetadata) -> wire::ConsumerGroupMemberMetadataValue {
    use wire::consumer_group_member_metadata_value::{ClassicMemberMetadata, ClassicProtocol};
    let classic = member.classic.as_ref().map(|classic| ClassicMemberMetadata {
        session_timeout_ms: classic.session_timeout_ms,
        supported_protocols: classic
            .protocols
            .iter()
            .map(|protocol| ClassicProtocol {
                name: text(&protocol.name),
                metadata: protocol.metadata.clone(),
            })
            .collect(),
    });
    wire::ConsumerGroupMemberMetadataValue {
        instance_id: member.instance_id.as_deref().map(text),
        rack_id: member.rack_id.as_deref().map(text),
        client_id: text(&member.client_id),
        client_host: text(&member.client_host),
        subscribed_topic_names: member
            .subscribed_topic_names
            .iter()
            .map(|name| text(name))
            .collect(),
        subscribed_topic_regex: member.subscribed_topic_regex.as_deref().map(text),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        server_assignor: member.server_assignor.as_deref().map(text),
        classic_member_metadata: classic,
    }
}

/// Copies the protocols' metadata, since it would otherwise keep the whole batch in memory.
fn member(value: &wire::ConsumerGroupMemberMetadataValue) -> ConsumerMemberMetadata {
    let names: BTreeSet<Arc<str>> = value.subscribed_topic_names.iter().map(shared).collect();
    let optional = |text: &Option<ByteStr>| text.as_ref().filter(|text| !text.is_empty()).map(shared);
    let classic = value
        .classic_member_metadata
        .as_ref()
        .map(|classic| ClassicMemberMetadata {
            session_timeout_ms: classic.session_timeout_ms,
            protocols: classic
                .supported_protocols
                .iter()
                .map(|protocol| Protocol {
                    name: protocol.name.as_str().to_owned(),
                    metadata: Bytes::copy_from_slice(&protocol.metadata),
                })
                .collect(),
        });
    ConsumerMemberMetadata {
        instance_id: optional(&value.instance_id),
        rack_id: optional(&value.rack_id),
        client_id: shared(&value.client_id),
        client_host: shared(&value.client_host),
        subscribed_topic_names: names.into_iter().collect(),
        subscribed_topic_regex: optional(&value.subscribed_topic_regex),
        rebalance_timeout_ms: value.rebalance_timeout_ms,
        server_assignor: optional(&value.server_assignor),
        classic,
    }
}

fn target_value(target: &BTreeSet<TopicIdPartition>) -> wire::ConsumerGroupTargetAssignmentMemberValue {
    use wire::consumer_group_target_assignment_member_value::TopicPartition;
    let topics = by_topic(target).map(|(topic_id, partitions)| TopicPartition { topic_id, partitions });
    wire::ConsumerGroupTargetAssignmentMemberValue {
        topic_partitions: topics.collect(),
    }
}

fn target(value: wire::ConsumerGroupTargetAssignmentMemberValue) -> BTreeSet<TopicIdPartition> {
    let topics = value.topic_partitions.into_iter();
    partitions(topics.map(|topic| (topic.topic_id, topic.partitions)))
}

type OwnedPartitions = BTreeMap<TopicIdPartition, i32>;

fn current_value(current: &CurrentAssignment) -> wire::ConsumerGroupCurrentMemberAssignmentValue {
    wire::ConsumerGroupCurrentMemberAssignmentValue {
        member_epoch: current.member_epoch,
        previous_member_epoch: current.previous_member_epoch,
        state: match current.state {
            MemberState::Stable => 0,
            MemberState::UnrevokedPartitions => 1,
            MemberState::UnreleasedPartitions => 2,
        },
        assigned_partitions: owned_value(&current.assigned),
        partitions_pending_revocation: owned_value(&current.pending_revocation),
    }
}

fn owned_value(
    held: &OwnedPartitions,
) -> Vec<wire::consumer_group_current_member_assignment_value::TopicPartitions> {
    use wire::consumer_group_current_member_assignment_value::TopicPartitions;
    let mut topics: BTreeMap<TopicId, (Vec<i32>, Vec<i32>)> = BTreeMap::new();
    for (partition, since) in held {
        let (partitions, epochs) = topics.entry(partition.topic_id).or_default();
        partitions.push(partition.partition);
        epochs.push(*since);
    }
    let topics = topics
        .into_iter()
        .map(|(topic, (partitions, epochs))| TopicPartitions {
            topic_id: topic.0,
            partitions,
            assignment_epochs: Some(epochs),
        });
    topics.collect()
}

fn current(value: &wire::ConsumerGroupCurrentMemberAssignmentValue) -> CurrentAssignment {
    let held = |topics: &[wire::consumer_group_current_member_assignment_value::TopicPartitions]| -> OwnedPartitions {
        let partitions = topics.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter().enumerate();
            partitions.map(|(place, partition)| {
                // Kafka writes an epoch for each partition only since 4.3.
                let epochs = topic.assignment_epochs.as_ref();
                let since = epochs.and_then(|epochs| epochs.get(place)).copied();
                let partition = TopicIdPartition::new(TopicId(topic.topic_id), *partition);
                (partition, since.unwrap_or(value.member_epoch.max(0)))
            })
        });
        partitions.collect()
    };
    CurrentAssignment {
        member_epoch: value.member_epoch,
        previous_member_epoch: value.previous_member_epoch,
        state: match value.state {
            0 => MemberState::Stable,
            2 => MemberState::UnreleasedPartitions,
            // For unknown states. The member leaves this state when it has no partition left to revoke.
            _ => MemberState::UnrevokedPartitions,
        },
        assigned: held(&value.assigned_partitions),
        pending_revocation: held(&value.partitions_pending_revocation),
    }
}

#[cfg(test)]
mod tests {
    use super::super::{decode, encode};
    use super::*;

    fn hex(text: &str) -> Bytes {
        let digit = |at: usize| u8::from_str_radix(&text[at..at + 2], 16).unwrap();
        (0..text.len()).step_by(2).map(digit).collect()
    }

    fn partition(high: u64, low: u64, partition: i32) -> TopicIdPartition {
        TopicIdPartition::new(TopicId(uuid::Uuid::from_u64_pair(high, low)), partition)
    }

    fn record(record: ConsumerGroupRecord) -> Record {
        let group = Arc::from("s1");
        Record::ConsumerGroup { group, record }
    }

    fn full_member() -> ConsumerMemberMetadata {
        let protocol = |name: &str, first| Protocol {
            name: name.to_owned(),
            metadata: Bytes::from(vec![first, 0, 255, 7]),
        };
        ConsumerMemberMetadata {
            instance_id: Some("s1".into()),
            rack_id: Some("s2".into()),
            client_id: "s3".into(),
            client_host: "s4".into(),
            subscribed_topic_names: vec!["s5-zażółć".into(), "s6".into()],
            subscribed_topic_regex: Some("s7".into()),
            rebalance_timeout_ms: 8008,
            server_assignor: Some("s9".into()),
            classic: Some(ClassicMemberMetadata {
                session_timeout_ms: 10_010,
                protocols: vec![protocol("s11", 12), protocol("s13", 14)],
            }),
        }
    }

    #[test]
    fn members_match_kafkas_encoding() {
        // Record type and version, followed by the test vector "full" of Kafka 4.3.1's codec.
        let member = record(ConsumerGroupRecord::Member {
            member_id: "s2".into(),
            value: Some(Arc::new(full_member())),
        });
        let written = KeyValue {
            key: hex("00050002733100027332"),
            value: Some(hex(concat!(
                "0000037331037332037333037334030e73352d7a61c5bcc3b3c582c48703733603733700001f480373",
                "3901001b010000271a0304733131050c00ff070004733133050e00ff070000"
            ))),
        };
        assert_eq!(encode(&member).unwrap(), written);
        assert_eq!(decode(&written.key, written.value.as_ref()), Ok(Some(member)));
    }

    #[test]
    fn partitions_without_epochs_are_read() {
        let key = hex("00080002733100027332");
        let value = hex(concat!(
            "0000000003e9000007d20102000000000000008300000000000000470300001",
            "38d00001776000100"
        ));
        let assigned = [5005, 6006].map(|number| (partition(0x83, 0x47, number), 1001));
        let current = CurrentAssignment {
            member_epoch: 1001,
            previous_member_epoch: 2002,
            state: MemberState::UnrevokedPartitions,
            assigned: assigned.into(),
            pending_revocation: OwnedPartitions::new(),
        };
        let expected = record(ConsumerGroupRecord::Current {
            member_id: "s2".into(),
            value: Some(Arc::new(current)),
        });
        assert_eq!(decode(&key, Some(&value)), Ok(Some(expected)));
    }

    #[test]
    fn every_record_reads_back() {
        let member_id: Arc<str> = "m".into();
        let (p, q) = (partition(1, 2, 0), partition(1, 2, 7));
        let current = CurrentAssignment {
            member_epoch: -2,
            previous_member_epoch: 4,
            state: MemberState::UnreleasedPartitions,
            assigned: OwnedPartitions::from([(p, 3)]),
            pending_revocation: OwnedPartitions::from([(q, 4)]),
        };
        let regex = ResolvedRegex {
            topics: ["t".into(), "u".into()].into(),
            timestamp: WallMs(9),
        };
        let (epoch, metadata_hash) = (5, -7);
        let (assignment_epoch, timestamp) = (5, WallMs(77));
        let id = || Arc::clone(&member_id);
        let records = [
            ConsumerGroupRecord::Metadata(Some(GroupEpoch { epoch, metadata_hash })),
            ConsumerGroupRecord::Metadata(None),
            ConsumerGroupRecord::PartitionMetadata { exists: true },
            ConsumerGroupRecord::PartitionMetadata { exists: false },
            ConsumerGroupRecord::Member {
                member_id: id(),
                value: Some(Arc::default()),
            },
            ConsumerGroupRecord::Member {
                member_id: id(),
                value: None,
            },
            ConsumerGroupRecord::TargetEpoch(Some(TargetEpoch {
                assignment_epoch,
                timestamp,
            })),
            ConsumerGroupRecord::TargetEpoch(None),
            ConsumerGroupRecord::Target {
                member_id: id(),
                value: Some(Arc::new([p, q].into())),
            },
            ConsumerGroupRecord::Target {
                member_id: id(),
                value: None,
            },
            ConsumerGroupRecord::Current {
                member_id: id(),
                value: Some(Arc::new(current)),
            },
            ConsumerGroupRecord::Current {
                member_id: id(),
                value: None,
            },
            ConsumerGroupRecord::RegularExpression {
                regex: "[tu]".into(),
                value: Some(Arc::new(regex)),
            },
            ConsumerGroupRecord::RegularExpression {
                regex: "[tu]".into(),
                value: None,
            },
        ];
        for written in records.map(record) {
            let bytes = encode(&written).unwrap();
            assert_eq!(decode(&bytes.key, bytes.value.as_ref()), Ok(Some(written)));
        }
    }
}
