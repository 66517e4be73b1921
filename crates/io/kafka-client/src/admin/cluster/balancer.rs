//! What the balancer is doing, or why it waits. Only Strom has this request.

use serde::Serialize;
use strom_kafka_codec::messages::{DescribeBalancerRequest, DescribeBalancerResponse};

use super::supports_level;
use crate::{Client, Deadline, KafkaError, Target};

const DESCRIBE_BALANCER_LEVEL: i16 = 9;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct BalancerStatus {
    /// `repair` or `full`.
    pub mode: String,
    /// `repair`, `free_space`, `drain`, `rebalance` or `balance`. `None` if the balancer has no moves of its own.
    pub rule: Option<String>,
    /// Reassignments in progress, including manual ones.
    pub moves_running: i32,
    pub moves_waiting: i32,
    pub bytes_left: u64,
    pub time_left_ms: Option<u64>,
    pub obstacles: Vec<BalancerObstacle>,
}

/// A reason why replicas do not move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct BalancerObstacle {
    pub reason: String,
    pub broker: Option<i32>,
    pub message: String,
}

/// `None` if the balancer is off, or the server has none.
pub async fn describe_balancer(client: &Client) -> Result<Option<BalancerStatus>, KafkaError> {
    let subject = "describing the balancer";
    if !supports_level(client, DESCRIBE_BALANCER_LEVEL, subject).await? {
        return Ok(None);
    }
    let build = |_: i16, _: Deadline| DescribeBalancerRequest::default();
    let failure = |response: &DescribeBalancerResponse| {
        KafkaError::from_code(subject, response.error_code, response.error_message.as_deref())
    };
    let response = client.request_ok(Target::Any, subject, build, failure).await?;
    let obstacles = response.obstacles.iter().map(|obstacle| BalancerObstacle {
        reason: obstacle.reason.to_string(),
        broker: Some(obstacle.broker_id).filter(|id| *id >= 0),
        message: obstacle.message.to_string(),
    });
    Ok((response.mode != "off").then(|| BalancerStatus {
        mode: response.mode.to_string(),
        rule: response.rule.as_ref().map(ToString::to_string),
        moves_running: response.moves_running,
        moves_waiting: response.moves_waiting,
        bytes_left: u64::try_from(response.bytes_left).unwrap_or(0),
        time_left_ms: u64::try_from(response.time_left_ms).ok(),
        obstacles: obstacles.collect(),
    }))
}
