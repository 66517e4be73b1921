//! Clients' writes to one partition that wait to be forwarded, or for the end of a switch.

use std::collections::{BTreeMap, VecDeque};

use strom_types::{ErrorCode, FailedBatch, OUTCOME_UNKNOWN, ProducerBatch, ProducerId, leaves_gap};

use crate::MirrorRules;

/// Limit of batches that are sent to the source without waiting for its answers.
pub(crate) const PIPELINE_MAX: usize = 64;

/// Limit of failed batches. A producer that never retries leaves its entry behind.
const FAILED_MAX: usize = 10_000;
/// Limit of waiting writes: five for each of a thousand producers.
const WAITING_MAX: usize = 5_000;

/// An idempotent producer has at most one write in flight, so that the source gets its batches in order and without gaps.
/// The other producers share one pipeline.
#[derive(Debug)]
pub struct WriteQueue<W> {
    waiting: VecDeque<(Option<ProducerBatch>, W)>,
    in_flight: BTreeMap<ProducerId, ProducerBatch>,
    /// Writes without a producer id are in flight.
    has_pipeline: bool,
    failed: BTreeMap<ProducerId, FailedBatch>,
    rules: MirrorRules,
}

impl<W> Default for WriteQueue<W> {
    fn default() -> Self {
        WriteQueue {
            waiting: VecDeque::new(),
            in_flight: BTreeMap::new(),
            has_pipeline: false,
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

    /// Whether further writes must be refused.
    pub fn is_full(&self) -> bool {
        self.waiting.len() >= WAITING_MAX
    }

    pub fn push(&mut self, batch: Option<ProducerBatch>, write: W) {
        self.waiting.push_back((batch, write));
    }

    /// The pipelines to forward now, and the writes to refuse because they follow a failed one. Call
    /// [`complete`](Self::complete) for all writes of a pipeline when it has ended.
    pub fn take_ready(&mut self) -> (Vec<Vec<W>>, Vec<W>) {
        let (mut ready, mut without_id, mut refused) = (Vec::new(), Vec::new(), Vec::new());
        let room = if self.has_pipeline { 0 } else { PIPELINE_MAX };
        for (batch, write) in std::mem::take(&mut self.waiting) {
            match batch {
                None if without_id.len() < room => without_id.push(write),
                Some(next) if !self.in_flight.contains_key(&next.id) => match self.follows_failed(batch) {
                    true => refused.push(write),
                    false => {
                        self.in_flight.insert(next.id, next);
                        ready.push(vec![write]);
                    }
                },
                _ => self.waiting.push_back((batch, write)),
            }
        }
        if !without_id.is_empty() {
            self.has_pipeline = true;
            ready.push(without_id);
        }
        (ready, refused)
    }

    /// All waiting writes in their order. Those in flight count as failed, so that no write overtakes them. Call
    /// [`fail`](Self::fail) for each returned write that fails.
    pub fn take_all(&mut self) -> Vec<W> {
        for batch in std::mem::take(&mut self.in_flight).into_values() {
            self.fail(Some(batch), OUTCOME_UNKNOWN);
        }
        self.waiting.drain(..).map(|(_, write)| write).collect()
    }

    /// Records the source's answer to a write.
    pub fn complete(&mut self, batch: Option<ProducerBatch>, code: ErrorCode) {
        let was_in_flight = match batch {
            Some(batch) => self.in_flight.remove(&batch.id).is_some(),
            None => std::mem::take(&mut self.has_pipeline),
        };
        if was_in_flight {
            self.fail(batch, code);
        }
    }

    /// Records that the client gets this error for a write.
    pub fn fail(&mut self, batch: Option<ProducerBatch>, code: ErrorCode) {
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

#[cfg(test)]
mod tests {
    use strom_types::ProducerEpoch;

    use super::*;

    fn batch(sequence: i32) -> Option<ProducerBatch> {
        Some(ProducerBatch {
            id: ProducerId(1),
            epoch: ProducerEpoch(0),
            sequence,
        })
    }

    #[test]
    fn no_write_overtakes_one_that_is_in_flight_at_a_failover() {
        let mut queue = WriteQueue::default();
        for (batch, write) in [
            (batch(0), "first"),
            (None, "a"),
            (batch(1), "second"),
            (None, "b"),
        ] {
            queue.push(batch, write);
        }
        assert_eq!(queue.take_ready(), (vec![vec!["first"], vec!["a", "b"]], vec![]));
        queue.push(None, "c");
        assert_eq!(queue.take_ready(), (vec![], vec![]));
        assert_eq!(queue.take_all(), ["second", "c"]);
        assert!(queue.follows_failed(batch(1)));
        assert!(!queue.follows_failed(batch(0)), "the producer repeats it");
        queue.complete(batch(0), OUTCOME_UNKNOWN);
        assert!(!queue.follows_failed(batch(1)), "the late answer changes nothing");
    }
}
