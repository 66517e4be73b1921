//! GetTelemetrySubscriptions (key 71) and PushTelemetry (key 72): clients push their own metrics (KIP-714).

use strom_kafka_codec::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest,
    PushTelemetryResponse,
};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_records::Codec;

use super::call::unary;
use super::{Call, Start};
use crate::error_codes::kafka;

/// In Kafka's order of preference. Clients use the first one that they support.
const CODECS: [Codec; 4] = [Codec::Zstd, Codec::Lz4, Codec::Gzip, Codec::Snappy];

pub(super) fn subscriptions(call: Call, body: Decoder) -> Start {
    unary(call, body, subscribe)
}

pub(super) fn push(call: Call, body: Decoder) -> Start {
    unary(call, body, receive)
}

async fn subscribe(
    call: Call,
    request: GetTelemetrySubscriptionsRequest,
) -> GetTelemetrySubscriptionsResponse {
    let telemetry = call.gateway.client_telemetry();
    let image = call.gateway.metadata().peek();
    match telemetry.subscribe(&call.connection, &image, request.client_instance_id) {
        Ok((client_instance_id, requested)) => GetTelemetrySubscriptionsResponse {
            client_instance_id,
            subscription_id: requested.subscription_id,
            accepted_compression_types: CODECS
                .iter()
                .filter_map(|codec| codec.id().try_into().ok())
                .collect(),
            push_interval_ms: requested.interval_ms,
            telemetry_max_bytes: i32::try_from(telemetry.bytes_max()).unwrap_or(i32::MAX),
            delta_temporality: true,
            requested_metrics: requested.metrics.into_iter().map(ByteStr::from).collect(),
            ..Default::default()
        },
        Err(code) => GetTelemetrySubscriptionsResponse {
            error_code: kafka(code),
            ..Default::default()
        },
    }
}

async fn receive(call: Call, request: PushTelemetryRequest) -> PushTelemetryResponse {
    let telemetry = call.gateway.client_telemetry();
    let image = call.gateway.metadata().peek();
    let pushed = telemetry.push(&call.connection, &image, &request);
    PushTelemetryResponse {
        error_code: pushed.err().map_or(0, kafka),
        ..Default::default()
    }
}
