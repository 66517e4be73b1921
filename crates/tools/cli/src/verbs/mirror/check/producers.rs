//! Finds producers that still write to the source cluster directly.

use strom_kafka_codec::messages::describe_producers_response::ProducerState;
use strom_operations::mirror_status::written_directly;
use strom_types::ProducerId;

use super::obstacles::{CheckScope, ObstacleKind, Obstacles};
use crate::datetime::Timestamp;
use crate::kafka::KafkaError;
use crate::kafka::admin::transactions::OPEN_STATES;
use crate::verbs::mirror::direct_writes::is_direct;

/// Producers that wrote this recently are probably still running.
const ACTIVE_WITHIN_MS: u64 = 60_000;

pub(super) async fn check(scope: &CheckScope<'_>, obstacles: &mut Obstacles) -> Result<(), KafkaError> {
    for topic in written_directly(&scope.mirror.mirror_topics) {
        obstacles.add(ObstacleKind::DirectWrites, topic);
    }
    let transactions = unless_unsupported(scope.source.transactions().await)?;
    let is_open = |state: &str| scope.is_complete && OPEN_STATES.contains(&state);
    for transaction in transactions.iter().filter(|one| is_open(&one.state)) {
        let id = transaction.transactional_id.clone();
        obstacles.add(ObstacleKind::OpenTransactions, id);
    }
    let (mirrored, now) = (scope.mirrored(), Timestamp::now());
    for producer in unless_unsupported(scope.source.producers(scope.views, &transactions).await)? {
        let is_forwarded = scope.mirror.forward_writes && mirrored.contains(&*producer.key.topic);
        if let Some(kind) = activity(&producer.state, is_forwarded, now) {
            obstacles.add(kind, producer.name);
        }
    }
    Ok(())
}

/// Older clusters lack the APIs of KIP-664. The mirror's own report of direct writes covers them.
fn unless_unsupported<T>(outcome: Result<Vec<T>, KafkaError>) -> Result<Vec<T>, KafkaError> {
    match outcome {
        Err(KafkaError::Unsupported { .. }) => Ok(Vec::new()),
        other => other,
    }
}

fn activity(producer: &ProducerState, is_forwarded: bool, now: Timestamp) -> Option<ObstacleKind> {
    let id = ProducerId(producer.producer_id);
    if id.is_of_reverse_copy() {
        return None;
    }
    if producer.current_txn_start_offset >= 0 {
        return Some(ObstacleKind::OpenTransactions);
    }
    let is_recent = now.0.abs_diff(producer.last_timestamp) < ACTIVE_WITHIN_MS;
    (is_direct(id, is_forwarded) && is_recent).then_some(ObstacleKind::ActiveProducers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_writes_of_the_mirror_do_not_count() {
        let is_active = |producer_id: i64, last_timestamp: i64, is_forwarded: bool| {
            let producer = ProducerState {
                producer_id,
                last_timestamp,
                ..Default::default()
            };
            activity(&producer, is_forwarded, Timestamp(100_000)).is_some()
        };
        let (of_kafka, of_strom, of_reverse_copy) = (7, 1 << 50, 0x7fff << 48);
        assert!(is_active(of_kafka, 99_000, true));
        assert!(!is_active(of_kafka, 10_000, true));
        assert!(!is_active(of_strom, 99_000, true));
        assert!(is_active(of_strom, 99_000, false));
        assert!(!is_active(of_reverse_copy, 99_000, false));
    }
}
