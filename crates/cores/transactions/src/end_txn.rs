//! EndTxn: which requests end a transaction, which only repeat an earlier one, and the state that follows.

use strom_types::{ErrorCode, WallMs};

use crate::appends::Waiter;
use crate::coordinator::{Coordinator, Step};
use crate::effect::Reply;
use crate::event::{EndTxn, RequestId};
use crate::partitions::Partitions;
use crate::producer::{Producer, TransactionVersion};
use crate::record::TransactionMetadata;
use crate::state::TransactionState;

/// What a valid request does.
enum EndTxnAction {
    End,
    /// The transaction has already ended this way, and its client has missed the reply.
    Repeat,
}

impl Coordinator {
    pub(crate) fn on_end_txn(&mut self, step: &mut Step<'_>, request: RequestId, end: &EndTxn) {
        match self.next_on_end(step, end) {
            Ok((producer, Some(next))) => {
                let reply = Reply::EndTxn(Ok(producer));
                self.write(step, &end.transactional_id, next, Some(Waiter { request, reply }));
            }
            Ok((producer, None)) => step.reply(request, Reply::EndTxn(Ok(producer))),
            Err(error) => step.reply(request, Reply::EndTxn(Err(error))),
        }
    }

    /// Returns the producer id and epoch with which the client continues, and the next state if it changes.
    fn next_on_end(
        &mut self,
        step: &mut Step<'_>,
        end: &EndTxn,
    ) -> Result<(Producer, Option<TransactionMetadata>), ErrorCode> {
        let current = self.transaction(&end.transactional_id)?.stable_state()?.clone();
        let mut producer = end.producer;
        if !self.rules.end_by_epoch {
            producer.epoch = current.producer.epoch;
        }
        let action = match end.version {
            TransactionVersion::V0 => action_v0(&current, producer, end.committed)?,
            TransactionVersion::V2 => action_v2(&current, producer, end.committed)?,
        };
        match action {
            EndTxnAction::End => {
                self.check_appends()?;
                let next = self.ended(step, &current, end.committed, end.version)?;
                Ok((next.successor(), Some(next)))
            }
            EndTxnAction::Repeat => Ok((current.producer, None)),
        }
    }

    /// The state that decides the outcome of a transaction. Without partitions, no markers are needed, and it is the
    /// final state.
    pub(crate) fn ended(
        &mut self,
        step: &mut Step<'_>,
        current: &TransactionMetadata,
        committed: bool,
        version: TransactionVersion,
    ) -> Result<TransactionMetadata, ErrorCode> {
        let mut next = TransactionMetadata {
            state: TransactionState::prepare(committed),
            last_update: step.wall,
            client_version: version,
            ..current.clone()
        };
        if version == TransactionVersion::V2 {
            if current.producer.is_exhausted() && self.rules.replace_exhausted_ids {
                next.next_producer_id = Some(self.producer_ids.take(step.effects)?);
            }
            next.producer = current.producer.next_epoch();
            next.previous = Some(current.producer);
        }
        if next.partitions.is_empty() {
            next.started = Some(step.wall);
            next = next.completed(committed, step.wall);
        }
        Ok(next)
    }
}

impl TransactionMetadata {
    /// The state after all markers are written.
    pub(crate) fn completed(&self, committed: bool, wall: WallMs) -> TransactionMetadata {
        TransactionMetadata {
            producer: self.successor(),
            next_producer_id: None,
            state: TransactionState::complete(committed),
            partitions: Partitions::default(),
            last_update: wall,
            previous: self.previous,
            timeout_ms: self.timeout_ms,
            started: self.started,
            client_version: self.client_version,
        }
    }
}

/// A late request of these clients can end the transaction after the one it was meant for, since nothing in the request
/// distinguishes the two.
fn action_v0(
    current: &TransactionMetadata,
    producer: Producer,
    committed: bool,
) -> Result<EndTxnAction, ErrorCode> {
    current.check_producer(producer)?;
    match (current.state, committed) {
        (TransactionState::Ongoing, _) => Ok(EndTxnAction::End),
        (TransactionState::CompleteCommit, true) | (TransactionState::CompleteAbort, false) => {
            Ok(EndTxnAction::Repeat)
        }
        _ => Err(ErrorCode::InvalidTxnState),
    }
}

/// Each transaction has its own epoch, so the epoch shows whether a request is for the current or for the previous
/// transaction.
fn action_v2(
    current: &TransactionMetadata,
    producer: Producer,
    committed: bool,
) -> Result<EndTxnAction, ErrorCode> {
    if current.previous == Some(producer) {
        match (current.state, committed) {
            (TransactionState::CompleteCommit, true) | (TransactionState::CompleteAbort, false) => {
                return Ok(EndTxnAction::Repeat);
            }
            (TransactionState::CompleteCommit, false) => return Err(ErrorCode::InvalidTxnState),
            // The coordinator has aborted the transaction meanwhile. Kafka 4.3.1 returns INVALID_TXN_STATE, from which
            // clients do not recover. Kafka 4.3.2 returns this error.
            (TransactionState::CompleteAbort, true) => return Err(ErrorCode::ProducerFenced),
            _ => {}
        }
    }
    current.check_producer(producer)?;
    match (current.state, committed) {
        // After its first batch failed, a client does not know whether a partition was added. It may always abort.
        (TransactionState::Ongoing, _) | (_, false) => Ok(EndTxnAction::End),
        _ => Err(ErrorCode::InvalidTxnState),
    }
}
