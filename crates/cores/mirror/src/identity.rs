//! Compares a batch in two clusters.

use strom_types::{Offset, ProducerBatch};

/// What identifies a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchIdentity {
    pub base_offset: Offset,
    pub last_offset: Offset,
    pub record_count: i32,
    pub crc: u32,
    /// Compaction has set a delete horizon, which changes the CRC.
    pub has_delete_horizon: bool,
    /// `None` if the batch has no producer id.
    pub producer: Option<ProducerBatch>,
}

impl BatchIdentity {
    /// Whether the source's batch `other` can belong to the same log. Compaction removes batches and records, but never
    /// changes the offsets of a batch.
    pub(super) fn agrees_with(&self, other: &BatchIdentity) -> bool {
        if self.last_offset < other.base_offset || other.last_offset < self.base_offset {
            return true;
        }
        if other.is_of_reverse_copy() || self.is_same_write(other) {
            return true;
        }
        let has_same_offsets = (self.base_offset, self.last_offset) == (other.base_offset, other.last_offset);
        // Each cluster compacts at its own times, with its own delete horizon and compression.
        let is_comparable = [self, other]
            .iter()
            .all(|batch| batch.is_whole() && !batch.has_delete_horizon);
        has_same_offsets && (!is_comparable || self.crc == other.crc)
    }

    /// Whether it has a record at each of its offsets.
    pub(crate) fn is_whole(&self) -> bool {
        i64::from(self.record_count) == self.last_offset - self.base_offset + 1
    }

    /// Whether a reverse copy has written this batch of the source at the right offset. `here` is the batch that this
    /// cluster has there, if it still has one.
    pub fn is_copied_back(&self, here: Option<&BatchIdentity>) -> bool {
        self.is_of_reverse_copy() || here.is_some_and(|here| self.is_same_write(here))
    }

    /// The same if it can no longer be disproven.
    pub fn may_be_copied_back(&self, here: Option<&BatchIdentity>) -> bool {
        let is_unique = |batch: ProducerBatch| !batch.id.may_collide() && !batch.id.is_of_reverse_copy();
        self.is_copied_back(here) || (here.is_none() && self.producer.is_some_and(is_unique))
    }

    /// Markers have no sequence.
    fn is_of_reverse_copy(&self) -> bool {
        let expected = ProducerBatch::of_reverse_copy(self.base_offset);
        self.producer
            .is_some_and(|batch| (batch.id, batch.epoch) == (expected.id, expected.epoch))
    }

    /// Each cluster may have changed the timestamps or the compression.
    fn is_same_write(&self, other: &BatchIdentity) -> bool {
        let write = |batch: &BatchIdentity| (batch.base_offset, batch.last_offset, batch.producer);
        let is_unique = self.producer.is_some_and(|batch| !batch.id.may_collide());
        is_unique && write(self) == write(other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compaction_does_not_look_like_another_log() {
        let batch = BatchIdentity {
            base_offset: 10,
            last_offset: 19,
            record_count: 10,
            crc: 7,
            has_delete_horizon: false,
            producer: None,
        };
        let cases = [
            (batch, true),
            (BatchIdentity { crc: 8, ..batch }, false),
            (
                BatchIdentity {
                    crc: 8,
                    record_count: 9,
                    ..batch
                },
                true,
            ),
            (
                BatchIdentity {
                    crc: 8,
                    has_delete_horizon: true,
                    ..batch
                },
                true,
            ),
            (
                BatchIdentity {
                    last_offset: 18,
                    ..batch
                },
                false,
            ),
            (
                BatchIdentity {
                    base_offset: 20,
                    last_offset: 29,
                    ..batch
                },
                true,
            ),
        ];
        for (other, agrees) in cases {
            assert_eq!(batch.agrees_with(&other), agrees, "{other:?}");
            assert_eq!(other.agrees_with(&batch), agrees, "{other:?}");
        }
        for (record_count, has_delete_horizon) in [(10, true), (9, true), (9, false)] {
            let here = BatchIdentity {
                record_count,
                has_delete_horizon,
                ..batch
            };
            assert!(
                here.agrees_with(&BatchIdentity { crc: 8, ..here }),
                "both have compacted {here:?}"
            );
        }
    }
}
