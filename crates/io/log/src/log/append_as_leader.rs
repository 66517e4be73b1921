//! Appends a batch as the leader: checks it, assigns offsets and adds it to memory. The writer thread does the rest.

use bytes::{Bytes, BytesMut};
use strom_locks::MutexGuard;
use strom_records::{Batch, BatchHeader, ControlMarker, HEADER_LEN, TimestampType};
use strom_types::{Offset, WallMs};

use super::shared::append_priority::AppendPriority;
use super::{Log, LogFiles, LogState};
use crate::aborted;
use crate::config::{AppendInfo, LeaderAppend};
use crate::error::{AppendError, LogError};
use crate::producers::{BatchMeta, Verdict};
use crate::segment::Segment;
use crate::tail::TailBatches;

/// Batches up to this size are copied if their buffer is shared. That is cheaper than a second chunk, and it releases
/// the buffer they arrived in, which is often much larger.
const COPY_BYTES_MAX: usize = 4 << 10;

/// A whole batch from a producer or coordinator, with its transaction marker.
struct CheckedBatch {
    header: BatchHeader,
    batch: Bytes,
    marker: Option<ControlMarker>,
}

impl CheckedBatch {
    fn new(batch: Batch) -> Result<Self, AppendError> {
        let Batch { header, bytes: batch } = batch;
        let is_whole = header.total_len() == batch.len() && batch.len() >= HEADER_LEN;
        if !is_whole || header.last_offset_delta < 0 {
            return Err(AppendError::Invalid(format!("{} bytes, {header:?}", batch.len())));
        }
        let marker = marker_of(&header, &batch)?;
        Ok(CheckedBatch {
            header,
            batch,
            marker,
        })
    }

    fn append(
        self,
        files: &LogFiles,
        state: &mut LogState,
        by: LeaderAppend,
    ) -> Result<AppendInfo, AppendError> {
        let CheckedBatch {
            header,
            batch,
            marker,
        } = self;
        let latest = state.epochs.latest();
        if by.leader_epoch < latest {
            return Err(AppendError::FencedEpoch {
                epoch: by.leader_epoch,
                latest,
            });
        }
        let max = usize::try_from(state.config.segment_bytes).unwrap_or(usize::MAX);
        if batch.len() > max {
            return Err(AppendError::BatchTooLarge {
                len: batch.len(),
                max,
            });
        }
        if let Verdict::Duplicate(meta) = state.producers.check(&header, marker.as_ref())? {
            return Ok(duplicate(&meta, by, state.offsets.start));
        }
        // Checked last: a retry of a batch that is already in the log must not be refused.
        let priority = || AppendPriority::of_leader(&files.topic, header.is_control());
        files.dir.admit(batch.len(), priority)?;
        let stamped = if by.log_append_time {
            header.with_max_timestamp(TimestampType::LogAppendTime, by.now.0)
        } else {
            header
        };
        let stamped = stamped.at(state.offsets.end, by.leader_epoch);
        let (head, body) = stamp(batch, &stamped);
        let len = head.len() + body.len();
        state.roll_if_due(&stamped, len, by.now);
        let batches = state.tail_batches(stamped.base_offset, stamped.last_offset(), head, body);
        state.add_batch(&stamped, marker.as_ref(), by.now);
        state.record_recent_producers(&stamped, &files.dir.producer_budget);
        files.track_transaction(&stamped);
        files.enqueue(state, batches);
        Ok(AppendInfo {
            base_offset: stamped.base_offset,
            last_offset: stamped.last_offset(),
            duplicate: false,
            log_append_time: by.log_append_time.then_some(by.now),
            log_start: state.offsets.start,
        })
    }
}

impl Log {
    /// Appends one batch that [`strom_records::validate_produce`] has accepted. Its CRC is not checked again. When this
    /// returns, the offsets are assigned and the batch is readable. [`crate::LogListener`] reports when it is written
    /// and durable.
    ///
    /// Every error is definite: nothing was appended. If the batch is a retry, [`AppendInfo::duplicate`] is set, with
    /// the offsets of the first append.
    pub fn append_as_leader(&self, batch: Bytes, by: LeaderAppend) -> Result<AppendInfo, AppendError> {
        let header = BatchHeader::parse(&batch).map_err(|error| AppendError::Invalid(error.to_string()))?;
        let bytes = batch;
        self.append_batch_as_leader(Batch { header, bytes }, by)
    }

    /// Like [`Log::append_as_leader`], for a batch whose header is already parsed. The stored header is written from
    /// it: the first 61 bytes of the batch are ignored.
    pub fn append_batch_as_leader(&self, batch: Batch, by: LeaderAppend) -> Result<AppendInfo, AppendError> {
        let batch = CheckedBatch::new(batch)?;
        self.files.dir.check_alive()?;
        let mut state = self.appendable()?;
        let info = batch.append(&self.files, &mut state, by)?;
        drop(state);
        if !info.duplicate {
            self.files.dir.queues.write.notify();
        }
        Ok(info)
    }

