//! Producers whose transactions have offsets in this partition, and which of their commits may begin a transaction.
//!
//! A late commit must not begin a transaction that is never ended. Before the first commit of a transaction, its
//! coordinator therefore has to confirm the transaction, and the confirmation is valid only until the next marker
//! (KIP-890).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strom_types::{ErrorCode, Mono, ProducerEpoch, ProducerId};

/// From this `transaction.version` on, each transaction has its own epoch, and its marker has the next one.
const EPOCH_PER_TRANSACTION: i32 = 2;

/// Identifies the moment at which a transaction coordinator was asked about a transaction (Kafka's
/// `VerificationGuard`).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct VerificationGuard(u64);

/// A producer id in one of its epochs. A later epoch fences it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Producer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

/// The end of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EndTransaction {
    pub producer: Producer,
    /// `false` = the transaction is aborted.
    pub committed: bool,
    pub coordinator_epoch: i32,
    /// From 2 on, each transaction has its own epoch, and its marker has the next one.
    pub transaction_version: i32,
}

#[derive(Debug, Default)]
pub(crate) struct Transactions {
    producers: BTreeMap<ProducerId, ProducerState>,
    /// Grows with each marker. It starts at the time of loading, so that guards from before a failover are invalid.
    now: VerificationGuard,
    /// Older guards are invalid, because markers that came after them may be forgotten.
    forgotten: VerificationGuard,
    /// Producers whose last transaction ended before this are forgotten next.
    aging: VerificationGuard,
    /// Number of offsets in open transactions.
    offsets: usize,
}

#[derive(Debug)]
struct ProducerState {
    epoch: ProducerEpoch,
    /// The producer's current transaction includes this partition, so its coordinator will end it here.
    has_joined: bool,
    /// When the producer's last marker arrived.
    ended: VerificationGuard,
    /// Whether the producer's next transaction has the same epoch as the last one.
    keeps_epoch: bool,
    /// Groups that have offsets of the producer's transaction.
    groups: BTreeSet<Arc<str>>,
}

impl ProducerState {
    fn new(epoch: ProducerEpoch) -> ProducerState {
        ProducerState {
            epoch,
            has_joined: false,
            ended: VerificationGuard::default(),
            keeps_epoch: false,
            groups: BTreeSet::new(),
        }
    }
}

impl Transactions {
    /// The log is replayed. Open transactions continue.
    pub(crate) fn loaded(&mut self, now: Mono) {
        self.producers.retain(|_, state| state.has_joined);
        let VerificationGuard(before) = self.now;
        self.now = VerificationGuard(before.max(now.0) + 1);
        self.forgotten = self.now;
        self.aging = self.now;
    }

    /// The guard that is needed before the producer commits offsets. `None` if its transaction already includes this
    /// partition, or if the commit will be refused anyway.
    pub(crate) fn begin_verification(&self, producer: Producer) -> Option<VerificationGuard> {
        let state = self.producers.get(&producer.id);
        let is_decided = state.is_some_and(|state| {
            producer.epoch < state.epoch || (producer.epoch == state.epoch && state.has_joined)
        });
        (!is_decided).then_some(self.now)
    }

    /// Whether the producer may commit offsets within its transaction.
    pub(crate) fn check(
        &self,
        producer: Producer,
        guard: Option<VerificationGuard>,
    ) -> Result<(), ErrorCode> {
        let state = self.producers.get(&producer.id);
        if state.is_some_and(|state| producer.epoch < state.epoch) {
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        let state = state.filter(|state| state.epoch == producer.epoch);
        if state.is_some_and(|state| state.has_joined) {
            return Ok(());
        }
        let guard = guard.ok_or(ErrorCode::InvalidTxnState)?;
        if guard < self.forgotten {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        match state {
            Some(state) if state.keeps_epoch && guard < state.ended => Err(ErrorCode::InvalidTxnState),
            _ => Ok(()),
        }
    }

    /// Offsets of the producer's transaction are being written, or were found in the log.
    pub(crate) fn begin(&mut self, producer: Producer) {
        let state = self.producers.entry(producer.id);
        let state = state.or_insert_with(|| ProducerState::new(producer.epoch));
        state.epoch = producer.epoch;
        state.has_joined = true;
    }

    /// Handles a marker that is about to be written. Confirmations of the transaction that it ends become invalid.
    pub(crate) fn end(&mut self, marker: &EndTransaction) -> Result<(), ErrorCode> {
        let Producer { id, epoch } = marker.producer;
        let has_next_epoch = marker.transaction_version >= EPOCH_PER_TRANSACTION;
        let state = self
            .producers
            .entry(id)
            .or_insert_with(|| ProducerState::new(epoch));
        // In the second case a new transaction has begun since the one that the marker ends.
        if epoch < state.epoch || (epoch == state.epoch && has_next_epoch && state.has_joined) {
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        let VerificationGuard(now) = self.now;
        self.now = VerificationGuard(now + 1);
        state.epoch = epoch;
        state.has_joined = false;
        state.ended = self.now;
        state.keeps_epoch = !has_next_epoch;
        Ok(())
    }

    /// Forgets producers that were idle between the last two calls.
    pub(crate) fn forget_idle(&mut self) {
        let VerificationGuard(now) = self.now;
        let old = std::mem::replace(&mut self.aging, VerificationGuard(now + 1));
        self.producers
            .retain(|_, state| state.has_joined || !state.groups.is_empty() || state.ended >= old);
        self.forgotten = self.forgotten.max(old).min(self.now);
    }

    /// The number of offsets in open transactions.
    pub(crate) fn offsets(&self) -> usize {
        self.offsets
    }

    pub(crate) fn count_offsets(&mut self, added: usize, removed: usize) {
        self.offsets = (self.offsets + added).saturating_sub(removed);
    }

    /// The group has offsets of the producer's transaction.
    pub(crate) fn add_group(&mut self, producer: Producer, group: &Arc<str>) {
        let state = self.producers.entry(producer.id);
        let state = state.or_insert_with(|| ProducerState::new(producer.epoch));
        if !state.groups.contains(group) {
            state.groups.insert(Arc::clone(group));
        }
    }

    /// Removes and returns the groups that have offsets of the ended transaction.
    pub(crate) fn take_groups(&mut self, id: ProducerId) -> BTreeSet<Arc<str>> {
        let state = self.producers.get_mut(&id);
        state.map_or_else(BTreeSet::new, |state| std::mem::take(&mut state.groups))
    }

    /// A marker was found in the log.
    pub(crate) fn replay_end(&mut self, producer: Producer) {
        if let Some(state) = self.producers.get_mut(&producer.id) {
            state.epoch = state.epoch.max(producer.epoch);
            state.has_joined = false;
        }
    }
}
