//! The reverse copy: after the promotion, the leader writes new records to the source at the same offsets, so that the
//! promotion can be reverted.
//!
//! A cluster assigns offsets itself, so the offset of each batch is checked. Offsets without visible records are filled
//! with transaction markers, which consumers skip. The source recognizes a single repeated batch, but not a repeated
//! marker or pipeline.

use std::fmt::Display;
use std::time::Duration;

use strom_types::{Mono, Offset};

use super::divergence::DivergenceSearch;
use super::switch::{LATE_WRITE_MAX, Switch};
use super::{
    CONFIRM_AFTER, CopyPosition, MirrorFailure, MirrorRules, MirrorStatus, MirrorWait, PAUSE_MAX, PAUSE_MIN,
    SourceExtent, SourceOffsets, WATCH_INTERVAL,
};

/// Limit of requests that are sent to the source without waiting for its answers.
const PIPELINE_MAX: usize = 64;
/// The source's state may have changed after a longer pause, so a single request tests it.
const PIPELINE_PAUSE_MAX: Duration = Duration::from_secs(1);
/// A revert holds clients' writes only if the source had all records this recently.
const REVERT_LAG_MAX: Duration = Duration::from_millis(400);

/// What to ask of the source. Pass the result to [`ReverseCopy::on_reply`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReverseRequest {
    /// Find the source's end. If it is after `known_end`, also check which producer wrote the last batch.
    Locate { known_end: Offset },
    /// Check whether the source's first batch that ends after this offset is proven to be one of this log.
    Compare { offset: Offset },
    /// Write what the log has from this offset on, with a [`ReversePipeline`](crate::ReversePipeline).
    Write {
        offset: Offset,
        steps_max: usize,
        /// The batch of an idempotent producer keeps its id and sequence.
        keeps_producer: bool,
    },
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReverseReply {
    Located {
        offsets: SourceOffsets,
        /// The last batch is one of this log, or there is none to check.
        is_own: bool,
    },
    /// `own_end` is the offset after the batch, if it is one of this log.
    Compared { own_end: Option<Offset> },
    /// The source has the batches up to `end`.
    Appended { end: Offset },
    /// The source has put a batch or a marker at another offset. Without a `cause`, another producer has written there.
    Misplaced { cause: Option<MirrorFailure> },
    /// The source has written the markers for the offsets up to `end`.
    Filled { end: Offset },
    /// The source has refused the epoch or sequence of a single batch.
    OutOfSequence,
    /// The request has failed. `may_be_late` = markers or a pipeline may have been written, or may still be.
    Failed { problem: String, may_be_late: bool },
    /// The records can no longer be sent.
    Unusable(MirrorFailure),
}

impl ReverseReply {
    /// Nothing was sent.
    pub fn failed(problem: impl Display) -> Self {
        ReverseReply::Failed {
            problem: problem.to_string(),
            may_be_late: false,
        }
    }
}

/// What to report to the controllers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReverseEnd {
    /// Both logs end at the same offset. The partition follows the source again.
    Reverted,
    /// The logs are equal before this offset.
    Diverged(Offset, MirrorFailure),
}

/// The reverse copy of one partition in one leadership.
#[derive(Debug)]
pub struct ReverseCopy {
    /// The source has this log up to here.
    end: Offset,
    /// The same without markers whose offsets are not confirmed yet.
    confirmed_end: Offset,
    /// The source has a batch of another producer.
    divergence: Option<DivergenceSearch>,
    /// Why the logs differ, unless that is a direct write.
    divergence_cause: Option<MirrorFailure>,
    source_start: Offset,
    /// The source may have more. `end` is asked for before the next write.
    needs_location: bool,
    /// When the source last confirmed `end`. `None` after markers, whose offsets it does not return.
    confirmed_at: Option<Mono>,
    is_requesting: bool,
    /// How often the source has refused the sequence of the batch at `end`.
    sequence_refusals: u8,
    shorter_since: Option<Mono>,
    /// Until then, writes with an unknown outcome may reach the source.
    late_writes_until: Mono,
    /// When the source's leader accepted the last write. One that is just taking over could refuse a batch and accept the
    /// next one.
    accepted_at: Option<Mono>,
    pause: Duration,
    resume_after: Mono,
    problem: Option<String>,
    /// An end of this log that the source has not reached yet, and since when.
    pursued: (Offset, Mono),
    /// When this log last had nothing that the source lacks now.
    complete_at: Mono,
    reverts: bool,
    switch: Switch,
    has_ended: bool,
    rules: MirrorRules,
}