    /// Locks the state of a log that can take appends: its files have its length, and it can be written.
    pub(super) fn appendable(&self) -> Result<MutexGuard<'_, LogState>, AppendError> {
        let state = self.opened()?;
        if state.is_cut_pending {
            return Err(LogError::TruncationPending(self.files.id).into());
        }
        if state.lacks_file_handle {
            return Err(AppendError::NoFileHandle);
        }
        Ok(state)
    }
}

impl LogFiles {
    /// Adds batches to the tail and queues the log for the writer. The caller notifies the writer after releasing the
    /// state's lock, which the writer needs.
    pub(super) fn enqueue(&self, state: &mut LogState, batches: TailBatches) {
        self.dir.queued(batches.len());
        state.tail.push(batches);
        state.checkpoint_dirty = true;
        state.assert_order();
        self.queue_write(state);
    }

    /// Puts the log into the writer's queue, unless it is there already or has nothing to write.
    pub(super) fn queue_write(&self, state: &mut LogState) {
        if !state.queued.write && state.offsets.written.offset < state.offsets.end {
            state.queued.write = true;
            self.dir.queues.write.push(&self.weak);
        }
    }
}

impl LogState {
    /// Begins a new segment if there is none, if the batch would take the active segment over a limit, or if the active
    /// segment is sealed. The active segment can be sealed after a truncation.
    pub(super) fn roll_if_due(&mut self, header: &BatchHeader, len: usize, now: WallMs) -> bool {
        let due = match self.segments.last() {
            None => true,
            Some(active) => {
                active.index.is_none() || (active.size > 0 && self.is_due(active, header, len as u64, now))
            }
        };
        if due {
            self.roll(now);
        }
        due
    }

    /// The conditions of Kafka's `LogSegment.shouldRoll`.
    fn is_due(&self, active: &Segment, header: &BatchHeader, len: u64, now: WallMs) -> bool {
        let waited_ms = match active.first_timestamp {
            Some(first) if first >= 0 => header.max_timestamp.saturating_sub(first),
            _ => now.0.saturating_sub(active.created_ms.unwrap_or(now.0)),
        };
        active.size + len > u64::from(self.config.segment_bytes)
            || waited_ms > self.segment_ms(active.base_offset)
            || active
                .index
                .as_ref()
                .is_some_and(|index| index.is_full(self.config.segment_index_bytes))
            || header.last_offset() - active.base_offset > i64::from(i32::MAX)
            || active.aborted.len() >= aborted::ENTRIES_MAX
    }

    /// Places batches at the end of the active segment. Called before `add_batch` moves that end.
    pub(super) fn tail_batches(
        &self,
        base_offset: Offset,
        last_offset: Offset,
        head: Bytes,
        body: Bytes,
    ) -> TailBatches {
        let (segment_base, position) = self
            .segments
            .last()
            .map_or((base_offset, 0), |active| (active.base_offset, active.size));
        TailBatches {
            after: self.offsets.end,
            base_offset,
            last_offset,
            head,
            body,
            segment_base,
            position,
        }
    }

    /// Updates everything that is derived from batches with the log's new last batch.
    pub(crate) fn add_batch(&mut self, header: &BatchHeader, marker: Option<&ControlMarker>, now: WallMs) {
        if self
            .epochs
            .assign(header.partition_leader_epoch, header.base_offset)
        {
            self.epoch_file.lacks_epochs = true;
        }
        let aborted = self.producers.apply(header, marker, now.0);
        let interval = u64::from(self.config.index_interval_bytes);
        if let Some(active) = self.segments.last_mut() {
            active.record(header, interval);
            if let Some(aborted) = aborted {
                active.aborted.push(aborted);
            }
        }
        self.snapshots.bytes_since += header.total_len() as u64;
        self.offsets.end = header.next_offset();
    }
}

/// Parses the marker of a control batch. `None` also for a control batch without records, as Kafka's compaction leaves
/// them.
pub(super) fn marker_of(header: &BatchHeader, batch: &Bytes) -> Result<Option<ControlMarker>, AppendError> {
    if !header.is_control() || header.record_count == 0 {
        return Ok(None);
    }
    let batch = Batch {
        header: *header,
        bytes: batch.clone(),
    };
    ControlMarker::of(&batch)
        .map(Some)
        .map_err(|error| AppendError::Invalid(error.to_string()))
}

/// Replaces the batch's header: in place if the buffer is not shared, in a copy if the batch is small, and otherwise as
/// a separate piece.
fn stamp(batch: Bytes, header: &BatchHeader) -> (Bytes, Bytes) {
    let mut own = match batch.try_into_mut() {
        Ok(own) => own,
        Err(shared) if shared.len() <= COPY_BYTES_MAX => BytesMut::from(&shared[..]),
        Err(shared) => {
            let header = Bytes::copy_from_slice(&header.encode());
            return (header, shared.slice(HEADER_LEN..));
        }
    };
    if let Some(front) = own.first_chunk_mut::<HEADER_LEN>() {
        *front = header.encode();
    }
    (Bytes::new(), own.freeze())
}

fn duplicate(meta: &BatchMeta, by: LeaderAppend, log_start: Offset) -> AppendInfo {
    AppendInfo {
        base_offset: meta.base_offset(),
        last_offset: meta.last_offset,
        duplicate: true,
        log_append_time: by.log_append_time.then_some(WallMs(meta.timestamp)),
        log_start,
    }
}
