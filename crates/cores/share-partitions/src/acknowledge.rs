//! Acknowledgements of delivered records.

use strom_types::{ErrorCode, Mono, Offset, RequestId};

use crate::effect::{DeadLetterReason, Effect};
use crate::record::{Lock, Outcome, Record, RecordState};
use crate::request::{AcknowledgeRequest, AcknowledgementBatch, SessionId};
use crate::share_partition::SharePartition;
use crate::window::{RecordRange, count};

/// `AcknowledgeType` of the protocol. Type 0 has no name there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum AcknowledgeType {
    /// The offset was acquired, but the client found no record there.
    Gap,
    Accept,
    Release,
    Reject,
    Renew,
}

/// Consecutive offsets with the same acknowledge type.
#[derive(Clone, Copy, Debug)]
struct Acknowledgement {
    first: Offset,
    last: Offset,
    kind: AcknowledgeType,
}

impl SharePartition {
    /// Applies the acknowledgements of a request, or none of them. [`Effect::Reply`] follows when the new state is
    /// stored.
    pub fn acknowledge(
        &mut self,
        now: Mono,
        id: RequestId,
        request: &AcknowledgeRequest,
        effects: &mut Vec<Effect>,
    ) {
        self.expire(now);
        let result = match self.is_closed {
            true => Err(ErrorCode::NotLeaderOrFollower),
            false => self.check(request),
        };
        match result {
            Ok(acknowledgements) => {
                let changes = acknowledgements
                    .iter()
                    .filter(|a| a.kind != AcknowledgeType::Renew);
                if changes.count() == 0 {
                    effects.push(Effect::Reply(id, ErrorCode::None));
                } else {
                    self.writes.next.requests.push(id);
                    self.writes.changed();
                }
                for acknowledgement in acknowledgements {
                    self.apply(now, acknowledgement);
                }
            }
            Err(error) => effects.push(Effect::Reply(id, error)),
        }
        self.finish(now, effects);
    }

    /// Returns what has to change. Records below the start offset are left out.
    fn check(&self, request: &AcknowledgeRequest) -> Result<Vec<Acknowledgement>, ErrorCode> {
        let mut acknowledgements = Vec::new();
        let mut next = 0;
        for batch in &request.batches {
            if batch.first_offset < next || batch.last_offset < batch.first_offset {
                return Err(ErrorCode::InvalidRequest);
            }
            next = batch.last_offset.saturating_add(1);
            divide(batch, request.is_renew, &mut acknowledgements)?;
        }
        let start = self.window.start();
        acknowledgements.retain(|acknowledgement| acknowledgement.last >= start);
        for acknowledgement in &mut acknowledgements {
            acknowledgement.first = acknowledgement.first.max(start);
            let is_refused = acknowledgement.kind == AcknowledgeType::Renew && !self.config.renew_enabled;
            if is_refused || !self.holds(request.session, acknowledgement) {
                return Err(ErrorCode::InvalidRecordState);
            }
        }
        Ok(acknowledgements)
    }

    fn holds(&self, session: SessionId, acknowledgement: &Acknowledgement) -> bool {
        let is_held = |piece: &RecordRange| match piece.record.state {
            RecordState::Acquired(lock) => lock.session == session,
            _ => false,
        };
        acknowledgement.last < self.window.end()
            && self
                .window
                .pieces(acknowledgement.first, acknowledgement.last)
                .all(|piece| is_held(&piece))
    }

    fn apply(&mut self, now: Mono, acknowledgement: Acknowledgement) {
        let Acknowledgement { first, last, kind } = acknowledgement;
        let pieces: Vec<RecordRange> = self.window.pieces(first, last).collect();
        for piece in pieces {
            let RecordState::Acquired(lock) = piece.record.state else {
                continue;
            };
            let outcome = match kind {
                AcknowledgeType::Gap | AcknowledgeType::Accept => Outcome::Accepted,
                AcknowledgeType::Release => self.released(piece.record.deliveries),
                AcknowledgeType::Reject => self.archived(DeadLetterReason::Rejected),
                AcknowledgeType::Renew => {
                    let until = now + self.config.lock_duration;
                    let state = RecordState::Acquired(Lock { until, ..lock });
                    self.window.set(
                        piece,
                        Record {
                            state,
                            ..piece.record
                        },
                    );
                    continue;
                }
            };
            let state = RecordState::Acknowledging(lock, outcome);
            self.window.set(
                piece,
                Record {
                    state,
                    ..piece.record
                },
            );
        }
        if kind != AcknowledgeType::Renew {
            self.writes.next.acknowledged.push((first, last));
        }
    }
}

/// Divides a batch into ranges with the same type.
fn divide(
    batch: &AcknowledgementBatch,
    is_renew: bool,
    acknowledgements: &mut Vec<Acknowledgement>,
) -> Result<(), ErrorCode> {
    let types = &batch.acknowledge_types;
    let is_complete = u64::try_from(types.len()) == Ok(count(batch.first_offset, batch.last_offset));
    if types.len() != 1 && !is_complete {
        return Err(ErrorCode::InvalidRequest);
    }
    let mut first = batch.first_offset;
    for same in types.chunk_by(|a, b| a == b) {
        let kind = match same.first() {
            Some(0) => AcknowledgeType::Gap,
            Some(1) => AcknowledgeType::Accept,
            Some(2) => AcknowledgeType::Release,
            Some(3) => AcknowledgeType::Reject,
            Some(4) if is_renew => AcknowledgeType::Renew,
            _ => return Err(ErrorCode::InvalidRequest),
        };
        let last = match types.len() {
            1 => batch.last_offset,
            // The last offset can be the highest possible one.
            _ => first + (i64::try_from(same.len()).unwrap_or(i64::MAX) - 1),
        };
        acknowledgements.push(Acknowledgement { first, last, kind });
        first = last.saturating_add(1);
    }
    Ok(())
}
