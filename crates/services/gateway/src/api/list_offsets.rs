//! ListOffsets (key 2): finds offsets by timestamp, including special timestamps (KIP-79, 734, 405, 1005, 1023).

use std::time::Duration;

use strom_kafka_codec::Decoder;
use strom_kafka_codec::messages::list_offsets_request::ListOffsetsPartition;
use strom_kafka_codec::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use strom_kafka_codec::messages::{ListOffsetsRequest, ListOffsetsResponse};
use strom_metadata::STANDBY_MIRRORS_LEVEL;
use strom_proto::convert::error_code;
use strom_proto::v1;
use strom_security::acl::Operation;
use strom_types::ErrorCode;

use super::call::unary;
use super::fan_out::{Leaders, fan_out};
use super::{Call, Start};
use crate::error_codes::{client_code, kafka, read_call_code};

const READ_COMMITTED: i8 = 1;
const LEADER_EPOCH_SINCE_VERSION: i16 = 4;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
/// With this replica id, the latest offset is the log end. A mirror of this cluster needs that for its promotions.
const DEBUGGING_REPLICA: i32 = -2;
/// The timestamp for that in the call to the broker. Brokers know it from [`STANDBY_MIRRORS_LEVEL`] on.
const LOG_END: i64 = -100;
/// Version 0 looks up the timestamp, the latest and the earliest offset.
const LOOKUPS_OF_VERSION_0: usize = 3;
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// If the topic is tiered, the broker may have to read from the object store. It has its own limit for that.
const TIERED_LOOKUP_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: ListOffsetsRequest) -> ListOffsetsResponse {
    let image = call.gateway.metadata().image();
    let read_committed = request.isolation_level == READ_COMMITTED;
    let wants_log_end =
        request.replica_id == DEBUGGING_REPLICA && image.feature_level() >= STANDBY_MIRRORS_LEVEL;
    let mut leaders = Leaders::new(&call, &image, Operation::Describe);
    let mut requested = Vec::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let want = served(call.version, partition.timestamp)
                .and_then(|()| leaders.find(&topic.name, partition.partition_index));
            requested.extend(lookups(call.version, partition.timestamp).map(|timestamp| {
                let (broker, key) = want.clone()?;
                let is_log_end = wants_log_end && timestamp == LATEST;
                Ok((
                    broker,
                    query(key, partition, if is_log_end { LOG_END } else { timestamp }),
                ))
            }));
        }
    }
    let is_tiered = request.topics.iter().any(|topic| {
        let topic = image.topic_by_name(&topic.name);
        topic.is_some_and(|topic| topic.may_have_remote_data)
    });
    let limit = match is_tiered {
        true => TIERED_LOOKUP_TIMEOUT,
        false => LOOKUP_TIMEOUT,
    };
    let timeout_ms = u32::try_from(request.timeout_ms).unwrap_or(0);
    let send = |broker: crate::brokers::Broker, partitions| async move {
        let request = v1::ListOffsetsRequest {
            read_committed,
            partitions,
            timeout_ms,
            shared_with_source: false,
        };
        let reply = broker.control(limit, |mut stub| async move { stub.list_offsets(request).await });
        Ok(reply.await?.partitions)
    };
    let mut answers = fan_out(requested, read_call_code, send).await.into_iter();
    let topics = request.topics.into_iter().map(|topic| ListOffsetsTopicResponse {
        partitions: topic
            .partitions
            .iter()
            .filter_map(|partition| {
                if call.version == 0 {
                    let answers = answers.by_ref().take(LOOKUPS_OF_VERSION_0).collect();
                    return Some(offsets_before(partition, answers));
                }
                Some(reply(call.version, partition.partition_index, answers.next()?))
            })
            .collect(),
        name: topic.name,
    });
    ListOffsetsResponse {
        topics: topics.collect(),
        ..Default::default()
    }
}

/// Fails if this version of the request does not have the special timestamp.
fn served(version: i16, timestamp: i64) -> Result<(), ErrorCode> {
    let since = match timestamp {
        EARLIEST.. => 0,
        -3 => 7,
        -4 => 8,
        -5 => 9,
        -6 => 11,
        _ => i16::MAX,
    };
    if version < since {
        Err(ErrorCode::UnsupportedVersion)
    } else {
        Ok(())
    }
}