impl ReverseCopy {
    /// The logs are equal before `promoted`. Until `late_writes_until`, an earlier leader may still write to the source.
    pub(crate) fn new(now: Mono, promoted: Offset, late_writes_until: Mono, rules: MirrorRules) -> Self {
        ReverseCopy {
            end: promoted,
            confirmed_end: promoted,
            divergence: None,
            divergence_cause: None,
            source_start: 0,
            needs_location: true,
            confirmed_at: None,
            is_requesting: false,
            sequence_refusals: 0,
            shorter_since: None,
            late_writes_until,
            accepted_at: None,
            pause: PAUSE_MIN,
            resume_after: now,
            problem: None,
            pursued: (promoted, now),
            complete_at: now,
            reverts: false,
            switch: Switch::default(),
            has_ended: false,
            rules,
        }
    }

    pub(crate) fn set_reverting(&mut self, reverts: bool) {
        (self.reverts, self.switch, self.has_ended) = (reverts, Switch::default(), false);
    }

    /// Whether nothing may be appended to the log now.
    pub(crate) fn holds_writes(&self) -> bool {
        self.switch.holds_writes() && self.rules.revert_holds_writes
    }

    /// The first offset that the source lacks.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// The logs are proven to be equal before this offset.
    pub fn confirmed_end(&self) -> Offset {
        self.confirmed_end
    }

    pub(crate) fn has_timer(&self, log: &CopyPosition) -> bool {
        self.reverts || self.needs_location || self.confirmed_at.is_none() || self.end < log.end
    }

    /// Begins the request that is due, if any.
    pub fn next_request(&mut self, now: Mono, log: &CopyPosition) -> Option<ReverseRequest> {
        let request = self.due_request(now, log)?;
        self.is_requesting = true;
        Some(request)
    }

    pub fn due_request(&self, now: Mono, log: &CopyPosition) -> Option<ReverseRequest> {
        if self.is_requesting || self.has_ended || now < self.resume_after {
            return None;
        }
        if let Some(search) = &self.divergence {
            return search
                .next_offset()
                .map(|offset| ReverseRequest::Compare { offset });
        }
        if now < self.late_writes_until && self.rules.wait_for_late_writes {
            return None;
        }
        let is_behind = self.end < log.stable_end;
        let is_watched = self.confirmed_at.is_some_and(|at| now.since(at) < WATCH_INTERVAL);
        if self.needs_location || (!is_behind && !is_watched) {
            return Some(ReverseRequest::Locate { known_end: self.end });
        }
        let may_pipeline = self
            .accepted_at
            .is_some_and(|at| now.since(at) < PIPELINE_PAUSE_MAX);
        is_behind.then_some(ReverseRequest::Write {
            offset: self.end,
            steps_max: if may_pipeline { PIPELINE_MAX } else { 1 },
            // After one refusal, another leader may have written the batch. After two, the source expects another
            // sequence, for example because compaction has removed the producer's previous batch here.
            keeps_producer: self.sequence_refusals < 2,
        })
    }

    pub fn on_reply(&mut self, now: Mono, log: &CopyPosition, reply: ReverseReply) -> Option<ReverseEnd> {
        self.is_requesting = false;
        match reply {
            ReverseReply::Appended { .. } | ReverseReply::Filled { .. } => self.accepted_at = Some(now),
            // It confirms the markers before it.
            ReverseReply::Located { .. } if !self.needs_location => {}
            _ => self.accepted_at = None,
        }
        match reply {
            ReverseReply::Located { offsets, is_own }
                if offsets.extent.end > log.end || (!is_own && self.rules.check_source_writer) =>
            {
                self.search_divergence(offsets.extent.end.min(log.end));
            }
            // The last records may be those of an earlier request, and must not be sent again.
            ReverseReply::Located { offsets, .. } if offsets.log_end > offsets.extent.end => {
                self.accepted_at = None;
                self.retry(now, "the source has not replicated its last records yet".into());
            }
            ReverseReply::Located { offsets, .. } => return self.on_located(now, log, offsets.extent),
            ReverseReply::Misplaced { cause } => {
                self.divergence_cause = cause;
                self.search_divergence(log.end);
            }
            ReverseReply::Compared { own_end } => {
                if let Some(search) = &mut self.divergence {
                    search.on_compared(own_end);
                    self.confirmed_end = search.equal_end();
                }
            }
            ReverseReply::Appended { end } => self.advance(end, Some(now)),
            ReverseReply::Filled { end } => self.advance(end, None),
            ReverseReply::OutOfSequence if self.sequence_refusals < 2 => {
                self.sequence_refusals += 1;
                self.needs_location = true;
            }
            ReverseReply::OutOfSequence => self.retry(now, "the source refuses the mirror's producer".into()),
            ReverseReply::Failed { problem, may_be_late } => {
                if may_be_late {
                    self.late_writes_until = now + LATE_WRITE_MAX;
                }
                self.retry(now, problem);
            }
            ReverseReply::Unusable(failure) => return self.on_unusable(failure),
        }
        self.found_divergence()
    }

