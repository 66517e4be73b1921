//! Producer ids in partitions that a mirror shares with another cluster.

use crate::{Offset, ProducerBatch, ProducerEpoch, ProducerId};

/// Kafka allocates the ids below this one, and so did Strom before each cluster had its own range.
const SHARED_IDS_END: i64 = 1 << 40;
/// The ids from this one on belong to reverse copies.
const REVERSE_IDS_BEGIN: i64 = 0x7fff << 48;
/// The number of offsets that share an id in a reverse copy. Each has its own epoch.
const OFFSETS_PER_ID: i64 = i16::MAX as i64;

impl ProducerId {
    /// Whether another cluster may have given the same id to another producer.
    pub fn may_collide(self) -> bool {
        (0..SHARED_IDS_END).contains(&self.get())
    }

    /// Whether a mirror writes with this id to its source cluster.
    pub fn is_of_reverse_copy(self) -> bool {
        self.get() >= REVERSE_IDS_BEGIN
    }
}

impl ProducerBatch {
    /// The producer of a batch or marker that a mirror copies back to this offset of its source cluster. It follows
    /// from the offset alone, so the source recognizes a repeated batch even if another leader sends it, and fences
    /// earlier ones.
    pub fn of_reverse_copy(offset: Offset) -> Self {
        ProducerBatch {
            id: ProducerId(REVERSE_IDS_BEGIN.saturating_add(offset / OFFSETS_PER_ID)),
            epoch: ProducerEpoch(i16::try_from(offset % OFFSETS_PER_ID).unwrap_or(0)),
            sequence: 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_offsets_have_later_epochs_or_another_id() {
        for offset in [0, 32_765, 32_766, 32_767, 5_000_000_000, (1 << 62) - 2] {
            let [first, second] = [offset, offset + 1].map(ProducerBatch::of_reverse_copy);
            assert!((first.id, first.epoch) < (second.id, second.epoch), "{offset}");
            assert!(first.id.is_of_reverse_copy() && !first.id.may_collide());
        }
    }
}
