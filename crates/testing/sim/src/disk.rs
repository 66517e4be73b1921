//! The virtual disk of a broker, and the model of a partition log with its synced and unsynced parts.

mod broker_disk;
mod cleaning;
mod entry;
mod mutation;
mod producers;

use std::collections::BTreeMap;

use strom_groups::EndTransaction;
use strom_proto::v1;
use strom_replication::{EpochEnd, EpochStart, LogUnreadable, LogView, end_offset_for};
use strom_types::{ErrorCode, LeaderEpoch, Offset, ProducerBatch, ProducerId};

use crate::rng::Rng;

pub(crate) use broker_disk::BrokerDisk;
pub(crate) use cleaning::Cleaning;
pub(crate) use entry::{Content, Entries, Entry, RecordKey, uncommitted};
pub(crate) use mutation::Mutation;
use mutation::PendingMutation;
use producers::Producers;
pub(crate) use producers::{NO_SEQUENCE, Sequence};

#[derive(Clone, Debug, Default)]
pub(crate) struct ModelLog {
    start: Offset,
    /// Batches by offset. `None` = removed by compaction.
    entries: Vec<Option<Entry>>,
    durable: Offset,
    /// The end offset that the running fsync covers.
    flushing: Option<Offset>,
    epochs: Vec<EpochStart>,
    producers: Producers,
    /// When tombstones that the cleaner has found may be deleted.
    tombstones: BTreeMap<Offset, u64>,
    /// The log is damaged, which the next read may find.
    pub rotten: bool,
    /// A mutation that is not durable yet.
    pending_mutation: Option<PendingMutation>,
}

impl ModelLog {
    fn position(&self, offset: Offset) -> Option<usize> {
        usize::try_from(offset - self.start).ok()
    }

    pub(crate) fn end(&self) -> Offset {
        self.start + Offset::try_from(self.entries.len()).unwrap_or(Offset::MAX)
    }

    pub(crate) fn start(&self) -> Offset {
        self.start
    }

    pub(crate) fn durable(&self) -> Offset {
        self.durable
    }

    pub(crate) fn epochs(&self) -> &[EpochStart] {
        &self.epochs
    }

    pub(crate) fn get(&self, offset: Offset) -> Option<&Entry> {
        self.position(offset)
            .and_then(|at| self.entries.get(at)?.as_ref())
    }

    /// What an election compares. The last epochs may have no records.
    pub(crate) fn bounds(&self, is_damaged: bool) -> v1::LogBounds {
        let last = self.epochs.iter().rfind(|epoch| epoch.start_offset < self.end());
        v1::LogBounds {
            last_epoch: last.map_or(LeaderEpoch::NONE, |last| last.epoch).get(),
            start_offset: self.start,
            end_offset: self.end(),
            is_damaged,
        }
    }

    /// Reads at most `max` batches from `from` on.
    pub(crate) fn read(&self, from: Offset, end: Offset, max: usize) -> Entries {
        let batches = (from..end).filter_map(|offset| Some((offset, self.get(offset)?.clone())));
        batches.take(max).collect()
    }

    pub(crate) fn check_sequence(&self, batch: ProducerBatch) -> Sequence {
        self.producers.check(batch)
    }

    /// Whether the batch would begin a transaction in this log.
    pub(crate) fn begins_transaction(&self, batch: ProducerBatch) -> bool {
        self.producers.begins_transaction(batch)
    }

    /// Whether the log already has this transaction marker.
    pub(crate) fn has_marker(&self, end: &EndTransaction) -> Result<bool, ErrorCode> {
        self.producers.has_marker(end)
    }

    /// The last stable offset of a leader with this high watermark.
    pub(crate) fn last_stable_offset(&self, high_watermark: Offset) -> Offset {
        let unstable = self.producers.first_unstable(high_watermark);
        unstable.map_or(high_watermark, |first| first.min(high_watermark))
    }

    /// Aborted transactions with batches in `from..to`, by their first offsets.
    pub(crate) fn aborted(&self, from: Offset, to: Offset) -> Vec<(Offset, ProducerId)> {
        self.producers.aborted(from, to)
    }

    pub(crate) fn append(&mut self, entry: Entry) {
        self.append_at(self.end(), entry);
    }

    /// Appends as a follower. Compaction may have left a gap before `offset` in the leader's log.
    pub(crate) fn append_at(&mut self, offset: Offset, entry: Entry) {
        debug_assert!(
            !matches!(self.pending_mutation, Some(PendingMutation::Before(_))),
            "append during a mutation"
        );
        while self.end() < offset {
            self.entries.push(None);
        }
        self.assign_epoch(entry.epoch, offset);
        self.producers.record(&entry, offset);
        self.entries.push(Some(entry));
    }

    fn assign_epoch(&mut self, epoch: LeaderEpoch, start_offset: Offset) {
        if epoch > self.latest_epoch() {
            self.epochs.retain(|entry| entry.start_offset < start_offset);
            self.epochs.push(EpochStart { epoch, start_offset });
        }
    }

    /// Truncates the log to `to`. A log that begins later is restarted there.
    fn truncate(&mut self, to: Offset) {
        if to < self.start {
            return self.restart(to);
        }
        self.epochs.retain(|entry| entry.start_offset < to);
        self.cut(to);
        if let Some(last @ None) = self.entries.last_mut() {
            // Followers need the last batch to reach the end of the log.
            let epoch = self.epochs.last().map_or(LeaderEpoch::NONE, |entry| entry.epoch);
            *last = Some(Entry::new(epoch, 0, Content::Empty));
        }
    }

