//! Keeps the order of idempotent producers on a produce stream: after a rejected batch, later batches of the producer
//! are rejected, too, until it sends the first one again.

use std::collections::HashMap;

use strom_types::{ErrorCode, FailedBatch, ProducerBatch, ProducerId, TopicIdPartition, leaves_gap};

/// Maximum number of entries. A producer that never retries on this stream leaves its entry behind.
const ENTRIES_MAX: usize = 10_000;

#[derive(Default)]
pub(super) struct FailedSequences {
    last: HashMap<(TopicIdPartition, ProducerId), FailedBatch>,
}

impl FailedSequences {
    /// Whether `batch` must be rejected because it follows a rejected one.
    pub(super) fn rejects(&mut self, key: TopicIdPartition, batch: ProducerBatch) -> bool {
        let Some(failed) = self.last.get_mut(&(key, batch.id)) else {
            return false;
        };
        let fails = failed.fails(batch);
        if !fails {
            self.last.remove(&(key, batch.id));
        }
        fails
    }

    /// Records a batch that was rejected with `code`.
    pub(super) fn record(&mut self, key: TopicIdPartition, batch: ProducerBatch, code: ErrorCode) {
        if !leaves_gap(code) {
            return;
        }
        if self.last.len() >= ENTRIES_MAX {
            self.last.clear();
        }
        self.last.entry((key, batch.id)).or_default().record(batch);
    }
}

#[cfg(test)]
mod tests {
    use strom_types::{ProducerEpoch, TopicId};

    use super::*;

    fn batch(id: i64, sequence: i32) -> ProducerBatch {
        ProducerBatch {
            id: ProducerId(id),
            epoch: ProducerEpoch(0),
            sequence,
        }
    }

    #[test]
    fn each_producer_of_each_partition_has_its_own_order() {
        let key = |partition| TopicIdPartition::new(TopicId(uuid::Uuid::nil()), partition);
        let mut failed = FailedSequences::default();
        failed.record(key(0), batch(1, 0), ErrorCode::NotLeaderOrFollower);
        assert!(failed.rejects(key(0), batch(1, 1)));
        assert!(!failed.rejects(key(0), batch(2, 1)));
        assert!(!failed.rejects(key(1), batch(1, 1)));
        assert!(!failed.rejects(key(0), batch(1, 0)));
        assert!(!failed.rejects(key(0), batch(1, 1)) && failed.last.is_empty());
    }

    #[test]
    fn batches_after_an_out_of_order_batch_are_left_to_the_log() {
        let key = TopicIdPartition::new(TopicId(uuid::Uuid::nil()), 0);
        let mut failed = FailedSequences::default();
        failed.record(key, batch(1, 5), ErrorCode::OutOfOrderSequenceNumber);
        assert!(!failed.rejects(key, batch(1, 6)));
    }

    #[test]
    fn producers_that_never_return_are_forgotten() {
        let key = TopicIdPartition::new(TopicId(uuid::Uuid::nil()), 0);
        let mut failed = FailedSequences::default();
        for id in 0..25_000 {
            failed.record(key, batch(id, 0), ErrorCode::NotLeaderOrFollower);
        }
        assert!(failed.last.len() <= ENTRIES_MAX);
    }
}
