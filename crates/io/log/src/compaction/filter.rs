//! Decides which batches and records are kept.

use std::collections::HashSet;

use bytes::Bytes;
use strom_records::{
    Batch, BatchHeader, MAX_DECOMPRESSED_BYTES, Record, RetainedRecords, retain_records, with_delete_horizon,
    without_records,
};
use strom_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use super::CompactionTerms;
use super::key_map::KeyMap;
use super::transactions::Transactions;
use crate::AbortedTransaction;

/// What happens to a batch.
pub(super) enum BatchRetention {
    Keep,
    Replace(Bytes),
    Delete,
}

pub(super) struct Filter {
    pub(super) keys: KeyMap,
    /// The last offsets of the producers' last batches. These batches are kept, if necessary without records. Otherwise
    /// a producer's next batch would look out of order after a replay.
    pub(super) last_of_producers: HashSet<Offset>,
    /// Producers that are known only from a marker. The marker is kept to preserve their epoch.
    pub(super) known_by_markers: HashSet<(ProducerId, ProducerEpoch)>,
    pub(super) transactions: Transactions,
    /// Aborted transactions whose marker is kept in the segment that is being written. Readers need no others.
    pub(super) aborted: Vec<AbortedTransaction>,
    pub(super) lacks_markers: bool,
    pub(super) terms: CompactionTerms,
    /// No earlier pass has covered the batches from this offset on.
    pub(super) first_dirty: Offset,
    pub(super) has_dropped_tombstones: bool,
    /// The first batch that could not be read completely. It may hold records that later tombstones delete, so these
    /// tombstones are kept.
    pub(super) unreadable_batch: Option<Offset>,
    /// When the last of the tombstones that are kept expires.
    pub(super) tombstones_until_ms: i64,
    /// The epoch of the previous batch. The first batch of each epoch is kept, since a new replica learns epochs only
    /// from batches.
    pub(super) epoch: LeaderEpoch,
}

impl Filter {
    /// Decides what happens to a batch. The last batch of a segment (`is_last`) is always kept: a log must end with a
    /// batch, and a power loss may remove the segments that follow.
    pub(super) fn decide(&mut self, batch: &Batch, is_last: bool) -> BatchRetention {
        let header = &batch.header;
        let epoch = header.partition_leader_epoch;
        let must_stay = std::mem::replace(&mut self.epoch, epoch) != epoch
            || is_last
            || self.last_of_producers.contains(&header.last_offset());
        if header.is_control() {
            return self.decide_marker(batch, must_stay);
        }
        let is_aborted = self.transactions.is_aborted(header);
        let retention = if header.base_offset >= self.keys.end {
            BatchRetention::Keep
        } else if is_aborted {
            emptied(header, must_stay)
        } else {
            self.decide_records(batch, must_stay)
        };
        if !matches!(retention, BatchRetention::Delete) {
            self.transactions.stays(header);
        }
        retention
    }

    /// A marker is kept as long as any batch of its transaction. Without it, a replay would take the transaction for an
    /// open one. After that it expires like a tombstone, since replicas that still have the batches must see it.
    fn decide_marker(&mut self, batch: &Batch, must_stay: bool) -> BatchRetention {
        let header = &batch.header;
        let transaction = self.transactions.end(header);
        let tells_epoch = self
            .known_by_markers
            .contains(&(header.producer_id, header.producer_epoch));
        let is_needed = must_stay || tells_epoch || transaction.has_batches;
        let is_renewed = header.delete_horizon_ms().is_some() && self.own_horizon(header).is_none();
        let retention = if header.base_offset >= self.keys.end || (is_needed && !is_renewed) {
            BatchRetention::Keep
        } else {
            self.expire_marker(batch)
        };
        if matches!(retention, BatchRetention::Delete) {
            self.lacks_markers = true;
        } else {
            self.aborted.extend(transaction.aborted);
        }
        retention
    }

    /// The delete horizon that an earlier pass over this log has set. One that came with the batch, from a leader or the
    /// source of a mirror, may be too early for this cluster's consumers and backups.
    fn own_horizon(&self, header: &BatchHeader) -> Option<i64> {
        header
            .delete_horizon_ms()
            .filter(|_| header.base_offset < self.first_dirty)
    }

    fn expire_marker(&mut self, marker: &Batch) -> BatchRetention {
        let known = self.own_horizon(&marker.header);
        let horizon = known.unwrap_or_else(|| self.terms.new_horizon_ms());
        if known.is_some() && self.terms.has_passed(horizon) && self.terms.may_drop_tombstones {
            self.has_dropped_tombstones = true;
            return BatchRetention::Delete;
        }
        self.tombstones_until_ms = self.tombstones_until_ms.max(horizon);
        match known {
            Some(_) => BatchRetention::Keep,
            None => with_delete_horizon(marker, horizon, MAX_DECOMPRESSED_BYTES)
                .map_or(BatchRetention::Keep, BatchRetention::Replace),
        }
    }

    fn decide_records(&mut self, batch: &Batch, must_stay: bool) -> BatchRetention {
        let header = &batch.header;
        let known = self.own_horizon(header);
        let expired = self.terms.may_drop_tombstones
            && self.unreadable_batch.is_none()
            && known.is_some_and(|horizon| self.terms.has_passed(horizon));
        let horizon = known.unwrap_or_else(|| self.terms.new_horizon_ms());
        let (keys, mut dropped) = (&self.keys, false);
        let stays = |record: &Record| {
            if record.offset >= keys.end {
                return true;
            }
            let is_latest = record
                .key
                .as_ref()
                .is_some_and(|key| keys.latest(key).is_none_or(|latest| latest <= record.offset));
            let is_expired = expired && record.value.is_none();
            dropped |= is_latest && is_expired;
            is_latest && !is_expired
        };
        // The limit must never rise. Keys are mapped only once, so a batch that becomes readable later would keep values
        // whose tombstones are dropped.
        let filtered = match retain_records(batch, horizon, MAX_DECOMPRESSED_BYTES, stays) {
            Ok(filtered) => filtered,
            Err(error) => {
                tracing::debug!(offset = header.base_offset, %error, "cannot read a batch; it is kept unchanged");
                self.unreadable_batch.get_or_insert(header.base_offset);
                return BatchRetention::Keep;
            }
        };
        self.has_dropped_tombstones |= dropped;
        if let Some(horizon) = filtered
            .delete_horizon_ms
            .filter(|_| self.unreadable_batch.is_none())
        {
            self.tombstones_until_ms = self.tombstones_until_ms.max(horizon);
        }
        match filtered.retained {
            RetainedRecords::Whole => BatchRetention::Keep,
            RetainedRecords::Part(bytes) => BatchRetention::Replace(bytes),
            RetainedRecords::Nothing => emptied(header, must_stay),
        }
    }
}

/// What happens to a batch of which no record is kept.
fn emptied(header: &BatchHeader, must_stay: bool) -> BatchRetention {
    match header.record_count {
        _ if !must_stay => BatchRetention::Delete,
        0 => BatchRetention::Keep,
        _ => without_records(header).map_or(BatchRetention::Keep, BatchRetention::Replace),
    }
}
