//! ShareGroupHeartbeat (key 76): keeps a member in its share group, and returns its assignment (KIP-932).

use strom_kafka_codec::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use strom_kafka_codec::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_metadata::SHARE_GROUPS_LEVEL;
use strom_proto::convert::{error_code, topic_id};
use strom_proto::v1;
use strom_security::acl::{Operation, ResourceType};
use strom_types::ErrorCode;

use super::call::unary;
use super::coordinators::{COORDINATOR_TIMEOUT, client_host, coordinator, require_level};
use super::{Call, Start};
use crate::error_codes::{coordinator_call_code, coordinator_code, error_text, kafka};

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: ShareGroupHeartbeatRequest) -> ShareGroupHeartbeatResponse {
    match send_heartbeat(&call, request).await {
        Ok(reply) => response(reply),
        Err(code) => ShareGroupHeartbeatResponse {
            error_code: kafka(code),
            ..Default::default()
        },
    }
}

async fn send_heartbeat(
    call: &Call,
    request: ShareGroupHeartbeatRequest,
) -> Result<v1::ConsumerGroupHeartbeatReply, ErrorCode> {
    let image = call.gateway.metadata().image();
    require_level(&image, SHARE_GROUPS_LEVEL)?;
    call.check(Operation::Read, ResourceType::Group, &request.group_id)?;
    for topic in request.subscribed_topic_names.iter().flatten() {
        call.check(Operation::Describe, ResourceType::Topic, topic)?;
    }
    let broker = coordinator(call, &image, &request.group_id)?;
    let names = |names: Vec<ByteStr>| names.into_iter().map(String::from).collect();
    let request = v1::ShareGroupHeartbeatRequest {
        group_id: String::from(request.group_id),
        member_id: String::from(request.member_id),
        member_epoch: request.member_epoch,
        rack_id: request.rack_id.map(String::from),
        subscribed_topics: request
            .subscribed_topic_names
            .map(|topics| v1::SubscribedTopics { names: names(topics) }),
        client_id: call.client_id().to_owned(),
        client_host: client_host(call),
    };
    let reply = broker.share_groups(COORDINATOR_TIMEOUT, |mut stub| async move {
        stub.share_group_heartbeat(request).await
    });
    reply.await.map_err(|error| coordinator_call_code(&error))
}

fn response(reply: v1::ConsumerGroupHeartbeatReply) -> ShareGroupHeartbeatResponse {
    ShareGroupHeartbeatResponse {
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
