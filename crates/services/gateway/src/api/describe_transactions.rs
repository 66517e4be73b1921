//! DescribeTransactions (key 65): returns the state of transactional ids. Each state comes from the id's coordinator
//! (KIP-664).

use itertools::Itertools;
use strom_kafka_codec::messages::describe_transactions_response::{TopicData, TransactionState};
use strom_kafka_codec::messages::{DescribeTransactionsRequest, DescribeTransactionsResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_proto::convert::error_code;
use strom_proto::v1;
use strom_security::acl::{Operation, ResourceType};
use strom_types::ErrorCode;

use super::call::unary;
use super::coordinators::{COORDINATOR_TIMEOUT, transaction_coordinator};
use super::fan_out::fan_out;
use super::transactions::id_and_epoch;
use super::{Call, Start};
use crate::error_codes::{coordinator_call_code, coordinator_code, kafka};

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: DescribeTransactionsRequest) -> DescribeTransactionsResponse {
    let image = call.gateway.metadata().image();
    // An id that is requested twice is described once, because descriptions can be large.
    let named: Vec<ByteStr> = request.transactional_ids.into_iter().unique().collect();
    let requested = named
        .iter()
        .map(|id| {
            call.check(Operation::Describe, ResourceType::TransactionalId, id)?;
            Ok((transaction_coordinator(&call, &image, id)?, id.to_string()))
        })
        .collect();
    let send = |broker: crate::brokers::Broker, transactional_ids| async move {
        let request = v1::DescribeTransactionsRequest { transactional_ids };
        let reply = broker.transactions(COORDINATOR_TIMEOUT, |mut stub| async move {
            stub.describe_transactions(request).await
        });
        Ok(reply.await?.transactions)
    };
    let answers = fan_out(requested, coordinator_call_code, send).await;
    let states = named.into_iter().zip(answers).map(|(id, answer)| {
        let described = answer.and_then(|found| match coordinator_code(error_code(found.error)) {
            ErrorCode::None => Ok(without_hidden(&call, found)),
            code => Err(code),
        });
        state(id, described)
    });
    DescribeTransactionsResponse {
        transaction_states: states.collect(),
        ..Default::default()
    }
}

/// Removes the topics that the client may not describe.
fn without_hidden(call: &Call, mut found: v1::TransactionDescription) -> v1::TransactionDescription {
    let sees = |topic: &str| call.may(Operation::Describe, ResourceType::Topic, topic);
    found.topics.retain(|topic| sees(&topic.topic));
    found
}

fn state(
    transactional_id: ByteStr,
    described: Result<v1::TransactionDescription, ErrorCode>,
) -> TransactionState {
    let found = match described {
        Ok(found) => found,
        Err(code) => {
            return TransactionState {
                error_code: kafka(code),
                transactional_id,
                ..Default::default()
            };
        }
    };
    let (producer_id, producer_epoch) = id_and_epoch(found.producer);
    let topics = found.topics.into_iter().map(|topic| TopicData {
        topic: ByteStr::from(topic.topic),
        partitions: topic.partitions,
    });
    TransactionState {
        error_code: 0,
        transactional_id,
        transaction_state: ByteStr::from(found.state),
        transaction_timeout_ms: found.timeout_ms,
        transaction_start_time_ms: found.start_time_ms,
        producer_id,
        producer_epoch,
        topics: topics.collect(),
    }
}
