//! DescribeShareGroupOffsets (key 90): returns how far share groups have read, and their lag (KIP-932, KIP-1226).

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join;
use itertools::Itertools;
use strom_kafka_codec::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup as RequestedGroup,
    DescribeShareGroupOffsetsRequestTopic as RequestedTopic,
};
use strom_kafka_codec::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as Group, DescribeShareGroupOffsetsResponsePartition as Partition,
    DescribeShareGroupOffsetsResponseTopic as Topic,
};
use strom_kafka_codec::messages::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_metadata::{ConfigResource, DEAD_LETTER_FAILURES_LEVEL, Image, SHARE_GROUPS_LEVEL};
use strom_proto::convert::{error_code, partition_key, topic_id_partition};
use strom_proto::v1;
use strom_security::acl::{Operation, ResourceType};
use strom_types::{
    DEAD_LETTER_FAILURE_PREFIX, DEAD_LETTERS_WAITING, ErrorCode, Offset, TopicId, TopicIdPartition,
};

use super::call::unary;
use super::concurrent::join_all;
use super::coordinators::COORDINATOR_TIMEOUT;
use super::fan_out::fan_out;
use super::group_descriptions::fetch_descriptions;
use super::{Call, Start};
use crate::brokers::Broker;
use crate::error_codes::{coordinator_code, kafka, read_call_code};

const LAG_SINCE_VERSION: i16 = 1;
/// Kafka's `ListOffsetsRequest.LATEST_TIMESTAMP`.
const LATEST_TIMESTAMP: i64 = -1;
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// For partitions that the group has not read, and for an unknown lag.
const NONE: i64 = -1;

type Offsets = BTreeMap<TopicIdPartition, v1::SharePartitionOffset>;
type DeadLetterFailures = BTreeMap<TopicIdPartition, String>;

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: DescribeShareGroupOffsetsRequest) -> DescribeShareGroupOffsetsResponse {
    let image = call.gateway.metadata().image();
    // A group that is requested twice is described once, because descriptions can be large.
    let named: Vec<RequestedGroup> = request
        .groups
        .into_iter()
        .unique_by(|group| group.group_id.clone())
        .collect();
    let group_ids: Vec<ByteStr> = named.iter().map(|group| group.group_id.clone()).collect();
    let send = |broker: Broker, request| async move {
        let reply = broker.share_groups(COORDINATOR_TIMEOUT, |mut stub| async move {
            stub.describe_share_offsets(request).await
        });
        Ok(reply.await?.groups)
    };
    let answers = fetch_descriptions(&call, SHARE_GROUPS_LEVEL, group_ids.clone(), send).await;
    let offsets: Vec<Result<Offsets, ErrorCode>> = answers
        .into_iter()
        .map(|(_, answer)| answer.and_then(offsets_of))
        .collect();
    let ends = async {
        match call.version >= LAG_SINCE_VERSION {
            true => end_offsets(&call, &image, &offsets).await,
            false => BTreeMap::new(),
        }
    };
    let mut failures = Vec::new();
    for (group_id, offsets) in group_ids.iter().zip(&offsets) {
        failures.push(dead_letter_failures(
            &call,
            &image,
            group_id,
            offsets.as_ref().ok(),
        ));
    }
    let (ends, failures) = join(ends, join_all(failures)).await;
    let groups = named.into_iter().zip(offsets).zip(failures);
    let groups =
        groups.map(|((group, offsets), failures)| described(&call, &image, group, offsets, &ends, &failures));
    DescribeShareGroupOffsetsResponse {
        groups: groups.collect(),
        ..Default::default()
    }
}

fn offsets_of(group: v1::ShareGroupOffsets) -> Result<Offsets, ErrorCode> {
    match coordinator_code(error_code(group.error)) {
        ErrorCode::None => {}
        code => return Err(code),
    }
    let partitions = group.partitions.into_iter().filter_map(|offset| {
        let key = topic_id_partition(&offset.topic_id, offset.partition).ok()?;
        Some((key, offset))
    });
    Ok(partitions.collect())
}

