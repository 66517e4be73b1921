//! ShareGroupDescribe (key 77): describes share groups. Each description comes from the group's coordinator (KIP-932).

use strom_kafka_codec::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use strom_kafka_codec::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_metadata::SHARE_GROUPS_LEVEL;
use strom_proto::convert::topic_id;
use strom_proto::v1;
use strom_security::acl::ResourceType;

use super::access::OPERATIONS_OMITTED;
use super::admin::ApiError;
use super::call::unary;
use super::coordinators::COORDINATOR_TIMEOUT;
use super::group_descriptions::{check_description, fetch_descriptions};
use super::{Call, Start};
use crate::brokers::Broker;

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: ShareGroupDescribeRequest) -> ShareGroupDescribeResponse {
    let send = |broker: Broker, request| async move {
        let reply = broker.share_groups(COORDINATOR_TIMEOUT, |mut stub| async move {
            stub.describe_share_groups(request).await
        });
        Ok(reply.await?.groups)
    };
    let answers = fetch_descriptions(&call, SHARE_GROUPS_LEVEL, request.group_ids, send).await;
    let groups = answers.into_iter().map(|(group_id, answer)| {
        let asked = request.include_authorized_operations;
        let group = answer
            .map_err(ApiError::from)
            .and_then(|group| described(&call, asked, &group_id, group));
        group.unwrap_or_else(|refused| DescribedGroup {
            error_code: refused.code(),
            error_message: refused.message,
            group_id,
            authorized_operations: OPERATIONS_OMITTED,
            ..Default::default()
        })
    });
    ShareGroupDescribeResponse {
        groups: groups.collect(),
        ..Default::default()
    }
}

fn described(
    call: &Call,
    with_operations: bool,
    group_id: &ByteStr,
    group: v1::ShareGroupDescription,
) -> Result<DescribedGroup, ApiError> {
    let assigned = group
        .members
        .iter()
        .filter_map(|member| member.assignment.as_ref());
    let topics = assigned.flat_map(|assigned| &assigned.topics);
    let topics = topics.map(|topic| &topic.topic_name);
    check_description(call, group.error, &group.error_message, topics)?;
    Ok(DescribedGroup {
        group_id: group_id.clone(),
        group_state: ByteStr::from(group.state),
        group_epoch: group.group_epoch,
        assignment_epoch: group.assignment_epoch,
        assignor_name: ByteStr::from(group.assignor_name),
        members: group.members.into_iter().map(member).collect(),
        authorized_operations: call.operations(with_operations, ResourceType::Group, group_id),
        ..Default::default()
    })
}

fn member(member: v1::ShareGroupMember) -> Member {
    let names = member.subscribed_topic_names.into_iter();
    let topics = member.assignment.unwrap_or_default().topics.into_iter();
    let topics = topics.filter_map(|topic| {
        Some(TopicPartitions {
            topic_id: topic_id(&topic.topic_id).ok()?.0,
            topic_name: ByteStr::from(topic.topic_name),
            partitions: topic.partitions,
        })
    });
    Member {
        assignment: Assignment {
            topic_partitions: topics.collect(),
        },
        member_id: ByteStr::from(member.member_id),
        rack_id: member.rack_id.map(ByteStr::from),
        member_epoch: member.member_epoch,
        client_id: ByteStr::from(member.client_id),
        client_host: ByteStr::from(member.client_host),
        subscribed_topic_names: names.map(ByteStr::from).collect(),
    }
}