    fn search_divergence(&mut self, end: Offset) {
        let end = if self.rules.search_divergence {
            end
        } else {
            self.confirmed_end
        };
        self.divergence = Some(DivergenceSearch::new(self.confirmed_end..end));
        (self.needs_location, self.switch) = (true, Switch::default());
    }

    fn found_divergence(&mut self) -> Option<ReverseEnd> {
        self.divergence
            .as_ref()
            .filter(|search| search.next_offset().is_none())?;
        let offset = self.confirmed_end;
        let cause = self.divergence_cause.clone();
        self.on_unusable(cause.unwrap_or(MirrorFailure::DirectWrite { offset }))
    }

    fn on_located(&mut self, now: Mono, log: &CopyPosition, source: SourceExtent) -> Option<ReverseEnd> {
        self.source_start = source.start;
        if source.end < self.end {
            let since = *self.shorter_since.get_or_insert(now);
            if now.since(since) >= CONFIRM_AFTER {
                self.confirmed_end = self.confirmed_end.min(source.end);
                return self.on_unusable(MirrorFailure::Shorter { end: source.end });
            }
            self.retry(now, "the source lacks records that it has acknowledged".into());
            return None;
        }
        self.shorter_since = None;
        self.needs_location = false;
        if source.end > self.end || source.end >= log.stable_end {
            self.advance(source.end, Some(now));
        }
        None
    }

    fn advance(&mut self, end: Offset, confirmed_at: Option<Mono>) {
        (self.end, self.confirmed_at) = (end, confirmed_at);
        if confirmed_at.is_some() {
            self.confirmed_end = end;
        }
        (self.sequence_refusals, self.problem, self.pause) = (0, None, PAUSE_MIN);
    }

    fn retry(&mut self, now: Mono, problem: String) {
        self.on_unavailable(problem);
        self.resume_after = now + self.pause;
        self.pause = (self.pause * 2).min(PAUSE_MAX);
    }

    /// No request can be sent, for example because the source's leader is unknown.
    pub(crate) fn on_unavailable(&mut self, problem: String) {
        (self.needs_location, self.problem) = (true, Some(problem));
    }

    /// The records can no longer be copied back.
    pub fn on_unusable(&mut self, failure: MirrorFailure) -> Option<ReverseEnd> {
        // A revert may be reported already, and writes must then stay held.
        if self.has_ended {
            return None;
        }
        (self.has_ended, self.switch) = (true, Switch::default());
        Some(ReverseEnd::Diverged(self.confirmed_end, failure))
    }

    /// Call this regularly. Apply the hold of writes before the position for the next call is read.
    pub fn on_progress(&mut self, now: Mono, log: &CopyPosition) -> Option<ReverseEnd> {
        if self.end >= log.stable_end {
            (self.complete_at, self.pursued) = (now, (log.stable_end, now));
        } else if self.end >= self.pursued.0 {
            (self.complete_at, self.pursued) = (self.pursued.1, (log.stable_end, now));
        }
        if !self.reverts || self.has_ended || self.divergence.is_some() {
            return self.found_divergence();
        }
        let may_begin = now.since(self.complete_at) < REVERT_LAG_MAX && !self.needs_location;
        let is_held = self.switch.advance(now, may_begin, !log.has_open_transaction);
        let is_confirmed = self.confirmed_at.is_some() && !self.needs_location && !self.is_requesting;
        self.has_ended = is_held && is_confirmed && self.end == log.end;
        self.has_ended.then_some(ReverseEnd::Reverted)
    }

    pub(crate) fn status(&self, now: Mono, log: &CopyPosition) -> MirrorStatus {
        let waits_for = match log.end - self.end {
            _ if now < self.late_writes_until => Some(MirrorWait::LateWrites),
            _ if !self.reverts => None,
            _ if self.has_ended => Some(MirrorWait::Controllers),
            _ if log.has_open_transaction => Some(MirrorWait::Transaction),
            missing @ 1.. => Some(MirrorWait::ReverseCopy(missing)),
            _ => Some(MirrorWait::SourceEnd),
        };
        MirrorStatus {
            extent: Some(SourceExtent {
                start: self.source_start,
                end: self.end,
            }),
            lag: now.since(self.complete_at),
            reverse_lag: Some((log.stable_end - self.end).max(0)),
            waits_for,
            problem: self.problem.clone(),
            ..MirrorStatus::default()
        }
    }
}
