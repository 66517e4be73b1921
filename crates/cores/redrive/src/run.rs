//! Decides for each dead letter whether its record is sent, left out, or stops the run.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::mem;
use std::ops::Range;

use strom_types::{Offset, TopicPartition, WallMs};
use uuid::Uuid;

use crate::group::ReceivingGroup;
use crate::letter::{Letter, Obstacle, Origin, StoredRecord};
use crate::outbox::{OriginalTopic, Outbox, OutgoingRecord};
use crate::progress::{Checkpoint, LetterPositions, PendingWrite, RedriveProgress};
use crate::report::{LetterOffset, RedriveReport};
use crate::step::Step;

#[derive(Clone, Debug)]
pub struct RedriveOptions {
    pub group: String,
    /// `None` selects the topic in the group's settings.
    pub dead_letter_topic: Option<String>,
    /// Otherwise the run is a preview, which changes nothing.
    pub execute: bool,
    /// Whether to pass letters that cannot be sent. No later run reads them again. Otherwise the run stops there.
    pub skip_unsendable: bool,
    /// `None` selects the letters that exist at the start.
    pub until: Option<LetterPositions>,
}

/// The state of a run or of its preview. If it returns an [`Obstacle`] for a letter, the caller commits the step with the
/// earlier letters and stops.
#[derive(Debug)]
pub struct Run {
    skips_unsendable: bool,
    until: Option<LetterPositions>,
    group: ReceivingGroup,
    /// The topics that the run relies on. Requests name topics only by name.
    topic_ids: BTreeMap<String, Uuid>,
    progress: RedriveProgress,
    report: RedriveReport,
}

impl Run {
    /// `topic` and `topic_id` are those of the dead-letter topic.
    pub fn new(
        options: &RedriveOptions,
        topic: &str,
        topic_id: Uuid,
        group: ReceivingGroup,
        progress: RedriveProgress,
    ) -> Self {
        Run {
            skips_unsendable: options.skip_unsendable || !options.execute,
            until: options.until.clone(),
            group,
            topic_ids: BTreeMap::from([(topic.to_owned(), topic_id)]),
            report: RedriveReport {
                group: options.group.clone(),
                dead_letter_topic: topic.to_owned(),
                executed: options.execute,
                first_run: progress.was_read_committed.is_none(),
                ..Default::default()
            },
            progress,
        }
    }

    /// The writes of an interrupted step, if the group can have got their records. The caller searches for these
    /// records, and commits a checkpoint before the first step.
    pub fn take_interrupted_writes(&mut self) -> Vec<PendingWrite> {
        let pending = mem::take(&mut self.progress.pending);
        match (self.progress.was_read_committed, self.group.reads_aborted) {
            (Some(false), true) => return pending,
            (Some(true), false) => {}
            // It is unknown with which isolation level the group has passed the records.
            _ => self.add_uncertain(pending.iter().map(|write| write.origins.len()).sum()),
        }
        Vec::new()
    }

    /// The `stored` offsets at which the group gets records of the write despite the abort.
    pub fn delivered_range(
        &self,
        write: &PendingWrite,
        topic: &OriginalTopic,
        stored: &Range<Offset>,
    ) -> Range<Offset> {
        let key = TopicPartition::new(&write.topic, write.partition);
        stored.start.max(write.from)..stored.end.min(self.group.aborted_end(&key, topic))
    }

    /// Remembers the records that were found in the [`delivered_range`](Self::delivered_range), so that they are not
    /// sent again.
    pub fn add_delivered(
        &mut self,
        write: &PendingWrite,
        topic: &OriginalTopic,
        stored: &Range<Offset>,
        found: Vec<Origin>,
    ) {
        let key = TopicPartition::new(&write.topic, write.partition);
        let keeps_all = stored.start <= write.from && self.group.aborted_end(&key, topic) == Offset::MAX;
        if self.progress.is_foreign || !(keeps_all || stored.end == write.from) {
            self.add_uncertain(write.origins.len().saturating_sub(found.len()));
        }
        for origin in found {
            self.progress.remember(origin);
        }
    }

    fn add_uncertain(&mut self, records: usize) {
        self.report.uncertain += u64::try_from(records).unwrap_or(0);
    }

    /// Returns which of the `stored` offsets of a partition of the dead-letter topic the run reads.
    pub fn open_partition(&mut self, partition: i32, stored: &Range<Offset>) -> Range<Offset> {
        let positions = &mut self.progress.positions;
        let position = positions.get(&partition).copied().unwrap_or(stored.start);
        self.report.expired += u64::try_from(stored.start.saturating_sub(position)).unwrap_or(0);
        let start = position.max(stored.start).min(stored.end);
        positions.insert(partition, start);
        let end = match &self.until {
            Some(until) => until.get(&partition).copied().unwrap_or(start).min(stored.end),
            None => stored.end,
        };
        start..end
    }

    /// `now` is the timestamp of the records. The previous step must have been committed.
    pub fn begin_step(&mut self, now: WallMs) -> Step {
        self.progress.make_room();
        let mut before = self.progress.checkpoint();
        before.read_committed = !self.group.reads_aborted;
        Step::new(Outbox::new(now.0), before)
    }

    /// Counts a read of the dead-letter topic. Returns `false` if the step has no room for it.
    pub fn begin_read(&self, step: &mut Step) -> bool {
        let has_room = !step.is_full() && !self.progress.is_page_full();
        step.reads += usize::from(has_room);
        has_room
    }

