//! DeleteGroups (key 42): deletes empty groups.

use strom_kafka_codec::Decoder;
use strom_kafka_codec::messages::delete_groups_response::DeletableGroupResult;
use strom_kafka_codec::messages::{DeleteGroupsRequest, DeleteGroupsResponse};
use strom_proto::convert::error_code;
use strom_proto::v1;
use strom_security::acl::{Operation, ResourceType};

use super::call::unary;
use super::coordinators::{COORDINATOR_TIMEOUT, coordinator};
use super::fan_out::fan_out;
use super::{Call, Start};
use crate::error_codes::{coordinator_call_code, coordinator_code, kafka};

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let image = call.gateway.metadata().image();
    let requested = request
        .groups_names
        .iter()
        .map(|group| {
            call.check(Operation::Delete, ResourceType::Group, group)?;
            Ok((coordinator(&call, &image, group)?, group.to_string()))
        })
        .collect();
    let send = |broker: crate::brokers::Broker, group_ids| async move {
        let request = v1::DeleteGroupsRequest { group_ids };
        let reply = broker.groups(COORDINATOR_TIMEOUT, |mut stub| async move {
            stub.delete_groups(request).await
        });
        Ok(reply.await?.errors)
    };
    let answers = fan_out(requested, coordinator_call_code, send).await;
    let results = request
        .groups_names
        .into_iter()
        .zip(answers)
        .map(|(group_id, answer)| DeletableGroupResult {
            group_id,
            error_code: kafka(answer.map_or_else(|code| code, |code| coordinator_code(error_code(code)))),
        });
    DeleteGroupsResponse {
        results: results.collect(),
        ..Default::default()
    }
}
