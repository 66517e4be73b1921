//! Carries out what the [`WriteGate`] decides about clients' writes to a partition of a mirror.

use std::sync::Arc;

use strom_locks::MutexGuard;
use strom_log::{AppendInfo, Log};
use strom_mirror::{
    ForwardId, MirrorRole, MirrorRules, SourceWriteError, TRY_AGAIN, WriteAdmission, WriteGate, WriteHeader,
};
use strom_records::{Batch, BatchHeader};
use strom_replication::{AckWait, Acks, AppendTarget};
use strom_types::{ErrorCode, LeaderEpoch, Mono, Offset, WallMs};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{Ack, Inner, MirrorLog, Partition, ValidatedBatch, Wake};

/// A larger batch counts as this size, so that it fits into the memory for waiting writes.
const COUNTED_BYTES_MAX: u32 = 16 << 20;
/// Limit of a batch that is merged from several writes.
const MERGED_BYTES_MAX: usize = 512 << 10;

#[derive(Default)]
pub(super) struct MirrorWrites {
    /// The source's answers have the append time, if its topic sets one.
    gate: WriteGate<WaitingWrite, Option<WallMs>>,
    /// The memory for waiting writes, in bytes, and what wakes the task that forwards them.
    forwarder: Option<(Arc<Semaphore>, Arc<dyn Wake>)>,
}

struct WaitingWrite {
    batch: ValidatedBatch,
    ack: Ack,
    expires_at: Option<Mono>,
    _memory: OwnedSemaphorePermit,
}

impl WaitingWrite {
    /// Finds the batch among the last ones of its idempotent producer. Returns its last offset and its append time.
    fn find_in(&self, log: &Log) -> Option<(Offset, Option<WallMs>)> {
        let (last_offset, time) = log.find_batch(&self.batch.batch.header).ok()??;
        Some((last_offset, self.batch.gets_append_time().then_some(time)))
    }
}

/// What to send to the source as one batch.
pub struct ForwardedBatch {
    pub id: ForwardId,
    pub parts: Vec<Batch>,
    /// It must not be sent from then on.
    pub expires_at: Option<Mono>,
}

fn write_header(header: &BatchHeader) -> WriteHeader {
    WriteHeader {
        producer: header.producer_batch(),
        is_transactional: header.is_transactional(),
        records: header.record_count.into(),
        bytes: header.total_len(),
        expires_at: None,
    }
}

impl MirrorWrites {
    pub(super) fn role(&self) -> MirrorRole {
        self.gate.role()
    }

    pub(super) fn kept_from(&self) -> Option<Offset> {
        self.gate.kept_from()
    }

    pub(super) fn set_kept_by_leader(&mut self, offset: Offset) {
        self.gate.set_kept_by_leader(offset);
    }

    pub(super) fn set_copies_back(&mut self, copies_back: bool) {
        self.gate.set_copies_back(copies_back);
    }

    pub(super) fn admit_marker(
        &self,
        leader_epoch: LeaderEpoch,
        is_of_coordinator: bool,
    ) -> Result<bool, ErrorCode> {
        self.gate.admit_marker(leader_epoch, is_of_coordinator)
    }

    fn change<T>(&mut self, change: impl FnOnce(&mut WriteGate<WaitingWrite, Option<WallMs>>) -> T) -> T {
        let result = change(&mut self.gate);
        for (write, code) in self.gate.take_refused() {
            write.ack.complete(Err(code));
        }
        result
    }

    /// Makes a batch wait. `Err` = it was rejected, and `ack` is not completed.
    pub(super) fn push(&mut self, now: Mono, batch: ValidatedBatch, ack: Ack) -> Result<(), ErrorCode> {
        let (memory, wake) = self.forwarder.clone().ok_or(TRY_AGAIN)?;
        // The other half of the client's time is for the source and the copy.
        let expires_at = ack.sink.deadline().map(|deadline| now + deadline.since(now) / 2);
        let header = WriteHeader {
            expires_at,
            ..write_header(&batch.batch.header)
        };
        let bytes = u32::try_from(header.bytes + size_of::<WaitingWrite>());
        let memory = memory.try_acquire_many_owned(bytes.unwrap_or(u32::MAX).min(COUNTED_BYTES_MAX));
        let write = WaitingWrite {
            batch,
            ack,
            expires_at,
            _memory: memory.map_err(|_| TRY_AGAIN)?,
        };
        self.change(|gate| gate.push(header, write));
        wake.wake();
        Ok(())
    }
}

