//! AddOffsetsToTxn (key 25): adds a group's offsets to a transaction.

use strom_kafka_codec::Decoder;
use strom_kafka_codec::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use strom_proto::convert::error_code;
use strom_proto::v1;
use strom_security::acl::{Operation, ResourceType};
use strom_types::{ErrorCode, GROUP_METADATA_TOPIC};

use super::auto_create_topics::create_coordinator_topic;
use super::call::unary;
use super::coordinators::{COORDINATOR_TIMEOUT, transaction_coordinator};
use super::transactions::producer;
use super::{Call, Start};
use crate::error_codes::{coordinator_call_code, coordinator_code, kafka};

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: AddOffsetsToTxnRequest) -> AddOffsetsToTxnResponse {
    let code = add(&call, request).await.err().unwrap_or(ErrorCode::None);
    AddOffsetsToTxnResponse {
        error_code: kafka(code),
        ..Default::default()
    }
}

async fn add(call: &Call, request: AddOffsetsToTxnRequest) -> Result<(), ErrorCode> {
    let id = &request.transactional_id;
    call.check(Operation::Write, ResourceType::TransactionalId, id)?;
    call.check(Operation::Read, ResourceType::Group, &request.group_id)?;
    let image = call.gateway.metadata().image();
    let broker = transaction_coordinator(call, &image, &request.transactional_id)?;
    // The transaction needs the group's partition, perhaps before any client has looked up the group's coordinator.
    create_coordinator_topic(call, GROUP_METADATA_TOPIC).await;
    let message = v1::AddOffsetsToTxnRequest {
        transactional_id: String::from(request.transactional_id),
        producer: producer(request.producer_id, request.producer_epoch),
        group_id: String::from(request.group_id),
    };
    let reply = broker.transactions(COORDINATOR_TIMEOUT, |mut stub| async move {
        stub.add_offsets_to_txn(message).await
    });
    let reply = reply.await.map_err(|error| coordinator_call_code(&error))?;
    match coordinator_code(error_code(reply.error)) {
        ErrorCode::None => Ok(()),
        code => Err(code),
    }
}
