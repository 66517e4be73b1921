//! Producer state of a log: the next sequence, open transactions, and the outcomes of ended transactions.

use std::collections::BTreeMap;

use strom_groups::EndTransaction;
use strom_types::{ErrorCode, Offset, ProducerBatch, ProducerEpoch, ProducerId};

use super::{Content, Entry};

/// Batches that are remembered for each producer, as in production.
const BATCHES_MAX: usize = 5;
/// The sequence of batches that coordinators write for a producer.
pub(crate) const NO_SEQUENCE: i32 = -1;

/// The result of the sequence check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Sequence {
    Next,
    Duplicate(Offset),
    OutOfOrder,
    /// The producer has a newer epoch.
    Fenced,
}

#[derive(Clone, Debug)]
struct ProducerState {
    epoch: ProducerEpoch,
    /// Sequence and offset of the last batches of `epoch`.
    batches: Vec<(i32, Offset)>,
    coordinator_epoch: i32,
    /// First offset of the open transaction.
    open: Option<Offset>,
}

impl ProducerState {
    fn new(epoch: ProducerEpoch) -> ProducerState {
        ProducerState {
            epoch,
            batches: Vec::new(),
            coordinator_epoch: -1,
            open: None,
        }
    }
}

/// A transaction with a marker.
#[derive(Clone, Copy, Debug)]
struct EndedTransaction {
    producer: ProducerId,
    first: Offset,
    marker: Offset,
    committed: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Producers {
    known: BTreeMap<ProducerId, ProducerState>,
    /// Ended transactions in the order of their markers.
    ended: Vec<EndedTransaction>,
}

impl Producers {
    pub(super) fn check(&self, batch: ProducerBatch) -> Sequence {
        let Some(known) = self.known.get(&batch.id) else {
            return Sequence::Next;
        };
        if batch.epoch < known.epoch {
            return Sequence::Fenced;
        }
        let batches: &[_] = match batch.epoch == known.epoch {
            true => &known.batches,
            false => &[],
        };
        let next = batches.last().map_or(0, |(last, _)| last + 1);
        match batches.iter().find(|(sequence, _)| *sequence == batch.sequence) {
            _ if batch.sequence == NO_SEQUENCE || batch.sequence == next => Sequence::Next,
            Some((_, offset)) => Sequence::Duplicate(*offset),
            None => Sequence::OutOfOrder,
        }
    }

    /// Whether the batch would begin a transaction in this log.
    pub(super) fn begins_transaction(&self, batch: ProducerBatch) -> bool {
        let is_open = |known: &ProducerState| known.epoch == batch.epoch && known.open.is_some();
        !self.known.get(&batch.id).is_some_and(is_open) && self.check(batch) == Sequence::Next
    }