impl Inner {
    /// Decides about conditional appends, and about other batches for the topic of the schema registry.
    fn check_condition(
        &self,
        batch: &ValidatedBatch,
        leader_epoch: LeaderEpoch,
        log_end: impl FnOnce() -> Offset,
    ) -> Result<(), ErrorCode> {
        if !self.config.is_schema_registry && batch.expected_offset().is_none() {
            return Ok(());
        }
        let target = AppendTarget {
            is_schema_registry: self.config.is_schema_registry,
            is_mirrored: !self.mirror.gate.appends_writes(leader_epoch),
            log_end: log_end(),
        };
        target.admit(batch.expected_offset())
    }
}

impl Partition {
    /// Call this before the partition can lead, and when the metadata changes.
    pub(crate) fn set_mirror_role(&self, role: MirrorRole) {
        let mut inner = self.inner.lock();
        let (_, leader_epoch) = inner.replica.leader();
        inner.mirror.gate.expire(self.clock().mono());
        let released = inner.mirror.change(|gate| gate.set_role(role, leader_epoch));
        self.append_released(inner, released);
    }

    pub fn forwards_writes(&self) -> bool {
        self.inner.lock().mirror.role() == MirrorRole::Forwarding
    }

    /// See [`WriteGate::shared_end`].
    pub fn shared_end(&self) -> Offset {
        self.inner.lock().mirror.gate.shared_end()
    }

    /// Checks a client's batch, and returns the leader epoch and where the batch goes.
    pub(super) fn admit_write(
        &self,
        inner: &mut Inner,
        batch: &ValidatedBatch,
    ) -> Result<(LeaderEpoch, WriteAdmission), ErrorCode> {
        let leader_epoch = self.admit_append(inner, batch)?;
        let log_end = || self.log.local().log_end_offset();
        inner.check_condition(batch, leader_epoch, log_end)?;
        let last_batch_of = |id| self.log.local().last_batch_of(id).map_err(|error| error.code());
        let header = write_header(&batch.batch.header);
        let admission = inner.mirror.gate.admit(leader_epoch, &header, last_batch_of)?;
        admission.check_offset_stamp(batch.batch.header.partition_leader_epoch, log_end)?;
        Ok((leader_epoch, admission))
    }

    fn append_released(&self, mut inner: MutexGuard<'_, Inner>, released: Vec<WaitingWrite>) {
        let mut has_failed = false;
        for WaitingWrite { batch, ack, .. } in released {
            let header = write_header(&batch.batch.header);
            let appended = self
                .admit_write(&mut inner, &batch)
                .and_then(|(leader_epoch, _)| {
                    self.append_admitted(&mut inner, leader_epoch, batch, ack.clone())
                });
            if let Err(code) = appended {
                inner.mirror.gate.record_failure(&header, code);
                ack.complete(Err(code));
                has_failed = true;
            }
        }
        drop(inner);
        if has_failed {
            self.stop_if_damaged();
        }
    }
}

