//! Which dead letters of a group were sent back, and the checkpoints that store this.
//!
//! Positions in the dead-letter topic are not enough, because a broker can write a letter twice. So the origins of the
//! latest records are remembered in a ring of pages. A checkpoint contains only the current page.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use strom_types::Offset;

use super::letter::Origin;

/// The size of the ring. It must not change, because slots are part of the stored keys.
const PAGES: u64 = 250;
const ORIGINS_PER_PAGE: usize = 1000;

/// The next offset to read in each partition of a dead-letter topic.
pub type LetterPositions = BTreeMap<i32, Offset>;

/// Stored as JSON.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    positions: LetterPositions,
    page: u64,
    origins: Vec<Origin>,
    /// What the next transaction writes. If this is the last checkpoint, that transaction was not committed.
    pub(super) pending: Vec<PendingWrite>,
}

impl Checkpoint {
    /// A checkpoint replaces earlier ones with the same slot.
    pub(super) fn slot(&self) -> u64 {
        self.page % PAGES
    }
}

/// The records that a transaction writes to one partition.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct PendingWrite {
    pub(super) topic: String,
    pub(super) partition: i32,
    /// The end of the partition before the transaction.
    pub(super) from: Offset,
    pub(super) producer_id: i64,
    /// In the order of writing.
    pub(super) origins: Vec<Origin>,
}

#[derive(Debug, Default)]
pub(super) struct RedriveProgress {
    pub(super) positions: LetterPositions,
    pub(super) pending: Vec<PendingWrite>,
    page: u64,
    /// By slot.
    pages: BTreeMap<u64, Vec<Origin>>,
    /// The origins in all pages.
    sent: BTreeSet<Origin>,
}

impl RedriveProgress {
    /// Checkpoints must be applied in the order in which they were written.
    pub(super) fn apply(&mut self, checkpoint: Checkpoint) {
        self.open_page(checkpoint.page);
        for origin in checkpoint.origins {
            self.remember(origin);
        }
        self.positions = checkpoint.positions;
        self.pending = checkpoint.pending;
    }

    pub(super) fn checkpoint(&self) -> Checkpoint {
        Checkpoint {
            positions: self.positions.clone(),
            page: self.page,
            origins: self.current_page().to_vec(),
            pending: Vec::new(),
        }
    }

    pub(super) fn was_sent(&self, origin: Origin) -> bool {
        self.sent.contains(&origin)
    }

    pub(super) fn remember(&mut self, origin: Origin) {
        if self.sent.insert(origin) {
            self.pages.entry(self.page % PAGES).or_default().push(origin);
        }
    }

    pub(super) fn is_page_full(&self) -> bool {
        self.current_page().len() >= ORIGINS_PER_PAGE
    }

    /// Begins the next page if the current one is full. The current one must have been stored.
    pub(super) fn make_room(&mut self) {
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
    use super::*;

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
        let pending = r#"[{"topic":"jobs","partition":3,"from":9,"producer_id":5,"origins":[[1,3,8]]}]"#;
        let stored =
            format!(r#"{{"positions":{{"0":4}},"page":251,"origins":{origins},"pending":{pending}}}"#);
        let checkpoint: Checkpoint = serde_json::from_str(&stored).unwrap();
        assert_eq!(serde_json::to_string(&checkpoint).unwrap(), stored);
        assert_eq!(checkpoint.slot(), 1);
        let mut progress = RedriveProgress::default();
        progress.apply(checkpoint);
        assert!(progress.was_sent(Origin(u128::MAX, 3, 7)) && !progress.was_sent(Origin(1, 3, 8)));
    }
}
