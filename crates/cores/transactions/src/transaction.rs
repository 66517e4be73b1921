//! The state of one transactional id: what is committed, and what is being written.

use std::sync::Arc;

use strom_types::{ErrorCode, Mono};

use crate::appends::Waiter;
use crate::event::{MarkerToken, TopicPartition};
use crate::partitions::Partitions;
use crate::producer::{Producer, TransactionVersion};
use crate::record::TransactionMetadata;
use crate::state::TransactionState;

#[derive(Debug, Default)]
pub(crate) struct Transaction {
    /// `None` until the first record is committed.
    pub(crate) committed: Option<Arc<TransactionMetadata>>,
    pending: Option<PendingState>,
    /// When the ongoing transaction is aborted.
    pub(crate) abort_at: Option<Mono>,
    /// Set while a transaction ends.
    pub(crate) markers: Option<PendingMarkers>,
    /// Additions to the next transaction.
    pub(crate) deferred: Vec<Addition>,
}

/// Changes that were given to the log and have no outcome yet.
#[derive(Debug)]
struct PendingState {
    /// The newest state. `None` for a tombstone.
    next: Option<Arc<TransactionMetadata>>,
    appends: usize,
}

impl Transaction {
    /// Returns the state if a request may change it now. CONCURRENT_TRANSACTIONS if another change is being written or
    /// the last transaction is still ending.
    pub(crate) fn stable_state(&self) -> Result<&Arc<TransactionMetadata>, ErrorCode> {
        match &self.committed {
            Some(metadata) if self.pending.is_none() && metadata.state.ending().is_none() => Ok(metadata),
            _ => Err(ErrorCode::ConcurrentTransactions),
        }
    }

    /// Returns the state to which partitions can be added. Additions need not wait for each other, because the leaders
    /// of several partitions send them at the same time.
    pub(crate) fn extendable(&self) -> Result<&Arc<TransactionMetadata>, ErrorCode> {
        let next = self.pending.as_ref().and_then(|pending| pending.next.as_ref());
        match next {
            Some(next) if next.state == TransactionState::Ongoing => Ok(next),
            _ => self.stable_state(),
        }
    }

    pub(crate) fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    /// `next` has been given to the log.
    pub(crate) fn begin_append(&mut self, next: Option<Arc<TransactionMetadata>>) {
        let appends = self.pending.as_ref().map_or(0, |pending| pending.appends) + 1;
        self.pending = Some(PendingState { next, appends });
    }

    /// The outcome of one record is known. Until all outcomes are known, the next state is based on the newest state.
    /// If a record is refused, a transaction may contain one partition too many, which does no harm.
    pub(crate) fn end_append(&mut self) {
        if let Some(pending) = &mut self.pending {
            pending.appends = pending.appends.saturating_sub(1);
            if pending.appends == 0 {
                self.pending = None;
            }
        }
    }
}

impl TransactionMetadata {
    /// Checks whether `producer` may use the transactional id.
    pub(crate) fn check_producer(&self, producer: Producer) -> Result<(), ErrorCode> {
        if producer.id != self.producer.id {
            Err(ErrorCode::InvalidProducerIdMapping)
        } else if producer.epoch != self.producer.epoch {
            Err(ErrorCode::ProducerFenced)
        } else {
            Ok(())
        }
    }
}

/// Partitions to be added to a transaction, and the request that adds them.
#[derive(Debug)]
pub(crate) struct Addition {
    pub(crate) transactional_id: String,
    pub(crate) producer: Producer,
    pub(crate) partitions: Vec<TopicPartition>,
    pub(crate) version: TransactionVersion,
    pub(crate) waiter: Waiter,
}

/// The markers of a transaction that is ending.
#[derive(Debug)]
pub(crate) struct PendingMarkers {
    pub(crate) token: MarkerToken,
    /// Partitions that may not have their marker yet.
    pub(crate) missing: Partitions,
    /// Partitions for which the last attempt failed.
    pub(crate) failed: Partitions,
    pub(crate) retry_at: Option<Mono>,
    pub(crate) next_pause_ms: i64,
}

impl PendingMarkers {
    pub(crate) fn complete(&mut self, partition: &TopicPartition) {
        self.missing.remove(partition);
        self.failed.remove(partition);
    }

    pub(crate) fn fail(&mut self, partition: &TopicPartition) {
        if self.missing.contains(partition) {
            self.failed.insert(&partition.topic, partition.partition);
        }
    }
}
