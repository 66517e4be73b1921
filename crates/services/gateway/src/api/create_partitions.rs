//! CreatePartitions (key 37): adds partitions to topics.

use itertools::Itertools;
use strom_grpc_client::RetrySafety;
use strom_kafka_codec::messages::create_partitions_request::CreatePartitionsTopic;
use strom_kafka_codec::messages::create_partitions_response::CreatePartitionsTopicResult;
use strom_kafka_codec::messages::{CreatePartitionsRequest, CreatePartitionsResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_proto::v1;
use strom_security::acl::{Operation, ResourceType};

use super::admin::{ApiError, Deadline, await_leaders, change, send_valid};
use super::call::unary;
use super::{Call, Start};

/// Clients handle THROTTLING_QUOTA_EXCEEDED from this version on.
const QUOTA_SINCE_VERSION: i16 = 3;

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: CreatePartitionsRequest) -> CreatePartitionsResponse {
    let deadline = Deadline::of_request(request.timeout_ms);
    let names: Vec<ByteStr> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let image = call.gateway.metadata().image();
    let validate_only = request.validate_only;
    let topics = request.topics.into_iter().map(|topic| {
        let allowed = call.check(Operation::Alter, ResourceType::Topic, &topic.name);
        allowed.map_err(|code| ApiError::refused(code, "The topic authorization is failed."))?;
        let present = image
            .topic_by_name(&topic.name)
            .map_or(0, |known| known.partitions.len());
        let wanted = usize::try_from(topic.count).unwrap_or(0);
        if !validate_only {
            call.admit_partitions(wanted.saturating_sub(present), QUOTA_SINCE_VERSION)?;
        }
        Ok(new_partitions(topic))
    });
    let answers = send_valid(topics, |topics| create(&call, deadline, topics, validate_only)).await;
    let results = names.into_iter().zip(answers).map(|(name, answer)| {
        let outcome = answer.map_or_else(|refused| refused, |()| ApiError::of_item(None));
        CreatePartitionsTopicResult {
            name,
            error_code: outcome.code(),
            error_message: outcome.message,
        }
    });
    CreatePartitionsResponse {
        // As in Kafka, the same error for the same topic is returned once.
        results: results
            .unique_by(|result| (result.name.clone(), result.error_code))
            .collect(),
        ..Default::default()
    }
}

/// The request lists the replicas of the new partitions only. The controllers number the partitions.
fn new_partitions(topic: CreatePartitionsTopic) -> v1::NewPartitions {
    let assignments = topic.assignments.unwrap_or_default();
    let numbered = (0..).zip(assignments);
    v1::NewPartitions {
        name: String::from(topic.name),
        count: topic.count,
        assignments: numbered
            .map(|(partition, assignment)| v1::ReplicaAssignment {
                partition,
                brokers: assignment.broker_ids,
            })
            .collect(),
    }
}

/// Returns one result for each topic, in order.
async fn create(
    call: &Call,
    deadline: Deadline,
    topics: Vec<v1::NewPartitions>,
    validate_only: bool,
) -> Result<Vec<Result<(), ApiError>>, ApiError> {
    let request = v1::CreatePartitionsRequest {
        topics,
        validate_only,
    };
    // A retry would fail because the first call has succeeded.
    let changed = change(
        call,
        deadline,
        RetrySafety::Once,
        request,
        |mut stub, request| async move { stub.create_partitions(request).await },
    )
    .await?;
    let results = &changed.reply.results;
    if !validate_only {
        let grown = results.iter().filter(|result| result.error.is_none());
        let grown: Vec<&str> = grown.map(|result| result.name.as_str()).collect();
        await_leaders(call, deadline, changed.reply.metadata_offset, &grown).await;
    }
    let answers = results
        .iter()
        .map(|result| changed.outcome(result.error.as_ref()).ok(()));
    Ok(answers.collect())
}
