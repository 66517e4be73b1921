//! The log of a partition as a mirror writes it.

use std::sync::Arc;

use bytes::Bytes;
use strom_log::{AppendError, AppendInfo, FollowerAppend, Log, Mutation, ProducerState, ReadError};
use strom_mirror::{BatchIdentity, CopyPosition};
use strom_records::{Batch, BatchHeader, BatchIter, ControlMarker, MarkerKind};
use strom_replication::{Acks, Event, RoleKind};
use strom_types::{ErrorCode, LeaderEpoch, Offset};
use thiserror::Error;

use super::produce::AppendOptions;
use super::{Ack, Inner, Partition, PartitionRead, Source, Wake, WakeAt};
use crate::broker_context::PartitionEvent;

/// Access to the log in one leadership.
#[derive(Clone, Copy)]
pub struct MirrorLog<'a> {
    pub partition: &'a Partition,
    pub leader_epoch: LeaderEpoch,
}

/// Why copied records were not appended.
#[derive(Debug, Error)]
pub enum MirrorAppendError {
    #[error("the partition does not accept records now: {0}")]
    Refused(ErrorCode),
    #[error("cannot append records: {0}")]
    Log(#[from] AppendError),
}

impl From<ErrorCode> for MirrorAppendError {
    fn from(code: ErrorCode) -> Self {
        MirrorAppendError::Refused(code)
    }
}

pub fn batch_identity(header: &BatchHeader) -> BatchIdentity {
    BatchIdentity {
        base_offset: header.base_offset,
        last_offset: header.last_offset(),
        record_count: header.record_count,
        crc: header.crc,
        has_delete_horizon: header.delete_horizon_ms().is_some(),
        producer: header.producer_batch(),
    }
}

impl MirrorLog<'_> {
    /// The state of the log, if this replica leads in the epoch.
    pub fn position(&self) -> Option<CopyPosition> {
        let inner = self.partition.inner.lock();
        let leads = inner.replica.role() == RoleKind::Leader && inner.replica.leader().1 == self.leader_epoch;
        let log = self.partition.log.local();
        let high_watermark = inner.replica.high_watermark();
        // A restart can have opened them again.
        if log.oldest_transaction().is_some() {
            log.forget_deleted_transactions(inner.mirror.role().copied_end());
        }
        leads.then(|| CopyPosition {
            start: log.log_start_offset(),
            end: log.log_end_offset(),
            high_watermark,
            stable_end: self.partition.log.known_last_stable_offset(high_watermark),
            has_open_transaction: log.oldest_transaction().is_some(),
        })
    }

    /// Wakes `wake` once the high watermark has reached `end`.
    pub fn wake_at(&self, end: Offset, wake: &Arc<dyn Wake>) {
        let at = WakeAt {
            offset: end - 1,
            always: false,
            wake,
        };
        // If the leadership has ended, there is nothing to wait for.
        let bounds = self.partition.admit_read(Some(self.leader_epoch), Some(at));
        if bounds.is_ok_and(|bounds| bounds.high_watermark >= end) {
            wake.wake();
        }
    }

    /// The last batch of the log. May read from the disk.
    pub fn last_batch(&self) -> Result<Option<BatchIdentity>, ReadError> {
        let log = self.partition.log();
        log.preload()?;
        let (start, end) = (log.log_start_offset(), log.log_end_offset());
        if start == end {
            return Ok(None);
        }
        let chunk = log.read(end - 1, 1, end, true)?;
        let header = BatchHeader::parse(&chunk.records).ok();
        Ok(header.as_ref().map(batch_identity))
    }

    /// The batches before the last stable offset that end at or after `offset`, and whether consumers see their records.
    /// May read from the disk.
    pub fn committed_batches(
        &self,
        offset: Offset,
        max_bytes: usize,
        batches_max: usize,
    ) -> Result<Vec<(Batch, bool)>, ErrorCode> {
        let bounds = self.partition.admit_read(Some(self.leader_epoch), None)?;
        let read = PartitionRead {
            offset,
            last_fetched_epoch: None,
            read_committed: true,
            max_bytes,
            min_one: true,
        };
        let part = self.partition.read(bounds, &read, Source::Files(None))?;
        let part = part
            .filter(|part| !part.is_late)
            .ok_or(ErrorCode::OffsetNotAvailable)?;
        let records = match part.pieces.as_slice() {
            [whole] => whole.clone(),
            pieces => pieces.concat().into(),
        };
        let (mut batches, mut aborted) = (Vec::new(), part.aborted);
        for batch in BatchIter::new(records).take(batches_max) {
            let batch = batch.map_err(|_| ErrorCode::CorruptMessage)?;
            let header = batch.header;
            let is_its_own = |(producer, first): &(i64, Offset)| {
                *producer == header.producer_id.get() && *first <= header.base_offset
            };
            let is_aborted = header.is_transactional() && aborted.iter().any(is_its_own);
            if header.is_control() {
                aborted.retain(|transaction| !is_its_own(transaction));
            }
            batches.push((batch, !is_aborted && !header.is_control()));
        }
        Ok(batches)
    }