    /// Whether the log already has this marker. In production `TxnMarker::is_written` and the log decide that.
    pub(super) fn has_marker(&self, end: &EndTransaction) -> Result<bool, ErrorCode> {
        let Some(known) = self.known.get(&end.producer.id) else {
            return Ok(false);
        };
        if end.producer.epoch < known.epoch {
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        let is_known = end.producer.epoch == known.epoch;
        if is_known && known.open.is_some() {
            // The marker of the open transaction has the next epoch.
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        if end.coordinator_epoch < known.coordinator_epoch {
            return Err(ErrorCode::TransactionCoordinatorFenced);
        }
        Ok(is_known)
    }

    pub(super) fn record(&mut self, entry: &Entry, offset: Offset) {
        let Some(batch) = entry.producer else { return };
        let known = self.known.entry(batch.id);
        let known = known.or_insert_with(|| ProducerState::new(batch.epoch));
        if known.epoch != batch.epoch {
            known.epoch = batch.epoch;
            known.batches.clear();
        }
        if let Content::Marker {
            committed,
            coordinator_epoch,
        } = entry.content
        {
            known.coordinator_epoch = known.coordinator_epoch.max(coordinator_epoch);
            let first = known.open.take();
            self.ended.extend(first.map(|first| EndedTransaction {
                producer: batch.id,
                first,
                marker: offset,
                committed,
            }));
            return;
        }
        if known.batches.len() >= BATCHES_MAX {
            known.batches.remove(0);
        }
        known.batches.push((batch.sequence, offset));
        if entry.in_transaction {
            known.open.get_or_insert(offset);
        }
    }

    /// The first offset of a transaction that is open, or whose marker is not committed yet.
    pub(super) fn first_unstable(&self, high_watermark: Offset) -> Option<Offset> {
        let open = self.known.values().filter_map(|known| known.open);
        let ended = self.ended.iter().rev();
        let uncertain = ended.take_while(|ended| ended.marker >= high_watermark);
        open.chain(uncertain.map(|ended| ended.first)).min()
    }

    /// Aborted transactions with batches in `from..to`, by their first offsets.
    pub(super) fn aborted(&self, from: Offset, to: Offset) -> Vec<(Offset, ProducerId)> {
        let ended = self.ended.iter().rev();
        let ended = ended.take_while(|ended| ended.marker >= from);
        let aborted = ended.filter(|ended| !ended.committed && ended.first < to);
        let mut aborted: Vec<_> = aborted.map(|ended| (ended.first, ended.producer)).collect();
        aborted.sort_unstable();
        aborted
    }
}

#[cfg(test)]
mod tests {
    use strom_groups::Producer;
    use strom_types::LeaderEpoch;

    use super::*;

    fn batch(epoch: i16, sequence: i32) -> ProducerBatch {
        ProducerBatch {
            id: ProducerId(7),
            epoch: ProducerEpoch(epoch),
            sequence,
        }
    }

    fn end(epoch: i16, coordinator_epoch: i32) -> EndTransaction {
        let (id, epoch) = (ProducerId(7), ProducerEpoch(epoch));
        EndTransaction {
            producer: Producer { id, epoch },
            committed: false,
            coordinator_epoch,
            transaction_version: 2,
        }
    }

    fn written(batch: ProducerBatch, content: Content) -> Entry {
        Entry {
            producer: Some(batch),
            in_transaction: true,
            ..Entry::new(LeaderEpoch(1), 1, content)
        }
    }

    #[test]
    fn a_transaction_is_stable_once_its_marker_is_replicated() {
        let mut producers = Producers::default();
        assert!(producers.begins_transaction(batch(0, 0)));
        producers.record(&written(batch(0, 0), Content::Plain), 4);
        producers.record(&written(batch(0, 1), Content::Plain), 6);
        assert!(!producers.begins_transaction(batch(0, 2)));
        assert_eq!(producers.first_unstable(9), Some(4));
        let marker = Content::Marker {
            committed: false,
            coordinator_epoch: 3,
        };
        assert_eq!(producers.has_marker(&end(1, 3)), Ok(false));
        producers.record(&written(batch(1, NO_SEQUENCE), marker), 9);
        assert_eq!(producers.first_unstable(9), Some(4));
        assert_eq!(producers.first_unstable(10), None);
        assert_eq!(producers.aborted(5, 7), [(4, ProducerId(7))]);
        assert_eq!(producers.aborted(10, 20), []);
        assert_eq!(producers.check(batch(0, 2)), Sequence::Fenced);
    }

    #[test]
    fn a_late_marker_does_not_end_a_later_transaction() {
        let mut producers = Producers::default();
        let marker = Content::Marker {
            committed: true,
            coordinator_epoch: 3,
        };
        producers.record(&written(batch(1, NO_SEQUENCE), marker), 0);
        assert_eq!(producers.has_marker(&end(1, 3)), Ok(true));
        let fenced = Err(ErrorCode::TransactionCoordinatorFenced);
        assert_eq!(producers.has_marker(&end(1, 2)), fenced);
        assert_eq!(producers.has_marker(&end(2, 2)), fenced);
        producers.record(&written(batch(1, 0), Content::Plain), 1);
        let late = Err(ErrorCode::InvalidProducerEpoch);
        assert_eq!(producers.has_marker(&end(1, 3)), late);
        assert_eq!(producers.has_marker(&end(0, 3)), late);
        assert_eq!(producers.has_marker(&end(2, 3)), Ok(false));
    }
}
