//! Decides which batches of a producer may be appended, like Kafka's `ProducerAppendInfo`.

use strom_records::{BatchHeader, ControlMarker, NO_SEQUENCE};
use strom_types::{ErrorCode, ProducerEpoch, ProducerId};
use thiserror::Error;

use super::{BatchMeta, Producer, Producers};

/// Why a producer's batch was refused. Nothing has been written.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum ProducerError {
    #[error("sequence {found} from producer {id}, expected {expected}")]
    OutOfOrderSequence {
        id: ProducerId,
        expected: i32,
        found: i32,
    },
    #[error("producer {id} has used sequence {found} in a transaction that has ended")]
    ReusedSequence { id: ProducerId, found: i32 },
    #[error("epoch {found} of producer {id} is older than {current}")]
    InvalidEpoch {
        id: ProducerId,
        current: ProducerEpoch,
        found: ProducerEpoch,
    },
    #[error("marker for producer {id} from coordinator epoch {found}, older than {current}")]
    CoordinatorFenced {
        id: ProducerId,
        current: i32,
        found: i32,
    },
    #[error("producer {0} has an open transaction, but the batch is not part of it")]
    OutsideTransaction(ProducerId),
}

impl ProducerError {
    pub fn code(&self) -> ErrorCode {
        match self {
            ProducerError::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
            // The producer aborts its transaction, and continues with a new epoch (KIP-360).
            ProducerError::ReusedSequence { .. } => ErrorCode::UnknownProducerId,
            ProducerError::InvalidEpoch { .. } => ErrorCode::InvalidProducerEpoch,
            ProducerError::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
            ProducerError::OutsideTransaction(_) => ErrorCode::InvalidTxnState,
        }
    }
}

/// What to do with a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Verdict {
    Append,
    Duplicate(BatchMeta),
}

/// A transaction that a batch would begin in its log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NewTransaction {
    /// Whether the log remembers the producer's last batch.
    pub knows_sequence: bool,
}

impl Producers {
    pub(crate) fn check(
        &self,
        header: &BatchHeader,
        marker: Option<&ControlMarker>,
    ) -> Result<Verdict, ProducerError> {
        if !header.has_producer_id() {
            return Ok(Verdict::Append);
        }
        let id = header.producer_id;
        let Some(producer) = self.entries.get(&id) else {
            return Ok(Verdict::Append);
        };
        if header.producer_epoch < producer.epoch {
            let (current, found) = (producer.epoch, header.producer_epoch);
            return Err(ProducerError::InvalidEpoch { id, current, found });
        }
        if let Some(marker) = marker {
            if marker.coordinator_epoch < producer.coordinator_epoch {
                let (current, found) = (producer.coordinator_epoch, marker.coordinator_epoch);
                return Err(ProducerError::CoordinatorFenced { id, current, found });
            }
            return Ok(Verdict::Append);
        }
        let found = header.base_sequence;
        if producer.reuses_sequence(header) {
            return Err(ProducerError::ReusedSequence { id, found });
        }
        if let Some(meta) = producer.find_duplicate(header) {
            return Ok(Verdict::Duplicate(*meta));
        }
        let expected = match producer.batches.last() {
            _ if header.producer_epoch > producer.epoch => 0,
            Some(last) => following(last.last_sequence),
            // Only a marker is known. The log may begin between it and the batches of its transaction.
            None => found,
        };
        // Batches that a coordinator writes for a producer have no sequence.
        if found != expected && found != NO_SEQUENCE {
            return Err(ProducerError::OutOfOrderSequence { id, expected, found });
        }
        if producer.txn_first_offset.is_some() && !header.is_transactional() {
            return Err(ProducerError::OutsideTransaction(id));
        }
        Ok(Verdict::Append)
    }

    /// The transaction that a transactional batch would begin here. `None` for a duplicate, and for a batch that will
    /// be refused because of its epoch.
    pub(crate) fn begins_transaction(&self, header: &BatchHeader) -> Option<NewTransaction> {
        let Some(producer) = self.entries.get(&header.producer_id) else {
            return Some(NewTransaction {
                knows_sequence: false,
            });
        };
        let is_under_way = producer.epoch == header.producer_epoch && producer.txn_first_offset.is_some();
        let is_known = is_under_way
            || header.producer_epoch < producer.epoch
            || producer.find_duplicate(header).is_some();
        (!is_known).then_some(NewTransaction {
            knows_sequence: !producer.batches.is_empty(),
        })
    }
}

impl Producer {
    /// Whether a transactional batch has the sequence of a batch whose transaction has ended. An abort in librdkafka drops
    /// the batches that wait for a retry, and the next records get their sequences, even if they were written. Kafka takes
    /// such records for duplicates, so their transaction commits without them.
    fn reuses_sequence(&self, header: &BatchHeader) -> bool {
        let has_ended =
            |meta: &&BatchMeta| self.txn_first_offset.is_none_or(|first| meta.last_offset < first);
        let mut ended = self.batches.iter().filter(has_ended);
        header.is_transactional()
            && header.producer_epoch == self.epoch
            && header.base_sequence != NO_SEQUENCE
            && ended.any(|meta| meta.first_sequence == header.base_sequence)
    }

    /// Kafka's `ProducerStateEntry.findDuplicateBatch`.
    fn find_duplicate(&self, header: &BatchHeader) -> Option<&BatchMeta> {
        let (first, last) = (header.base_sequence, header.last_sequence());
        let same = |meta: &&BatchMeta| meta.first_sequence == first && meta.last_sequence == last;
        let mut batches = self.batches.iter();
        let may_be_known = header.producer_epoch == self.epoch && first != NO_SEQUENCE;
        may_be_known.then(|| batches.find(same))?
    }
}

/// The next sequence. Sequences wrap from `i32::MAX` to 0.
fn following(sequence: i32) -> i32 {
    sequence.checked_add(1).unwrap_or(0)
}
