//! Producers, and the protocol versions that they follow.

use std::fmt;

use strom_types::{ProducerEpoch, ProducerId};

/// The last epoch that a client gets. The next one is reserved for the markers of its last transaction.
const LAST_EPOCH: i16 = i16::MAX - 1;

/// A producer id in one of its epochs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Producer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

impl Producer {
    pub(crate) const fn first(id: ProducerId) -> Producer {
        Producer {
            id,
            epoch: ProducerEpoch(0),
        }
    }

    /// Whether the client needs a new producer id to continue.
    pub(crate) const fn is_exhausted(self) -> bool {
        self.epoch.get() >= LAST_EPOCH
    }

    pub(crate) const fn next_epoch(self) -> Producer {
        Producer {
            id: self.id,
            epoch: ProducerEpoch(self.epoch.get().saturating_add(1)),
        }
    }
}

impl fmt::Display for Producer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.id, self.epoch)
    }
}

/// The rules that a client follows, derived from the versions of its requests (Kafka's `transaction.version`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum TransactionVersion {
    /// Versions 0 and 1: a producer keeps its epoch for its next transaction.
    #[default]
    V0,
    /// KIP-890: each transaction has its own epoch.
    V2,
}

impl TransactionVersion {
    /// The number that is stored and sent with markers.
    pub const fn level(self) -> i8 {
        match self {
            TransactionVersion::V0 => 0,
            TransactionVersion::V2 => 2,
        }
    }

    pub const fn from_level(level: i16) -> TransactionVersion {
        if level >= 2 {
            TransactionVersion::V2
        } else {
            TransactionVersion::V0
        }
    }
}
