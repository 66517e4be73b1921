//! Starts the moves of a plan in rounds, so that only some partitions move at the same time.

use std::collections::BTreeMap;

use strom_kafka_client::{Client, KafkaError, TopicPartition};
use strom_replica_planner::Move;

/// Number of partitions that move at the same time.
pub const ROUND: usize = 100;

/// How many moves may start while `moving` are in progress. The next ones start when half of a round is done.
pub fn next_round_size(moving: usize) -> usize {
    if moving <= ROUND / 2 { ROUND - moving } else { 0 }
}

/// Returns the moves that the cluster has refused.
pub async fn start_moves(
    client: &Client,
    moves: &[Move],
) -> Result<BTreeMap<TopicPartition, KafkaError>, KafkaError> {
    let targets: Vec<_> = moves
        .iter()
        .map(|planned| (planned.key.clone(), planned.to.clone()))
        .collect();
    if targets.is_empty() {
        return Ok(BTreeMap::new());
    }
    client.reassign(&targets).await
}
