//! The order of records with the same key, and which of them may be delivered.

use std::collections::{BTreeMap, BTreeSet};

use strom_types::Offset;

use crate::record::Phase;

/// Lets one member at a time hold records of a key, in the order of their offsets. A record waits until no member holds
/// an earlier or later record with its key, and until all earlier ones are finished.
///
/// The keys of the window become known from its start on, as its records are fetched. Nothing beyond the known part is
/// delivered, because an earlier record could have the same key.
#[derive(Default)]
pub(crate) struct KeyOrder {
    /// The keys of all unfinished records below this offset are known.
    known_to: Offset,
    /// Unfinished records and the hashes of their keys.
    records: BTreeMap<Offset, Option<u64>>,
    queues: BTreeMap<u64, Queue>,
    /// Records that may be delivered to any member.
    ready: BTreeSet<Offset>,
    /// Number of deliveries of records after a member has finished a later record with their key.
    pub(crate) reordered: u64,
}

/// The unfinished records with the same key.
#[derive(Default)]
struct Queue {
    held: BTreeSet<Offset>,
    /// Records that no member holds, and whether they are available.
    waiting: BTreeMap<Offset, bool>,
    /// The highest offset that a member has finished.
    finished_max: Option<Offset>,
}

impl Queue {
    /// The record that may be delivered to any member.
    fn ready(&self) -> Option<Offset> {
        let (&offset, &available) = self.waiting.first_key_value()?;
        (available && self.held.is_empty()).then_some(offset)
    }

    fn change(&mut self, offset: Offset, phase: Phase) {
        let was_held = self.held.remove(&offset);
        self.waiting.remove(&offset);
        match phase {
            Phase::Waiting { available } => {
                self.waiting.insert(offset, available);
            }
            Phase::Held => {
                self.held.insert(offset);
            }
            Phase::Finished => self.finished_max = self.finished_max.max(was_held.then_some(offset)),
        }
    }
}

impl KeyOrder {
    pub(crate) fn new(start: Offset) -> KeyOrder {
        KeyOrder {
            known_to: start,
            ..KeyOrder::default()
        }
    }

    pub(crate) fn known_to(&self) -> Offset {
        self.known_to
    }

    pub(crate) fn first_ready(&self) -> Option<Offset> {
        self.ready.first().copied()
    }

    /// The key of a known record, if it has one.
    pub(crate) fn key(&self, offset: Offset) -> Option<u64> {
        self.records.get(&offset).copied().flatten()
    }

    /// Number of known records.
    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    /// All records below `offset` are known or finished.
    pub(crate) fn advance_to(&mut self, offset: Offset) {
        self.known_to = self.known_to.max(offset);
    }

    /// Adds the next record that waits.
    pub(crate) fn learn(&mut self, offset: Offset, key: Option<u64>, available: bool) {
        self.advance_to(offset + 1);
        self.records.insert(offset, key);
        self.change_record(offset, key, Phase::Waiting { available });
    }

    /// Whether a member may get the record that already got records with the keys `taken` from the same fetch.
    pub(crate) fn may_deliver(&self, offset: Offset, taken: &BTreeSet<u64>) -> bool {
        if self.ready.contains(&offset) {
            return true;
        }
        let Some(Some(key)) = self.records.get(&offset) else {
            return false;
        };
        let head = self
            .queues
            .get(key)
            .and_then(|queue| queue.waiting.first_key_value());
        taken.contains(key) && head == Some((&offset, &true))
    }

    pub(crate) fn change(&mut self, first: Offset, last: Offset, phase: Phase) {
        let records = self.records.range(first..=last);
        let records: Vec<_> = records.map(|(offset, key)| (*offset, *key)).collect();
        for (offset, key) in records {
            self.change_record(offset, key, phase);
        }
    }

    pub(crate) fn forget_below(&mut self, start: Offset) {
        if let Some(last) = start.checked_sub(1) {
            self.change(Offset::MIN, last, Phase::Finished);
        }
        self.advance_to(start);
    }

    fn change_record(&mut self, offset: Offset, key: Option<u64>, phase: Phase) {
        if phase == Phase::Finished {
            self.records.remove(&offset);
        }
        let Some(key) = key else {
            self.ready.remove(&offset);
            if phase == (Phase::Waiting { available: true }) {
                self.ready.insert(offset);
            }
            return;
        };
        let queue = self.queues.entry(key).or_default();
        if let Some(ready) = queue.ready() {
            self.ready.remove(&ready);
        }
        self.reordered += u64::from(phase == Phase::Held && Some(offset) < queue.finished_max);
        queue.change(offset, phase);
        if let Some(ready) = queue.ready() {
            self.ready.insert(ready);
        }
        if queue.held.is_empty() && queue.waiting.is_empty() {
            self.queues.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delivery_after_a_later_record_with_its_key_is_counted() {
        let released = Phase::Waiting { available: true };
        for (later_key, later, reordered) in
            [(7, Phase::Finished, 1), (7, released, 0), (8, Phase::Finished, 0)]
        {
            let mut keys = KeyOrder::new(0);
            keys.learn(0, Some(7), true);
            keys.learn(1, Some(later_key), true);
            keys.change(0, 1, Phase::Held);
            keys.change(1, 1, later);
            keys.change(0, 0, released);
            keys.change(0, 0, Phase::Held);
            assert_eq!(keys.reordered, reordered);
        }
    }
}