/// The timestamps to look up for a partition. Version 0 returns several offsets.
fn lookups(version: i16, timestamp: i64) -> impl Iterator<Item = i64> {
    let more = (version == 0).then_some([LATEST, EARLIEST]);
    std::iter::once(timestamp).chain(more.into_iter().flatten())
}

fn query(
    key: v1::PartitionKey,
    partition: &ListOffsetsPartition,
    timestamp: i64,
) -> v1::ListOffsetsPartition {
    v1::ListOffsetsPartition {
        key: Some(key),
        current_leader_epoch: partition.current_leader_epoch,
        timestamp,
        read_from: None,
    }
}

/// The reply of version 0: offsets up to the timestamp, in descending order. Kafka returns the offsets at which
/// segments begin. Here they are the first offset at the timestamp, or the end of the log if there is none, and the
/// start of the log.
fn offsets_before(
    partition: &ListOffsetsPartition,
    answers: Vec<Result<v1::ListOffsetsPartitionReply, ErrorCode>>,
) -> ListOffsetsPartitionResponse {
    let mut found = Vec::with_capacity(LOOKUPS_OF_VERSION_0);
    for answer in answers {
        let reply = reply(0, partition.partition_index, answer);
        if reply.error_code != 0 {
            return reply;
        }
        found.push(reply.offset);
    }
    let mut offsets = match found[..] {
        [-1, latest, earliest] => vec![latest, earliest],
        [at_timestamp, _, earliest] => vec![at_timestamp, earliest],
        _ => Vec::new(),
    };
    offsets.dedup();
    offsets.truncate(usize::try_from(partition.max_num_offsets).unwrap_or(0));
    ListOffsetsPartitionResponse {
        partition_index: partition.partition_index,
        old_style_offsets: offsets,
        ..Default::default()
    }
}

fn reply(
    version: i16,
    partition_index: i32,
    answer: Result<v1::ListOffsetsPartitionReply, ErrorCode>,
) -> ListOffsetsPartitionResponse {
    let found = answer.and_then(|answer| match client_code(error_code(answer.error)) {
        ErrorCode::None => Ok(answer),
        code => Err(code),
    });
    match found {
        Ok(found) => ListOffsetsPartitionResponse {
            partition_index,
            error_code: 0,
            timestamp: found.timestamp,
            offset: found.offset,
            leader_epoch: if version >= LEADER_EPOCH_SINCE_VERSION {
                found.leader_epoch
            } else {
                -1
            },
            ..Default::default()
        },
        Err(code) => ListOffsetsPartitionResponse {
            partition_index,
            error_code: kafka(code),
            ..Default::default()
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_timestamps_depend_on_the_version() {
        for (timestamp, since) in [(0, 0), (-1, 0), (-2, 0), (-3, 7), (-4, 8), (-5, 9), (-6, 11)] {
            for version in 0..=11 {
                assert_eq!(
                    served(version, timestamp).is_ok(),
                    version >= since,
                    "{timestamp} in version {version}"
                );
            }
        }
        assert_eq!(served(11, -7), Err(ErrorCode::UnsupportedVersion));
    }

    #[test]
    fn version_0_returns_offsets_in_descending_order() {
        let offsets = |timestamp, max_num_offsets, at_timestamp| {
            let partition = ListOffsetsPartition {
                timestamp,
                max_num_offsets,
                ..Default::default()
            };
            let answer = |offset| {
                Ok(v1::ListOffsetsPartitionReply {
                    offset,
                    ..Default::default()
                })
            };
            offsets_before(&partition, [at_timestamp, 90, 10].map(answer).to_vec()).old_style_offsets
        };
        assert_eq!(offsets(LATEST, 1, 90), [90]);
        assert_eq!(offsets(LATEST, 5, 90), [90, 10]);
        assert_eq!(offsets(EARLIEST, 5, 10), [10]);
        assert_eq!(offsets(1_000, 5, 40), [40, 10]);
        assert_eq!(offsets(1_000, 1, -1), [90], "all records are older");
        assert!(offsets(1_000, 0, 40).is_empty());
        let failure = Err(ErrorCode::NotLeaderOrFollower);
        let failed = offsets_before(&ListOffsetsPartition::default(), vec![failure; 3]);
        assert_eq!(failed.error_code, kafka(ErrorCode::NotLeaderOrFollower));
    }
}
