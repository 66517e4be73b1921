//! Decides which batches and markers of a reverse copy are sent together, and what the source's answers mean.
//!
//! If the source refused one step of a pipeline, the following ones would get wrong offsets. So a step that it may refuse
//! is sent alone.

use std::collections::BTreeMap;
use std::ops::Range;

use strom_types::{Offset, ProducerBatch, ProducerEpoch, ProducerId};

use crate::ReverseReply;
use crate::source_write::SourceWriteError;
use crate::write_queue::entry;

/// Limit of markers in one pipeline. Kafka appends each one separately.
const MARKERS_MAX: i64 = 1_000;
/// Every source accepts batches of this size. Its `max.message.bytes` may be lower than the one here.
const BATCH_BYTES_MIN: usize = 64 << 10;

/// What the source has accepted in this leadership.
#[derive(Debug, Default)]
pub struct SourceHistory {
    /// The batch that it expects next of each producer.
    next: BTreeMap<ProducerId, ProducerBatch>,
    /// The source lacks a batch of these producers, so it refuses all later ones of the same epoch.
    refused: BTreeMap<ProducerId, ProducerEpoch>,
    batch_bytes_max: usize,
    /// Markers need a permission of their own.
    accepts_markers: bool,
}

/// One request to the source.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReverseStep<B> {
    pub offsets: Range<Offset>,
    /// `None` = a marker for each offset.
    pub batch: Option<B>,
    /// Whether to write with `acks=all`. Markers always are.
    pub awaits_replicas: bool,
    bytes: usize,
}

/// Collects the steps for one [`ReverseRequest::Write`](crate::ReverseRequest::Write), in the order of their offsets.
pub struct ReversePipeline<'a, B> {
    history: &'a mut SourceHistory,
    steps: Vec<ReverseStep<B>>,
    steps_max: usize,
    markers: i64,
}

impl SourceHistory {
    pub fn pipeline<B>(&mut self, steps_max: usize) -> ReversePipeline<'_, B> {
        ReversePipeline {
            history: self,
            steps: Vec::new(),
            steps_max,
            markers: 0,
        }
    }

    /// Takes the outcome of each step. That of a batch is its first offset.
    pub fn on_written<B>(
        &mut self,
        steps: &[ReverseStep<B>],
        outcomes: Vec<Result<Option<Offset>, SourceWriteError>>,
    ) -> ReverseReply {
        let mut written = outcomes.iter().zip(steps);
        if written.any(|(outcome, step)| matches!(outcome, Ok(Some(offset)) if *offset != step.offsets.start))
        {
            return ReverseReply::Misplaced;
        }
        let has_markers = steps.iter().any(|step| step.batch.is_none());
        let Some(error) = outcomes.into_iter().find_map(Result::err) else {
            self.accepts_markers |= has_markers;
            self.batch_bytes_max = steps
                .iter()
                .map(|step| step.bytes)
                .fold(self.batch_bytes_max, usize::max);
            return match steps.last() {
                Some(last) if last.batch.is_some() => ReverseReply::Appended {
                    end: last.offsets.end,
                },
                Some(last) => ReverseReply::Filled {
                    end: last.offsets.end,
                },
                None => ReverseReply::failed("the log here has no next batch"),
            };
        };
        self.forget();
        match steps.len() {
            1 if !has_markers && error.is_out_of_sequence() => ReverseReply::OutOfSequence,
            count => ReverseReply::Failed {
                problem: error.to_string(),
                may_be_late: count > 1
                    || (has_markers && matches!(error, SourceWriteError::Indeterminate(_))),
            },
        }
    }

    /// Call this if a pipeline is not sent.
    pub fn forget(&mut self) {
        self.next.clear();
        (self.batch_bytes_max, self.accepts_markers) = (0, false);
    }
}

