//! Decides which batches and markers of a reverse copy are sent together, and what the source's answers mean.
//!
//! If the source refused one step of a pipeline and accepted a later one, that one would get a wrong offset. So a batch
//! that it may refuse is followed only by the next batches of the same producer, whose sequences then fail, too.

mod offset_stamp;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;

use strom_types::{Offset, ProducerBatch, ProducerEpoch, ProducerId};

use crate::source_write::SourceWriteError;
use crate::write_queue::entry;
use crate::{MirrorFailure, ReverseReply};

/// Limit of markers in one pipeline. Kafka appends each one separately.
const MARKERS_MAX: i64 = 1_000;

/// What the source has accepted in this leadership.
#[derive(Debug, Default)]
pub struct SourceHistory {
    /// The batch that it expects next of each producer.
    next: BTreeMap<ProducerId, ProducerBatch>,
    /// The source lacks a batch of these producers, so it refuses all later ones of the same epoch.
    refused: BTreeMap<ProducerId, ProducerEpoch>,
    /// It has refused records, so it may have checks that its configs do not show.
    has_refused_records: bool,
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
}

/// Collects the steps for one [`ReverseRequest::Write`](crate::ReverseRequest::Write), in the order of their offsets.
pub struct ReversePipeline<'a, B> {
    history: &'a mut SourceHistory,
    steps: Vec<ReverseStep<B>>,
    steps_max: usize,
    markers: i64,
    /// The source may refuse a batch of this producer, so no other step may follow.
    doubtful: Option<ProducerId>,
}

impl SourceHistory {
    pub fn pipeline<B>(&mut self, steps_max: usize) -> ReversePipeline<'_, B> {
        ReversePipeline {
            history: self,
            steps: Vec::new(),
            steps_max,
            markers: 0,
            doubtful: None,
        }
    }

    /// Takes the outcome of each step. That of a batch is its first offset.
    pub fn on_written<B>(
        &mut self,
        steps: &[ReverseStep<B>],
        outcomes: Vec<Result<Option<Offset>, SourceWriteError>>,
    ) -> ReverseReply {
        let written = || outcomes.iter().zip(steps);
        let refusal = written().enumerate().find_map(|(index, (outcome, step))| {
            Some((index, step.offsets.start, outcome.as_ref().err()?.refusal()?))
        });
        self.has_refused_records |= refusal.is_some();
        let refused_at = refusal.map_or(steps.len(), |(index, ..)| index);
        let mut before = written().take(refused_at);
        if before.any(|(outcome, step)| matches!(outcome, Ok(Some(offset)) if *offset != step.offsets.start))
        {
            return ReverseReply::Misplaced { cause: None };
        }
        if outcomes.iter().skip(refused_at).any(Result::is_ok) {
            let cause = refusal.map(|(_, offset, code)| MirrorFailure::Refused { offset, code });
            return ReverseReply::Misplaced { cause };
        }
        let has_markers = steps.iter().any(|step| step.batch.is_none());
        let Some(error) = outcomes.into_iter().find_map(Result::err) else {
            self.accepts_markers |= has_markers;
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
                problem: match refusal {
                    Some((_, offset, code)) => format!(
                        "the source refuses the batch at offset {offset} with {code}; nothing more is copied back \
                         until the configs of its topic allow that batch"
                    ),
                    None => error.to_string(),
                },
                may_be_late: count > 1
                    || (has_markers && matches!(error, SourceWriteError::Indeterminate(_))),
            },
        }
    }

    /// Call this if a pipeline is not sent.
    pub fn forget(&mut self) {
        self.next.clear();
        self.accepts_markers = false;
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

    /// Adds a batch if it fits. Returns whether more may follow. `passes_checks` = it is known to pass the
    /// [`SourceChecks`](crate::SourceChecks).
    pub fn push_batch(
        &mut self,
        offsets: Range<Offset>,
        producer: ProducerBatch,
        passes_checks: bool,
        batch: B,
    ) -> bool {
        let history = &mut *self.history;
        let is_next = history.next.get(&producer.id) == Some(&producer);
        let is_expected = is_next || producer.sequence == 0;
        let may_follow = self
            .doubtful
            .map_or(is_expected, |id| id == producer.id && is_next);
        if !self.steps.is_empty() && (!may_follow || self.steps.len() >= self.steps_max) {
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
        });
        if !passes_checks || history.has_refused_records {
            self.doubtful = Some(producer.id);
        }
        // A source that does not know the producer accepts any sequence, so the refusal of a first batch fails no other.
        if self.doubtful.is_some() {
            is_next
        } else {
            is_expected
        }
    }

    /// Adds markers as far as they fit. Returns whether more may follow.
    pub fn push_markers(&mut self, offsets: Range<Offset>) -> bool {
        if self.doubtful.is_some() {
            return false;
        }
        let end = offsets.end.min(offsets.start + MARKERS_MAX - self.markers);
        let has_room = self.history.accepts_markers && self.steps.len() < self.steps_max;
        match self.steps.last_mut() {
            Some(last) if last.batch.is_none() => last.offsets.end = end,
            Some(_) if !has_room => return false,
            _ => self.steps.push(ReverseStep {
                offsets: offsets.start..end,
                batch: None,
                awaits_replicas: true,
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
