//! AddPartitionsToTxn (key 24): adds partitions to a transaction. Clients use versions 0 to 3, for one transaction.
//! From version 4 on, a request may name several.

use futures::stream::{self, StreamExt};
use strom_kafka_codec::Decoder;
use strom_kafka_codec::messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use strom_kafka_codec::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use strom_kafka_codec::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use strom_metadata::Image;
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_security::acl::{Operation, ResourceType};
use strom_types::{ErrorCode, TopicId, is_internal_topic};

use super::call::unary;
use super::coordinators::{COORDINATOR_TIMEOUT, partition_codes, transaction_coordinator};
use super::transactions::producer;
use super::{Call, Start};
use crate::error_codes::kafka;

const BATCHES_SINCE_VERSION: i16 = 4;
/// Number of transactions of one request that are handled at the same time.
const TRANSACTIONS_AT_ONCE: usize = 16;

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: AddPartitionsToTxnRequest) -> AddPartitionsToTxnResponse {
    if call.version < BATCHES_SINCE_VERSION {
        let only = AddPartitionsToTxnTransaction {
            transactional_id: request.v3_and_below_transactional_id,
            producer_id: request.v3_and_below_producer_id,
            producer_epoch: request.v3_and_below_producer_epoch,
            verify_only: false,
            topics: request.v3_and_below_topics,
        };
        return AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below: add(&call, only).await.topic_results,
            ..Default::default()
        };
    }
    // Only brokers send requests for several transactions.
    if let Err(code) = call.check_cluster(Operation::ClusterAction) {
        return AddPartitionsToTxnResponse {
            error_code: kafka(code),
            ..Default::default()
        };
    }
    let added = request
        .transactions
        .into_iter()
        .map(|transaction| add(&call, transaction));
    AddPartitionsToTxnResponse {
        results_by_transaction: stream::iter(added).buffered(TRANSACTIONS_AT_ONCE).collect().await,
        ..Default::default()
    }
}

async fn add(call: &Call, transaction: AddPartitionsToTxnTransaction) -> AddPartitionsToTxnResult {
    let image = call.gateway.metadata().image();
    let codes = match refused(call, &image, &transaction) {
        Some(codes) => codes,
        None => send(call, &image, &transaction).await,
    };
    let mut codes = codes.into_iter();
    let topics = transaction.topics.into_iter();
    AddPartitionsToTxnResult {
        transactional_id: transaction.transactional_id,
        topic_results: topics
            .map(|topic| AddPartitionsToTxnTopicResult {
                name: topic.name,
                results_by_partition: topic
                    .partitions
                    .into_iter()
                    .zip(codes.by_ref())
                    .map(|(partition_index, code)| AddPartitionsToTxnPartitionResult {
                        partition_index,
                        partition_error_code: kafka(code),
                    })
                    .collect(),
            })
            .collect(),
    }
}

/// Returns the error codes if a partition cannot be written to. Then no other partition is added either.
fn refused(
    call: &Call,
    image: &Image,
    transaction: &AddPartitionsToTxnTransaction,
) -> Option<Vec<ErrorCode>> {
    let id = &transaction.transactional_id;
    let is_client = call.version < BATCHES_SINCE_VERSION;
    if is_client && let Err(code) = call.check(Operation::Write, ResourceType::TransactionalId, id) {
        let partitions = transaction.topics.iter().flat_map(|topic| &topic.partitions);
        return Some(partitions.map(|_| code).collect());
    }
    let mut codes = Vec::new();
    for topic in &transaction.topics {
        let found = if !is_client {
            image
                .topic_by_name(&topic.name)
                .ok_or(ErrorCode::UnknownTopicOrPartition)
        } else if is_internal_topic(&topic.name) {
            // Only coordinators write to internal topics.
            Err(ErrorCode::TopicAuthorizationFailed)
        } else {
            call.topic_by_name(image, &topic.name, Operation::Write)
        };
        codes.extend(topic.partitions.iter().map(|partition| match found {
            Err(code) => code,
            Ok(topic) if topic.partitions.contains_key(partition) => ErrorCode::OperationNotAttempted,
            Ok(_) => ErrorCode::UnknownTopicOrPartition,
        }));
    }
    let is_refused = codes.iter().any(|code| *code != ErrorCode::OperationNotAttempted);
    is_refused.then_some(codes)
}

/// Returns one code for each partition.
async fn send(call: &Call, image: &Image, transaction: &AddPartitionsToTxnTransaction) -> Vec<ErrorCode> {
    let count = transaction
        .topics
        .iter()
        .map(|topic| topic.partitions.len())
        .sum();
    if count == 0 {
        return Vec::new();
    }
    let broker = match transaction_coordinator(call, image, &transaction.transactional_id) {
        Ok(broker) => broker,
        Err(code) => return vec![code; count],
    };
    let topic_id = |name: &str| image.topic_by_name(name).map_or(TopicId::ZERO, |topic| topic.id);
    let topics = transaction.topics.iter().map(|topic| v1::TxnTopic {
        topic: topic.name.to_string(),
        partitions: topic.partitions.clone(),
        topic_id: topic_id_bytes(topic_id(&topic.name)),
    });
    let request = v1::AddPartitionsToTxnRequest {
        transactional_id: transaction.transactional_id.to_string(),
        producer: producer(transaction.producer_id, transaction.producer_epoch),
        topics: topics.collect(),
        verify_only: transaction.verify_only,
        transaction_version: if call.version < BATCHES_SINCE_VERSION {
            0
        } else {
            2
        },
    };
    let reply = broker.transactions(COORDINATOR_TIMEOUT, |mut stub| async move {
        stub.add_partitions_to_txn(request).await
    });
    partition_codes(reply.await.map(|reply| reply.errors), count)
}
