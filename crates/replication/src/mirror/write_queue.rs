//! Clients' writes to one partition that wait to be forwarded, or for the end of a switch.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use strom_types::{ErrorCode, FailedBatch, ProducerBatch, ProducerId, leaves_gap};

use super::MirrorRules;

/// Limit of failed batches. A producer that never retries leaves its entry behind.
const FAILED_MAX: usize = 10_000;

/// Each producer has at most one write in flight, so the source gets its batches in order. Producers without an id
/// count as one.
#[derive(Debug)]
pub struct WriteQueue<W> {
    waiting: VecDeque<(Option<ProducerBatch>, W)>,
    in_flight: BTreeSet<Option<ProducerId>>,
    failed: BTreeMap<ProducerId, FailedBatch>,
    rules: MirrorRules,
}

impl<W> Default for WriteQueue<W> {
    fn default() -> Self {
        WriteQueue {
            waiting: VecDeque::new(),
            in_flight: BTreeSet::new(),
            failed: BTreeMap::new(),
            rules: MirrorRules::default(),
        }
    }
}

impl<W> WriteQueue<W> {
    /// Breaks the rules that are switched off, for mutation tests.
    #[cfg(any(test, feature = "mutants"))]
    #[must_use]
    pub fn with_rules(self, rules: MirrorRules) -> Self {
        WriteQueue { rules, ..self }
    }

    pub fn push(&mut self, batch: Option<ProducerBatch>, write: W) {
        self.waiting.push_back((batch, write));
    }

    /// The writes to forward now, and those to refuse because they follow a failed one. Call
    /// [`complete`](Self::complete) for each forwarded write.
    pub fn take_ready(&mut self) -> (Vec<W>, Vec<W>) {
        let (mut ready, mut refused) = (Vec::new(), Vec::new());
        for (batch, write) in std::mem::take(&mut self.waiting) {
            let producer = batch.map(|batch| batch.id);
            if self.in_flight.contains(&producer) {
                self.waiting.push_back((batch, write));
            } else if self.follows_failed(batch) {
                refused.push(write);
            } else {
                self.in_flight.insert(producer);
                ready.push(write);
            }
        }
        (ready, refused)
    }

    /// All waiting writes in their order. Call [`complete`](Self::complete) for each one that fails.
    pub fn take_all(&mut self) -> Vec<W> {
        self.waiting.drain(..).map(|(_, write)| write).collect()
    }

    /// Records the outcome of a write.
    pub fn complete(&mut self, batch: Option<ProducerBatch>, code: ErrorCode) {
        self.in_flight.remove(&batch.map(|batch| batch.id));
        if let Some(batch) = batch.filter(|_| leaves_gap(code) && self.rules.keep_producer_order) {
            if self.failed.len() >= FAILED_MAX {
                self.failed.clear();
            }
            self.failed.entry(batch.id).or_default().record(batch);
        }
    }

    /// Whether the batch must be refused, because an earlier one of its producer has failed.
    pub fn follows_failed(&mut self, batch: Option<ProducerBatch>) -> bool {
        let Some(batch) = batch else {
            return false;
        };
        let follows = self
            .failed
            .get_mut(&batch.id)
            .is_some_and(|failed| failed.fails(batch));
        if !follows {
            self.failed.remove(&batch.id);
        }
        follows
    }
}