/// The end offsets of all partitions that the groups have read, as far as their leaders reply.
async fn end_offsets(
    call: &Call,
    image: &Image,
    offsets: &[Result<Offsets, ErrorCode>],
) -> BTreeMap<TopicIdPartition, Offset> {
    let read = offsets.iter().flatten().flatten();
    let read = read.filter(|(_, offset)| offset.start_offset != NONE);
    let keys: Vec<TopicIdPartition> = read.map(|(key, _)| *key).unique().collect();
    let requested = keys.iter().map(|key| {
        let state = image.partition(*key).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let broker = call.gateway.brokers().leader(image, state)?;
        let want = v1::ListOffsetsPartition {
            key: Some(partition_key(*key)),
            current_leader_epoch: -1,
            timestamp: LATEST_TIMESTAMP,
            read_from: None,
        };
        Ok((broker, want))
    });
    let send = |broker: Broker, partitions| async move {
        let request = v1::ListOffsetsRequest {
            partitions,
            ..Default::default()
        };
        let reply = broker.control(LOOKUP_TIMEOUT, |mut stub| async move {
            stub.list_offsets(request).await
        });
        Ok(reply.await?.partitions)
    };
    let ends = fan_out(requested.collect(), read_call_code, send).await;
    let ends = keys.into_iter().zip(ends);
    let known = ends.filter_map(|(key, end)| Some((key, end.ok().filter(|end| end.error == 0)?.offset)));
    known.collect()
}

/// Why records of a group wait for its dead-letter topic, as far as the leaders of its partitions reply.
async fn dead_letter_failures(
    call: &Call,
    image: &Image,
    group_id: &str,
    offsets: Option<&Offsets>,
) -> DeadLetterFailures {
    let configs = image.config_map(&ConfigResource::Group(group_id.to_owned()));
    let has_topic = configs.contains_key("errors.deadletterqueue.topic.name");
    let Some(offsets) = offsets.filter(|_| has_topic && image.feature_level() >= DEAD_LETTER_FAILURES_LEVEL)
    else {
        return DeadLetterFailures::new();
    };
    let requested = offsets.keys().map(|key| {
        let state = image.partition(*key).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        Ok((call.gateway.brokers().leader(image, state)?, partition_key(*key)))
    });
    let requested: Vec<Result<(Broker, v1::PartitionKey), ErrorCode>> = requested.collect();
    let send = |broker: Broker, partitions| async move {
        let request = v1::DescribeDeadLettersRequest {
            group_id: group_id.to_owned(),
            partitions,
        };
        let reply = broker.share_leader(LOOKUP_TIMEOUT, |mut stub| async move {
            stub.describe_dead_letters(request).await
        });
        Ok(reply.await?.failures)
    };
    let failures: Vec<Result<String, ErrorCode>> = fan_out(requested, read_call_code, send).await;
    let failures = offsets.keys().zip(failures);
    let failures =
        failures.filter_map(|(key, failure)| Some((*key, failure.ok().filter(|text| !text.is_empty())?)));
    failures.collect()
}

/// A leader knows of waiting records only after a fetch. The coordinator always does.
fn dead_letter_message(
    failure: Option<&String>,
    offset: Option<&v1::SharePartitionOffset>,
) -> Option<ByteStr> {
    let is_waiting = offset.is_some_and(|offset| offset.archiving_count > 0);
    match failure {
        Some(failure) => Some(format!("{DEAD_LETTER_FAILURE_PREFIX}{failure}").into()),
        None => is_waiting.then(|| DEAD_LETTERS_WAITING.into()),
    }
}

