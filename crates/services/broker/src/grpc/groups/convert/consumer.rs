//! Converts between messages and core types for the consumer protocol.

use strom_groups as core;
use strom_proto::convert::{topic_id, topic_id_bytes};
use strom_proto::v1;
use strom_types::{TopicId, TopicIdPartition};

pub(in super::super) fn heartbeat(
    request: v1::ConsumerGroupHeartbeatRequest,
    new_member_id: String,
) -> core::ConsumerGroupHeartbeat {
    core::ConsumerGroupHeartbeat {
        group_id: request.group_id,
        member_id: request.member_id,
        new_member_id,
        member_epoch: request.member_epoch,
        instance_id: request.instance_id,
        rack_id: request.rack_id,
        client_id: request.client_id,
        client_host: request.client_host,
        rebalance_timeout_ms: request.rebalance_timeout_ms,
        subscribed_topic_names: request.subscribed_topics.map(|topics| topics.names),
        subscribed_topic_regex: request.subscribed_topic_regex,
        server_assignor: request.server_assignor,
        owned_partitions: request.owned_partitions.map(owned_partitions),
        subscriber: request.reader.map(|reader| {
            core::Subscriber::new(&reader.principal, &reader.host, reader.open_without_rules)
                .with_former_name(&reader.former_principal, reader.former_is_same)
        }),
    }
}

fn owned_partitions(owned: v1::AssignedPartitions) -> Vec<TopicIdPartition> {
    let topics = owned.topics.into_iter().flat_map(|topic| {
        // No topic has the id zero, so such a partition is not assigned to the member.
        let id = topic_id(&topic.topic_id).unwrap_or(TopicId::ZERO);
        let partitions = topic.partitions.into_iter();
        partitions.map(move |partition| TopicIdPartition::new(id, partition))
    });
    topics.collect()
}

pub(in super::super) fn heartbeat_reply(
    reply: core::ConsumerGroupHeartbeatReply,
) -> v1::ConsumerGroupHeartbeatReply {
    v1::ConsumerGroupHeartbeatReply {
        error: reply.error as i32,
        error_message: reply.error_message,
        member_id: reply.member_id.map(|id| id.to_string()),
        member_epoch: reply.member_epoch,
        heartbeat_interval_ms: reply.heartbeat_interval_ms,
        assignment: reply.assignment.map(|partitions| assigned(&partitions)),
    }
}

/// `partitions` must be sorted.
fn assigned(partitions: &[TopicIdPartition]) -> v1::AssignedPartitions {
    let topics = partitions.chunk_by(|a, b| a.topic_id == b.topic_id);
    let topics = topics.filter_map(|of_topic| {
        Some(v1::AssignedTopic {
            topic_id: topic_id_bytes(of_topic.first()?.topic_id),
            topic_name: String::new(),
            partitions: of_topic.iter().map(|one| one.partition).collect(),
        })
    });
    v1::AssignedPartitions {
        topics: topics.collect(),
    }
}

pub(in super::super) fn description(group: core::ConsumerGroupDescription) -> v1::ConsumerGroupDescription {
    v1::ConsumerGroupDescription {
        error: group.error as i32,
        error_message: group.error_message,
        group_id: group.group_id,
        state: group.state.name().to_owned(),
        group_epoch: group.group_epoch,
        assignment_epoch: group.assignment_epoch,
        assignor_name: group.assignor_name.to_owned(),
        members: group.members.into_iter().map(member).collect(),
    }
}

fn member(member: core::ConsumerGroupMemberDescription) -> v1::ConsumerGroupMember {
    let names = member.subscribed_topic_names.iter();
    v1::ConsumerGroupMember {
        member_id: member.member_id.to_string(),
        instance_id: member.instance_id.map(|id| id.to_string()),
        rack_id: member.rack_id.map(|id| id.to_string()),
        member_epoch: member.member_epoch,
        client_id: member.client_id.to_string(),
        client_host: member.client_host.to_string(),
        subscribed_topic_names: names.map(|name| name.to_string()).collect(),
        subscribed_topic_regex: member.subscribed_topic_regex.map(|regex| regex.to_string()),
        assignment: Some(described_assignment(member.assignment)),
        target_assignment: Some(described_assignment(member.target_assignment)),
        member_type: member.member_type as i32,
    }
}

pub(super) fn described_assignment(topics: Vec<core::DescribedAssignment>) -> v1::AssignedPartitions {
    let topics = topics.into_iter().map(|topic| v1::AssignedTopic {
        topic_id: topic_id_bytes(topic.topic_id),
        topic_name: topic.topic_name.to_string(),
        partitions: topic.partitions,
    });
    v1::AssignedPartitions {
        topics: topics.collect(),
    }
}
