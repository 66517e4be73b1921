//! AlterMoves and DescribeMoves (keys 20007 and 20008, only in Strom): the controller's drains and rebalances.

use strom_grpc_client::RetrySafety;
use strom_kafka_codec::messages::describe_moves_response::{DescribedDrain, StuckMove};
use strom_kafka_codec::messages::{
    AlterMovesRequest, AlterMovesResponse, DescribeMovesRequest, DescribeMovesResponse,
};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_proto::v1;

use super::admin::{ADMIN_TIMEOUT, ApiError, Deadline, change};
use super::call::unary;
use super::{Call, Start};
use crate::slow_requests::{Service, timed_call};

pub(super) fn alter(call: Call, body: Decoder) -> Start {
    unary(call, body, handle_alter)
}

pub(super) fn describe(call: Call, body: Decoder) -> Start {
    unary(call, body, handle_describe)
}

async fn handle_alter(call: Call, request: AlterMovesRequest) -> AlterMovesResponse {
    let changed = change(
        &call,
        Deadline::after(ADMIN_TIMEOUT),
        RetrySafety::Idempotent,
        v1::AlterMovesRequest {
            brokers: request.brokers,
            rebalance: request.rebalance,
            throttle: u64::try_from(request.bytes_per_second).unwrap_or(0),
            cancel: request.cancel,
        },
        |mut stub, request| async move { stub.alter_moves(request).await },
    );
    let outcome = changed
        .await
        .map_or_else(|failed| failed, |changed| changed.outcome(None));
    AlterMovesResponse {
        error_code: outcome.code(),
        error_message: outcome.message,
        ..Default::default()
    }
}

async fn handle_describe(call: Call, _: DescribeMovesRequest) -> DescribeMovesResponse {
    let reply = call.gateway.controller().call(
        ADMIN_TIMEOUT,
        RetrySafety::Idempotent,
        v1::DescribeBalancerRequest {},
        |mut stub, request| async move { stub.describe_balancer(request).await },
    );
    match timed_call(Service::Controller, call.gateway.clock(), reply).await {
        Ok(status) => response(status),
        Err(error) => {
            let error = ApiError::of_call(&error);
            DescribeMovesResponse {
                error_code: error.code(),
                error_message: error.message,
                ..Default::default()
            }
        }
    }
}

fn response(status: v1::DescribeBalancerReply) -> DescribeMovesResponse {
    let signed = |count: u32| i32::try_from(count).unwrap_or(i32::MAX);
    let stuck = |stuck: v1::StuckMove| StuckMove {
        topic: ByteStr::from(stuck.topic),
        partition: stuck.partition,
        reason: ByteStr::from(stuck.reason),
    };
    let drains = status.drains.into_iter().map(|drain| DescribedDrain {
        broker_id: drain.broker_id,
        moving: signed(drain.moving),
        waiting: signed(drain.waiting),
        stuck: signed(drain.stuck),
        first_stuck: drain.first_stuck.into_iter().map(stuck).collect(),
    });
    let requests = status.requests.unwrap_or_default();
    let throttle = if requests.is_stuck { 0 } else { requests.throttle };
    DescribeMovesResponse {
        draining: requests.draining,
        is_rebalancing: requests.is_rebalancing,
        rebalance_failure: ByteStr::from(requests.rebalance_failure),
        bytes_per_second: i64::try_from(throttle).unwrap_or(i64::MAX),
        is_planned: status.planned_version == requests.version,
        moves_left: signed(status.moves_running.saturating_add(status.moves_waiting)),
        drains: drains.collect(),
        ..Default::default()
    }
}