    /// Appends batches of the source at their own offsets. They must have the epoch of this leadership.
    pub fn append(&self, records: &Bytes) -> Result<(), MirrorAppendError> {
        let appended = self.write(|log, by| log.append_copied(records, by));
        appended.inspect(|()| self.partition.context.metrics().replicated_in(records.len()))
    }

    /// Moves the log's end to an offset before which the source has no records.
    pub fn skip_to(&self, offset: Offset) -> Result<(), MirrorAppendError> {
        self.write(|log, by| log.skip_to(offset, by))
    }

    fn write(
        &self,
        append: impl FnOnce(&Log, FollowerAppend) -> Result<AppendInfo, AppendError>,
    ) -> Result<(), MirrorAppendError> {
        let partition = self.partition;
        let mut inner = partition.inner.lock();
        let by = FollowerAppend {
            leader_epoch: self.admit_copy(&inner)?,
            now: partition.expiry_clock().timestamp(),
        };
        let appended = append(&partition.log.local(), by);
        if appended.is_ok() {
            partition.step_locked(&mut inner, Event::LogAdvanced);
            self.await_copied_writes(&mut inner);
        }
        drop(inner);
        appended.map(drop).map_err(|error| {
            partition.stop_if_damaged();
            error.into()
        })
    }

    pub(super) fn admit_copy(&self, inner: &Inner) -> Result<LeaderEpoch, ErrorCode> {
        if !inner.mirror.role().is_mirroring() {
            return Err(ErrorCode::InvalidRequest);
        }
        let at = &self.partition.now_with_lease();
        inner
            .replica
            .admit_produce(at, Acks::All, Some(self.leader_epoch))
    }

    /// Begins to delete the records that the source has deleted, as far as all in-sync replicas have them. Does nothing in
    /// safe mode. The mirror repeats the call while the source begins later.
    pub fn follow_start(&self, source_start: Offset) {
        let partition = self.partition;
        if partition.expiry_clock().holds_all() {
            return;
        }
        let inner = partition.inner.lock();
        if !inner.mirror.role().is_mirroring() {
            return;
        }
        let start = source_start.min(inner.replica.deletable_end());
        if partition.log.remote().deleted_end() < start {
            partition.context.emit(PartitionEvent::RecordsDeleted {
                key: partition.key,
                before: start,
            });
        }
        if start > partition.log.local().log_start_offset() {
            partition.log.local().begin(Mutation::AdvanceStart(start));
        }
    }

    /// Ends all open transactions. Their producers and coordinators are in the source cluster.
    pub fn abort_transactions(&self) -> Result<(), MirrorAppendError> {
        let partition = self.partition;
        let states = partition
            .log
            .local()
            .producer_states()
            .map_err(AppendError::from)?;
        let open = states
            .into_iter()
            .filter(|producer| producer.txn_start_offset >= 0);
        let now = partition.expiry_clock().timestamp();
        let options = AppendOptions::of_coordinator(now, &partition.config());
        let mut inner = partition.inner.lock();
        let leader_epoch = self.admit_copy(&inner)?;
        for producer in open {
            let batch = abort_marker(&producer, now.0)?;
            let ack = Ack::ignored();
            partition.append_locked(&mut inner, leader_epoch, batch, options, ack)?;
        }
        Ok(())
    }
}

fn abort_marker(producer: &ProducerState, timestamp: i64) -> Result<Batch, ErrorCode> {
    let marker = ControlMarker {
        kind: MarkerKind::Abort,
        coordinator_epoch: producer.coordinator_epoch.max(0),
    };
    let batch = marker.build(producer.producer_id, producer.producer_epoch, timestamp);
    let batch = batch.map_err(|_| ErrorCode::InvalidRecord)?;
    Batch::whole(batch).map_err(|_| ErrorCode::InvalidRecord)
}
