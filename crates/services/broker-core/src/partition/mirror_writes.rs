//! Clients' writes to a partition of a mirror. They wait here until they are forwarded to the source, or until a switch
//! between the clusters has ended.

use std::sync::Arc;

use bytes::Bytes;
use strom_locks::MutexGuard;
use strom_log::AppendInfo;
use strom_mirror::WriteQueue;
use strom_records::{BatchHeader, as_produced};
use strom_replication::{AckWait, Acks};
use strom_types::{ErrorCode, LeaderEpoch, OUTCOME_UNKNOWN, ProducerBatch};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{Ack, Inner, MirrorLog, MirrorRole, Partition, ValidatedBatch, Wake};

/// Nothing was written. Clients retry without refreshing their metadata.
const TRY_AGAIN: ErrorCode = ErrorCode::NotEnoughReplicas;
/// A larger batch counts as this size, so that it fits into the memory for waiting writes.
const COUNTED_BYTES_MAX: u32 = 16 << 20;

/// The writes of one leadership.
pub(super) struct MirrorWrites {
    leader_epoch: LeaderEpoch,
    queue: WriteQueue<WaitingWrite>,
    /// Writes that the source has, and this log not yet.
    uncopied: Vec<(WaitingWrite, AppendInfo)>,
    /// The log of a promoted partition must not grow, because a revert is under way.
    is_held: bool,
    /// One permit is one byte.
    memory: Arc<Semaphore>,
    /// Wakes the task that takes the writes.
    wake: Arc<dyn Wake>,
}

pub struct WaitingWrite {
    batch: ValidatedBatch,
    ack: Ack,
    _memory: OwnedSemaphorePermit,
}

impl WaitingWrite {
    /// The batch to send to the source.
    pub fn records(&self) -> Bytes {
        as_produced(&self.batch.batch)
    }

    pub fn record_count(&self) -> i64 {
        i64::from(self.batch.batch.header.record_count)
    }

    /// Call this if the leadership has ended while the write was in flight.
    pub fn abandon(self) {
        self.ack.complete(Err(OUTCOME_UNKNOWN));
    }

    pub fn producer(&self) -> Option<ProducerBatch> {
        self.batch.batch.header.producer_batch()
    }
}

impl MirrorWrites {
    fn fail(&mut self, write: WaitingWrite, code: ErrorCode) {
        self.queue.fail(write.producer(), code);
        write.ack.complete(Err(code));
    }

    fn fail_uncopied(&mut self) {
        for (write, _) in std::mem::take(&mut self.uncopied) {
            self.fail(write, OUTCOME_UNKNOWN);
        }
    }

    fn fail_all(&mut self, code: ErrorCode) {
        self.fail_uncopied();
        for write in self.queue.take_all() {
            self.fail(write, code);
        }
    }
}

impl Inner {
    fn writes_in(&mut self, leader_epoch: LeaderEpoch) -> Option<&mut MirrorWrites> {
        let writes = self.mirror_writes.as_deref_mut();
        writes.filter(|writes| writes.leader_epoch == leader_epoch)
    }

    pub(super) fn holds_writes(&self) -> bool {
        let writes = self.mirror_writes.as_ref();
        writes.is_some_and(|writes| writes.is_held && writes.leader_epoch == self.replica.leader().1)
    }

    /// Whether clients' batches go to [`Partition::defer_write`] instead of the log.
    pub(super) fn defers_writes(&self) -> bool {
        self.mirror == MirrorRole::Forwarding || self.holds_writes()
    }

    /// Refuses a batch that follows one of its producer that failed while it waited here.
    pub(super) fn check_write_order(&mut self, header: &BatchHeader) -> Result<(), ErrorCode> {
        let writes = self.mirror_writes.as_mut();
        match writes.is_some_and(|writes| writes.queue.follows_failed(header.producer_batch())) {
            true => Err(TRY_AGAIN),
            false => Ok(()),
        }
    }
}

