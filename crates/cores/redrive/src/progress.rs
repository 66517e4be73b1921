//! Which dead letters of a group were sent back, and the checkpoints that store this.
//!
//! Positions in the dead-letter topic are not enough, because a broker can write a letter twice. So the origins of the
//! latest records are remembered in a ring of pages. A checkpoint contains only the current page.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::{Deserialize, Serialize};
use strom_records::BatchHeader;
use strom_types::Offset;

use crate::letter::Origin;

/// The size of the ring. It must not change, because slots are part of the stored keys.
const PAGES: u64 = 250;
const ORIGINS_PER_PAGE: usize = 1000;

/// The next offset to read in each partition of a dead-letter topic.
pub type LetterPositions = BTreeMap<i32, Offset>;

/// Stored as JSON.
#[derive(Debug, Serialize, Deserialize)]
pub struct Checkpoint {
    positions: LetterPositions,
    page: u64,
    origins: Vec<Origin>,
    /// What the next transaction writes. If this is the last checkpoint, that transaction was not committed.
    pub(crate) pending: Vec<PendingWrite>,
}

impl Checkpoint {
    /// A checkpoint replaces earlier ones with the same slot.
    pub fn slot(&self) -> u64 {
        self.page % PAGES
    }
}

/// The records that a transaction writes to one partition.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PendingWrite {
    pub topic: String,
    pub partition: i32,
    /// The end of the partition before the transaction.
    pub(crate) from: Offset,
    pub(crate) producer_id: i64,
    /// The runs for a group's other dead-letter topics have the same producer id.
    pub(crate) producer_epoch: i16,
    /// By sequence number.
    pub origins: Vec<Origin>,
}

impl PendingWrite {
    /// The origins of the batch's records at these offsets, if the transaction has written the batch.
    pub fn origins_in(&self, batch: &BatchHeader, offsets: &Range<Offset>) -> Vec<Origin> {
        if (batch.producer_id.0, batch.producer_epoch.0) != (self.producer_id, self.producer_epoch) {
            return Vec::new();
        }
        let first = usize::try_from(batch.base_sequence).unwrap_or(usize::MAX);
        // Compaction can leave an aborted batch without its records.
        let count = usize::try_from(batch.record_count).unwrap_or(0);
        let origins = self.origins.iter().skip(first).take(count);
        origins
            .zip(batch.base_offset..=batch.last_offset())
            .filter_map(|(origin, offset)| offsets.contains(&offset).then_some(*origin))
            .collect()
    }
}

/// The state that the checkpoints of a group add up to.
#[derive(Debug, Default)]
pub struct RedriveProgress {
    pub(crate) positions: LetterPositions,
    pub(crate) pending: Vec<PendingWrite>,
    page: u64,
    /// By slot.
    pages: BTreeMap<u64, Vec<Origin>>,
    /// The origins in all pages.
    sent: BTreeSet<Origin>,
}

impl RedriveProgress {
    /// Checkpoints must be applied in the order in which they were written.
    pub fn apply(&mut self, checkpoint: Checkpoint) {
        self.open_page(checkpoint.page);
        for origin in checkpoint.origins {
            self.remember(origin);
        }
        self.positions = checkpoint.positions;
        self.pending = checkpoint.pending;
    }

    pub(crate) fn checkpoint(&self) -> Checkpoint {
        Checkpoint {
            positions: self.positions.clone(),
            page: self.page,
            origins: self.current_page().to_vec(),
            pending: Vec::new(),
        }
    }

    pub(crate) fn was_sent(&self, origin: Origin) -> bool {
        self.sent.contains(&origin)
    }

    pub(crate) fn remember(&mut self, origin: Origin) {
        if self.sent.insert(origin) {
            self.pages.entry(self.page % PAGES).or_default().push(origin);
        }
    }

    pub(crate) fn is_page_full(&self) -> bool {
        self.current_page().len() >= ORIGINS_PER_PAGE
    }

