//! OffsetFetch (key 9): returns the committed offsets of a group, or from version 8 on of several.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, StreamExt};
use itertools::Itertools;
use strom_kafka_codec::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use strom_kafka_codec::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use strom_kafka_codec::messages::{OffsetFetchRequest, OffsetFetchResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_metadata::Image;
use strom_proto::convert::{error_code, topic_id_bytes};
use strom_proto::v1;
use strom_security::acl::{Operation, ResourceType};
use strom_types::{ErrorCode, GROUP_METADATA_TOPIC, TopicId};
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::call::unary;
use super::coordinators::{COORDINATOR_TIMEOUT, coordinator};
use super::nodes::text;
use super::{Call, Start};
use crate::error_codes::{coordinator_call_code, coordinator_code, kafka};

/// From this version on, the reply has an error code for the whole group.
const GROUP_ERROR_SINCE_VERSION: i16 = 2;
const MANY_GROUPS_SINCE_VERSION: i16 = 8;
const TOPIC_IDS_SINCE_VERSION: i16 = 10;
/// How long to wait for a group's next coordinator, and how often to look for it. In this crate's tests, coordinators
/// never return.
const FAILOVER_MAX: Duration = Duration::from_millis(if cfg!(test) { 10 } else { 15_000 });
const FAILOVER_PAUSE: Duration = Duration::from_millis(100);
/// Number of groups of one request that are fetched at the same time.
const GROUPS_AT_ONCE: usize = 16;

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: OffsetFetchRequest) -> OffsetFetchResponse {
    let require_stable = request.require_stable;
    if call.version >= MANY_GROUPS_SINCE_VERSION {
        // A group that is requested twice is answered once.
        let groups = request
            .groups
            .into_iter()
            .unique_by(|group| group.group_id.clone())
            .map(|group| fetch_group(&call, group, require_stable));
        let groups = stream::iter(groups).buffered(GROUPS_AT_ONCE).collect().await;
        return OffsetFetchResponse {
            groups,
            ..Default::default()
        };
    }
    let named = request.topics.clone();
    let group = OffsetFetchRequestGroup {
        group_id: request.group_id,
        topics: request
            .topics
            .map(|topics| topics.into_iter().map(to_group_topic).collect()),
        ..Default::default()
    };
    let group = fetch_group(&call, group, require_stable).await;
    flatten(call.version, named, group)
}

fn to_group_topic(topic: OffsetFetchRequestTopic) -> OffsetFetchRequestTopics {
    OffsetFetchRequestTopics {
        name: topic.name,
        partition_indexes: topic.partition_indexes,
        ..Default::default()
    }
}

/// Converts the reply for versions with a single group. Before version 2, a group's error is returned for each
/// partition.
fn flatten(
    version: i16,
    named: Option<Vec<OffsetFetchRequestTopic>>,
    group: OffsetFetchResponseGroup,
) -> OffsetFetchResponse {
    if group.error_code != 0 && version < GROUP_ERROR_SINCE_VERSION {
        let topics = named.unwrap_or_default().into_iter();
        return OffsetFetchResponse {
            topics: topics
                .map(|topic| OffsetFetchResponseTopic {
                    partitions: topic
                        .partition_indexes
                        .iter()
                        .map(|index| to_single_group_partition(nothing(*index, group.error_code)))
                        .collect(),
                    name: topic.name,
                })
                .collect(),
            ..Default::default()
        };
    }
    let topics = group.topics.into_iter().map(|topic| OffsetFetchResponseTopic {
        name: topic.name,
        partitions: topic
            .partitions
            .into_iter()
            .map(to_single_group_partition)
            .map(|partition| match version {
                0 => without_offset(partition),
                _ => partition,
            })
            .collect(),
    });
    OffsetFetchResponse {
        topics: topics.collect(),
        error_code: group.error_code,
        ..Default::default()
    }
}

/// Version 0 returns UNKNOWN_TOPIC_OR_PARTITION if nothing is committed.
fn without_offset(partition: OffsetFetchResponsePartition) -> OffsetFetchResponsePartition {
    let error_code = match partition.committed_offset {
        -1 if partition.error_code == 0 => kafka(ErrorCode::UnknownTopicOrPartition),
        _ => partition.error_code,
    };
    OffsetFetchResponsePartition {
        error_code,
        ..partition
    }
}