impl Partition {
    /// Adds a batch to the waiting writes. `Err` = it was rejected, and `ack` is not completed.
    pub(super) fn defer_write(
        &self,
        inner: &mut Inner,
        batch: ValidatedBatch,
        ack: Ack,
    ) -> Result<(), ErrorCode> {
        let leader_epoch = inner
            .replica
            .admit_produce(self.now_with_lease(), Acks::All, None)?;
        let header = batch.batch.header;
        if header.is_transactional() {
            // Its records, markers and offsets must all be in one cluster.
            return Err(ErrorCode::ConcurrentTransactions);
        }
        if inner.mirror.is_mirroring() {
            check_producer_id(&header)?;
        }
        let writes = inner
            .writes_in(leader_epoch)
            .filter(|writes| !writes.queue.is_full());
        let writes = writes.ok_or(TRY_AGAIN)?;
        let bytes = u32::try_from(header.total_len() + size_of::<WaitingWrite>());
        let bytes = bytes.map_or(COUNTED_BYTES_MAX, |len| len.min(COUNTED_BYTES_MAX));
        let memory = Arc::clone(&writes.memory).try_acquire_many_owned(bytes);
        let write = WaitingWrite {
            batch,
            ack,
            _memory: memory.map_err(|_| TRY_AGAIN)?,
        };
        writes.queue.push(header.producer_batch(), write);
        writes.wake.wake();
        Ok(())
    }

    /// Ends a hold. Unless the partition is a copy, the waiting writes are appended before any new one.
    pub(super) fn release_writes(&self, mut inner: MutexGuard<'_, Inner>) {
        let (is_mirroring, (_, leader_epoch)) = (inner.mirror.is_mirroring(), inner.replica.leader());
        let Some(writes) = &mut inner.mirror_writes else {
            return;
        };
        writes.is_held = false;
        if is_mirroring {
            return;
        }
        let is_of_earlier_leader = writes.leader_epoch != leader_epoch;
        for write in writes.queue.take_all() {
            let (producer, ack) = (write.producer(), write.ack.clone());
            let appended = match is_of_earlier_leader {
                true => Err(ErrorCode::NotLeaderOrFollower),
                false => self.append_waiting(&mut inner, write),
            };
            if let (Err(code), Some(writes)) = (appended, &mut inner.mirror_writes) {
                writes.queue.fail(producer, code);
                ack.complete(Err(code));
            }
        }
        drop(inner);
        self.stop_if_damaged();
    }

    fn append_waiting(
        &self,
        inner: &mut MutexGuard<'_, Inner>,
        write: WaitingWrite,
    ) -> Result<(), ErrorCode> {
        inner.check_write_order(&write.batch.batch.header)?;
        let appended = self.admit_and_append(inner, write.batch, write.ack)?;
        appended.map(drop).map_err(|error| error.code())
    }
}

