//! Clients' writes to a partition of a mirror. They wait here until they are forwarded to the source, or until a switch
//! between the clusters has ended.

use std::sync::Arc;

use bytes::Bytes;
use strom_locks::MutexGuard;
use strom_log::AppendInfo;
use strom_records::{BatchHeader, as_produced};
use strom_replication::{AckWait, Acks, OUTCOME_UNKNOWN, WriteQueue};
use strom_types::{ErrorCode, LeaderEpoch, ProducerBatch};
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
    /// The log of a promoted partition must not grow, because a revert is under way.
    is_held: bool,
    /// One permit is one byte.
    memory: Arc<Semaphore>,
    /// Wakes the task that takes the writes.
    wake: Arc<dyn Wake>,
}

pub(crate) struct WaitingWrite {
    batch: ValidatedBatch,
    ack: Ack,
    _memory: OwnedSemaphorePermit,
}

impl WaitingWrite {
    /// The batch to send to the source.
    pub(crate) fn records(&self) -> Bytes {
        as_produced(&self.batch.batch)
    }

    pub(crate) fn record_count(&self) -> i64 {
        i64::from(self.batch.batch.header.record_count)
    }

    /// Call this if the leadership has ended while the write was in flight.
    pub(crate) fn abandon(self) {
        self.ack.complete(Err(OUTCOME_UNKNOWN));
    }

    fn producer(&self) -> Option<ProducerBatch> {
        self.batch.batch.header.producer_batch()
    }
}

impl MirrorWrites {
    fn fail(&mut self, write: WaitingWrite, code: ErrorCode) {
        self.queue.complete(write.producer(), code);
        write.ack.complete(Err(code));
    }

    fn fail_all(&mut self, code: ErrorCode) {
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
        if header.producer_id.may_collide() && inner.mirror.is_copy() {
            // The source could take the batch for a duplicate of another producer's.
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        let writes = inner.writes_in(leader_epoch).ok_or(TRY_AGAIN)?;
        let bytes =
            u32::try_from(header.total_len()).map_or(COUNTED_BYTES_MAX, |len| len.min(COUNTED_BYTES_MAX));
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
        let (is_copy, (_, leader_epoch)) = (inner.mirror.is_copy(), inner.replica.leader());
        let Some(writes) = &mut inner.mirror_writes else {
            return;
        };
        writes.is_held = false;
        if is_copy {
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
                writes.queue.complete(producer, code);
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
    pub(crate) fn open_writes(&self, memory: &Arc<Semaphore>, wake: Arc<dyn Wake>) {
        let mut inner = self.partition.inner.lock();
        if inner.writes_in(self.leader_epoch).is_some() {
            return;
        }
        let writes = MirrorWrites {
            leader_epoch: self.leader_epoch,
            queue: WriteQueue::default(),
            is_held: false,
            memory: Arc::clone(memory),
            wake,
        };
        if let Some(mut earlier) = inner.mirror_writes.replace(Box::new(writes)) {
            earlier.fail_all(ErrorCode::NotLeaderOrFollower);
        }
    }

    /// Refuses the writes that wait. A hold stays, because the controllers may still commit its revert.
    pub(crate) fn close_writes(&self) {
        let mut inner = self.partition.inner.lock();
        if let Some(writes) = inner.writes_in(self.leader_epoch) {
            writes.fail_all(ErrorCode::NotLeaderOrFollower);
            inner.mirror_writes.take_if(|writes| !writes.is_held);
        }
    }

    /// Sets whether a promoted partition makes writes wait.
    pub(crate) fn hold_writes(&self, holds: bool) {
        let mut inner = self.partition.inner.lock();
        let is_promoted = matches!(inner.mirror, MirrorRole::Promoted(_));
        match inner.writes_in(self.leader_epoch) {
            Some(writes) if holds => writes.is_held = is_promoted,
            Some(writes) if writes.is_held => self.partition.release_writes(inner),
            _ => {}
        }
    }

    /// The writes to forward now. Pass each one to [`complete_write`](Self::complete_write).
    pub(crate) fn take_writes(&self) -> Vec<WaitingWrite> {
        let mut inner = self.partition.inner.lock();
        let forwards = inner.mirror == MirrorRole::Forwarding;
        let Some(writes) = inner.writes_in(self.leader_epoch).filter(|_| forwards) else {
            return Vec::new();
        };
        let (ready, refused) = writes.queue.take_ready();
        for write in refused {
            write.ack.complete(Err(TRY_AGAIN));
        }
        ready
    }

    /// Makes the producers of the writes that wait try again.
    pub(crate) fn refuse_writes(&self) {
        for write in self.take_writes() {
            self.complete_write(write, Err(TRY_AGAIN));
        }
    }

    /// Takes the source's answer to a forwarded write. A written batch is acknowledged like any other: when all in-sync
    /// replicas here have it. So it survives the loss of the source, and a deposed leader cannot acknowledge it.
    pub(crate) fn complete_write(&self, write: WaitingWrite, written: Result<AppendInfo, ErrorCode>) {
        let partition = self.partition;
        let mut inner = partition.inner.lock();
        if let Some(writes) = inner.writes_in(self.leader_epoch) {
            writes
                .queue
                .complete(write.producer(), written.err().unwrap_or(ErrorCode::None));
        }
        let info = match written {
            Ok(info) => info,
            Err(code) => return write.ack.complete(Err(code)),
        };
        let wait = AckWait {
            acks: Acks::All,
            leader_epoch: self.leader_epoch,
            last_offset: info.last_offset,
        };
        inner.acks.push(wait, info, write.ack, partition.clock().mono());
        partition.complete_acks(&mut inner);
        partition.count(|traffic| {
            traffic
                .records_in
                .add(u64::try_from(write.batch.batch.header.record_count).unwrap_or(0));
            traffic
                .bytes_in
                .add(u64::try_from(write.batch.batch.bytes.len()).unwrap_or(0));
        });
    }

    /// Fails the forwarded writes that are not copied yet. Call this before other records can get their offsets.
    pub(crate) fn fail_uncopied_writes(&self) {
        let mut inner = self.partition.inner.lock();
        inner.acks.fail_from(self.partition.log.load().log_end_offset());
    }
}
