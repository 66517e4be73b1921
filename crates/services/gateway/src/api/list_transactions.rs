//! ListTransactions (key 66): lists the transactional ids that the addressed broker coordinates. A bootstrap address
//! lists those of all brokers.

use itertools::Itertools;
use strom_kafka_codec::messages::list_transactions_response::TransactionState;
use strom_kafka_codec::messages::{ListTransactionsRequest, ListTransactionsResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_proto::convert::error_code;
use strom_proto::v1;
use strom_security::acl::{Operation, ResourceType};
use strom_types::ErrorCode;

use super::call::unary;
use super::concurrent::join_all;
use super::coordinators::COORDINATOR_TIMEOUT;
use super::nodes::addressed_brokers;
use super::transactions::lacks_transactions;
use super::{Call, Start};
use crate::brokers::Broker;
use crate::error_codes::{coordinator_call_code, coordinator_code, kafka};

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: ListTransactionsRequest) -> ListTransactionsResponse {
    let image = call.gateway.metadata().image();
    let mut response = ListTransactionsResponse::default();
    if lacks_transactions(&image) {
        // Without transactions there is nothing to list, and older brokers do not support the call.
        return response;
    }
    let message = v1::ListTransactionsRequest {
        states: request.state_filters.into_iter().map(String::from).collect(),
        producer_ids: request.producer_id_filters,
        duration_ms: request.duration_filter,
        id_pattern: request.transactional_id_pattern.map(String::from),
    };
    let asked = addressed_brokers(&call, &image)
        .into_iter()
        .map(|broker| list(broker, message.clone()));
    let mut unknown_states = Vec::new();
    for answer in join_all(asked).await {
        match answer {
            Ok(listed) => {
                unknown_states.extend(listed.unknown_states);
                let seen = listed.transactions.into_iter().filter(|listed| {
                    let id = &listed.transactional_id;
                    call.may(Operation::Describe, ResourceType::TransactionalId, id)
                });
                response.transaction_states.extend(seen.map(state));
            }
            // Kafka's clients use the partial list, and retry.
            Err(code) if response.error_code == 0 => response.error_code = kafka(code),
            Err(_) => {}
        }
    }
    response.unknown_state_filters = unknown_states.into_iter().unique().map(ByteStr::from).collect();
    response
}

async fn list(
    broker: Broker,
    request: v1::ListTransactionsRequest,
) -> Result<v1::ListTransactionsReply, ErrorCode> {
    let reply = broker.transactions(COORDINATOR_TIMEOUT, |mut stub| async move {
        stub.list_transactions(request).await
    });
    let reply = reply.await.map_err(|error| coordinator_call_code(&error))?;
    match coordinator_code(error_code(reply.error)) {
        ErrorCode::None => Ok(reply),
        code => Err(code),
    }
}

fn state(listed: v1::ListedTransaction) -> TransactionState {
    TransactionState {
        transactional_id: ByteStr::from(listed.transactional_id),
        producer_id: listed.producer_id,
        transaction_state: ByteStr::from(listed.state),
    }
}
