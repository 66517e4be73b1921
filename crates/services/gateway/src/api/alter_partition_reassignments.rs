//! AlterPartitionReassignments (key 45): starts and cancels reassignments of replicas (KIP-455).

use strom_grpc_client::RetrySafety;
use strom_kafka_codec::Decoder;
use strom_kafka_codec::messages::alter_partition_reassignments_request::ReassignableTopic;
use strom_kafka_codec::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use strom_kafka_codec::messages::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};
use strom_proto::v1;

use super::admin::{ApiError, Deadline, change};
use super::call::unary;
use super::{Call, Start};

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(
    call: Call,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let partitions: Vec<_> = request.topics.iter().flat_map(reassignments).collect();
    // A repeated cancellation fails because there is nothing left to cancel. Setting the same replicas again is
    // harmless.
    let safety = match partitions.iter().any(|wanted| wanted.cancel) {
        true => RetrySafety::Once,
        false => RetrySafety::Idempotent,
    };
    let message = v1::AlterPartitionReassignmentsRequest {
        partitions,
        keep_replication_factor: !request.allow_replication_factor_change,
    };
    let deadline = Deadline::of_request(request.timeout_ms);
    let changed = change(&call, deadline, safety, message, |mut stub, message| async move {
        stub.alter_partition_reassignments(message).await
    });
    let response = AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: request.allow_replication_factor_change,
        ..Default::default()
    };
    match changed.await {
        Ok(changed) => {
            let mut results = changed.reply.results.iter();
            let mut next = || match results.next() {
                Some(result) => changed.outcome(result.error.as_ref()),
                None => ApiError::timed_out(),
            };
            let topics = request.topics.into_iter();
            AlterPartitionReassignmentsResponse {
                responses: topics.map(|topic| topic_response(topic, &mut next)).collect(),
                ..response
            }
        }
        Err(failed) => {
            let topics = request.topics.into_iter();
            AlterPartitionReassignmentsResponse {
                error_code: failed.code(),
                error_message: failed.message.clone(),
                responses: topics
                    .map(|topic| topic_response(topic, || failed.clone()))
                    .collect(),
                ..response
            }
        }
    }
}

fn reassignments(topic: &ReassignableTopic) -> impl Iterator<Item = v1::PartitionReassignment> + '_ {
    topic
        .partitions
        .iter()
        .map(|partition| v1::PartitionReassignment {
            topic: topic.name.to_string(),
            partition: partition.partition_index,
            replicas: partition.replicas.clone().unwrap_or_default(),
            cancel: partition.replicas.is_none(),
        })
}

fn topic_response(topic: ReassignableTopic, mut next: impl FnMut() -> ApiError) -> ReassignableTopicResponse {
    let partitions = topic.partitions.into_iter().map(|partition| {
        let outcome = next();
        ReassignablePartitionResponse {
            partition_index: partition.partition_index,
            error_code: outcome.code(),
            error_message: outcome.message,
        }
    });
    ReassignableTopicResponse {
        partitions: partitions.collect(),
        name: topic.name,
    }
}
