//! ReadShareGroupState (key 84): returns the delivery states of a share group to the mirror of another cluster.
//!
//! In Kafka, partition leaders send this request, too, and their epochs fence earlier leaders. Here it changes nothing.

use std::collections::BTreeSet;

use itertools::Itertools;
use strom_kafka_codec::Decoder;
use strom_kafka_codec::messages::read_share_group_state_response::{
    PartitionResult, ReadStateResult, StateBatch,
};
use strom_kafka_codec::messages::{ReadShareGroupStateRequest, ReadShareGroupStateResponse};
use strom_metadata::MIRRORED_GROUPS_LEVEL;
use strom_proto::convert::{error_code, topic_id_bytes};
use strom_proto::v1;
use strom_security::acl::Operation;
use strom_types::{ErrorCode, LeaderEpoch, TopicId};

use super::call::unary;
use super::coordinators::{COORDINATOR_TIMEOUT, coordinator, require_level};
use super::{Call, Start};
use crate::error_codes::{coordinator_call_code, coordinator_code, kafka};

/// A partition that is requested twice is read once, because states can be large.
type Partitions = BTreeSet<(TopicId, i32)>;

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: ReadShareGroupStateRequest) -> ReadShareGroupStateResponse {
    let mut partitions = Partitions::new();
    for topic in &request.topics {
        let requested = topic.partitions.iter();
        partitions.extend(requested.map(|one| (TopicId(topic.topic_id), one.partition)));
    }
    let (replies, missing) = match read(&call, String::from(request.group_id), &partitions).await {
        Ok(replies) => (replies, ErrorCode::CoordinatorNotAvailable),
        Err(code) => (Vec::new(), code),
    };
    let mut replies = replies.into_iter();
    let topics = partitions.into_iter().chunk_by(|(topic, _)| *topic);
    let results = topics.into_iter().map(|(topic, keys)| ReadStateResult {
        topic_id: topic.0,
        partitions: keys
            .map(|(_, partition)| result(partition, replies.next().ok_or(missing)))
            .collect(),
    });
    ReadShareGroupStateResponse {
        results: results.collect(),
    }
}

async fn read(
    call: &Call,
    group_id: String,
    partitions: &Partitions,
) -> Result<Vec<v1::ReadSharePartitionReply>, ErrorCode> {
    call.check_cluster(Operation::ClusterAction)?;
    let image = call.gateway.metadata().image();
    require_level(&image, MIRRORED_GROUPS_LEVEL)?;
    let broker = coordinator(call, &image, &group_id)?;
    let wanted = |&(topic, partition): &(TopicId, i32)| v1::ReadSharePartition {
        topic_id: topic_id_bytes(topic),
        partition,
        leader_epoch: LeaderEpoch::NONE.get(),
    };
    let request = v1::ReadSharePartitionsRequest {
        group_id,
        partitions: partitions.iter().map(wanted).collect(),
    };
    let reply = broker.share_groups(COORDINATOR_TIMEOUT, |mut stub| async move {
        stub.read_share_partitions(request).await
    });
    let reply = reply.await.map_err(|error| coordinator_call_code(&error))?;
    match coordinator_code(error_code(reply.error)) {
        ErrorCode::None => Ok(reply.partitions),
        code => Err(code),
    }
}

fn result(partition: i32, reply: Result<v1::ReadSharePartitionReply, ErrorCode>) -> PartitionResult {
    let (code, state) = match reply {
        Ok(reply) => (error_code(reply.error), reply.state.unwrap_or_default()),
        Err(code) => (code, v1::SharePartitionState::default()),
    };
    let batches = state.batches.iter().map(|batch| StateBatch {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        delivery_state: i8::try_from(batch.delivery_state).unwrap_or_default(),
        delivery_count: i16::try_from(batch.delivery_count).unwrap_or(i16::MAX),
    });
    PartitionResult {
        partition,
        error_code: kafka(code),
        error_message: None,
        state_epoch: state.state_epoch,
        start_offset: state.start_offset,
        state_batches: batches.collect(),
    }
}