    /// Records that a partition of the dead-letter topic has no more records before `end`.
    pub fn close_partition(&mut self, partition: i32, end: Offset) {
        self.progress.positions.insert(partition, end);
    }

    /// Handles a record of the dead-letter topic, which is `None` if it cannot be decoded. If it is a letter of the
    /// group, the caller looks up its original and continues with [`add_letter`](Self::add_letter).
    pub fn parse_letter(
        &mut self,
        at: LetterOffset,
        stored: Option<StoredRecord>,
    ) -> Result<Option<Letter>, Obstacle> {
        let outcome = match stored.map(|stored| Letter::parse(stored, &self.report.group)) {
            Some(Some(Ok(letter))) if self.group.reads(&letter.source.topic) => return Ok(Some(letter)),
            Some(Some(Ok(_))) => Err(Obstacle::TopicNotRead),
            Some(Some(Err(obstacle))) => Err(obstacle),
            Some(None) => {
                self.report.other_records += 1;
                Ok(())
            }
            None => Err(Obstacle::LetterUnreadable),
        };
        self.advance(at, outcome).map(|()| None)
    }

    /// Adds the record of a letter to the step, unless it was sent before. `topic` is `None` if the original partition
    /// does not exist. `original` is `None` unless the letter [needs it](Letter::needs_original).
    pub fn add_letter(
        &mut self,
        step: &mut Step,
        at: LetterOffset,
        letter: Letter,
        topic: Option<&OriginalTopic>,
        original: Option<Result<StoredRecord, Obstacle>>,
    ) -> Result<(), Obstacle> {
        let original = original.unwrap_or(Err(Obstacle::RecordDeleted));
        let outcome = match topic {
            Some(topic) => self.push(&mut step.outbox, at, letter, topic, original),
            None => Err(Obstacle::PartitionMissing),
        };
        self.advance(at, outcome)
    }

    fn push(
        &mut self,
        outbox: &mut Outbox,
        at: LetterOffset,
        letter: Letter,
        topic: &OriginalTopic,
        original: Result<StoredRecord, Obstacle>,
    ) -> Result<(), Obstacle> {
        let (key, has_topic_id) = (letter.source.clone(), letter.topic_ids.is_some());
        self.topic_ids
            .entry(key.topic.to_string())
            .or_insert(topic.ids.current);
        let resolution = letter.resolve(&topic.ids, original);
        let (origin, is_recreated) = (resolution.origin, resolution.is_recreated);
        let mut origins = resolution.former_origins.into_iter().chain([origin]);
        if origins.any(|origin| self.progress.was_sent(origin)) {
            self.report.duplicates += 1;
            return Ok(());
        }
        if !self.group.gets_new_records(&key, topic) {
            return Err(Obstacle::StartOffsetMissing);
        }
        let record = OutgoingRecord {
            letter: at,
            origin,
            content: resolution.content?,
            is_recreated,
            has_topic_id,
        };
        outbox.push(&key, topic, record)?;
        self.progress.remember(origin);
        self.report.add_record(&key.topic, |report| {
            report.compacted = topic.is_compacted == Some(true);
            report.from_earlier_topic += u64::from(is_recreated);
            report.without_topic_id += u64::from(!has_topic_id);
        });
        Ok(())
    }

    /// The topic has refused the step's last batch because of a record, and has written nothing. Returns the record's
    /// letter if the run must stop. The caller then commits the step's [partial checkpoint](Step::into_partial_checkpoint).
    pub fn refuse_batch(&mut self, step: &mut Step, refusal: &str) -> Result<(), LetterOffset> {
        let Some((key, record)) = step.split_batch() else {
            return Ok(());
        };
        if !self.skips_unsendable {
            return Err(record.letter);
        }
        self.progress.forget(record.origin);
        self.report.remove_record(&key.topic, |report| {
            report.from_earlier_topic -= u64::from(record.is_recreated);
            report.without_topic_id -= u64::from(!record.has_topic_id);
        });
        self.report
            .add_unsendable(Obstacle::RecordRefused, record.letter, Some(refusal));
        Ok(())
    }

    /// Moves behind a letter, unless the run must stop at it.
    fn advance(&mut self, at: LetterOffset, outcome: Result<(), Obstacle>) -> Result<(), Obstacle> {
        match outcome {
            Ok(()) => {}
            Err(obstacle) if self.skips_unsendable => self.report.add_unsendable(obstacle, at, None),
            Err(obstacle) => return Err(obstacle),
        }
        self.progress
            .positions
            .insert(at.partition, at.offset.saturating_add(1));
        Ok(())
    }

    /// The topics that the run relies on. A step may be committed only if none of them [is replaced](Self::is_replaced).
    pub fn topic_names(&self) -> Vec<String> {
        self.topic_ids.keys().cloned().collect()
    }

    /// Whether the topic was created again during the run.
    pub fn is_replaced(&self, topic: &str, current_id: Uuid) -> bool {
        self.topic_ids.get(topic) != Some(&current_id)
    }

    pub fn dead_letter_topic(&self) -> &str {
        &self.report.dead_letter_topic
    }

    /// The progress with all letters so far.
    pub fn checkpoint(&self) -> Checkpoint {
        self.progress.checkpoint()
    }

    /// Number of records so far, including those of the open step.
    pub fn records(&self) -> u64 {
        self.report.records
    }

    /// The report without notes. `complete` is whether all partitions were read to their end.
    pub fn into_report(self, complete: bool) -> RedriveReport {
        RedriveReport {
            complete,
            until: self.progress.positions,
            ..self.report
        }
    }
}