fn described(
    call: &Call,
    image: &Image,
    group: RequestedGroup,
    offsets: Result<Offsets, ErrorCode>,
    ends: &BTreeMap<TopicIdPartition, Offset>,
    failures: &DeadLetterFailures,
) -> Group {
    let offsets = match offsets {
        Ok(offsets) => offsets,
        // As in Kafka, a group that does not exist has read nothing.
        Err(ErrorCode::GroupIdNotFound) if group.topics.is_some() => Offsets::new(),
        Err(code) => {
            return Group {
                group_id: group.group_id,
                error_code: kafka(code),
                ..Default::default()
            };
        }
    };
    let partition = |key: TopicIdPartition| Partition {
        error_message: dead_letter_message(failures.get(&key), offsets.get(&key)),
        ..partition(key, offsets.get(&key), ends.get(&key).copied())
    };
    let topics = match group.topics {
        Some(topics) => topics
            .into_iter()
            .map(|topic| named_topic(call, image, topic, partition))
            .collect(),
        None => all_topics(call, image, &offsets, partition),
    };
    Group {
        group_id: group.group_id,
        topics,
        ..Default::default()
    }
}

/// A topic that does not exist has no offsets, which is not an error.
fn named_topic(
    call: &Call,
    image: &Image,
    topic: RequestedTopic,
    partition: impl Fn(TopicIdPartition) -> Partition,
) -> Topic {
    let checked = call.check(Operation::Describe, ResourceType::Topic, &topic.topic_name);
    let known = image.topic_by_name(&topic.topic_name);
    let id = known
        .filter(|_| checked.is_ok())
        .map_or(TopicId::ZERO, |topic| topic.id);
    let partitions = topic.partitions.into_iter().map(|index| Partition {
        error_code: checked.map_or_else(kafka, |()| 0),
        ..partition(TopicIdPartition::new(id, index))
    });
    Topic {
        partitions: partitions.collect(),
        topic_name: topic.topic_name,
        topic_id: id.0,
    }
}

/// Leaves out topics that the client may not describe.
fn all_topics(
    call: &Call,
    image: &Image,
    offsets: &Offsets,
    partition: impl Fn(TopicIdPartition) -> Partition,
) -> Vec<Topic> {
    let topics = offsets.keys().chunk_by(|key| key.topic_id);
    let topics = topics.into_iter().filter_map(|(id, keys)| {
        let topic = image.topic(id)?;
        call.may(Operation::Describe, ResourceType::Topic, &topic.name)
            .then(|| Topic {
                topic_name: ByteStr::from(topic.name.to_string()),
                topic_id: id.0,
                partitions: keys.map(|key| partition(*key)).collect(),
            })
    });
    topics.collect()
}

fn partition(
    key: TopicIdPartition,
    offset: Option<&v1::SharePartitionOffset>,
    end: Option<Offset>,
) -> Partition {
    let start_offset = offset.map_or(NONE, |offset| offset.start_offset);
    let finished = offset.map_or(0, |offset| offset.finished_count);
    let lag = end.filter(|_| start_offset != NONE);
    let lag = lag.map(|end| end.saturating_sub(start_offset).saturating_sub(finished).max(0));
    Partition {
        partition_index: key.partition,
        start_offset,
        leader_epoch: offset.map_or(0, |offset| offset.leader_epoch.max(0)),
        lag: lag.unwrap_or(NONE),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_dead_letters_are_reported_without_their_leader() {
        for (archiving_count, expected) in [(0, None), (1, Some(DEAD_LETTERS_WAITING))] {
            let offset = v1::SharePartitionOffset {
                archiving_count,
                ..Default::default()
            };
            assert_eq!(dead_letter_message(None, Some(&offset)).as_deref(), expected);
        }
    }

    #[test]
    fn finished_records_are_not_part_of_the_lag() {
        let key = TopicIdPartition::new(TopicId::ZERO, 3);
        let offset = |start_offset, finished_count| v1::SharePartitionOffset {
            start_offset,
            finished_count,
            leader_epoch: 5,
            ..Default::default()
        };
        for (start, finished, end, lag) in [
            (10, 4, Some(30), 16),
            (10, 0, None, -1),
            (-1, 0, Some(30), -1),
            // The records were written after the end offset was read.
            (40, 0, Some(30), 0),
        ] {
            assert_eq!(partition(key, Some(&offset(start, finished)), end).lag, lag);
        }
        let unread = partition(key, None, None);
        assert_eq!(
            (unread.start_offset, unread.leader_epoch, unread.lag),
            (-1, 0, -1)
        );
    }
}