impl MirrorLog<'_> {
    /// Lets writes wait in this leadership, with their bytes taken from `memory`.
    pub fn open_writes(&self, memory: &Arc<Semaphore>, wake: Arc<dyn Wake>) {
        let mirror = &mut self.partition.inner.lock().mirror;
        mirror.change(|gate| gate.open(self.leader_epoch, MirrorRules::default()));
        mirror.forwarder = Some((Arc::clone(memory), wake));
    }

    /// See [`WriteGate::close`].
    pub fn close_writes(&self) {
        let mirror = &mut self.partition.inner.lock().mirror;
        mirror.change(|gate| gate.close(self.leader_epoch));
    }

    /// Sets whether a promoted partition makes writes wait.
    pub fn hold_writes(&self, holds: bool) {
        let mut inner = self.partition.inner.lock();
        inner.mirror.gate.expire(self.partition.clock().mono());
        let released = inner.mirror.change(|gate| gate.hold(self.leader_epoch, holds));
        self.partition.append_released(inner, released);
    }

    /// See [`WriteGate::set_copied_back`].
    pub fn set_copied_back(&self, end: Offset) {
        let mut inner = self.partition.inner.lock();
        inner.mirror.gate.set_copied_back(self.leader_epoch, end);
        inner.wake_followers(self.partition.log.remote());
    }

    /// See [`WriteGate::set_lacks_room`].
    pub fn set_lacks_room(&self, lacks_room: bool) {
        let mut inner = self.partition.inner.lock();
        inner.mirror.gate.set_lacks_room(self.leader_epoch, lacks_room);
        inner.wake_followers(self.partition.log.remote());
    }

    /// See [`WriteGate::take_refused_transaction`].
    pub fn take_refused_transaction(&self) -> bool {
        let mirror = &mut self.partition.inner.lock().mirror;
        mirror.gate.take_refused_transaction(self.leader_epoch)
    }

    /// Fails unless this replica could append a write in this leadership now.
    pub fn may_write(&self) -> Result<(), ErrorCode> {
        self.admit_copy(&self.partition.inner.lock()).map(drop)
    }

    /// The batches to forward now, in this order. Pass each outcome to [`complete_write`](Self::complete_write).
    pub fn take_writes(&self) -> Vec<ForwardedBatch> {
        let mut inner = self.partition.inner.lock();
        // The offsets and timestamps of records take more room in a merged batch.
        let bytes_max = usize::try_from(inner.config.max_message_bytes / 2).unwrap_or(0);
        let admitted = self.admit_copy(&inner);
        inner.mirror.change(|gate| {
            gate.expire(self.partition.clock().mono());
            if let Err(code) = admitted {
                gate.refuse_waiting(self.leader_epoch, code);
            }
            let batches = gate.forward(self.leader_epoch, bytes_max.min(MERGED_BYTES_MAX));
            Vec::from_iter(batches.into_iter().map(|(id, writes)| ForwardedBatch {
                id,
                expires_at: writes.iter().filter_map(|write| write.expires_at).min(),
                parts: Vec::from_iter(writes.iter().map(|write| write.batch.batch.clone())),
            }))
        })
    }

    /// Makes the producers of the writes that wait try again.
    pub fn refuse_writes(&self) {
        let mirror = &mut self.partition.inner.lock().mirror;
        mirror.change(|gate| gate.refuse_waiting(self.leader_epoch, TRY_AGAIN));
    }

    /// Takes the first offset and the append time of a forwarded batch, or why it has none.
    pub fn complete_write(&self, id: ForwardId, written: Result<(Offset, Option<WallMs>), SourceWriteError>) {
        let mut inner = self.partition.inner.lock();
        let log = self.partition.log.local();
        inner
            .mirror
            .change(|gate| gate.complete(id, written, |write| write.find_in(&log)));
        self.await_copied_writes(&mut inner);
    }

    /// Call this when the copy has grown.
    pub(super) fn await_copied_writes(&self, inner: &mut MutexGuard<'_, Inner>) {
        let (partition, log) = (self.partition, self.partition.log.local());
        let last_offset_of = |write: &WaitingWrite| Some(write.find_in(&log)?.0);
        let extent = log.extent();
        let copied =
            (inner.mirror).change(|gate| gate.take_copied(self.leader_epoch, extent.end, last_offset_of));
        for (WaitingWrite { batch, ack, .. }, offsets, log_append_time) in copied {
            let info = AppendInfo {
                base_offset: offsets.start,
                last_offset: offsets.end - 1,
                duplicate: false,
                log_append_time,
                log_start: partition.remote().log_start(extent.start).unwrap_or(-1),
            };
            let wait = AckWait {
                acks: Acks::All,
                leader_epoch: self.leader_epoch,
                last_offset: info.last_offset,
            };
            inner.acks.push(wait, info, ack, partition.clock().mono());
            partition.count_produced(&info, batch.batch.bytes.len());
        }
        partition.complete_acks(inner);
    }

    /// See [`WriteGate::fail_uncopied`].
    pub fn fail_uncopied_writes(&self) {
        let mirror = &mut self.partition.inner.lock().mirror;
        mirror.change(|gate| gate.fail_uncopied(self.leader_epoch));
    }
}
