//! Asks the controller for drains and rebalances, if the cluster supports that.

use std::collections::{BTreeMap, BTreeSet};

use strom_kafka_client::admin::cluster::{alter_moves, describe_moves, has_controller_moves};
use strom_kafka_client::admin::reassignments::Reassignment;
use strom_kafka_client::{Client, KafkaError, TopicPartition};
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

/// A broker whose drain would move one of these partitions again if its move were cancelled.
pub fn draining_broker(
    requests: &DescribeMovesResponse,
    moving: &BTreeMap<TopicPartition, Reassignment>,
) -> Option<i32> {
    let mut leaving = moving.values().flat_map(|one| &one.removing);
    leaving.find(|id| requests.draining.contains(id)).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_move_away_from_a_drained_broker_belongs_to_its_drain() {
        let one = Reassignment {
            target: vec![1],
            adding: vec![1],
            removing: vec![3],
        };
        let moving = BTreeMap::from([(TopicPartition::new("t", 0), one)]);
        for (id, expected) in [(2, None), (3, Some(3))] {
            let requests = DescribeMovesResponse {
                draining: vec![id],
                ..Default::default()
            };
            assert_eq!(draining_broker(&requests, &moving), expected);
        }
    }
}
