//! What the requests that describe groups have in common. Each description comes from the group's coordinator.

use std::future::Future;

use itertools::Itertools;
use strom_grpc_client::CallError;
use strom_kafka_codec::ByteStr;
use strom_proto::convert::error_code;
use strom_proto::v1;
use strom_security::acl::{Operation, ResourceType};
use strom_types::ErrorCode;

use super::Call;
use super::admin::ApiError;
use super::coordinators::{coordinator, require_level};
use super::fan_out::fan_out;
use crate::brokers::Broker;
use crate::error_codes::{coordinator_call_code, coordinator_code, error_text};

/// Fetches what coordinators know about groups, and returns it with the groups' ids, in their order. `level` is the
/// feature level that the kind of group needs. `send` calls one coordinator, which returns one description for each group.
pub(super) async fn fetch_descriptions<A, F, Fut>(
    call: &Call,
    level: i32,
    group_ids: Vec<ByteStr>,
    send: F,
) -> Vec<(ByteStr, Result<A, ErrorCode>)>
where
    A: Send,
    F: Fn(Broker, v1::DescribeGroupsRequest) -> Fut,
    Fut: Future<Output = Result<Vec<A>, CallError>> + Send,
{
    // A group that is requested twice is described once, because descriptions can be large.
    let group_ids: Vec<ByteStr> = group_ids.into_iter().unique().collect();
    let image = call.gateway.metadata().image();
    let requested = group_ids.iter().map(|group| {
        require_level(&image, level)?;
        call.check(Operation::Describe, ResourceType::Group, group)?;
        Ok((coordinator(call, &image, group)?, group.to_string()))
    });
    let send = |broker, group_ids| send(broker, v1::DescribeGroupsRequest { group_ids });
    let answers = fan_out(requested.collect(), coordinator_call_code, send).await;
    group_ids.into_iter().zip(answers).collect()
}

/// Checks whether the coordinator has described the group, and whether the client may describe all of its `topics`.
pub(super) fn check_description<'a>(
    call: &Call,
    error: i32,
    error_message: &str,
    mut topics: impl Iterator<Item = &'a String>,
) -> Result<(), ApiError> {
    match coordinator_code(error_code(error)) {
        ErrorCode::None => {}
        error => {
            let message = (!error_message.is_empty()).then(|| error_text(error_message));
            return Err(ApiError { error, message });
        }
    }
    match topics.all(|topic| call.may(Operation::Describe, ResourceType::Topic, topic)) {
        true => Ok(()),
        false => Err(ApiError::refused(
            ErrorCode::TopicAuthorizationFailed,
            "The described group uses topics that the client is not authorized to describe.",
        )),
    }
}
