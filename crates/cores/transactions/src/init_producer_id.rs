//! InitProducerId: a client starts to use a transactional id, or continues after an error (KIP-360).

use strom_types::ErrorCode;

use crate::appends::Waiter;
use crate::coordinator::{Coordinator, Step};
use crate::effect::{AbortReason, Effect, Reply};
use crate::event::{InitProducerId, RequestId};
use crate::partitions::Partitions;
use crate::producer::{Producer, TransactionVersion};
use crate::record::TransactionMetadata;
use crate::state::TransactionState;

impl Coordinator {
    pub(crate) fn on_init_producer_id(
        &mut self,
        step: &mut Step<'_>,
        request: RequestId,
        init: &InitProducerId,
    ) {
        match self.next_on_init(step, init) {
            Ok(next) => {
                // A transaction was open. The client retries until it is aborted.
                let reply = match next.state {
                    TransactionState::Empty => Ok(next.producer),
                    _ => Err(ErrorCode::ConcurrentTransactions),
                };
                let reply = Reply::InitProducerId(reply);
                self.write(
                    step,
                    &init.transactional_id,
                    next,
                    Some(Waiter { request, reply }),
                );
            }
            Err(error) => step.reply(request, Reply::InitProducerId(Err(error))),
        }
    }

    fn next_on_init(
        &mut self,
        step: &mut Step<'_>,
        init: &InitProducerId,
    ) -> Result<TransactionMetadata, ErrorCode> {
        self.check_init(init)?;
        self.check_appends()?;
        let Some(transaction) = self.transactions.get(init.transactional_id.as_str()) else {
            self.make_room(step)?;
            let producer = Producer::first(self.producer_ids.take(step.effects)?);
            return Ok(empty(step, init, producer, None));
        };
        let current = transaction.stable_state()?.clone();
        let is_retry = init.producer.is_some() && init.producer == current.previous;
        if !is_retry && init.producer.is_some_and(|producer| producer != current.producer) {
            return Err(ErrorCode::ProducerFenced);
        }
        if current.state == TransactionState::Ongoing {
            return self.abort_for(step, init, &current);
        }
        if is_retry {
            return Ok(empty(step, init, current.producer, current.previous));
        }
        let producer = if current.producer.is_exhausted() && self.rules.replace_exhausted_ids {
            Producer::first(self.producer_ids.take(step.effects)?)
        } else {
            current.producer.next_epoch()
        };
        Ok(empty(step, init, producer, self.predecessor(init, &current)))
    }

    fn check_init(&self, init: &InitProducerId) -> Result<(), ErrorCode> {
        let length = init.transactional_id.len();
        if length == 0 || length > self.config.limits.transactional_id_bytes_max {
            return Err(ErrorCode::InvalidRequest);
        }
        if init.enable_two_phase_commit {
            // Kafka returns this where `transaction.two.phase.commit.enable` is false.
            return Err(ErrorCode::TransactionalIdAuthorizationFailed);
        }
        if init.keep_prepared_txn {
            return Err(ErrorCode::UnsupportedVersion);
        }
        if init.timeout_ms <= 0 || init.timeout_ms > self.config.transaction_max_timeout_ms {
            return Err(ErrorCode::InvalidTransactionTimeout);
        }
        Ok(())
    }

    /// The previous producer id and epoch, with which the client may repeat its request. A client that sends none
    /// cannot repeat it.
    fn predecessor(&self, init: &InitProducerId, current: &TransactionMetadata) -> Option<Producer> {
        match self.rules.fence_predecessors {
            true => init.producer,
            false => Some(current.producer),
        }
    }

    /// Aborts the open transaction. Its client is fenced, unless it sent this request.
    fn abort_for(
        &mut self,
        step: &mut Step<'_>,
        init: &InitProducerId,
        current: &TransactionMetadata,
    ) -> Result<TransactionMetadata, ErrorCode> {
        let mut next = self.ended(step, current, false, TransactionVersion::V2)?;
        next.previous = self.predecessor(init, current);
        step.effects.push(Effect::Aborting {
            transactional_id: init.transactional_id.as_str().into(),
            producer: current.producer,
            reason: AbortReason::ProducerInitialized,
        });
        Ok(next)
    }
}

fn empty(
    step: &Step<'_>,
    init: &InitProducerId,
    producer: Producer,
    previous: Option<Producer>,
) -> TransactionMetadata {
    TransactionMetadata {
        producer,
        previous,
        next_producer_id: None,
        timeout_ms: init.timeout_ms,
        state: TransactionState::Empty,
        partitions: Partitions::default(),
        last_update: step.wall,
        started: None,
        client_version: TransactionVersion::default(),
    }
}
