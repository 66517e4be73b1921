//! The state of idempotent and transactional producers in one log: detects duplicates, checks the order, and tracks
//! open transactions.

mod check;
mod snapshot;
mod transactions;

use std::sync::Arc;

use imbl::OrdMap;
use smallvec::SmallVec;
use strom_records::{BatchHeader, ControlMarker, MarkerKind, NO_SEQUENCE};
use strom_types::{Offset, ProducerEpoch, ProducerId, WallMs};

pub(crate) use check::Verdict;
pub use check::{NewTransaction, ProducerError};
pub(crate) use snapshot::{
    StoredSnapshot, decode as decode_snapshot, decode_for as decode_snapshot_for, encode as encode_snapshot,
    encode_for as encode_snapshot_for,
};
use transactions::Transactions;

/// Number of batches remembered per producer: the limit of Kafka's `max.in.flight.requests.per.connection` for
/// idempotent producers.
pub(crate) const BATCHES_MAX: usize = 5;
/// Number of producers remembered per log. Above it, the producers that have been idle for longest are forgotten, an
/// eighth of them at a time. So clients that use a new id for each batch cannot fill the memory.
const PRODUCERS_MAX: usize = 100_000;
/// Memory for one producer in a state that shares nothing with other states.
pub const PRODUCER_BYTES: usize = 368;

/// What is remembered of a batch to detect duplicates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BatchMeta {
    pub(crate) first_sequence: i32,
    pub(crate) last_sequence: i32,
    pub(crate) last_offset: Offset,
    pub(crate) offset_delta: i32,
    pub(crate) timestamp: i64,
}

impl BatchMeta {
    pub(crate) fn base_offset(&self) -> Offset {
        self.last_offset - i64::from(self.offset_delta)
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Producer {
    pub(crate) epoch: ProducerEpoch,
    /// Batches of `epoch`, oldest first.
    pub(crate) batches: SmallVec<BatchMeta, BATCHES_MAX>,
    /// When the producer last appended, by this node's clock. Record timestamps may lie in the past, this does not.
    pub(crate) updated_ms: i64,
    pub(crate) coordinator_epoch: i32,
    pub(crate) txn_first_offset: Option<Offset>,
}

/// One producer, as DescribeProducers reports it. Unknown values are `-1`, as in Kafka.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProducerState {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub last_sequence: i32,
    pub last_timestamp: i64,
    pub coordinator_epoch: i32,
    pub txn_start_offset: Offset,
}

/// A transaction that was aborted (Kafka's `AbortedTxn`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AbortedTransaction {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    /// Offset of the marker.
    pub last_offset: Offset,
    /// The last stable offset right after the marker.
    pub last_stable_offset: Offset,
}

/// All producers of a log. Clones are cheap and share memory, so snapshots are written from clones without the log's
/// lock.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Producers {
    entries: OrdMap<ProducerId, Arc<Producer>>,
    transactions: Transactions,
}

impl Producers {
    /// Applies a batch that is in the log, without checks. Returns the transaction that it aborted, if any.
    pub(crate) fn apply(
        &mut self,
        header: &BatchHeader,
        marker: Option<&ControlMarker>,
        now_ms: i64,
    ) -> Option<AbortedTransaction> {
        if !header.has_producer_id() {
            return None;
        }
        if self.entries.len() >= PRODUCERS_MAX && !self.entries.contains_key(&header.producer_id) {
            self.forget_oldest(PRODUCERS_MAX / 8);
        }
        let new = || {
            Arc::new(Producer {
                epoch: header.producer_epoch,
                batches: SmallVec::new(),
                updated_ms: now_ms,
                coordinator_epoch: -1,
                txn_first_offset: None,
            })
        };
        let producer = Arc::make_mut(self.entries.entry(header.producer_id).or_insert_with(new));
        if producer.epoch != header.producer_epoch {
            producer.epoch = header.producer_epoch;
            producer.batches.clear();
        }
        producer.updated_ms = producer.updated_ms.max(now_ms);
        if header.is_control() {
            return marker.and_then(|marker| self.end_transaction(header, marker));
        }
        if producer.batches.len() >= BATCHES_MAX {
            producer.batches.remove(0);
        }
        producer.batches.push(BatchMeta {
            first_sequence: header.base_sequence,
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta,
            timestamp: header.max_timestamp,
        });
        if header.is_transactional() && producer.txn_first_offset.is_none() {
            producer.txn_first_offset = Some(header.base_offset);
            self.transactions.begin(header.base_offset, header.producer_id);
        }
        None
    }

    fn end_transaction(
        &mut self,
        header: &BatchHeader,
        marker: &ControlMarker,
    ) -> Option<AbortedTransaction> {
        let producer = Arc::make_mut(self.entries.get_mut(&header.producer_id)?);
        producer.coordinator_epoch = producer.coordinator_epoch.max(marker.coordinator_epoch);
        let first_offset = producer.txn_first_offset.take()?;
        let last_offset = header.base_offset;
        self.transactions.end(first_offset, last_offset);
        let next_open = self.transactions.first_open();
        (marker.kind == MarkerKind::Abort).then(|| AbortedTransaction {
            producer_id: header.producer_id,
            first_offset,
            last_offset,
            last_stable_offset: next_open.map_or(header.next_offset(), |(first, _)| first),
        })
    }

    /// Forgets producers that have not appended for `expiration_ms` (`producer.id.expiration.ms`), except those with an
    /// open transaction. Replicas need not agree: a producer that is still known is only checked more strictly.
    pub(crate) fn expire(&mut self, now: WallMs, expiration_ms: i64) {
        let is_expired = |producer: &Producer| {
            producer.txn_first_offset.is_none() && now.0.saturating_sub(producer.updated_ms) >= expiration_ms
        };
        let expired: Vec<_> = self
            .entries
            .iter()
            .filter(|(_, producer)| is_expired(producer))
            .map(|(id, _)| *id)
            .collect();
        for id in expired {
            self.entries.remove(&id);
        }
    }

