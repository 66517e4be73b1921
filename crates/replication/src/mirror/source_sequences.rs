//! The sequences that the source expects next, to decide which batches of a reverse copy can be pipelined.

use std::collections::BTreeMap;

use strom_types::{ProducerBatch, ProducerId};

/// Limit of producers. Forgotten ones cost a round trip each.
const PRODUCERS_MAX: usize = 10_000;

/// If the source refused a batch in the middle of a pipeline, the following ones would get wrong offsets. Replace this
/// with a new one after any failure.
#[derive(Debug, Default)]
pub struct SourceSequences(BTreeMap<ProducerId, ProducerBatch>);

impl SourceSequences {
    /// Call this for each batch that is sent. Returns whether the source is certain to accept its sequence. If not, it must
    /// be the last batch of its pipeline.
    pub fn advance(&mut self, batch: ProducerBatch, records: i32) -> bool {
        if batch.id.is_of_reverse_copy() {
            return true;
        }
        if self.0.len() >= PRODUCERS_MAX {
            self.0.clear();
        }
        let next = ProducerBatch {
            sequence: batch.sequence.wrapping_add(records) & i32::MAX,
            ..batch
        };
        self.0.insert(batch.id, next) == Some(batch) || batch.sequence == 0
    }
}

#[cfg(test)]
mod tests {
    use strom_types::ProducerEpoch;

    use super::*;

    #[test]
    fn only_first_and_consecutive_batches_are_certain() {
        let mut sequences = SourceSequences::default();
        let batches = [(1, 40), (1, 42), (2, 0), (1, 46), (2, 2), (1, 48)];
        let certain = batches.map(|(id, sequence)| {
            let batch = ProducerBatch {
                id: ProducerId(id),
                epoch: ProducerEpoch(0),
                sequence,
            };
            sequences.advance(batch, 2)
        });
        assert_eq!(certain, [false, true, true, false, true, true]);
    }
}
