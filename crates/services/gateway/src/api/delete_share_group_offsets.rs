//! DeleteShareGroupOffsets (key 92): deletes what an empty share group has stored about topics (KIP-932).

use strom_kafka_codec::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use strom_kafka_codec::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_metadata::{Image, SHARE_GROUPS_LEVEL};
use strom_proto::v1;
use strom_security::acl::{Operation, ResourceType};
use strom_types::{ErrorCode, TopicId};

use super::alter_share_group_offsets::codes;
use super::call::unary;
use super::coordinators::{COORDINATOR_TIMEOUT, coordinator, require_level};
use super::{Call, Start};
use crate::error_codes::{coordinator_call_code, kafka};

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: DeleteShareGroupOffsetsRequest) -> DeleteShareGroupOffsetsResponse {
    let image = call.gateway.metadata().image();
    match delete(&call, &image, request).await {
        Ok(responses) => DeleteShareGroupOffsetsResponse {
            responses,
            ..Default::default()
        },
        Err(code) => DeleteShareGroupOffsetsResponse {
            error_code: kafka(code),
            ..Default::default()
        },
    }
}

async fn delete(
    call: &Call,
    image: &Image,
    request: DeleteShareGroupOffsetsRequest,
) -> Result<Vec<DeleteShareGroupOffsetsResponseTopic>, ErrorCode> {
    require_level(image, SHARE_GROUPS_LEVEL)?;
    call.check(Operation::Delete, ResourceType::Group, &request.group_id)?;
    let topics = request.topics.into_iter();
    let topics: Vec<(ByteStr, Result<TopicId, ErrorCode>)> = topics
        .map(|topic| {
            let found = call.topic_by_name(image, &topic.topic_name, Operation::Read);
            (topic.topic_name, found.map(|found| found.id))
        })
        .collect();
    let broker = coordinator(call, image, &request.group_id)?;
    let allowed = topics.iter().filter(|(_, found)| found.is_ok());
    let request = v1::DeleteShareOffsetsRequest {
        group_id: String::from(request.group_id),
        topics: allowed.map(|(name, _)| name.to_string()).collect(),
    };
    // The call is sent even without topics, to get the group's state.
    let reply = broker.share_groups(COORDINATOR_TIMEOUT, |mut stub| async move {
        stub.delete_share_offsets(request).await
    });
    let errors = codes(reply.await.map_err(|error| coordinator_call_code(&error))?)?;
    let mut errors = errors.into_iter();
    let topics = topics.into_iter().map(|(topic_name, found)| {
        let unknown = ErrorCode::CoordinatorNotAvailable;
        let code = found.map_or_else(|code| code, |_| errors.next().unwrap_or(unknown));
        DeleteShareGroupOffsetsResponseTopic {
            topic_name,
            topic_id: found.unwrap_or(TopicId::ZERO).0,
            error_code: kafka(code),
            ..Default::default()
        }
    });
    Ok(topics.collect())
}
