//! Delivery: where to read, and which of the fetched records a member gets.

use std::collections::BTreeSet;

use strom_types::{Mono, Offset};

use crate::effect::Effect;
use crate::fetch_slot::WaitReason;
use crate::quota::Quota;
use crate::record::{Lock, Phase, Record, RecordState};
use crate::request::{
    AcquireMode, AcquireRequest, AcquiredRecords, BatchContent, FetchPlan, FetchedBatch, RecordKey,
};
use crate::share_partition::SharePartition;
use crate::window::{RecordRange, UNFINISHED_MAX, count};

/// The response to one fetch while it is put together.
struct Delivery {
    request: AcquireRequest,
    lock: Lock,
    quota: Quota,
    /// The next offset to look at. Everything before it is delivered, skipped or not available.
    next: Offset,
    /// The keys of the delivered records, if their order matters.
    keys: BTreeSet<u64>,
    acquired: Vec<AcquiredRecords>,
}

impl SharePartition {
    /// Begins a fetch for a waiting request. `readable_end` is the high watermark or, with
    /// `share.isolation.level=read_committed`, the last stable offset. `None`: nothing can be delivered now, or another
    /// fetch is under way. The request waits for [`Effect::Wake`] or for a higher `readable_end`.
    ///
    /// Every fetch ends with [`acquire`](Self::acquire) or [`cancel_fetch`](Self::cancel_fetch).
    pub fn begin_fetch(&mut self, readable_end: Offset) -> Option<FetchPlan> {
        let next = match self.is_start_stored && !self.is_closed {
            true if self.fetches.under_way().is_some() => Err(WaitReason::Busy),
            true => self.next_offset().ok_or(WaitReason::NoRoom),
            false => Err(WaitReason::NoRecords),
        };
        let next = next.and_then(|offset| {
            (offset < readable_end)
                .then_some(offset)
                .ok_or(WaitReason::NoRecords)
        });
        match next {
            Ok(offset) => {
                self.fetches.begin(offset);
                let with_keys = self.config.key_order;
                Some(FetchPlan { offset, with_keys })
            }
            Err(reason) => {
                self.fetches.wait(reason);
                None
            }
        }
    }

    /// Ends a fetch that failed, found too few records or is no longer wanted. Returns whether earlier records have
    /// become available since it began. If not, the request may wait like one that got no plan.
    pub fn cancel_fetch(&mut self, now: Mono, effects: &mut Vec<Effect>) -> bool {
        let fetched = self.fetches.end();
        let has_changed = fetched != self.next_offset();
        // Others may fetch now. This request waits from the next change on.
        self.finish(now, effects);
        self.fetches.wait(WaitReason::NoRecords);
        has_changed
    }

    /// Ends a fetch: locks records for the session and returns them. If it returns none, call
    /// [`begin_fetch`](Self::begin_fetch) again.
    pub fn acquire(
        &mut self,
        now: Mono,
        request: &AcquireRequest,
        fetched: &[FetchedBatch],
        effects: &mut Vec<Effect>,
    ) -> Vec<AcquiredRecords> {
        let Some(offset) = self.fetches.end() else {
            return Vec::new();
        };
        self.expire(now);
        let mut delivery = Delivery {
            request: *request,
            lock: Lock {
                session: request.session,
                until: now + self.config.lock_duration,
            },
            quota: Quota::new(
                request.mode,
                request.records_max.min(self.free_locks()),
                self.config.delivery_count_limit,
            ),
            next: offset,
            keys: BTreeSet::new(),
            acquired: Vec::new(),
        };
        if !self.is_closed {
            for batch in fetched {
                if delivery.quota.is_exhausted() || !self.deliver_batch(batch, &mut delivery) {
                    break;
                }
                delivery.quota.end_batch();
            }
        }
        self.finish(now, effects);
        delivery.acquired
    }

