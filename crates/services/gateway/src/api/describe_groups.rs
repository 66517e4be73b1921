//! DescribeGroups (key 15): returns the state, protocol and members of groups. Each description comes from the group's
//! coordinator.

use strom_kafka_codec::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use strom_kafka_codec::messages::{DescribeGroupsRequest, DescribeGroupsResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_metadata::FIRST_LEVEL;
use strom_proto::convert::error_code;
use strom_proto::v1;
use strom_security::acl::ResourceType;
use strom_types::ErrorCode;

use super::access::OPERATIONS_OMITTED;
use super::call::unary;
use super::coordinators::COORDINATOR_TIMEOUT;
use super::group_descriptions::fetch_descriptions;
use super::{Call, Start};
use crate::brokers::Broker;
use crate::error_codes::{coordinator_code, error_text, kafka};

/// From this version on, a group that does not exist gets GROUP_ID_NOT_FOUND and a message. Before, its state is "Dead"
/// (KIP-1043).
const NOT_FOUND_SINCE_VERSION: i16 = 6;
const DEAD: &str = "Dead";

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: DescribeGroupsRequest) -> DescribeGroupsResponse {
    let send = |broker: Broker, request| async move {
        let reply = broker.groups(COORDINATOR_TIMEOUT, |mut stub| async move {
            stub.describe_groups(request).await
        });
        Ok(reply.await?.groups)
    };
    let answers = fetch_descriptions(&call, FIRST_LEVEL, request.groups, send).await;
    let groups = answers.into_iter().map(|(group_id, answer)| match answer {
        Ok(description) => {
            let asked = request.include_authorized_operations;
            let operations = call.operations(asked, ResourceType::Group, &group_id);
            described(call.version, group_id, description, operations)
        }
        Err(code) => failed(group_id, code),
    });
    DescribeGroupsResponse {
        groups: groups.collect(),
        ..Default::default()
    }
}

fn described(
    version: i16,
    group_id: ByteStr,
    group: v1::GroupDescription,
    authorized_operations: i32,
) -> DescribedGroup {
    match coordinator_code(error_code(group.error)) {
        ErrorCode::None => {}
        ErrorCode::GroupIdNotFound if version < NOT_FOUND_SINCE_VERSION => {
            return DescribedGroup {
                group_id,
                group_state: ByteStr::from_static(DEAD),
                authorized_operations,
                ..Default::default()
            };
        }
        code @ ErrorCode::GroupIdNotFound => {
            let message = match group.error_message {
                message if message.is_empty() => format!("Group {group_id} not found."),
                message => message,
            };
            return DescribedGroup {
                error_message: Some(error_text(message)),
                group_state: ByteStr::from_static(DEAD),
                ..failed(group_id, code)
            };
        }
        code => return failed(group_id, code),
    }
    DescribedGroup {
        group_id,
        group_state: ByteStr::from(group.state),
        protocol_type: ByteStr::from(group.protocol_type),
        protocol_data: ByteStr::from(group.protocol_name),
        members: group.members.into_iter().map(member).collect(),
        authorized_operations,
        ..Default::default()
    }
}

fn failed(group_id: ByteStr, code: ErrorCode) -> DescribedGroup {
    DescribedGroup {
        error_code: kafka(code),
        group_id,
        authorized_operations: OPERATIONS_OMITTED,
        ..Default::default()
    }
}

fn member(member: v1::GroupMemberDescription) -> DescribedGroupMember {
    DescribedGroupMember {
        member_id: ByteStr::from(member.member_id),
        group_instance_id: member.group_instance_id.map(ByteStr::from),
        client_id: ByteStr::from(member.client_id),
        client_host: ByteStr::from(member.client_host),
        member_metadata: member.metadata,
        member_assignment: member.assignment,
    }
}