fn to_single_group_partition(partition: OffsetFetchResponsePartitions) -> OffsetFetchResponsePartition {
    OffsetFetchResponsePartition {
        partition_index: partition.partition_index,
        committed_offset: partition.committed_offset,
        committed_leader_epoch: partition.committed_leader_epoch,
        metadata: partition.metadata,
        error_code: partition.error_code,
    }
}

async fn fetch_group(
    call: &Call,
    group: OffsetFetchRequestGroup,
    require_stable: bool,
) -> OffsetFetchResponseGroup {
    let topics = match fetch_through_failover(call, &group, require_stable).await {
        Ok((image, mut offsets)) => match group.topics {
            Some(topics) => topics
                .into_iter()
                .map(|topic| named_topic(call, &image, topic, &mut offsets))
                .collect(),
            None => all_topics(call, &image, offsets),
        },
        Err(code) => {
            return OffsetFetchResponseGroup {
                group_id: group.group_id,
                error_code: kafka(code),
                ..Default::default()
            };
        }
    };
    OffsetFetchResponseGroup {
        group_id: group.group_id,
        topics,
        ..Default::default()
    }
}

/// librdkafka fetches the offsets of newly assigned partitions only once. If it gets an error that there is no
/// coordinator, it does not read them until the next rebalance. So the gateway waits for the next coordinator.
async fn fetch_through_failover(
    call: &Call,
    group: &OffsetFetchRequestGroup,
    require_stable: bool,
) -> Result<(Arc<Image>, Offsets), ErrorCode> {
    let mut failure = ErrorCode::CoordinatorNotAvailable;
    let asking = async {
        loop {
            let image = call.gateway.metadata().image();
            match fetch(call, &image, group, require_stable).await {
                Err(code) if is_failover(&image, code) => failure = code,
                answer => return answer.map(|offsets| (image, offsets)),
            }
            sleep(FAILOVER_PAUSE).await;
        }
    };
    let answered = timeout(FAILOVER_MAX, asking).await;
    answered.unwrap_or(Err(failure))
}

/// Whether another broker is about to become the coordinator. That is not the case before the first group exists.
fn is_failover(image: &Image, code: ErrorCode) -> bool {
    use ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
    matches!(
        code,
        CoordinatorNotAvailable | NotCoordinator | CoordinatorLoadInProgress
    ) && image.topic_by_name(GROUP_METADATA_TOPIC).is_some()
}

async fn fetch(
    call: &Call,
    image: &Image,
    group: &OffsetFetchRequestGroup,
    require_stable: bool,
) -> Result<Offsets, ErrorCode> {
    call.check(Operation::Describe, ResourceType::Group, &group.group_id)?;
    let broker = coordinator(call, image, &group.group_id)?;
    let mut partitions = Vec::new();
    for topic in group.topics.iter().flatten() {
        let name = name_of(image, call.version, topic);
        let Some(name) = name.filter(|name| may_describe(call, name)) else {
            continue;
        };
        let topic_id = image.topic_by_name(&name).map(|topic| topic_id_bytes(topic.id));
        let topic_id = topic_id.unwrap_or_default();
        let wanted = topic.partition_indexes.iter();
        partitions.extend(wanted.map(|partition| v1::OffsetFetchPartition {
            topic: name.to_string(),
            partition: *partition,
            topic_id: topic_id.clone(),
        }));
    }
    let asked = partitions.clone();
    let request = v1::OffsetFetchRequest {
        group_id: group.group_id.to_string(),
        member_id: group.member_id.clone().map(String::from),
        member_epoch: group.member_epoch,
        require_stable,
        all: group.topics.is_none(),
        partitions,
    };
    let reply = broker.groups(COORDINATOR_TIMEOUT, |mut stub| async move {
        stub.offset_fetch(request).await
    });
    let reply = reply.await.map_err(|error| coordinator_call_code(&error))?;
    match coordinator_code(error_code(reply.error)) {
        ErrorCode::None => {}
        code => return Err(code),
    }
    let offsets = Offsets::of(reply.offsets);
    // Only the coordinator may report that nothing is committed: a consumer then resets its position.
    if asked.iter().all(|asked| offsets.has(asked)) {
        Ok(offsets)
    } else {
        Err(ErrorCode::CoordinatorNotAvailable)
    }
}