    /// Where the next fetch reads. `None`: there is no room for a delivery.
    pub(crate) fn next_offset(&mut self) -> Option<Offset> {
        if self.free_locks() == 0 {
            return None;
        }
        let new = (self.window.room() > 0).then_some(self.window.end());
        if self.config.key_order {
            if self.has_old_locks() {
                return None;
            }
            let ready = self.window.keys.as_ref().and_then(|keys| keys.first_ready());
            return [ready, self.next_unknown_key(new)].into_iter().flatten().min();
        }
        self.window.first_available().or(new)
    }

    /// Where to read the next key.
    fn next_unknown_key(&mut self, new: Option<Offset>) -> Option<Offset> {
        let end = self.window.end();
        let keys = self.window.keys.as_ref()?;
        if !self.can_learn_keys() {
            return None;
        }
        let is_unfinished = |piece: &RecordRange| piece.record.phase() != Phase::Finished;
        let unfinished = self.window.pieces(keys.known_to(), end).find(is_unfinished);
        let known_to = unfinished.map_or(end, |piece| piece.first);
        if let Some(keys) = &mut self.window.keys {
            keys.advance_to(known_to);
        }
        unfinished.map(|piece| piece.first).or(new)
    }

    /// Whether members hold records that they got before the order of keys was switched on. Their keys are unknown, so
    /// nothing is delivered until then.
    fn has_old_locks(&mut self) -> bool {
        self.has_old_locks &= self.window.counts().acquired > 0;
        self.has_old_locks
    }

    /// Limits the memory for keys.
    fn can_learn_keys(&self) -> bool {
        let known = self.window.keys.as_ref().map_or(0, |keys| keys.len());
        u64::try_from(known).is_ok_and(|known| known < UNFINISHED_MAX)
    }

    /// Returns false if nothing after the batch can be delivered.
    fn deliver_batch(&mut self, batch: &FetchedBatch, delivery: &mut Delivery) -> bool {
        delivery.next = delivery.next.max(self.window.start());
        self.skip_to(batch.base_offset, delivery);
        if batch.last_offset < delivery.next {
            return true;
        }
        match (&batch.content, self.config.key_order) {
            (_, true) if self.has_old_locks() => return false,
            (BatchContent::Hidden, _) => {}
            (BatchContent::Keys(records), true) => {
                for record in records {
                    self.skip_to(record.offset, delivery);
                    if delivery.next == record.offset && !self.deliver_keyed(*record, batch, delivery) {
                        return false;
                    }
                }
            }
            // The setting has changed during the fetch.
            (BatchContent::Records, true) => return false,
            (BatchContent::Records | BatchContent::Keys(_), false) => {
                return self.deliver_old(batch, delivery) && self.deliver_new(batch, delivery);
            }
        }
        self.skip_to(batch.last_offset + 1, delivery);
        true
    }

    /// Marks offsets as finished for which there is nothing to deliver. Otherwise the start offset could not pass them.
    fn skip_to(&mut self, next: Offset, delivery: &mut Delivery) {
        if next <= delivery.next {
            return;
        }
        let waits = |record: &Record| matches!(record.phase(), Phase::Waiting { .. });
        let skipped = self.window.update(delivery.next, next - 1, |record| {
            waits(record).then_some(Record::FINISHED)
        });
        if skipped > 0 || next > self.window.end() {
            self.window.extend(next - 1, Record::FINISHED);
            self.writes.changed();
        }
        delivery.next = next;
    }

    /// Delivers the available records of a batch that were fetched before.
    fn deliver_old(&mut self, batch: &FetchedBatch, delivery: &mut Delivery) -> bool {
        let pieces = self.window.pieces(delivery.next, batch.last_offset);
        let available = pieces.filter(|piece| piece.record.state == RecordState::Available);
        let available: Vec<RecordRange> = available.collect();
        for piece in available {
            let similar = self.window.pieces(piece.first, self.window.end()).next();
            let similar = similar.map_or(0, |run| run.len());
            let granted = delivery
                .quota
                .grant(piece.len(), similar, piece.record.deliveries);
            self.lock(piece, granted, batch, delivery);
            if granted < piece.len() {
                return false;
            }
        }
        delivery.next = delivery.next.max(self.window.end()).min(batch.last_offset + 1);
        true
    }

