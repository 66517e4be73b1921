//! SyncGroup (key 14): takes the assignment from the group's leader, and returns each member's part.

use bytes::Bytes;
use strom_kafka_codec::messages::{SyncGroupRequest, SyncGroupResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_proto::convert::error_code;
use strom_proto::v1;
use strom_security::acl::{Operation, ResourceType};
use strom_types::ErrorCode;

use super::call::unary;
use super::coordinators::{PARKED_TIMEOUT_MAX, coordinator};
use super::{Call, Start};
use crate::error_codes::{coordinator_call_code, coordinator_code, kafka};

/// Maximum size of all assignments together. Coordinators refuse larger calls.
const ASSIGNMENTS_BYTES_MAX: usize = 48 * 1024 * 1024;

/// From this version on, members name the protocol (KIP-559).
const PROTOCOL_SINCE_VERSION: i16 = 5;

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: SyncGroupRequest) -> SyncGroupResponse {
    let answer = sync(&call, request).await.and_then(|reply| {
        let code = coordinator_code(error_code(reply.error));
        if code.is_none() { Ok(reply) } else { Err(code) }
    });
    match answer {
        Ok(reply) => SyncGroupResponse {
            protocol_type: reply.protocol_type.map(ByteStr::from),
            protocol_name: reply.protocol_name.map(ByteStr::from),
            assignment: reply.assignment,
            ..Default::default()
        },
        Err(code) => SyncGroupResponse {
            error_code: kafka(code),
            assignment: Bytes::new(),
            ..Default::default()
        },
    }
}

async fn sync(call: &Call, request: SyncGroupRequest) -> Result<v1::SyncGroupReply, ErrorCode> {
    call.check(Operation::Read, ResourceType::Group, &request.group_id)?;
    let named = request.protocol_type.is_some() && request.protocol_name.is_some();
    if call.version >= PROTOCOL_SINCE_VERSION && !named {
        return Err(ErrorCode::InconsistentGroupProtocol);
    }
    let brought: usize = request
        .assignments
        .iter()
        .map(|member| member.member_id.len() + member.assignment.len())
        .sum();
    if brought > ASSIGNMENTS_BYTES_MAX {
        return Err(ErrorCode::InvalidRequest);
    }
    let image = call.gateway.metadata().image();
    let broker = coordinator(call, &image, &request.group_id)?;
    let request = v1::SyncGroupRequest {
        group_id: String::from(request.group_id),
        member_id: String::from(request.member_id),
        group_instance_id: request.group_instance_id.map(String::from),
        generation: request.generation_id,
        protocol_type: request.protocol_type.map(String::from),
        protocol_name: request.protocol_name.map(String::from),
        assignments: request
            .assignments
            .into_iter()
            .map(|member| v1::MemberAssignment {
                member_id: String::from(member.member_id),
                assignment: member.assignment,
            })
            .collect(),
    };
    // Followers wait for the leader up to the group's rebalance timeout, which only the coordinator knows.
    let reply = broker.groups(PARKED_TIMEOUT_MAX, |mut stub| async move {
        stub.sync_group(request).await
    });
    reply.await.map_err(|error| coordinator_call_code(&error))
}