    /// Begins the next page if the current one is full. The current one must have been stored.
    pub(crate) fn make_room(&mut self) {
        if self.is_page_full() {
            self.open_page(self.page.wrapping_add(1));
        }
    }

    fn current_page(&self) -> &[Origin] {
        self.pages
            .get(&(self.page % PAGES))
            .map(Vec::as_slice)
            .unwrap_or_default()
    }

    fn open_page(&mut self, page: u64) {
        self.page = page;
        for origin in self.pages.remove(&(page % PAGES)).unwrap_or_default() {
            self.sent.remove(&origin);
        }
    }
}

#[cfg(test)]
mod tests {
    use strom_records::empty_batch;
    use strom_types::{LeaderEpoch, ProducerEpoch, ProducerId};

    use super::*;

    /// The original offsets that a batch at the offsets 20 to 22 stands for. The write has the epoch 2.
    fn written(epoch: i16, base_sequence: i32, record_count: i32, offsets: &Range<Offset>) -> Vec<Offset> {
        let write = PendingWrite {
            topic: "jobs".to_owned(),
            partition: 0,
            from: 0,
            producer_id: 5,
            producer_epoch: 2,
            origins: (0..9).map(|offset| Origin(1, 0, offset)).collect(),
        };
        let batch = BatchHeader {
            producer_id: ProducerId(5),
            producer_epoch: ProducerEpoch(epoch),
            base_sequence,
            record_count,
            ..empty_batch(20, 2, LeaderEpoch(0))
        };
        let origins = write.origins_in(&batch, offsets);
        origins.iter().map(|origin| origin.2).collect()
    }

    #[test]
    fn records_of_a_later_transaction_do_not_count() {
        assert_eq!(written(2, 0, 3, &(0..99)), [0, 1, 2]);
        assert!(written(4, 0, 3, &(0..99)).is_empty());
    }

    #[test]
    fn only_the_remaining_records_of_a_transaction_count() {
        assert_eq!(written(2, 3, 3, &(0..99)), [3, 4, 5]);
        assert_eq!(written(2, 3, 3, &(21..99)), [4, 5]);
        assert!(written(2, 3, 0, &(0..99)).is_empty());
    }

    #[test]
    fn the_last_checkpoint_of_each_slot_restores_a_bounded_progress() {
        let mut progress = RedriveProgress::default();
        let mut compacted: Vec<Checkpoint> = Vec::new();
        for offset in 0..251_500 {
            progress.make_room();
            progress.remember(Origin(1, 0, offset));
            progress.positions.insert(0, offset + 1);
            if offset % 500 == 499 {
                let checkpoint = progress.checkpoint();
                compacted.retain(|older| older.slot() != checkpoint.slot());
                compacted.push(checkpoint);
            }
        }
        assert_eq!((compacted.len(), progress.sent.len()), (250, 249_500));
        assert!(!progress.was_sent(Origin(1, 0, 1999)) && progress.was_sent(Origin(1, 0, 2000)));
        let mut restored = RedriveProgress::default();
        for checkpoint in compacted {
            restored.apply(checkpoint);
        }
        assert!(restored.sent == progress.sent);
        assert_eq!((restored.page, restored.positions), (251, progress.positions));
    }

    #[test]
    fn stored_checkpoints_keep_their_format() {
        let origins = format!("[[{},3,7]]", u128::MAX);
        let writes = r#"[{"topic":"t","partition":3,"from":9,"producer_id":5,"producer_epoch":2,"origins":[[1,3,8]]}]"#;
        let stored =
            format!(r#"{{"positions":{{"0":4}},"page":251,"origins":{origins},"pending":{writes}}}"#);
        let checkpoint: Checkpoint = serde_json::from_str(&stored).unwrap();
        assert_eq!(serde_json::to_string(&checkpoint).unwrap(), stored);
        assert_eq!(checkpoint.slot(), 1);
        let mut progress = RedriveProgress::default();
        progress.apply(checkpoint);
        assert!(progress.was_sent(Origin(u128::MAX, 3, 7)) && !progress.was_sent(Origin(1, 3, 8)));
    }
}
