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

/// A read ends before a longer gap between available records.
const GAP_MAX: Offset = 100;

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
    /// Begins a fetch of about `records_max` records. `readable_end` is the high watermark or, with
    /// `share.isolation.level=read_committed`, the last stable offset. `None`: nothing can be delivered now, or another
    /// fetch is under way. The request waits for [`Effect::Wake`] or for a higher `readable_end`.
    ///
    /// Every fetch ends with [`acquire`](Self::acquire) or [`cancel_fetch`](Self::cancel_fetch).
    pub fn begin_fetch(&mut self, readable_end: Offset, records_max: u32) -> Option<FetchPlan> {
        let next = match self.awaited_version.is_none() && !self.is_closed {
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
                Some(FetchPlan {
                    offset,
                    last_offset: self.last_useful_offset(offset, records_max),
                    keys_from: self.window.keys.as_ref().map(|keys| keys.known_to()),
                })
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
                was_accepted: false,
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

    /// The last record that a fetch from `offset` on gets, if no record is hidden or waits for its key.
    fn last_useful_offset(&self, offset: Offset, records_max: u32) -> Offset {
        let (end, limit) = (self.window.end(), self.config.delivery_count_limit);
        let mut quota = Quota::new(
            AcquireMode::RecordLimit,
            records_max.min(self.free_locks()),
            limit,
        );
        let new = RecordRange {
            first: end,
            last: Offset::MAX,
            record: Record::NEW,
        };
        let available = self.available(offset, end).chain(new.take(self.window.room()));
        let mut last = offset;
        for piece in available {
            let granted = quota.grant(piece.len(), piece.len(), piece.record.deliveries);
            match piece.take(granted) {
                Some(piece) if piece.first - last <= GAP_MAX => last = piece.last,
                _ => break,
            }
        }
        last
    }

    fn available(&self, first: Offset, last: Offset) -> impl Iterator<Item = RecordRange> + '_ {
        let pieces = self.window.pieces(first, last);
        pieces.filter(|piece| piece.record.state == RecordState::Available)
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
        self.skip(delivery.next, batch.base_offset - 1);
        delivery.next = delivery.next.max(batch.base_offset);
        if batch.last_offset < delivery.next {
            return true;
        }
        match (&batch.content, self.config.key_order) {
            (_, true) if self.has_old_locks() => false,
            (BatchContent::Hidden, _) => {
                self.skip(delivery.next, batch.last_offset);
                delivery.next = batch.last_offset + 1;
                true
            }
            (BatchContent::Keys(records), true) => {
                self.learn_keys(records.iter().copied(), delivery.next, batch.last_offset);
                self.deliver_keyed(batch, delivery)
            }
            (BatchContent::Unreadable, true) => {
                let records = (delivery.next..=batch.last_offset).map(|offset| RecordKey {
                    offset,
                    key_hash: None,
                });
                self.learn_keys(records, delivery.next, batch.last_offset);
                self.deliver_keyed(batch, delivery)
            }
            (BatchContent::Records, true) => self.deliver_keyed(batch, delivery),
            (BatchContent::Records | BatchContent::Keys(_) | BatchContent::Unreadable, false) => {
                self.deliver_old(batch, delivery) && self.deliver_new(batch, delivery)
            }
        }
    }

    /// Marks offsets as finished for which there is nothing to deliver. Otherwise the start offset could not pass them.
    pub(crate) fn skip(&mut self, first: Offset, last: Offset) {
        if last < first {
            return;
        }
        let waits = |record: &Record| matches!(record.phase(), Phase::Waiting { .. });
        let skipped = self
            .window
            .update(first, last, |record| waits(record).then_some(Record::FINISHED));
        if skipped > 0 || last >= self.window.end() {
            self.window.extend(last, Record::FINISHED);
            self.writes.changed();
        }
    }

    /// Delivers the available records of a batch that were fetched before.
    fn deliver_old(&mut self, batch: &FetchedBatch, delivery: &mut Delivery) -> bool {
        let available: Vec<RecordRange> = self.available(delivery.next, batch.last_offset).collect();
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

    /// Delivers the records of a batch whose keys are known, unless another one with their key comes first. Returns
    /// false if later batches have to wait too.
    fn deliver_keyed(&mut self, batch: &FetchedBatch, delivery: &mut Delivery) -> bool {
        let available: Vec<RecordRange> = self.available(delivery.next, batch.last_offset).collect();
        for piece in available {
            let run = self.window.pieces(piece.first, self.window.end()).next();
            let run = run.unwrap_or(piece);
            for first in piece.first..=piece.last {
                let keys = self.window.keys.as_ref();
                let Some(keys) = keys.filter(|keys| first < keys.known_to()) else {
                    return false;
                };
                if !keys.may_deliver(first, &delivery.keys) {
                    continue;
                }
                delivery.keys.extend(keys.key(first));
                let rest = RecordRange { first, ..run };
                let granted = delivery.quota.grant(1, rest.len(), rest.record.deliveries);
                self.lock(rest, granted, batch, delivery);
                if delivery.quota.is_exhausted() {
                    return false;
                }
            }
        }
        delivery.next = batch.last_offset + 1;
        delivery.next <= self.window.end()
    }

    /// Learns all keys of a batch from `first` on, so that no later fetch has to decompress it again.
    fn learn_keys(&mut self, records: impl Iterator<Item = RecordKey>, first: Offset, last: Offset) {
        let mut next = first;
        for record in records.filter(|record| record.offset >= first) {
            self.skip(next, record.offset - 1);
            next = record.offset + 1;
            let is_new = record.offset >= self.window.end();
            if is_new && self.window.room() == 0 {
                return;
            }
            self.window.extend(record.offset, Record::NEW);
            let piece = self.window.pieces(record.offset, record.offset).next();
            if !piece.is_some_and(|piece| self.learn_key(record, piece.record.phase())) {
                return;
            }
        }
        self.skip(next, last);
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
            ..piece.record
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