/// Returns the topic's name, or `None` for an unknown id. Offsets of deleted topics can still be read by name.
fn name_of(image: &Image, version: i16, topic: &OffsetFetchRequestTopics) -> Option<ByteStr> {
    if version >= TOPIC_IDS_SINCE_VERSION {
        image
            .topic(TopicId(topic.topic_id))
            .map(|found| text(&found.name))
    } else {
        Some(topic.name.clone())
    }
}

/// Whether the client may describe the topic.
fn may_describe(call: &Call, topic: &str) -> bool {
    call.may(Operation::Describe, ResourceType::Topic, topic)
}

/// The coordinator's reply by topic and partition. `None` = already returned.
struct Offsets(BTreeMap<String, BTreeMap<i32, Option<v1::FetchedOffset>>>);

impl Offsets {
    fn of(offsets: Vec<v1::FetchedOffset>) -> Self {
        let mut by_topic: BTreeMap<String, BTreeMap<i32, _>> = BTreeMap::new();
        for offset in offsets {
            let topic = by_topic.entry(offset.topic.clone()).or_default();
            topic.insert(offset.partition, Some(offset));
        }
        Offsets(by_topic)
    }

    fn has(&self, asked: &v1::OffsetFetchPartition) -> bool {
        self.0
            .get(&asked.topic)
            .is_some_and(|partitions| partitions.contains_key(&asked.partition))
    }

    /// Returns each partition once, because its metadata can be a thousand times larger than the request for it.
    fn take(&mut self, topic: &str, partition: i32) -> OffsetFetchResponsePartitions {
        let place = self
            .0
            .get_mut(topic)
            .and_then(|partitions| partitions.get_mut(&partition));
        match place.and_then(Option::take) {
            Some(offset) => partition_of(offset),
            None => nothing(partition, kafka(ErrorCode::InvalidRequest)),
        }
    }
}

fn named_topic(
    call: &Call,
    image: &Image,
    topic: OffsetFetchRequestTopics,
    offsets: &mut Offsets,
) -> OffsetFetchResponseTopics {
    let name = name_of(image, call.version, &topic).ok_or(ErrorCode::UnknownTopicId);
    let name = name.and_then(|name| {
        call.check(Operation::Describe, ResourceType::Topic, &name)?;
        Ok(name)
    });
    let mut partition = |index: &i32| match &name {
        Err(code) => nothing(*index, kafka(*code)),
        Ok(name) => offsets.take(name, *index),
    };
    OffsetFetchResponseTopics {
        partitions: topic.partition_indexes.iter().map(&mut partition).collect(),
        name: topic.name,
        topic_id: topic.topic_id,
    }
}

/// All committed offsets of the group. As in Kafka, a reply by topic id leaves out topics without an id.
fn all_topics(call: &Call, image: &Image, offsets: Offsets) -> Vec<OffsetFetchResponseTopics> {
    let by_id = call.version >= TOPIC_IDS_SINCE_VERSION;
    offsets
        .0
        .into_iter()
        .filter(|(name, _)| may_describe(call, name))
        .filter_map(|(name, partitions)| {
            let topic_id = image.topic_by_name(&name).map(|topic| topic.id.0);
            if by_id && topic_id.is_none() {
                return None;
            }
            Some(OffsetFetchResponseTopics {
                name: ByteStr::from(name),
                topic_id: topic_id.unwrap_or(Uuid::nil()),
                partitions: partitions.into_values().flatten().map(partition_of).collect(),
            })
        })
        .collect()
}

fn partition_of(offset: v1::FetchedOffset) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index: offset.partition,
        committed_offset: offset.offset,
        committed_leader_epoch: offset.leader_epoch,
        metadata: Some(ByteStr::from(offset.metadata)),
        error_code: kafka(coordinator_code(error_code(offset.error))),
    }
}

fn nothing(partition_index: i32, error_code: i16) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(ByteStr::new()),
        error_code,
    }
}
