//! Until when this broker is known to have had all metadata. A leadership that the metadata still shows had not been
//! replaced by then.

use strom_broker_core::broker_context::CommittedMetadata;
use strom_types::{MetadataOffset, Mono};

#[derive(Default)]
pub(super) struct ConfirmedMetadata {
    confirmed: Mono,
    /// The partitions have not applied this index yet. A newer one would take longer.
    pending: Option<CommittedMetadata>,
}

impl ConfirmedMetadata {
    /// `committed` is what the controllers have reported last, and the partitions have applied everything up to
    /// `applied`.
    pub(super) fn update(&mut self, committed: CommittedMetadata, applied: MetadataOffset) {
        for known in [self.pending.take(), Some(committed)].into_iter().flatten() {
            if known.index <= applied {
                self.confirmed = self.confirmed.max(known.as_of);
            } else if self.pending.is_none() {
                self.pending = Some(known);
            }
        }
    }

    pub(super) fn as_of(&self) -> Mono {
        self.confirmed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constant_changes_do_not_delay_the_confirmation() {
        let mut metadata = ConfirmedMetadata::default();
        let mut update = |as_of, index, applied| {
            let committed = CommittedMetadata {
                as_of: Mono(as_of),
                index: MetadataOffset(index),
            };
            metadata.update(committed, MetadataOffset(applied));
            metadata.as_of()
        };
        assert_eq!(update(10, 5, 4), Mono(0));
        assert_eq!(update(20, 7, 5), Mono(10), "the next index is not applied yet");
        assert_eq!(update(30, 9, 6), Mono(10));
        assert_eq!(update(40, 11, 8), Mono(20));
        assert_eq!(update(50, 13, 13), Mono(50));
        assert_eq!(update(50, 13, 13), Mono(50));
    }
}
