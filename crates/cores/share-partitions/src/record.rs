//! The state of a record in flight, and how it is stored.

use strom_types::Mono;

use crate::effect::DeadLetterReason;
use crate::request::SessionId;
use crate::state::DeliveryState;

/// The state of one or more consecutive records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Record {
    pub(crate) state: RecordState,
    /// Number of deliveries, including the current one. Finished records only distinguish 0 from 1, so that neighbours
    /// can be merged.
    pub(crate) deliveries: u16,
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
    Acknowledged,
    Archived,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Lock {
    pub(crate) session: SessionId,
    pub(crate) until: Mono,
}

/// What a record becomes when its acknowledgement is durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    Released,
    Accepted,
    Archived(DeadLetterReason),
    DeadLetter(DeadLetterReason),
    /// The offset has no record.
    Absent,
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
    };
    pub(crate) const ACKNOWLEDGED: Record = Record {
        state: RecordState::Acknowledged,
        deliveries: 1,
    };
    pub(crate) const ARCHIVED: Record = Record {
        state: RecordState::Archived,
        deliveries: 1,
    };
    /// An offset without a record, or with a record that is never delivered.
    pub(crate) const ABSENT: Record = Record {
        state: RecordState::Archived,
        deliveries: 0,
    };

    pub(crate) fn phase(&self) -> Phase {
        match self.state {
            RecordState::Available => Phase::Waiting { available: true },
            RecordState::Delayed(_) => Phase::Waiting { available: false },
            RecordState::Acquired(_) | RecordState::Acknowledging(..) => Phase::Held,
            // A record that is being copied is not delivered again.
            RecordState::Archiving(_) | RecordState::Acknowledged | RecordState::Archived => Phase::Finished,
        }
    }

    /// Whether the start offset can move past the record.
    pub(crate) fn is_finished(&self) -> bool {
        matches!(self.state, RecordState::Acknowledged | RecordState::Archived)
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
            RecordState::Acknowledged => (DeliveryState::Acknowledged, self.deliveries),
            RecordState::Archived => (DeliveryState::Archived, self.deliveries),
            RecordState::Acknowledging(_, outcome) => match outcome {
                Outcome::Released => (DeliveryState::Available, self.deliveries),
                Outcome::DeadLetter(_) => (DeliveryState::Archiving, self.deliveries),
                Outcome::Accepted => Record::ACKNOWLEDGED.stored(),
                Outcome::Archived(_) => Record::ARCHIVED.stored(),
                Outcome::Absent => Record::ABSENT.stored(),
            },
        }
    }

    /// The inverse of [`stored`](Self::stored).
    pub(crate) fn loaded(state: DeliveryState, deliveries: u16, delivery_count_limit: u16) -> Record {
        let state = match state {
            DeliveryState::Available => RecordState::Available,
            DeliveryState::Acknowledged => return Record::ACKNOWLEDGED,
            DeliveryState::Archived if deliveries == 0 => return Record::ABSENT,
            DeliveryState::Archived => return Record::ARCHIVED,
            // The reason is not stored. Only a record that was rejected in its last delivery gets the wrong one.
            DeliveryState::Archiving if deliveries >= delivery_count_limit => {
                RecordState::Archiving(DeadLetterReason::DeliveryCountLimit)
            }
            DeliveryState::Archiving => RecordState::Archiving(DeadLetterReason::Rejected),
        };
        Record { state, deliveries }
    }
}
