//! AlterShareGroupOffsets (key 91): sets where an empty share group continues to read (KIP-932).

use strom_kafka_codec::Decoder;
use strom_kafka_codec::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic;
use strom_kafka_codec::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use strom_kafka_codec::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};
use strom_metadata::{Image, SHARE_GROUPS_LEVEL};
use strom_proto::convert::error_code;
use strom_proto::v1;
use strom_security::acl::{Operation, ResourceType};
use strom_types::{ErrorCode, TopicId};

use super::call::unary;
use super::coordinators::{COORDINATOR_TIMEOUT, coordinator, require_level};
use super::{Call, Start};
use crate::error_codes::{coordinator_call_code, coordinator_code, kafka};

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: AlterShareGroupOffsetsRequest) -> AlterShareGroupOffsetsResponse {
    let image = call.gateway.metadata().image();
    match alter(&call, &image, request).await {
        Ok(responses) => AlterShareGroupOffsetsResponse {
            responses,
            ..Default::default()
        },
        Err(code) => AlterShareGroupOffsetsResponse {
            error_code: kafka(code),
            ..Default::default()
        },
    }
}

async fn alter(
    call: &Call,
    image: &Image,
    request: AlterShareGroupOffsetsRequest,
) -> Result<Vec<AlterShareGroupOffsetsResponseTopic>, ErrorCode> {
    require_level(image, SHARE_GROUPS_LEVEL)?;
    call.check(Operation::Read, ResourceType::Group, &request.group_id)?;
    // The checks run once, since ACLs may change before the reply.
    let topics = request.topics.into_iter();
    let topics: Vec<(AlterShareGroupOffsetsRequestTopic, Result<TopicId, ErrorCode>)> = topics
        .map(|topic| {
            let found = call.topic_by_name(image, &topic.topic_name, Operation::Read);
            (topic, found.map(|found| found.id))
        })
        .collect();
    let allowed = topics.iter().filter(|(_, found)| found.is_ok());
    let offsets = allowed.flat_map(|(topic, _)| {
        topic.partitions.iter().map(|partition| v1::ShareOffset {
            topic: topic.topic_name.to_string(),
            partition: partition.partition_index,
            start_offset: partition.start_offset,
        })
    });
    let errors = send(call, image, String::from(request.group_id), offsets.collect()).await?;
    let mut errors = errors.into_iter();
    let topics = topics.into_iter().map(|(topic, found)| {
        let partitions = topic.partitions.iter().map(|partition| {
            let unknown = ErrorCode::CoordinatorNotAvailable;
            let code = found.map_or_else(|code| code, |_| errors.next().unwrap_or(unknown));
            AlterShareGroupOffsetsResponsePartition {
                partition_index: partition.partition_index,
                error_code: kafka(code),
                ..Default::default()
            }
        });
        AlterShareGroupOffsetsResponseTopic {
            partitions: partitions.collect(),
            topic_name: topic.topic_name.clone(),
            topic_id: found.unwrap_or(TopicId::ZERO).0,
        }
    });
    Ok(topics.collect())
}

/// Returns one code for each partition. The call is sent even without partitions, to get the group's state.
async fn send(
    call: &Call,
    image: &Image,
    group_id: String,
    offsets: Vec<v1::ShareOffset>,
) -> Result<Vec<ErrorCode>, ErrorCode> {
    let broker = coordinator(call, image, &group_id)?;
    let request = v1::AlterShareOffsetsRequest { group_id, offsets };
    let reply = broker.share_groups(COORDINATOR_TIMEOUT, |mut stub| async move {
        stub.alter_share_offsets(request).await
    });
    codes(reply.await.map_err(|error| coordinator_call_code(&error))?)
}

/// One code for each partition or topic, or the group's error.
pub(super) fn codes(reply: v1::ShareOffsetsErrors) -> Result<Vec<ErrorCode>, ErrorCode> {
    let code = |code| coordinator_code(error_code(code));
    match code(reply.error) {
        ErrorCode::None => Ok(reply.errors.into_iter().map(code).collect()),
        code => Err(code),
    }
}
