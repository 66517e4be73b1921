//! ConsumerGroupHeartbeat (key 68): keeps a member of the consumer protocol in its group, and returns its assignment
//! (KIP-848).

use strom_kafka_codec::messages::consumer_group_heartbeat_request::TopicPartitions as Owned;
use strom_kafka_codec::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use strom_kafka_codec::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_metadata::{Image, TRANSACTIONS_LEVEL};
use strom_proto::convert::{error_code, topic_id, topic_id_bytes};
use strom_proto::v1;
use strom_security::acl::{Operation, ResourceType};
use strom_types::{ErrorCode, TopicId};

use super::call::unary;
use super::coordinators::{COORDINATOR_TIMEOUT, client_host, coordinator, require_level};
use super::{Call, Start};
use crate::error_codes::{coordinator_call_code, coordinator_code, error_text, kafka};

/// From this version on, members choose their own ids (KIP-1082).
const OWN_MEMBER_ID_SINCE_VERSION: i16 = 1;

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatResponse {
    let refused = |code, message: Option<&str>| ConsumerGroupHeartbeatResponse {
        error_code: kafka(code),
        error_message: message.map(error_text),
        ..Default::default()
    };
    let image = call.gateway.metadata().image();
    if let Err(code) = require_level(&image, TRANSACTIONS_LEVEL) {
        let message = "The consumer protocol requires a higher level of the feature strom.version.";
        return refused(code, Some(message));
    }
    if call.version >= OWN_MEMBER_ID_SINCE_VERSION && request.member_id.is_empty() {
        return refused(ErrorCode::InvalidRequest, Some("MemberId can't be empty."));
    }
    match send_heartbeat(&call, &image, request).await {
        Ok(reply) => response(reply),
        Err(code) => refused(code, None),
    }
}

async fn send_heartbeat(
    call: &Call,
    image: &Image,
    request: ConsumerGroupHeartbeatRequest,
) -> Result<v1::ConsumerGroupHeartbeatReply, ErrorCode> {
    call.check(Operation::Read, ResourceType::Group, &request.group_id)?;
    for topic in request.subscribed_topic_names.iter().flatten() {
        call.check(Operation::Describe, ResourceType::Topic, topic)?;
    }
    let broker = coordinator(call, image, &request.group_id)?;
    let names = |names: Vec<ByteStr>| names.into_iter().map(String::from).collect();
    let request = v1::ConsumerGroupHeartbeatRequest {
        group_id: String::from(request.group_id),
        member_id: String::from(request.member_id),
        member_epoch: request.member_epoch,
        instance_id: request.instance_id.map(String::from),
        rack_id: request.rack_id.map(String::from),
        rebalance_timeout_ms: request.rebalance_timeout_ms,
        subscribed_topics: request
            .subscribed_topic_names
            .map(|topics| v1::SubscribedTopics { names: names(topics) }),
        subscribed_topic_regex: request.subscribed_topic_regex.map(String::from),
        server_assignor: request.server_assignor.map(String::from),
        owned_partitions: request.topic_partitions.map(assigned_partitions),
        client_id: call.client_id().to_owned(),
        client_host: client_host(call),
        reader: topic_reader(call),
    };
    let reply = broker.groups(COORDINATOR_TIMEOUT, |mut stub| async move {
        stub.consumer_group_heartbeat(request).await
    });
    reply.await.map_err(|error| coordinator_call_code(&error))
}

/// The coordinator matches regular expressions against topic names. This describes the client, so that the coordinator
/// can leave out topics that the client may not describe.
fn topic_reader(call: &Call) -> Option<v1::TopicReader> {
    let authorizer = call.gateway.authorizer()?;
    let client = call.connection.login.client();
    let former = client.former.as_ref();
    let same = former
        .filter(|former| former.is_same)
        .map(|former| &former.principal);
    let mut names = std::iter::once(&client.principal).chain(same);
    (!names.any(|name| authorizer.super_users.contains(name))).then(|| v1::TopicReader {
        former_principal: former
            .map(|former| former.principal.to_string())
            .unwrap_or_default(),
        former_is_same: same.is_some(),
        principal: client.principal.to_string(),
        host: client.host.to_string(),
        open_without_rules: authorizer.allow_if_no_acl,
    })
}

fn assigned_partitions(topics: Vec<Owned>) -> v1::AssignedPartitions {
    let topics = topics.into_iter().map(|topic| v1::AssignedTopic {
        topic_id: topic_id_bytes(TopicId(topic.topic_id)),
        topic_name: String::new(),
        partitions: topic.partitions,
    });
    v1::AssignedPartitions {
        topics: topics.collect(),
    }
}

fn response(reply: v1::ConsumerGroupHeartbeatReply) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse {
        error_code: kafka(coordinator_code(error_code(reply.error))),
        error_message: reply.error_message.map(error_text),
        member_id: reply.member_id.map(ByteStr::from),
        member_epoch: reply.member_epoch,
        heartbeat_interval_ms: reply.heartbeat_interval_ms,
        assignment: reply.assignment.map(assignment),
        ..Default::default()
    }
}

fn assignment(assigned: v1::AssignedPartitions) -> Assignment {
    let topics = assigned.topics.into_iter().filter_map(|topic| {
        Some(TopicPartitions {
            topic_id: topic_id(&topic.topic_id).ok()?.0,
            partitions: topic.partitions,
        })
    });
    Assignment {
        topic_partitions: topics.collect(),
    }
}