    fn cut(&mut self, to: Offset) {
        self.entries.truncate(self.position(to).unwrap_or(0));
        self.durable = self.durable.min(to);
        self.flushing = self.flushing.map(|end| end.min(to));
        self.producers = Producers::default();
        for (offset, entry) in (self.start..).zip(&self.entries) {
            if let Some(entry) = entry {
                self.producers.record(entry, offset);
            }
        }
        self.tombstones.retain(|offset, _| *offset < to);
    }

    /// Deletes everything below `to`. The leader epoch at `to` now begins there. Producer state is kept.
    fn advance_start(&mut self, to: Offset) {
        let to = to.min(self.end());
        if to <= self.start {
            return;
        }
        if let Some(gone) = self.position(to) {
            self.entries.drain(..gone);
        }
        self.start = to;
        self.durable = self.durable.max(to);
        let below = self.epochs.iter().rposition(|entry| entry.start_offset <= to);
        self.epochs.drain(..below.unwrap_or(0));
        if let Some(first) = self.epochs.first_mut() {
            first.start_offset = first.start_offset.max(to);
        }
    }

    fn restart(&mut self, start: Offset) {
        *self = ModelLog {
            start,
            durable: start,
            ..ModelLog::default()
        };
    }

    /// Begins an fsync of the whole log. Returns false if there is nothing to sync or an fsync is running.
    pub(crate) fn begin_flush(&mut self) -> bool {
        let due = self.flushing.is_none() && self.durable < self.end();
        if due {
            self.flushing = Some(self.end());
        }
        due
    }

    pub(crate) fn finish_flush(&mut self) {
        if let Some(end) = self.flushing.take() {
            self.durable = self.durable.max(end);
            self.extend_pending(end);
        }
    }

    pub(crate) fn sync(&mut self) {
        self.finish_mutation();
        self.flushing = None;
        self.durable = self.end();
    }

    /// Recovers the log after a crash. A power loss keeps a random part of the unsynced tail. The death of the process
    /// keeps all of it. Epochs that begin after the end are removed, as in production.
    fn recover(&mut self, power_lost: bool, rng: &mut Rng) {
        self.recover_mutation(rng);
        self.flushing = None;
        if power_lost {
            let unsynced = u64::try_from(self.end() - self.durable).unwrap_or(0);
            // Keep nothing, everything, or a random part.
            let kept = match rng.below(3) {
                0 => 0,
                1 => unsynced,
                _ => rng.below(unsynced + 1),
            };
            let mut to = self.durable + Offset::try_from(kept).unwrap_or(0);
            while to > self.durable && self.get(to - 1).is_none() {
                to -= 1;
            }
            self.cut(to);
            self.epochs.retain(|entry| entry.start_offset <= to);
        }
        self.durable = self.end();
    }
}

impl LogView for ModelLog {
    fn log_start(&self) -> Offset {
        self.start
    }

    fn log_end(&self) -> Offset {
        self.end()
    }

    fn durable_end(&self) -> Offset {
        self.durable
    }

    fn latest_epoch(&self) -> LeaderEpoch {
        self.epochs.last().map_or(LeaderEpoch::NONE, |entry| entry.epoch)
    }

    fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Result<Option<EpochEnd>, LogUnreadable> {
        if self.rotten {
            return Err(LogUnreadable);
        }
        Ok(end_offset_for(&self.epochs, self.end(), epoch))
    }
}

#[cfg(test)]
mod tests {
    use strom_types::ProducerEpoch;

    use super::*;

    fn batch(id: i64, sequence: i32) -> ProducerBatch {
        ProducerBatch {
            id: ProducerId(id),
            epoch: ProducerEpoch(0),
            sequence,
        }
    }

    fn entry(epoch: i32, id: u64) -> Entry {
        Entry {
            producer: Some(batch(7, i32::try_from(id).expect("small"))),
            ..Entry::new(LeaderEpoch(epoch), id, Content::Plain)
        }
    }

    #[test]
    fn a_power_loss_loses_only_unsynced_batches() {
        for seed in 0..50 {
            let mut log = ModelLog::default();
            for id in 0..4 {
                log.append(entry(1, id));
            }
            assert!(log.begin_flush());
            log.append(entry(2, 4));
            log.append(entry(2, 5));
            log.finish_flush();
            assert_eq!((log.durable(), log.end()), (4, 6));
            log.recover(true, &mut Rng::new(seed));
            assert!((4..=6).contains(&log.end()), "{}", log.end());
            assert_eq!(log.check_sequence(batch(7, 3)), Sequence::Duplicate(3));
            assert_eq!(log.durable(), log.end());
        }
    }

    #[test]
    fn a_flush_does_not_cover_records_that_replaced_its_own() {
        let mut log = ModelLog::default();
        (0..4).for_each(|id| log.append(entry(1, id)));
        log.begin_flush();
        log.truncate(2);
        (9..12).for_each(|id| log.append(entry(2, id)));
        log.finish_flush();
        assert_eq!(log.durable(), 2);
    }

    #[test]
    fn sequences_are_checked_as_the_real_log_does() {
        let mut log = ModelLog::default();
        (0..8).for_each(|id| log.append(entry(1, id)));
        assert_eq!(log.check_sequence(batch(7, 8)), Sequence::Next);
        assert_eq!(log.check_sequence(batch(7, 5)), Sequence::Duplicate(5));
        assert_eq!(log.check_sequence(batch(7, 2)), Sequence::OutOfOrder);
        assert_eq!(log.check_sequence(batch(8, 40)), Sequence::Next);
        log.truncate(5);
        assert_eq!(log.check_sequence(batch(7, 5)), Sequence::Next);
    }
}
