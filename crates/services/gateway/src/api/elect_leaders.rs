//! ElectLeaders (key 43): starts preferred or unclean leader elections.
//!
//! For the partition of the metadata topic, the controllers' Raft leader hands over to the voter with the longest log,
//! because Kafka's protocol has no other request for that.

use strom_grpc_client::RetrySafety;
use strom_kafka_codec::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use strom_kafka_codec::messages::{ElectLeadersRequest, ElectLeadersResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_metadata::describe_election;
use strom_proto::v1;
use strom_proto::v1::change_quorum_request::Kind;
use strom_security::acl::Operation;
use strom_types::ErrorCode;
use uuid::Uuid;

use super::admin::{ApiError, Deadline, change};
use super::call::unary;
use super::describe_quorum::METADATA_TOPIC;
use super::raft_voters::change_quorum;
use super::{Call, Start};

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;
/// From this version on, the reply has an error code for the whole request.
const ERROR_SINCE_VERSION: i16 = 1;

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: ElectLeadersRequest) -> ElectLeadersResponse {
    let deadline = Deadline::of_request(request.timeout_ms);
    let all = request.topic_partitions.is_none();
    let named = request.topic_partitions.iter().flatten();
    let partitions: Vec<v1::TopicPartition> = named
        .flat_map(|topic| {
            topic.partitions.iter().map(|partition| v1::TopicPartition {
                topic: topic.topic.to_string(),
                partition: *partition,
            })
        })
        .collect();
    let quorum = |partition: &v1::TopicPartition| partition.topic == METADATA_TOPIC;
    let refused = call.check_cluster(Operation::Alter).err();
    let elected = match request.election_type {
        _ if let Some(code) = refused => Err(ApiError::refused(code, code.name())),
        PREFERRED if !partitions.is_empty() && partitions.iter().all(quorum) => {
            let any = (-1, Uuid::nil());
            let outcome = change_quorum(&call, deadline, None, Kind::TransferLeader, any).await;
            let each = partitions.iter().cloned();
            Ok(each.map(|partition| (partition, outcome.clone())).collect())
        }
        PREFERRED | UNCLEAN if all || !partitions.is_empty() => {
            elect(&call, deadline, request.election_type == UNCLEAN, &partitions).await
        }
        PREFERRED | UNCLEAN => Ok(Vec::new()),
        _ => Err(ApiError::refused(
            ErrorCode::InvalidRequest,
            "Unknown election type.",
        )),
    };
    match elected {
        Ok(results) => ElectLeadersResponse {
            replica_election_results: group(results),
            ..Default::default()
        },
        Err(outcome) => {
            let each = partitions
                .into_iter()
                .map(|partition| (partition, outcome.clone()));
            ElectLeadersResponse {
                error_code: if call.version >= ERROR_SINCE_VERSION {
                    outcome.code()
                } else {
                    0
                },
                replica_election_results: group(each.collect()),
                ..Default::default()
            }
        }
    }
}

type PartitionOutcome = (v1::TopicPartition, ApiError);

/// An empty list means all partitions.
async fn elect(
    call: &Call,
    deadline: Deadline,
    unclean: bool,
    partitions: &[v1::TopicPartition],
) -> Result<Vec<PartitionOutcome>, ApiError> {
    let request = v1::ElectLeadersRequest {
        unclean,
        partitions: partitions.to_vec(),
        all: partitions.is_empty(),
    };
    let changed = change(
        call,
        deadline,
        RetrySafety::Once,
        request,
        |mut stub, request| async move { stub.elect_leaders(request).await },
    )
    .await?;
    let outcome = |result: &v1::ElectLeadersResult| {
        let mut outcome = changed.outcome(result.error.as_ref());
        // Kafka's response has no other field for this. Its clients ignore the message of a success.
        if let Some(elected) = &result.elected {
            outcome
                .message
                .get_or_insert_with(|| ByteStr::from(describe_election(elected)));
        }
        Some((result.partition.clone()?, outcome))
    };
    Ok(changed.reply.results.iter().filter_map(outcome).collect())
}

/// Groups results by topic, in their order.
fn group(outcomes: Vec<PartitionOutcome>) -> Vec<ReplicaElectionResult> {
    let mut results: Vec<ReplicaElectionResult> = Vec::new();
    for (partition, outcome) in outcomes {
        let result = PartitionResult {
            partition_id: partition.partition,
            error_code: outcome.code(),
            error_message: outcome.message,
        };
        match results.last_mut() {
            Some(last) if last.topic == partition.topic.as_str() => last.partition_result.push(result),
            _ => results.push(ReplicaElectionResult {
                topic: ByteStr::from(partition.topic),
                partition_result: vec![result],
            }),
        }
    }
    results
}