impl<B> ReversePipeline<'_, B> {
    /// Whether a batch is sent with its own producer. `is_wanted` is `keeps_producer` of the request.
    pub fn keeps_producer(&mut self, batch: Option<ProducerBatch>, is_wanted: bool) -> bool {
        let Some(batch) = batch else {
            return false;
        };
        if !is_wanted && self.steps.is_empty() {
            *entry(&mut self.history.refused, batch.id, batch.epoch) = batch.epoch;
        }
        self.history.refused.get(&batch.id) != Some(&batch.epoch)
    }

    /// Adds a batch if it fits. Returns whether more may follow.
    pub fn push_batch(
        &mut self,
        offsets: Range<Offset>,
        producer: ProducerBatch,
        bytes: usize,
        batch: B,
    ) -> bool {
        let history = &mut *self.history;
        let is_expected = producer.sequence == 0 || history.next.get(&producer.id) == Some(&producer);
        let is_certain = is_expected && bytes <= history.batch_bytes_max.max(BATCH_BYTES_MIN);
        if !self.steps.is_empty() && (!is_certain || self.steps.len() >= self.steps_max) {
            return false;
        }
        if !producer.id.is_of_reverse_copy() {
            let records = i32::try_from(offsets.end - offsets.start).unwrap_or(0);
            let sequence = producer.sequence.wrapping_add(records) & i32::MAX;
            *entry(&mut history.next, producer.id, producer) = ProducerBatch { sequence, ..producer };
        }
        self.steps.push(ReverseStep {
            offsets,
            batch: Some(batch),
            // Below its minimum ISR, the source refuses markers. It must not accept the batches after them.
            awaits_replicas: self.markers > 0,
            bytes,
        });
        is_certain
    }

    /// Adds markers as far as they fit. Returns whether more may follow.
    pub fn push_markers(&mut self, offsets: Range<Offset>) -> bool {
        let end = offsets.end.min(offsets.start + MARKERS_MAX - self.markers);
        let has_room = self.history.accepts_markers && self.steps.len() < self.steps_max;
        match self.steps.last_mut() {
            Some(last) if last.batch.is_none() => last.offsets.end = end,
            Some(_) if !has_room => return false,
            _ => self.steps.push(ReverseStep {
                offsets: offsets.start..end,
                batch: None,
                awaits_replicas: true,
                bytes: 0,
            }),
        }
        self.markers += end - offsets.start;
        if !self.history.accepts_markers {
            self.steps_max = 1;
        }
        self.markers < MARKERS_MAX
    }

    /// The last step confirms those before it.
    pub fn finish(mut self) -> Vec<ReverseStep<B>> {
        if let Some(last) = self.steps.last_mut() {
            last.awaits_replicas = true;
        }
        self.steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(id: i64, epoch: i16, sequence: i32) -> ProducerBatch {
        ProducerBatch {
            id: ProducerId(id),
            epoch: ProducerEpoch(epoch),
            sequence,
        }
    }

    /// Copies a log with one offset for each entry: a producer, a sequence and a size, or a marker. Returns the pipelines,
    /// with `a` for a batch with acks=all, `1` for another, and `m` for markers.
    fn pipelines(log: &[Option<(i64, i32, usize)>]) -> Vec<String> {
        let (mut history, mut end, mut sent) = (SourceHistory::default(), 0, Vec::new());
        while end < log.len() as i64 {
            let mut pipeline = history.pipeline(64);
            let _ = (0..).zip(log).skip(end as usize).all(|(at, entry)| match *entry {
                Some((id, sequence, bytes)) => {
                    pipeline.push_batch(at..at + 1, batch(id, 0, sequence), bytes, ())
                }
                None => pipeline.push_markers(at..at + 1),
            });
            let steps = pipeline.finish();
            end = steps.last().unwrap().offsets.end;
            history.on_written(&steps, Vec::from_iter(steps.iter().map(|_| Ok(None))));
            sent.push(String::from_iter(steps.iter().map(|step| match step.batch {
                None => 'm',
                Some(()) if step.awaits_replicas => 'a',
                Some(()) => '1',
            })));
        }
        sent
    }

    #[test]
    fn only_first_and_consecutive_batches_are_pipelined() {
        let log = [(1, 40), (1, 41), (2, 0), (1, 46), (2, 1), (1, 47)].map(|(id, at)| Some((id, at, 10)));
        assert_eq!(pipelines(&log), ["a", "1a", "a", "1a"]);
    }

    #[test]
    fn large_batches_and_markers_are_pipelined_once_the_source_has_accepted_one() {
        let sizes = [100_000, 100_000, 90_000, 200_000];
        assert_eq!(
            pipelines(&sizes.map(|bytes| Some((1, 0, bytes)))),
            ["a", "1a", "a"]
        );
        let one = Some((1, 0, 10));
        assert_eq!(
            pipelines(&[one, None, None, one, None, one, one, None]),
            ["a", "m", "1maam"]
        );
    }

    #[test]
    fn a_refused_producer_is_not_tried_again_in_its_epoch() {
        let mut history = SourceHistory::default();
        assert!(
            !history
                .pipeline::<()>(1)
                .keeps_producer(Some(batch(1, 0, 40)), false)
        );
        history.forget();
        let later = [batch(1, 0, 42), batch(2, 0, 42), batch(1, 1, 0)];
        let keeps = later.map(|batch| history.pipeline::<()>(1).keeps_producer(Some(batch), true));
        assert_eq!(keeps, [false, true, true]);
    }
}
