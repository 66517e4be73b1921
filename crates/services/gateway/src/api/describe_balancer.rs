//! DescribeBalancer (key 20003, only in Strom): what the balancer is doing, or why it waits.

use strom_grpc_client::RetrySafety;
use strom_kafka_codec::messages::describe_balancer_response::BalancerObstacle;
use strom_kafka_codec::messages::{DescribeBalancerRequest, DescribeBalancerResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_proto::v1;

use super::admin::{ADMIN_TIMEOUT, ApiError};
use super::call::unary;
use super::{Call, Start};
use crate::slow_requests::{Service, timed_call};

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, _: DescribeBalancerRequest) -> DescribeBalancerResponse {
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
            DescribeBalancerResponse {
                error_code: error.code(),
                error_message: error.message,
                ..Default::default()
            }
        }
    }
}

fn response(status: v1::DescribeBalancerReply) -> DescribeBalancerResponse {
    let obstacles = status.obstacles.into_iter().map(|obstacle| BalancerObstacle {
        reason: ByteStr::from(obstacle.reason),
        broker_id: obstacle.broker_id.unwrap_or(-1),
        message: ByteStr::from(obstacle.message),
    });
    let signed = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    DescribeBalancerResponse {
        mode: ByteStr::from(status.mode),
        rule: (!status.rule.is_empty()).then(|| ByteStr::from(status.rule)),
        moves_running: i32::try_from(status.moves_running).unwrap_or(i32::MAX),
        moves_waiting: i32::try_from(status.moves_waiting).unwrap_or(i32::MAX),
        bytes_left: signed(status.bytes_left),
        time_left_ms: status.time_left_ms.map_or(-1, signed),
        obstacles: obstacles.collect(),
        ..Default::default()
    }
}
