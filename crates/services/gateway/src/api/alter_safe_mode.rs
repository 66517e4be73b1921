//! AlterSafeMode (key 20006, only in Strom): pauses or continues all automatic deletion.

use strom_grpc_client::RetrySafety;
use strom_kafka_codec::Decoder;
use strom_kafka_codec::messages::{AlterSafeModeRequest, AlterSafeModeResponse};
use strom_proto::v1;

use super::admin::{ADMIN_TIMEOUT, Deadline, change};
use super::call::unary;
use super::{Call, Start};

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: AlterSafeModeRequest) -> AlterSafeModeResponse {
    let changed = change(
        &call,
        Deadline::after(ADMIN_TIMEOUT),
        RetrySafety::Idempotent,
        v1::AlterSafeModeRequest {
            is_on: request.enabled,
        },
        |mut stub, request| async move { stub.alter_safe_mode(request).await },
    );
    let outcome = changed
        .await
        .map_or_else(|failed| failed, |changed| changed.outcome(None));
    AlterSafeModeResponse {
        error_code: outcome.code(),
        error_message: outcome.message,
        ..Default::default()
    }
}
