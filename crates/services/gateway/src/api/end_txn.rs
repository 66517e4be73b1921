//! EndTxn (key 26): commits or aborts a transaction. From version 5 on, the reply has the epoch for the next
//! transaction (KIP-890).

use strom_kafka_codec::Decoder;
use strom_kafka_codec::messages::{EndTxnRequest, EndTxnResponse};
use strom_proto::convert::error_code;
use strom_proto::v1;
use strom_security::acl::{Operation, ResourceType};
use strom_types::ErrorCode;

use super::call::unary;
use super::coordinators::{COORDINATOR_TIMEOUT, transaction_coordinator};
use super::transactions::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID, id_and_epoch, producer};
use super::{Call, Start};
use crate::error_codes::{coordinator_call_code, coordinator_code, kafka};

/// From this version on, each transaction has its own epoch.
const EPOCHS_SINCE_VERSION: i16 = 5;

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: EndTxnRequest) -> EndTxnResponse {
    let (error, (producer_id, producer_epoch)) = match end(&call, request).await {
        Ok(next) => (ErrorCode::None, next),
        Err(code) => (code, (NO_PRODUCER_ID, NO_PRODUCER_EPOCH)),
    };
    EndTxnResponse {
        error_code: kafka(error),
        producer_id,
        producer_epoch,
        ..Default::default()
    }
}

/// Returns the producer id and epoch for the next transaction. A lost call can be repeated, because the coordinator
/// recognises a transaction that it has ended.
async fn end(call: &Call, request: EndTxnRequest) -> Result<(i64, i16), ErrorCode> {
    let id = &request.transactional_id;
    call.check(Operation::Write, ResourceType::TransactionalId, id)?;
    let image = call.gateway.metadata().image();
    let broker = transaction_coordinator(call, &image, &request.transactional_id)?;
    let message = v1::EndTxnRequest {
        transactional_id: String::from(request.transactional_id),
        producer: producer(request.producer_id, request.producer_epoch),
        committed: request.committed,
        transaction_version: if call.version < EPOCHS_SINCE_VERSION { 0 } else { 2 },
    };
    let reply = broker.transactions(COORDINATOR_TIMEOUT, |mut stub| async move {
        stub.end_txn(message).await
    });
    let reply = reply.await.map_err(|error| coordinator_call_code(&error))?;
    match coordinator_code(error_code(reply.error)) {
        ErrorCode::None => Ok(id_and_epoch(reply.producer)),
        code => Err(code),
    }
}
