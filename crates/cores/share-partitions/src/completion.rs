//! Ends of deliveries: what a record becomes after an acknowledgement, a release or an expired lock.

use std::time::Duration;

use strom_types::{Mono, Offset};

use crate::effect::{DeadLetterReason, DeadLetters, Effect};
use crate::record::{Lock, Outcome, Record, RecordState};
use crate::request::SessionEnd;
use crate::share_partition::SharePartition;
use crate::window::RecordRange;

/// Failures of Strom count as deliveries of a record after it was affected by this many.
const LOSSES_MAX: u8 = 5;

impl SharePartition {
    /// What a record becomes that was delivered without success.
    pub(crate) fn released(&self, deliveries: u16) -> Outcome {
        if deliveries < self.config.delivery_count_limit {
            return Outcome::Released;
        }
        self.archived(DeadLetterReason::DeliveryCountLimit)
    }

    /// What a record becomes that must not be delivered again.
    pub(crate) fn archived(&self, reason: DeadLetterReason) -> Outcome {
        match self.config.dead_letters_enabled {
            true => Outcome::DeadLetter(reason),
            false => Outcome::Archived(reason),
        }
    }

    /// Ends deliveries at once, before the change is stored. If it is lost, the next leader delivers the records once
    /// more.
    pub(crate) fn release(&mut self, piece: RecordRange) {
        if matches!(piece.record.state, RecordState::Acquired(lock) if lock.was_accepted) {
            return self.take_back(piece);
        }
        let outcome = self.released(piece.record.deliveries);
        if let Outcome::DeadLetter(_) = outcome {
            self.writes.next.dead_letters.push((piece.first, piece.last));
        }
        self.complete(piece, outcome, RecordState::Available);
        self.writes.changed();
    }

    /// Ends the deliveries of records whose session has ended.
    pub(crate) fn abandon(&mut self, mut piece: RecordRange, end: SessionEnd) {
        match end {
            SessionEnd::Restart => self.take_back(piece),
            SessionEnd::Failure if piece.record.losses < LOSSES_MAX => {
                piece.record.losses += 1;
                self.take_back(piece);
            }
            SessionEnd::Failure | SessionEnd::Consumer => self.release(piece),
        }
    }

    /// Ends deliveries without counting them. This needs no write, because the stored state does not count them either.
    fn take_back(&mut self, mut piece: RecordRange) {
        piece.record.deliveries = piece.record.deliveries.saturating_sub(1);
        self.complete(piece, Outcome::Released, RecordState::Available);
    }

    /// Releases records whose locks have expired, and ends delays.
    pub(crate) fn expire(&mut self, now: Mono) {
        while let Some(piece) = self.window.due(now) {
            if let RecordState::Acquired(_) = piece.record.state {
                self.lock_timeouts += piece.len();
                self.release(piece);
            } else {
                self.complete(piece, Outcome::Released, RecordState::Available);
            }
        }
    }

    /// The acknowledgements of these records are stored.
    pub(crate) fn commit(&mut self, first: Offset, last: Offset, now: Mono) {
        for (piece, _, outcome) in self.acknowledging(first, last) {
            let backoff = self.redelivery_backoff(piece.record.deliveries);
            let released = match backoff.is_zero() {
                true => RecordState::Available,
                false => RecordState::Delayed(now + backoff),
            };
            self.complete(piece, outcome, released);
        }
    }

    /// The acknowledgements of these records could not be stored. Their members hold them again, unless the locks have
    /// expired.
    pub(crate) fn roll_back(&mut self, first: Offset, last: Offset, now: Mono) {
        for (mut piece, mut lock, outcome) in self.acknowledging(first, last) {
            lock.was_accepted |= outcome == Outcome::Accepted;
            piece.record.state = RecordState::Acquired(lock);
            match lock.until <= now {
                true => self.release(piece),
                false => self.window.set(piece, piece.record),
            }
        }
    }

    /// Asks for copies of the records in these ranges that are to be archived. The caller has stored that they are.
    pub(crate) fn copy_dead_letters(&self, ranges: &[(Offset, Offset)], effects: &mut Vec<Effect>) {
        let pieces = ranges
            .iter()
            .flat_map(|(first, last)| self.window.pieces(*first, *last));
        let letters = pieces.filter_map(|piece| match piece.record.state {
            RecordState::Archiving(reason) => Some(DeadLetters {
                first_offset: piece.first,
                last_offset: piece.last,
                delivery_count: piece.record.deliveries,
                reason,
            }),
            _ => None,
        });
        let letters: Vec<_> = letters.collect();
        if !letters.is_empty() {
            effects.push(Effect::CopyDeadLetters(letters));
        }
    }

    fn acknowledging(&self, first: Offset, last: Offset) -> Vec<(RecordRange, Lock, Outcome)> {
        let pieces = self.window.pieces(first, last);
        let acknowledging = pieces.filter_map(|piece| match piece.record.state {
            RecordState::Acknowledging(lock, outcome) => Some((piece, lock, outcome)),
            _ => None,
        });
        acknowledging.collect()
    }

    fn complete(&mut self, piece: RecordRange, outcome: Outcome, released: RecordState) {
        if let Outcome::Archived(reason) | Outcome::DeadLetter(reason) = outcome
            && reason == DeadLetterReason::DeliveryCountLimit
        {
            self.delivery_limit_reached += piece.len();
        }
        let with_state = |state| Record {
            state,
            ..piece.record
        };
        let record = match outcome {
            Outcome::Released => with_state(released),
            Outcome::DeadLetter(reason) => with_state(RecordState::Archiving(reason)),
            Outcome::Accepted | Outcome::Archived(_) => Record::FINISHED,
        };
        self.window.set(piece, record);
        // A finished record may have been the one that others with its key waited for.
        if record.state == RecordState::Available || self.window.keys.is_some() {
            self.fetches.add_news();
        }
    }

    /// Doubles with each delivery.
    fn redelivery_backoff(&self, deliveries: u16) -> Duration {
        let factor = 1u32
            .checked_shl(u32::from(deliveries.saturating_sub(1)))
            .unwrap_or(u32::MAX);
        let backoff = self.config.redelivery_backoff.saturating_mul(factor);
        backoff.min(self.config.redelivery_backoff_max)
    }
}
