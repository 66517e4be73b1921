//! OffsetCommit (key 8): commits offsets by topic name, or from version 10 on by topic id.

use strom_kafka_codec::Decoder;
use strom_kafka_codec::messages::offset_commit_request::OffsetCommitRequestTopic;
use strom_kafka_codec::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use strom_kafka_codec::messages::{OffsetCommitRequest, OffsetCommitResponse};
use strom_metadata::{Image, TopicImage};
use strom_proto::v1;
use strom_security::acl::{Operation, ResourceType};
use strom_types::{ErrorCode, TopicId};

use super::call::unary;
use super::committed_offsets::{ClientOffset, CommittedOffsets};
use super::coordinators::{COORDINATOR_TIMEOUT, coordinator, partition_codes};
use super::{Call, Start};
use crate::error_codes::kafka;

const TOPIC_IDS_SINCE_VERSION: i16 = 10;

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: OffsetCommitRequest) -> OffsetCommitResponse {
    let image = call.gateway.metadata().image();
    let mut offsets = CommittedOffsets::new(&call);
    let group = call.check(Operation::Read, ResourceType::Group, &request.group_id);
    for topic in &request.topics {
        let found = group.and_then(|()| find(&call, &image, topic));
        for partition in &topic.partitions {
            let offset = ClientOffset {
                partition: partition.partition_index,
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: partition.committed_metadata.as_deref(),
            };
            offsets.add(found, &offset);
        }
    }
    let answers = send(&call, &image, &request, offsets.take_partitions()).await;
    let mut codes = offsets.codes(answers);
    let topics = request.topics.into_iter().map(|topic| OffsetCommitResponseTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .zip(codes.by_ref())
            .map(|(partition, code)| OffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: kafka(code),
            })
            .collect(),
    });
    OffsetCommitResponse {
        topics: topics.collect(),
        ..Default::default()
    }
}

fn find<'a>(
    call: &Call,
    image: &'a Image,
    topic: &OffsetCommitRequestTopic,
) -> Result<&'a TopicImage, ErrorCode> {
    if call.version >= TOPIC_IDS_SINCE_VERSION {
        call.topic_by_id(image, TopicId(topic.topic_id), Operation::Read)
    } else {
        call.topic_by_name(image, &topic.name, Operation::Read)
    }
}

/// Returns one code for each partition that was sent.
async fn send(
    call: &Call,
    image: &Image,
    request: &OffsetCommitRequest,
    partitions: Vec<v1::OffsetCommitPartition>,
) -> Vec<ErrorCode> {
    let count = partitions.len();
    if count == 0 {
        return Vec::new();
    }
    let broker = match coordinator(call, image, &request.group_id) {
        Ok(broker) => broker,
        Err(code) => return vec![code; count],
    };
    let request = v1::OffsetCommitRequest {
        group_id: request.group_id.to_string(),
        member_id: request.member_id.to_string(),
        group_instance_id: request.group_instance_id.clone().map(String::from),
        generation: request.generation_id_or_member_epoch,
        partitions,
        retention_ms: request.retention_time_ms,
    };
    let reply = broker.groups(COORDINATOR_TIMEOUT, |mut stub| async move {
        stub.offset_commit(request).await
    });
    partition_codes(reply.await.map(|reply| reply.errors), count)
}