    /// Delivers the records of a batch that were never fetched.
    fn deliver_new(&mut self, batch: &FetchedBatch, delivery: &mut Delivery) -> bool {
        let first = self.window.end();
        let records = count(first, batch.last_offset);
        if records == 0 {
            return true;
        }
        let wanted = records.min(self.window.room());
        if wanted == 0 {
            return false;
        }
        let granted = delivery.quota.grant(wanted, wanted, 0);
        let piece = RecordRange {
            first,
            last: batch.last_offset,
            record: Record::NEW,
        };
        if let Some(piece) = piece.take(granted) {
            self.window.extend(piece.last, Record::NEW);
            self.lock(piece, granted, batch, delivery);
            delivery.next = piece.last + 1;
        }
        granted == records
    }

    /// Delivers the next record if no other one with its key comes first. Returns false if later ones have to wait too.
    fn deliver_keyed(&mut self, record: RecordKey, batch: &FetchedBatch, delivery: &mut Delivery) -> bool {
        let offset = record.offset;
        if offset >= self.window.end() {
            if self.window.room() == 0 || delivery.quota.is_exhausted() {
                return false;
            }
            self.window.extend(offset, Record::NEW);
        }
        let Some(run) = self.window.pieces(offset, self.window.end()).next() else {
            return true;
        };
        if !self.learn_key(record, run.record.phase()) {
            return false;
        }
        delivery.next = offset + 1;
        let keys = self.window.keys.as_ref();
        if !keys.is_some_and(|keys| keys.may_deliver(offset, &delivery.keys)) {
            return true;
        }
        let granted = delivery.quota.grant(1, run.len(), run.record.deliveries);
        self.lock(run, granted, batch, delivery);
        delivery.keys.extend(record.key_hash.filter(|_| granted > 0));
        !delivery.quota.is_exhausted()
    }

    /// Returns false if the key of this record or of an earlier one stays unknown.
    fn learn_key(&mut self, record: RecordKey, phase: Phase) -> bool {
        let RecordKey { offset, key_hash } = record;
        let Some(known_to) = self.window.keys.as_ref().map(|keys| keys.known_to()) else {
            return false;
        };
        if offset < known_to {
            return true;
        }
        let is_finished = |piece: RecordRange| piece.record.phase() == Phase::Finished;
        let can_learn = self.can_learn_keys() && self.window.pieces(known_to, offset - 1).all(is_finished);
        match (&mut self.window.keys, phase) {
            (Some(keys), Phase::Waiting { available }) if can_learn => {
                keys.learn(offset, key_hash, available);
            }
            (Some(keys), Phase::Finished) if can_learn => keys.advance_to(offset + 1),
            _ => return false,
        }
        true
    }

    /// Gives the first records of a piece to the member.
    fn lock(&mut self, piece: RecordRange, granted: u64, batch: &FetchedBatch, delivery: &mut Delivery) {
        let Some(piece) = piece.take(granted) else {
            return;
        };
        let delivery_count = piece.record.deliveries.saturating_add(1);
        let record = Record {
            state: RecordState::Acquired(delivery.lock),
            deliveries: delivery_count,
        };
        self.window.set(piece, record);
        delivery.add(piece, delivery_count, batch.base_offset);
    }
}

impl Delivery {
    /// Adds records to the response, if possible to the last entry. In batch-optimized mode, entries have about
    /// `batch_size` records and end with a record batch.
    fn add(&mut self, piece: RecordRange, delivery_count: u16, base_offset: Offset) {
        if let Some(entry) = self.acquired.last_mut() {
            let is_full = count(entry.first_offset, entry.last_offset) >= u64::from(self.request.batch_size);
            let may_end = self.request.mode == AcquireMode::BatchOptimized && entry.last_offset < base_offset;
            let follows = entry.last_offset + 1 == piece.first && entry.delivery_count == delivery_count;
            if follows && !(is_full && may_end) {
                entry.last_offset = piece.last;
                return;
            }
        }
        self.acquired.push(AcquiredRecords {
            first_offset: piece.first,
            last_offset: piece.last,
            delivery_count,
        });
    }
}
