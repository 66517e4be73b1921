//! Metadata (key 3): returns brokers and topics. All of them come from the same version of the metadata.

use std::collections::BTreeMap;

use itertools::Itertools;
use strom_kafka_codec::messages::metadata_request::MetadataRequestTopic;
use strom_kafka_codec::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use strom_kafka_codec::messages::{MetadataRequest, MetadataResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_metadata::{Image, PartitionState, TopicImage};
use strom_security::acl::{Operation, ResourceType};
use strom_types::{ErrorCode, TopicId, is_internal_topic, validate_topic_name};
use uuid::Uuid;

use super::access::OPERATIONS_OMITTED;
use super::auto_create_topics::{NewTopics, create_missing};
use super::call::decode;
use super::nodes::{Node, controller_id, ids, listed, offline_replicas, text};
use super::{Call, Reply, Start};
use crate::error_codes::kafka;
use crate::net::SMALL_REPLY_BYTES;

/// From this version on, topics can be requested by id (KIP-516). Versions 10 and 11 have the field, but must not use
/// it.
const LOOKUP_BY_ID_SINCE_VERSION: i16 = 12;

/// Memory for one partition while the reply is built.
const PARTITION_BYTES: usize = 256;

pub(super) fn start(call: Call, body: Decoder) -> Start {
    Start::Now(Box::pin(async move {
        let request = decode::<MetadataRequest>(&call, body)?;
        let bytes = partitions_asked_for(&call, &request) * PARTITION_BYTES;
        if bytes <= SMALL_REPLY_BYTES {
            let mut response = handle(call.clone(), request).await;
            return call.frame(&mut response);
        }
        // After a restart, all clients send this request at once. Large replies wait for memory.
        let mut memory = call.gateway.memory().reserve_built_reply(bytes).await;
        let mut response = handle(call.clone(), request).await;
        let frame = call.encode(&mut response)?;
        memory.resize(frame.len());
        Ok(Reply::Frame(frame, Some(memory)))
    }))
}

fn partitions_asked_for(call: &Call, request: &MetadataRequest) -> usize {
    let image = call.gateway.metadata().image();
    let named = match &request.topics {
        Some(named) if call.version > 0 || !named.is_empty() => named,
        _ => return image.partition_count(),
    };
    let found = named.iter().filter_map(|topic| match &topic.name {
        Some(name) => image.topic_by_name(name),
        None => image.topic(TopicId(topic.topic_id)),
    });
    found.map(|topic| topic.partitions.len()).sum()
}

/// The topics that a request asks for.
enum RequestedTopics {
    All,
    /// Without duplicates, in the order of the request.
    Some(Vec<TopicRef>),
}

#[derive(Clone, PartialEq, Eq, Hash)]
enum TopicRef {
    Name(ByteStr),
    Id(TopicId),
}

async fn handle(call: Call, request: MetadataRequest) -> MetadataResponse {
    let operations = |topic: &str| {
        let asked = request.include_topic_authorized_operations;
        call.operations(asked, ResourceType::Topic, topic)
    };
    let may_create = request.allow_auto_topic_creation && call.gateway.config().auto_create_topics;
    let requested = requested(call.version, request.topics);
    let new = match &requested {
        Ok(RequestedTopics::Some(named)) if may_create => create_named(&call, named).await,
        _ => NewTopics::default(),
    };
    let image = call.gateway.metadata().image();
    let topics = match requested {
        Err(refusals) => refusals,
        Ok(RequestedTopics::All) => image
            .topics()
            .filter(|topic| call.may(Operation::Describe, ResourceType::Topic, &topic.name))
            .map(|topic| describe(&image, topic, operations(&topic.name)))
            .collect(),
        Ok(RequestedTopics::Some(named)) => named
            .into_iter()
            .map(|named| match may_describe(&call, &image, &named) {
                Ok(()) => find_topic(&image, named, &new, operations),
                Err(refusal) => hidden(named, refusal),
            })
            .collect(),
    };
    MetadataResponse {
        brokers: brokers(&call, &image),
        cluster_id: Some(text(image.cluster_id())),
        controller_id: controller_id(&call, &image),
        topics,
        cluster_authorized_operations: call.cluster_operations(request.include_cluster_authorized_operations),
        ..Default::default()
    }
}

/// Returns the requested topics, or the error reply for an invalid request.
fn requested(
    version: i16,
    topics: Option<Vec<MetadataRequestTopic>>,
) -> Result<RequestedTopics, Vec<MetadataResponseTopic>> {
    let Some(topics) = topics else {
        return Ok(RequestedTopics::All);
    };
    if version == 0 && topics.is_empty() {
        return Ok(RequestedTopics::All);
    }
    let by_id = |topic: &MetadataRequestTopic| topic.name.is_none() || !topic.topic_id.is_nil();
    if version < LOOKUP_BY_ID_SINCE_VERSION && topics.iter().any(by_id) {
        let refuse = |topic: MetadataRequestTopic| MetadataResponseTopic {
            error_code: kafka(ErrorCode::InvalidRequest),
            name: Some(topic.name.unwrap_or_default()),
            topic_id: topic.topic_id,
            topic_authorized_operations: OPERATIONS_OMITTED,
            ..Default::default()
        };
        return Err(topics.into_iter().map(refuse).collect());
    }
    let named = topics.into_iter().map(|topic| match topic.name {
        Some(name) if topic.topic_id.is_nil() => TopicRef::Name(name),
        _ => TopicRef::Id(TopicId(topic.topic_id)),
    });
    // As in Kafka, a topic that is requested twice is listed once.
    Ok(RequestedTopics::Some(named.unique().collect()))
}

/// Creates the missing topics that the client may create. The others get TOPIC_AUTHORIZATION_FAILED.
async fn create_named(call: &Call, named: &[TopicRef]) -> NewTopics {
    let image = call.gateway.metadata().image();
    let missing = named.iter().filter_map(|named| match named {
        TopicRef::Name(name) if image.topic_by_name(name).is_none() => Some(name.as_str()),
        _ => None,
    });
    let seen = |name: &&str| call.may(Operation::Describe, ResourceType::Topic, name);
    let missing: Vec<&str> = missing.filter(seen).collect();
    if missing.is_empty() {
        return NewTopics::default();
    }
    let may_create_all = call.may_on_cluster(Operation::Create);
    let may_create =
        |name: &&str| may_create_all || call.check(Operation::Create, ResourceType::Topic, name).is_ok();
    let (allowed, denied): (Vec<&str>, Vec<&str>) = missing.into_iter().partition(may_create);
    let partitions = call.gateway.config().settings.size("num.partitions");
    call.charge_partitions(allowed.len().saturating_mul(partitions));
    let mut new = create_missing(call, &allowed).await;
    let denied = denied.into_iter().map(str::to_owned);
    new.refused
        .extend(denied.map(|name| (name, ErrorCode::TopicAuthorizationFailed)));
    new
}

/// The reply for a topic that the client may not describe. As in Kafka, its id is not secret.
fn hidden(named: TopicRef, refusal: ErrorCode) -> MetadataResponseTopic {
    let (name, topic_id) = match named {
        TopicRef::Name(name) => (Some(name), Uuid::nil()),
        TopicRef::Id(id) => (None, id.0),
    };
    MetadataResponseTopic {
        error_code: kafka(refusal),
        name,
        topic_id,
        topic_authorized_operations: OPERATIONS_OMITTED,
        ..Default::default()
    }
}

fn may_describe(call: &Call, image: &Image, named: &TopicRef) -> Result<(), ErrorCode> {
    let name = match named {
        TopicRef::Name(name) => Some(name.as_str()),
        TopicRef::Id(id) => image.topic(*id).map(|topic| topic.name.as_ref()),
    };
    name.map_or(Ok(()), |name| {
        call.check(Operation::Describe, ResourceType::Topic, name)
    })
}

fn find_topic(
    image: &Image,
    named: TopicRef,
    new: &NewTopics,
    operations: impl Fn(&str) -> i32,
) -> MetadataResponseTopic {
    match named {
        // As in Kafka, a topic that this request creates is returned as missing. Tools rely on that to notice that a
        // topic was deleted.
        TopicRef::Name(name) => match image.topic_by_name(&name).filter(|_| !new.was_missing(&name)) {
            Some(topic) => describe(image, topic, operations(&name)),
            None => MetadataResponseTopic {
                error_code: kafka(missing(&name, &new.refused)),
                is_internal: is_internal_topic(&name),
                topic_authorized_operations: operations(&name),
                name: Some(name),
                ..Default::default()
            },
        },
        TopicRef::Id(id) => match image.topic(id) {
            Some(topic) => describe(image, topic, operations(&topic.name)),
            None => MetadataResponseTopic {
                error_code: kafka(ErrorCode::UnknownTopicId),
                name: None,
                topic_id: id.0,
                topic_authorized_operations: OPERATIONS_OMITTED,
                ..Default::default()
            },
        },
    }
}

/// The error code for a topic that does not exist. Clients retry after UNKNOWN_TOPIC_OR_PARTITION, and give up after
/// the other codes.
fn missing(name: &str, refused: &BTreeMap<String, ErrorCode>) -> ErrorCode {
    if validate_topic_name(name).is_err() {
        return ErrorCode::InvalidTopicException;
    }
    match refused.get(name) {
        Some(
            code @ (ErrorCode::InvalidTopicException
            | ErrorCode::InvalidReplicationFactor
            | ErrorCode::PolicyViolation
            | ErrorCode::TopicAuthorizationFailed),
        ) => *code,
        _ => ErrorCode::UnknownTopicOrPartition,
    }
}

fn brokers(call: &Call, image: &Image) -> Vec<MetadataResponseBroker> {
    let broker = |node: Node| MetadataResponseBroker {
        node_id: node.id,
        host: node.host,
        port: node.port,
        rack: node.rack,
    };
    let nodes = Node::all(call, image, listed(image));
    nodes.into_iter().map(broker).collect()
}

fn describe(image: &Image, topic: &TopicImage, operations: i32) -> MetadataResponseTopic {
    MetadataResponseTopic {
        error_code: 0,
        name: Some(text(&topic.name)),
        topic_id: topic.id.0,
        is_internal: topic.internal || is_internal_topic(&topic.name),
        partitions: topic
            .partitions
            .iter()
            .map(|(index, state)| partition(image, *index, state))
            .collect(),
        topic_authorized_operations: operations,
    }
}

fn partition(image: &Image, partition_index: i32, state: &PartitionState) -> MetadataResponsePartition {
    let error = match state.leader {
        Some(_) => ErrorCode::None,
        None => ErrorCode::LeaderNotAvailable,
    };
    MetadataResponsePartition {
        error_code: kafka(error),
        partition_index,
        leader_id: state.leader.map_or(-1, |leader| leader.get()),
        leader_epoch: state.leader_epoch.get(),
        replica_nodes: ids(&state.replicas),
        isr_nodes: ids(&state.isr),
        offline_replicas: offline_replicas(image, state),
    }
}
