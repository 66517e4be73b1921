//! Which dead letters of a group were sent back, and the checkpoints that store this.
//!
//! Positions in the dead-letter topic are not enough, because a broker can write a letter twice. So the origins of the
//! latest records are remembered in a ring of pages. A checkpoint contains only the current page.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Not, Range};

use serde::{Deserialize, Serialize};
use strom_records::BatchHeader;
use strom_types::{Offset, WallMs};

use crate::letter::Origin;
use crate::topic_ids::{TopicIds, TopicRelation};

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
    pub(crate) origins: Vec<Origin>,
    /// What the next transaction writes. If this is the last checkpoint, that transaction was not committed.
    pub(crate) pending: Vec<PendingWrite>,
    /// Whether the group had `read_committed` at that time.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(crate) read_committed: bool,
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
    /// The group's isolation level at the last checkpoint. `None` if there is none.
    pub(crate) was_read_committed: Option<bool>,
    /// Whether the last checkpoint may come from another cluster, where other records have arrived.
    pub(crate) is_foreign: bool,
    /// The time of the positions, if they come from another cluster.
    mirrored_at: Option<WallMs>,
    page: u64,
    /// By slot.
    pages: BTreeMap<u64, Vec<Origin>>,
    /// The origins in all pages.
    sent: BTreeSet<Origin>,
}

impl RedriveProgress {
    /// Checkpoints must be applied in the order in which they were written. `written_for` is the dead-letter topic of
    /// that time, and `topic` that of today.
    pub fn apply(&mut self, checkpoint: Checkpoint, time: WallMs, written_for: &TopicIds, topic: &TopicIds) {
        // Origins name the original records, so they are valid with any dead-letter topic.
        self.open_page(checkpoint.page);
        for origin in checkpoint.origins {
            self.remember(origin);
        }
        let relation = written_for.relation(topic);
        if relation != TopicRelation::Unrelated {
            self.positions = checkpoint.positions;
            self.mirrored_at = (relation == TopicRelation::Mirrored).then_some(time);
        }
        self.pending = checkpoint.pending;
        self.was_read_committed = Some(checkpoint.read_committed);
        self.is_foreign = relation != TopicRelation::Same;
    }

    /// The time of the positions, if a mirror has copied them. After a failover, they can be ahead of the copied
    /// letters. So the caller must [`rewind`](Self::rewind) each partition to the first newer letter, or to its end.
    pub fn mirrored_at(&self) -> Option<WallMs> {
        self.mirrored_at
    }

    /// Makes the run read a partition from this offset at the latest.
    pub fn rewind(&mut self, partition: i32, offset: Offset) {
        if let Some(position) = self.positions.get_mut(&partition) {
            *position = offset.min(*position);
        }
    }

    pub(crate) fn checkpoint(&self) -> Checkpoint {
        Checkpoint {
            positions: self.positions.clone(),
            page: self.page,
            origins: self.current_page().to_vec(),
            pending: Vec::new(),
            read_committed: false,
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

    /// Undoes [`remember`](Self::remember) within the same step.
    pub(crate) fn forget(&mut self, origin: Origin) {
        self.sent.remove(&origin);
        if let Some(page) = self.pages.get_mut(&(self.page % PAGES)) {
            page.retain(|known| *known != origin);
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

    fn apply(progress: &mut RedriveProgress, checkpoint: Checkpoint) {
        let topic = TopicIds::default();
        progress.apply(checkpoint, WallMs(0), &topic, &topic);
    }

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
            apply(&mut restored, checkpoint);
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
        apply(&mut progress, checkpoint);
        assert!(progress.was_sent(Origin(u128::MAX, 3, 7)) && !progress.was_sent(Origin(1, 3, 8)));
    }

    #[test]
    fn origins_are_valid_for_any_topic_and_positions_only_for_the_same_letters() {
        let mut earlier = RedriveProgress::default();
        earlier.remember(Origin(1, 0, 7));
        earlier.positions.insert(0, 50);
        for (topic, position, mirrored_at) in [
            (TopicIds::of(8, &[]), Some(50), None),
            (TopicIds::of(9, &[8]), Some(50), Some(WallMs(3))),
            (TopicIds::of(9, &[]), None, None),
        ] {
            let mut progress = RedriveProgress::default();
            progress.apply(earlier.checkpoint(), WallMs(3), &TopicIds::of(8, &[]), &topic);
            assert!(progress.was_sent(Origin(1, 0, 7)));
            progress.rewind(0, 60);
            assert_eq!(progress.positions.get(&0).copied(), position);
            assert_eq!(progress.mirrored_at(), mirrored_at);
            progress.rewind(0, 40);
            assert_eq!(progress.positions.get(&0).copied(), position.map(|_| 40));
        }
    }
}