impl MirrorLog<'_> {
    /// Lets writes wait in this leadership, with their bytes taken from `memory`.
    pub fn open_writes(&self, memory: &Arc<Semaphore>, wake: Arc<dyn Wake>) {
        let mut inner = self.partition.inner.lock();
        if inner.writes_in(self.leader_epoch).is_some() {
            return;
        }
        let writes = MirrorWrites {
            leader_epoch: self.leader_epoch,
            queue: WriteQueue::default(),
            uncopied: Vec::new(),
            is_held: false,
            memory: Arc::clone(memory),
            wake,
        };
        if let Some(mut earlier) = inner.mirror_writes.replace(Box::new(writes)) {
            earlier.fail_all(ErrorCode::NotLeaderOrFollower);
        }
    }

    /// Refuses the writes that wait. A hold stays, because the controllers may still commit its revert.
    pub fn close_writes(&self) {
        let mut inner = self.partition.inner.lock();
        if let Some(writes) = inner.writes_in(self.leader_epoch) {
            writes.fail_all(ErrorCode::NotLeaderOrFollower);
            inner.mirror_writes.take_if(|writes| !writes.is_held);
        }
    }

    /// Sets whether a promoted partition makes writes wait.
    pub fn hold_writes(&self, holds: bool) {
        let mut inner = self.partition.inner.lock();
        let is_promoted = matches!(inner.mirror, MirrorRole::Promoted(_));
        match inner.writes_in(self.leader_epoch) {
            Some(writes) if holds => writes.is_held = is_promoted,
            Some(writes) if writes.is_held => self.partition.release_writes(inner),
            _ => {}
        }
    }

    /// The pipelines to forward now. Pass each write to [`complete_write`](Self::complete_write).
    pub fn take_writes(&self) -> Vec<Vec<WaitingWrite>> {
        let mut inner = self.partition.inner.lock();
        if inner.mirror != MirrorRole::Forwarding {
            return Vec::new();
        }
        let at = self.partition.now_with_lease();
        let admitted = inner
            .replica
            .admit_produce(at, Acks::All, Some(self.leader_epoch));
        let Some(writes) = inner.writes_in(self.leader_epoch) else {
            return Vec::new();
        };
        let (mut ready, refused) = writes.queue.take_ready();
        for write in refused {
            write.ack.complete(Err(TRY_AGAIN));
        }
        for pipeline in &mut ready {
            for write in std::mem::take(pipeline) {
                // The write may have waited since before a revert, or for longer than the lease.
                match admitted.and_then(|_| check_producer_id(&write.batch.batch.header)) {
                    Ok(()) => pipeline.push(write),
                    Err(code) => {
                        writes.queue.complete(write.producer(), code);
                        write.ack.complete(Err(code));
                    }
                }
            }
        }
        ready.retain(|pipeline| !pipeline.is_empty());
        ready
    }

    /// Makes the producers of the writes that wait try again.
    pub fn refuse_writes(&self) {
        for write in self.take_writes().into_iter().flatten() {
            self.complete_write(write, Err(TRY_AGAIN));
        }
    }

    /// Takes the source's answer to a forwarded write.
    pub fn complete_write(&self, write: WaitingWrite, written: Result<AppendInfo, ErrorCode>) {
        let mut inner = self.partition.inner.lock();
        let Some(writes) = inner.writes_in(self.leader_epoch) else {
            return write.abandon();
        };
        writes
            .queue
            .complete(write.producer(), written.err().unwrap_or(ErrorCode::None));
        match written {
            Ok(info) => {
                writes.uncopied.push((write, info));
                self.await_copied_writes(&mut inner);
            }
            Err(code) => write.ack.complete(Err(code)),
        }
    }

    /// Call this when the copy has grown. A copied write is acknowledged like any other: when all in-sync replicas have
    /// it. So it survives the loss of the source, and a deposed leader cannot acknowledge it.
    pub(super) fn await_copied_writes(&self, inner: &mut MutexGuard<'_, Inner>) {
        let (partition, log) = (self.partition, self.partition.log.local());
        let Some(writes) = inner.writes_in(self.leader_epoch) else {
            return;
        };
        let (end, mut found) = (log.log_end_offset(), Vec::new());
        let copied = writes.uncopied.extract_if(.., |(_, info)| info.last_offset < end);
        for (write, info) in Vec::from_iter(copied) {
            let header = &write.batch.batch.header;
            // After an unclean leader election at the source, the copy may have other records there.
            let is_there = || {
                log.offset_of_batch(header)
                    .is_ok_and(|at| at == Some(info.last_offset))
            };
            match !header.has_producer_id() || is_there() {
                true => found.push((write, info)),
                false => writes.fail(write, OUTCOME_UNKNOWN),
            }
        }
        for (WaitingWrite { batch, ack, .. }, info) in found {
            let wait = AckWait {
                acks: Acks::All,
                leader_epoch: self.leader_epoch,
                last_offset: info.last_offset,
            };
            inner.acks.push(wait, info, ack, partition.clock().mono());
            partition.count(|traffic| {
                traffic
                    .records_in
                    .add(u64::try_from(batch.batch.header.record_count).unwrap_or(0));
                traffic
                    .bytes_in
                    .add(u64::try_from(batch.batch.bytes.len()).unwrap_or(0));
            });
        }
        partition.complete_acks(inner);
    }

    /// Fails the forwarded writes that are not copied yet. Call this before other records can get their offsets.
    pub fn fail_uncopied_writes(&self) {
        if let Some(writes) = self.partition.inner.lock().writes_in(self.leader_epoch) {
            writes.fail_uncopied();
        }
    }
}

/// The source could take the batch of a colliding id for a duplicate of another producer's.
fn check_producer_id(header: &BatchHeader) -> Result<(), ErrorCode> {
    match header.producer_id.may_collide() {
        true => Err(ErrorCode::InvalidProducerIdMapping),
        false => Ok(()),
    }
}
