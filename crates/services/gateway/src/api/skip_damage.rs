//! SkipDamage (key 20009, only in Strom): shows or gives up damaged records that no replica has.

use std::time::Duration;

use strom_kafka_codec::Decoder;
use strom_kafka_codec::messages::skip_damage_response::LostOffsets;
use strom_kafka_codec::messages::{SkipDamageRequest, SkipDamageResponse};
use strom_proto::v1;

use super::admin::ApiError;
use super::call::unary;
use super::fan_out::Leaders;
use super::{Call, Start};

/// The leader reads and writes a whole segment.
const TIMEOUT: Duration = Duration::from_secs(300);

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: SkipDamageRequest) -> SkipDamageResponse {
    let lost = |range: &v1::DamagedOffsets| LostOffsets {
        start_offset: range.start,
        end_offset: range.end,
    };
    match call_leader(&call, &request).await {
        Ok(reply) => SkipDamageResponse {
            ranges: reply.ranges.iter().map(lost).collect(),
            ..Default::default()
        },
        Err(error) => SkipDamageResponse {
            error_code: error.code(),
            error_message: error.message,
            ..Default::default()
        },
    }
}

async fn call_leader(call: &Call, request: &SkipDamageRequest) -> Result<v1::SkipDamageReply, ApiError> {
    let image = call.gateway.metadata().image();
    let leader = Leaders::new(call, &image, None).find(&request.topic, request.partition);
    let (broker, key) =
        leader.map_err(|code| ApiError::refused(code, "The partition does not exist, or has no leader."))?;
    let confirmed = Vec::from_iter(request.confirmed.iter().map(|range| v1::DamagedOffsets {
        start: range.start_offset,
        end: range.end_offset,
    }));
    let request = v1::SkipDamageRequest {
        key: Some(key),
        confirmed,
    };
    let reply = broker.control(TIMEOUT, |mut stub| async move { stub.skip_damage(request).await });
    reply.await.map_err(|error| ApiError::of_call(&error))
}
