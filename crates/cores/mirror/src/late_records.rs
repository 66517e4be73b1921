//! Decides which records the source got from clients after a promotion, and how each of them is appended once.
//!
//! A transaction cannot do that, because `read_uncommitted` consumers would also get the records of an aborted attempt.
//! So each batch has a producer id of its own, which a checkpoint announces first. The next run looks for that id in the
//! log. If it is missing, the run sends the batch with the same id, and the leader drops whichever attempt comes second.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use strom_types::{Offset, ProducerBatch, ProducerEpoch, ProducerId};
use thiserror::Error;

/// Why the late records of a partition are not appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum LateObstacle {
    #[error("its leader has not noticed the late records yet; try again when the topic is DIVERGED")]
    StillCopiedBack,
    #[error("a transaction is open in the source cluster; stop its producer")]
    OpenTransaction,
    #[error("the source cluster has lost records, or its topic was created again")]
    SourceReplaced,
    #[error("late schemas may have ids that mean other schemas here; register them again instead")]
    Registry,
    #[error("the topic is compacted, so late records would replace newer values; --force appends them")]
    Compacted,
    #[error(
        "the topic has failed over, so the records may be parts of transactions that were aborted here; --force appends them"
    )]
    FailedOver,
    #[error(
        "the source cluster has deleted the offsets before {0}, which may have had late records; --force skips them"
    )]
    Deleted(Offset),
    #[error(
        "this cluster may have had and deleted the records at offset {0} of the source; --force appends them"
    )]
    MayRepeat(Offset),
}

/// What has written a batch of the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceWriter {
    Client,
    ReverseCopy,
    /// The reverse copy keeps the id of such a producer. [`LocalWrites`] shows whether the batch comes from here.
    Either(ProducerBatch),
}

/// The facts about a promoted partition that decide what may be appended to it.
#[derive(Clone, Copy, Debug, Default)]
pub struct LatePolicy {
    pub forwards_writes: bool,
    pub is_diverged: bool,
    pub is_failed_over: bool,
    pub is_compacted: bool,
    pub is_registry: bool,
    pub is_forced: bool,
}

impl LatePolicy {
    /// Whether a reverse copy is still running. It would send appended records to the source again.
    pub fn is_copied_back(self) -> bool {
        self.forwards_writes && !self.is_diverged && !self.is_failed_over
    }

    /// The source's offsets to read. `stored` ends at its high watermark, and `stable_end` was read after it.
    pub fn unread(
        self,
        next: Offset,
        stored: Range<Offset>,
        stable_end: Offset,
    ) -> Result<Range<Offset>, LateObstacle> {
        if stored.end < next {
            Err(LateObstacle::SourceReplaced)
        } else if stable_end < stored.end {
            Err(LateObstacle::OpenTransaction)
        } else if stored.start > next && !self.is_forced {
            Err(LateObstacle::Deleted(stored.start))
        } else {
            Ok(next.max(stored.start)..stored.end)
        }
    }

    /// `producer` is `None` for a transactional batch, which the reverse copy never writes.
    pub fn writer(self, producer: Option<ProducerBatch>) -> SourceWriter {
        match producer.filter(|_| self.forwards_writes) {
            Some(batch) if batch.id.is_of_reverse_copy() => SourceWriter::ReverseCopy,
            Some(batch) if !batch.id.may_collide() => SourceWriter::Either(batch),
            _ => SourceWriter::Client,
        }
    }

    /// Whether the batch with the source's records at `offset` has yet to be written here.
    pub fn is_missing(
        self,
        here: &LocalWrites,
        batch: ProducerBatch,
        offset: Offset,
    ) -> Result<bool, LateObstacle> {
        match here.had(batch) {
            Some(had) => Ok(!had),
            None if self.is_forced => Ok(true),
            None => Err(LateObstacle::MayRepeat(offset)),
        }
    }

    /// Call this before a record is appended.
    pub fn check_append(self) -> Result<(), LateObstacle> {
        let obstacles = [
            (self.is_registry, LateObstacle::Registry),
            (self.is_copied_back(), LateObstacle::StillCopiedBack),
            (self.is_compacted && !self.is_forced, LateObstacle::Compacted),
            (self.is_failed_over && !self.is_forced, LateObstacle::FailedOver),
        ];
        let first = obstacles.into_iter().find(|(applies, _)| *applies);
        first.map_or(Ok(()), |(_, obstacle)| Err(obstacle))
    }
}

/// What idempotent producers have written to a range of the log here.
#[derive(Debug)]
pub struct LocalWrites {
    unread: Range<Offset>,
    /// Retention or compaction has removed batches.
    has_gaps: bool,
    /// The sequences of the first and the last batch. A leader accepts no gap between them.
    sequences: BTreeMap<(ProducerId, ProducerEpoch), [i32; 2]>,
}

impl LocalWrites {
    pub fn new(offsets: Range<Offset>) -> Self {
        LocalWrites {
            unread: offsets,
            has_gaps: false,
            sequences: BTreeMap::new(),
        }
    }

    /// Takes all batches in order. `producer` is `None` for markers and transactional batches.
    pub fn add(&mut self, offsets: Range<Offset>, producer: Option<ProducerBatch>) {
        self.has_gaps |= offsets.start > self.unread.start;
        self.unread.start = offsets.end;
        if let Some(ProducerBatch { id, epoch, sequence }) = producer {
            let [_, last] = self.sequences.entry((id, epoch)).or_insert([sequence; 2]);
            *last = sequence;
        }
    }

