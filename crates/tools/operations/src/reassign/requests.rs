//! Asks the controller for drains and rebalances, if the cluster supports that.

use std::collections::BTreeSet;

use strom_kafka_client::admin::cluster::{alter_moves, describe_moves, has_controller_moves};
use strom_kafka_client::{Client, KafkaError};
use strom_kafka_codec::messages::{AlterMovesRequest, DescribeMovesResponse};

/// Returns whether the controller carries out the moves.
pub(super) async fn request(
    client: &Client,
    brokers: Vec<i32>,
    rebalance: bool,
    rate: Option<usize>,
) -> Result<bool, KafkaError> {
    if !has_controller_moves(client).await? {
        return Ok(false);
    }
    let request = AlterMovesRequest {
        brokers,
        rebalance,
        bytes_per_second: i64::try_from(rate.unwrap_or(0)).unwrap_or(i64::MAX),
        cancel: false,
    };
    alter_moves(client, &request).await?;
    Ok(true)
}

/// Returns false if the caller must move the replicas itself.
pub async fn request_rebalance(client: &Client, rate: Option<usize>) -> Result<bool, KafkaError> {
    request(client, Vec::new(), true, rate).await
}

/// Empty if the cluster does not store requests.
pub async fn move_requests(client: &Client) -> Result<DescribeMovesResponse, KafkaError> {
    match has_controller_moves(client).await? {
        true => describe_moves(client).await,
        false => Ok(DescribeMovesResponse::default()),
    }
}

/// Ends the drains of these brokers. `None` ends all drains and the rebalance. Running reassignments continue.
pub async fn cancel_requests(client: &Client, brokers: Option<&BTreeSet<i32>>) -> Result<(), KafkaError> {
    let mut running = move_requests(client).await?;
    running
        .draining
        .retain(|id| brokers.is_none_or(|chosen| chosen.contains(id)));
    let request = AlterMovesRequest {
        brokers: running.draining,
        rebalance: running.is_rebalancing && brokers.is_none(),
        bytes_per_second: 0,
        cancel: true,
    };
    if request.brokers.is_empty() && !request.rebalance {
        return Ok(());
    }
    alter_moves(client, &request).await
}