    /// Ends the open transactions whose batches are all before `offset`. Returns whether there were any.
    pub(crate) fn forget_transactions_before(&mut self, offset: Offset) -> bool {
        let is_before = |id: &ProducerId| self.last_batch_of(*id).is_none_or(|(_, last)| last < offset);
        let begun = self.transactions.open_before(offset);
        let forgotten = Vec::from_iter(begun.filter(|(_, id)| is_before(id)));
        for (first, id) in &forgotten {
            self.transactions.forget(*first);
            if let Some(producer) = self.entries.get_mut(id) {
                Arc::make_mut(producer).txn_first_offset = None;
            }
        }
        !forgotten.is_empty()
    }

    fn forget_oldest(&mut self, count: usize) {
        let idle = self
            .entries
            .iter()
            .filter(|(_, producer)| producer.txn_first_offset.is_none());
        let age = |producer: &Producer| {
            (
                producer.updated_ms,
                producer.batches.last().map(|meta| meta.last_offset),
            )
        };
        let mut idle: Vec<_> = idle.map(|(id, producer)| (age(producer), *id)).collect();
        if idle.len() > count {
            idle.select_nth_unstable(count);
            idle.truncate(count);
        }
        for (_, id) in idle {
            self.entries.remove(&id);
        }
    }

    /// The first offset of a transaction that is still open, or whose marker is not below `high_watermark` yet and may
    /// be lost.
    pub(crate) fn first_unstable(&self, high_watermark: Offset) -> Option<Offset> {
        self.transactions.first_unstable(high_watermark)
    }

    /// Forgets ended transactions whose markers are below the high watermark. These markers cannot be lost.
    pub(crate) fn forget_replicated_transactions(&mut self, high_watermark: Offset) {
        self.transactions.forget_replicated(high_watermark);
    }

    pub(crate) fn has_no_transactions(&self) -> bool {
        self.transactions.is_empty()
    }

    /// When the producer of the oldest open transaction last appended, by this node's clock.
    pub(crate) fn oldest_transaction_ms(&self) -> Option<WallMs> {
        let (_, id) = self.transactions.first_open()?;
        self.entries.get(&id).map(|producer| WallMs(producer.updated_ms))
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// The last offset of each producer's last batch.
    pub(crate) fn last_offsets(&self) -> impl Iterator<Item = Offset> + '_ {
        let batches = self
            .entries
            .iter()
            .filter_map(|(_, producer)| producer.batches.last());
        batches.map(|batch| batch.last_offset)
    }

    /// The batch with the highest offset, and its producer.
    pub(crate) fn newest_batch(&self) -> Option<(ProducerId, ProducerEpoch, BatchMeta)> {
        let batches = self
            .entries
            .iter()
            .filter_map(|(id, producer)| Some((*id, producer.epoch, *producer.batches.last()?)));
        batches.max_by_key(|(_, _, batch)| batch.last_offset)
    }

    /// Producers whose epoch is known only from a marker.
    pub(crate) fn known_by_markers(&self) -> impl Iterator<Item = (ProducerId, ProducerEpoch)> + '_ {
        let marked = self
            .entries
            .iter()
            .filter(|(_, producer)| producer.batches.is_empty());
        marked.map(|(id, producer)| (*id, producer.epoch))
    }

    pub(crate) fn states(&self) -> Vec<ProducerState> {
        let entries = self.entries.iter();
        entries.map(|(id, producer)| producer.state(*id)).collect()
    }

    pub(crate) fn state_of(&self, id: ProducerId) -> Option<ProducerState> {
        self.entries.get(&id).map(|producer| producer.state(id))
    }

    /// The producer's epoch, and the last offset of its last batch.
    pub(crate) fn last_batch_of(&self, id: ProducerId) -> Option<(ProducerEpoch, Offset)> {
        let producer = self.entries.get(&id)?;
        Some((producer.epoch, producer.batches.last()?.last_offset))
    }

    /// The same producers after all their transactions have ended.
    pub(crate) fn without_transactions(&self) -> Self {
        let entries = self.entries.iter().map(|(id, producer)| {
            let ended = Producer {
                txn_first_offset: None,
                ..Producer::clone(producer)
            };
            (*id, Arc::new(ended))
        });
        Producers {
            entries: entries.collect(),
            transactions: Transactions::default(),
        }
    }

    /// Rebuilds the state from the parts of a snapshot.
    fn restored(
        entries: OrdMap<ProducerId, Arc<Producer>>,
        unreplicated: impl Iterator<Item = (Offset, Offset)>,
    ) -> Self {
        let open = entries
            .iter()
            .filter_map(|(id, producer)| producer.txn_first_offset.map(|first| (first, *id)));
        let transactions = Transactions::restored(open, unreplicated);
        Producers {
            entries,
            transactions,
        }
    }
}

impl Producer {
    fn state(&self, producer_id: ProducerId) -> ProducerState {
        let last = self.batches.last();
        ProducerState {
            producer_id,
            producer_epoch: self.epoch,
            last_sequence: last.map_or(NO_SEQUENCE, |meta| meta.last_sequence),
            // Without a batch, the last append was a marker.
            last_timestamp: last.map_or(self.updated_ms, |meta| meta.timestamp),
            coordinator_epoch: self.coordinator_epoch,
            txn_start_offset: self.txn_first_offset.unwrap_or(-1),
        }
    }
}

#[cfg(test)]
mod tests;