    /// `None` = unknown.
    fn had(&self, batch: ProducerBatch) -> Option<bool> {
        let is_complete = !self.has_gaps && self.unread.is_empty();
        // Sequences wrap from `i32::MAX` to 0.
        let distance = |from: i32, to: i32| to.wrapping_sub(from) & i32::MAX;
        let had = self
            .sequences
            .get(&(batch.id, batch.epoch))
            .is_some_and(|&[first, last]| {
                let age = distance(batch.sequence, last);
                age <= distance(first, last) || (!is_complete && age < 1 << 30)
            });
        (had || is_complete).then_some(had)
    }
}

/// A batch that may have been appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AnnouncedBatch {
    /// It has the late records from the checkpoint up to this offset of the source.
    pub source_end: Offset,
    pub producer_id: ProducerId,
    /// The end of the log here before the first attempt.
    pub local_start: Offset,
}

impl AnnouncedBatch {
    pub fn producer(self) -> ProducerBatch {
        ProducerBatch {
            id: self.producer_id,
            epoch: ProducerEpoch(0),
            sequence: 0,
        }
    }
}

/// The progress of a partition. It is stored as `NEXT` or `NEXT SOURCE_END PRODUCER_ID LOCAL_START`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LateCheckpoint {
    /// This cluster has the source's records before this offset.
    pub next: Offset,
    pub announced: Option<AnnouncedBatch>,
}

impl LateCheckpoint {
    pub fn at(next: Offset) -> Self {
        LateCheckpoint {
            next,
            announced: None,
        }
    }

    pub fn parse(text: &str) -> Option<Self> {
        let numbers: Option<Vec<i64>> = text.split(' ').map(|word| word.parse().ok()).collect();
        match *numbers?.as_slice() {
            [next] => Some(Self::at(next)),
            [next, source_end, id, local_start] => Some(LateCheckpoint {
                next,
                announced: Some(AnnouncedBatch {
                    source_end,
                    producer_id: ProducerId(id),
                    local_start,
                }),
            }),
            _ => None,
        }
    }
}

impl fmt::Display for LateCheckpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.next)?;
        self.announced.map_or(Ok(()), |batch| {
            write!(
                f,
                " {} {} {}",
                batch.source_end,
                batch.producer_id.get(),
                batch.local_start
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNIQUE: i64 = 1 << 50;

    fn batch(id: i64, sequence: i32) -> ProducerBatch {
        ProducerBatch {
            id: ProducerId(id),
            epoch: ProducerEpoch(0),
            sequence,
        }
    }

    fn diverged() -> LatePolicy {
        LatePolicy {
            forwards_writes: true,
            is_diverged: true,
            ..LatePolicy::default()
        }
    }

    #[test]
    fn batches_of_the_reverse_copy_are_not_late() {
        for (producer, writer) in [
            (None, SourceWriter::Client),
            (Some(batch(7, 0)), SourceWriter::Client),
            (Some(ProducerBatch::of_reverse_copy(9)), SourceWriter::ReverseCopy),
            (Some(batch(UNIQUE, 0)), SourceWriter::Either(batch(UNIQUE, 0))),
        ] {
            assert_eq!(diverged().writer(producer), writer);
        }
    }

    #[test]
    fn only_a_log_without_gaps_proves_that_a_batch_is_missing() {
        let unknown = Err(LateObstacle::MayRepeat(3));
        for (offsets, expected) in [
            (10..12, [Ok(true), Ok(false), Ok(false), Ok(true)]),
            (9..12, [Ok(false), Ok(false), Ok(false), unknown]),
            (10..13, [Ok(false), Ok(false), Ok(false), unknown]),
        ] {
            let mut here = LocalWrites::new(offsets);
            here.add(10..11, Some(batch(UNIQUE, i32::MAX)));
            here.add(11..12, Some(batch(UNIQUE, 0)));
            let is_missing = |sequence| diverged().is_missing(&here, batch(UNIQUE, sequence), 3);
            assert_eq!([i32::MAX - 1, i32::MAX, 0, 1].map(is_missing), expected);
        }
    }

    #[test]
    fn force_overrides_only_some_obstacles() {
        type Change = fn(&mut LatePolicy);
        let cases: [(Change, bool); 4] = [
            (|policy| policy.is_diverged = false, false),
            (|policy| policy.is_registry = true, false),
            (|policy| policy.is_compacted = true, true),
            (|policy| policy.is_failed_over = true, true),
        ];
        for (change, can_be_forced) in cases {
            let mut policy = diverged();
            change(&mut policy);
            assert!(policy.check_append().is_err(), "{policy:?}");
            policy.is_forced = true;
            assert_eq!(policy.check_append().is_ok(), can_be_forced, "{policy:?}");
        }
        assert_eq!(diverged().unread(5, 0..9, 9), Ok(5..9));
        assert_eq!(diverged().unread(5, 0..9, 8), Err(LateObstacle::OpenTransaction));
        assert_eq!(diverged().unread(5, 6..9, 9), Err(LateObstacle::Deleted(6)));
        assert_eq!(diverged().unread(5, 0..4, 4), Err(LateObstacle::SourceReplaced));
    }

    #[test]
    fn checkpoints_keep_their_format() {
        for text in ["5", "5 9 77 20"] {
            assert_eq!(LateCheckpoint::parse(text).unwrap().to_string(), text);
        }
        assert_eq!(LateCheckpoint::parse("5 9"), None);
    }
}
