//! The sequences that the source expects next, to decide which batches of a reverse copy can be pipelined.

use std::collections::BTreeMap;

use strom_types::{ProducerBatch, ProducerEpoch, ProducerId};

/// Limit of producers. Forgotten ones cost some round trips each.
const PRODUCERS_MAX: usize = 10_000;

/// If the source refused a batch in a pipeline, the following ones would get wrong offsets.
#[derive(Debug, Default)]
pub struct SourceSequences {
    next: BTreeMap<ProducerId, ProducerBatch>,
    /// The source lacks a batch of these producers, so it refuses all later ones of the same epoch.
    refused: BTreeMap<ProducerId, ProducerEpoch>,
}

impl SourceSequences {
    /// Whether a batch is sent with its own producer. `is_wanted` is `keeps_producer` of the request.
    pub fn keeps_producer(&mut self, batch: Option<ProducerBatch>, is_wanted: bool) -> bool {
        let Some(batch) = batch else {
            return false;
        };
        if !is_wanted {
            insert(&mut self.refused, batch.id, batch.epoch);
        }
        self.refused.get(&batch.id) != Some(&batch.epoch)
    }

    /// Whether the source is certain to accept the sequence. If not, the batch must be sent alone.
    pub fn is_expected(&self, batch: ProducerBatch) -> bool {
        batch.sequence == 0 || self.next.get(&batch.id) == Some(&batch)
    }

    /// Call this for each batch that is sent.
    pub fn advance(&mut self, batch: ProducerBatch, records: i32) {
        if !batch.id.is_of_reverse_copy() {
            let sequence = batch.sequence.wrapping_add(records) & i32::MAX;
            insert(&mut self.next, batch.id, ProducerBatch { sequence, ..batch });
        }
    }

    /// Call this after a failure.
    pub fn forget_sent(&mut self) {
        self.next.clear();
    }
}

fn insert<T>(producers: &mut BTreeMap<ProducerId, T>, id: ProducerId, value: T) {
    if producers.len() >= PRODUCERS_MAX {
        producers.clear();
    }
    producers.insert(id, value);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(id: i64, epoch: i16, sequence: i32) -> ProducerBatch {
        ProducerBatch {
            id: ProducerId(id),
            epoch: ProducerEpoch(epoch),
            sequence,
        }
    }

    #[test]
    fn only_first_and_consecutive_batches_are_expected() {
        let mut sequences = SourceSequences::default();
        let expected = [(1, 40), (1, 42), (2, 0), (1, 46), (2, 2), (1, 48)].map(|(id, sequence)| {
            let is_expected = sequences.is_expected(batch(id, 0, sequence));
            sequences.advance(batch(id, 0, sequence), 2);
            is_expected
        });
        assert_eq!(expected, [false, true, true, false, true, true]);
    }

    #[test]
    fn a_refused_producer_is_not_tried_again_in_its_epoch() {
        let mut sequences = SourceSequences::default();
        assert!(!sequences.keeps_producer(Some(batch(1, 0, 40)), false));
        sequences.forget_sent();
        let later = [batch(1, 0, 42), batch(2, 0, 42), batch(1, 1, 0)];
        assert_eq!(
            later.map(|batch| sequences.keeps_producer(Some(batch), true)),
            [false, true, true]
        );
    }
}
