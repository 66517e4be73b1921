//! InitProducerId (key 22): assigns producer ids. Idempotent producers get one from any broker, transactional producers
//! from their coordinator.

use std::time::Duration;

use strom_grpc_client::CallError;
use strom_kafka_codec::Decoder;
use strom_kafka_codec::messages::{InitProducerIdRequest, InitProducerIdResponse};
use strom_metadata::Image;
use strom_proto::convert::error_code;
use strom_proto::v1;
use strom_security::acl::{Operation, ResourceType};
use strom_types::{BrokerId, ErrorCode};
use tokio::time::Instant;
use tracing::debug;

use super::call::unary;
use super::coordinators::{COORDINATOR_TIMEOUT, transaction_coordinator};
use super::transactions::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID, id_and_epoch, producer};
use super::{Call, Start};
use crate::brokers::Broker;
use crate::error_codes::{coordinator_call_code, coordinator_code, kafka, producer_id_code};

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(6);
const TIMEOUT: Duration = Duration::from_secs(12);

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: InitProducerIdRequest) -> InitProducerIdResponse {
    let (error, (producer_id, producer_epoch)) = match identify(&call, &request).await {
        Ok(given) => (ErrorCode::None, given),
        Err(code) => (code, (NO_PRODUCER_ID, NO_PRODUCER_EPOCH)),
    };
    InitProducerIdResponse {
        error_code: kafka(error),
        producer_id,
        producer_epoch,
        ..Default::default()
    }
}

/// Returns the producer's id and epoch.
async fn identify(call: &Call, request: &InitProducerIdRequest) -> Result<(i64, i16), ErrorCode> {
    if (request.producer_id == NO_PRODUCER_ID) != (request.producer_epoch == NO_PRODUCER_EPOCH) {
        return Err(ErrorCode::InvalidRequest);
    }
    match request.transactional_id.as_deref() {
        Some("") => Err(ErrorCode::InvalidRequest),
        Some(transactional_id) => {
            call.check(Operation::Write, ResourceType::TransactionalId, transactional_id)?;
            init_transactions(call, request, transactional_id).await
        }
        None => {
            // A client that may write to at least one topic may use an idempotent producer.
            let may = call.may_on_cluster(Operation::IdempotentWrite)
                || call.may_with_any(Operation::Write, ResourceType::Topic);
            if !may {
                call.check_cluster(Operation::IdempotentWrite)?;
            }
            idempotent(call).await
        }
    }
}

/// Aborts the open transaction of the previous producer with this transactional id. A lost call can be repeated.
async fn init_transactions(
    call: &Call,
    request: &InitProducerIdRequest,
    transactional_id: &str,
) -> Result<(i64, i16), ErrorCode> {
    let image = call.gateway.metadata().image();
    let broker = transaction_coordinator(call, &image, transactional_id)?;
    let message = v1::InitTransactionsRequest {
        transactional_id: transactional_id.to_owned(),
        timeout_ms: request.transaction_timeout_ms,
        producer: match request.producer_id {
            NO_PRODUCER_ID => None,
            id => producer(id, request.producer_epoch),
        },
        ..Default::default()
    };
    let reply = broker.transactions(COORDINATOR_TIMEOUT, |mut stub| async move {
        stub.init_transactions(message).await
    });
    let reply = reply.await.map_err(|error| coordinator_call_code(&error))?;
    match (coordinator_code(error_code(reply.error)), reply.producer) {
        (ErrorCode::None, None) => Err(ErrorCode::CoordinatorNotAvailable),
        (ErrorCode::None, given) => Ok(id_and_epoch(given)),
        // The broker does not know the cluster's new feature level yet.
        (ErrorCode::UnsupportedVersion, _) => Err(ErrorCode::CoordinatorLoadInProgress),
        (code, _) => Err(code),
    }
}

async fn idempotent(call: &Call) -> Result<(i64, i16), ErrorCode> {
    let image = call.gateway.metadata().image();
    let deadline = Instant::now() + TIMEOUT;
    let mut last = ErrorCode::CoordinatorLoadInProgress;
    // Losing an id is harmless, so the next broker is tried after a failure.
    for broker in candidates(call, &image) {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            break;
        }
        match allocate_from(&broker, left.min(ATTEMPT_TIMEOUT)).await {
            Ok(given) => {
                let epoch = i16::try_from(given.producer_epoch).unwrap_or(0);
                return Ok((given.producer_id, epoch));
            }
            Err(error) => {
                debug!(broker = broker.id.get(), %error, "cannot get a producer id from a broker");
                last = producer_id_code(error.code());
            }
        }
    }
    Err(last)
}

async fn allocate_from(broker: &Broker, limit: Duration) -> Result<v1::InitProducerIdReply, CallError> {
    let request = v1::InitProducerIdRequest {
        producer_id: NO_PRODUCER_ID,
        producer_epoch: i32::from(NO_PRODUCER_EPOCH),
    };
    let reply = broker
        .control(
            limit,
            |mut stub| async move { stub.init_producer_id(request).await },
        )
        .await?;
    match &reply.error {
        Some(error) if !error_code(error.code).is_none() => Err(CallError::Refused(error.clone())),
        _ => Ok(reply),
    }
}

/// The broker whose address the client used, followed by the other live brokers.
fn candidates(call: &Call, image: &Image) -> Vec<Broker> {
    let addressed = call.addressed_broker();
    let mut live: Vec<BrokerId> = image.live_brokers().map(|broker| broker.id).collect();
    live.sort_by_key(|id| (Some(*id) != addressed, *id));
    live.into_iter()
        .filter_map(|id| call.gateway.brokers().get(image, id))
        .collect()
}
