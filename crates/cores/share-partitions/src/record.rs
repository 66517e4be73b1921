//! The state of a record in flight, and how it is stored.

use strom_types::Mono;

use crate::effect::DeadLetterReason;
use crate::request::SessionId;
use crate::state::DeliveryState;

/// The state of one or more consecutive records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Record {
    pub(crate) state: RecordState,
    /// Number of deliveries, including the current one. It is 1 for all finished records, so that neighbours can be
    /// merged.
    pub(crate) deliveries: u16,
    /// Number of deliveries that a failure of Strom has ended, and that were not counted. It is not stored.
    pub(crate) losses: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RecordState {
    Available,
    /// Released by a consumer, and available from this time on.
    Delayed(Mono),
    Acquired(Lock),
    /// An acknowledgement is being written. If that fails, the lock applies again.
    Acknowledging(Lock, Outcome),
    /// To be copied to the dead-letter topic.
    Archiving(DeadLetterReason),
    /// Accepted, given up, or an offset without a record to deliver.
    Finished,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Lock {
    pub(crate) session: SessionId,
    pub(crate) until: Mono,
    /// The member has accepted the record, but that could not be stored. So the delivery has not failed.
    pub(crate) was_accepted: bool,
}

/// What a record becomes when its acknowledgement is durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    Released,
    Accepted,
    Archived(DeadLetterReason),
    DeadLetter(DeadLetterReason),
}

/// What the order of keys needs to know about a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Phase {
    Waiting { available: bool },
    Held,
    Finished,
}

impl Record {
    /// Never delivered.
    pub(crate) const NEW: Record = Record {
        state: RecordState::Available,
        deliveries: 0,
        losses: 0,
    };
    pub(crate) const FINISHED: Record = Record {
        state: RecordState::Finished,
        deliveries: 1,
        losses: 0,
    };

    pub(crate) fn phase(&self) -> Phase {
        match self.state {
            RecordState::Available => Phase::Waiting { available: true },
            RecordState::Delayed(_) => Phase::Waiting { available: false },
            RecordState::Acquired(_) | RecordState::Acknowledging(..) => Phase::Held,
            // A record that is being copied is not delivered again.
            RecordState::Archiving(_) | RecordState::Finished => Phase::Finished,
        }
    }

    /// Whether the start offset can move past the record.
    pub(crate) fn is_finished(&self) -> bool {
        self.state == RecordState::Finished
    }

    /// When the state changes by itself.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        match self.state {
            RecordState::Delayed(until) => Some(until),
            RecordState::Acquired(lock) => Some(lock.until),
            _ => None,
        }
    }

    /// As the next leader will see it: deliveries without an acknowledgement have not happened.
    pub(crate) fn stored(&self) -> (DeliveryState, u16) {
        match self.state {
            RecordState::Available | RecordState::Delayed(_) => (DeliveryState::Available, self.deliveries),
            RecordState::Acquired(_) => (DeliveryState::Available, self.deliveries.saturating_sub(1)),
            RecordState::Archiving(_) => (DeliveryState::Archiving, self.deliveries),
            RecordState::Finished => (DeliveryState::Acknowledged, self.deliveries),
            RecordState::Acknowledging(_, outcome) => match outcome {
                Outcome::Released => (DeliveryState::Available, self.deliveries),
                Outcome::DeadLetter(_) => (DeliveryState::Archiving, self.deliveries),
                Outcome::Accepted | Outcome::Archived(_) => Record::FINISHED.stored(),
            },
        }
    }

    /// The inverse of [`stored`](Self::stored).
    pub(crate) fn loaded(state: DeliveryState, deliveries: u16, delivery_count_limit: u16) -> Record {
        let state = match state {
            DeliveryState::Available => RecordState::Available,
            DeliveryState::Acknowledged | DeliveryState::Archived => return Record::FINISHED,
            // The reason is not stored. Only a record that was rejected in its last delivery gets the wrong one.
            DeliveryState::Archiving if deliveries >= delivery_count_limit => {
                RecordState::Archiving(DeadLetterReason::DeliveryCountLimit)
            }
            DeliveryState::Archiving => RecordState::Archiving(DeadLetterReason::Rejected),
        };
        Record {
            state,
            deliveries,
            losses: 0,
        }
    }
}
