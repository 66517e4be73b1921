//! Appends batches as a follower, with the offsets that the leader assigned.

use bytes::Bytes;
use strom_records::{Batch, BatchIter, ControlMarker};
use strom_types::Offset;

use super::append_as_leader::marker_of;
use super::mutate::{MutationStep, RemainingWork};
use super::shared::append_priority::AppendPriority;
use super::{Log, LogFiles, LogState};
use crate::config::{AppendInfo, FollowerAppend};
use crate::error::{AppendError, LogError};
use crate::segment::{LogPosition, snapshot_path};
use crate::tail::TailBatches;

/// Whole batches from a leader, with their transaction markers.
pub(crate) struct CheckedRecords {
    records: Bytes,
    batches: Vec<(Batch, Option<ControlMarker>)>,
    by: FollowerAppend,
}

impl CheckedRecords {
    fn new(records: &Bytes, by: FollowerAppend) -> Result<Self, AppendError> {
        let invalid = |error: &dyn std::fmt::Display| AppendError::Invalid(error.to_string());
        let mut batches = Vec::new();
        let mut walk = BatchIter::new(records.clone());
        for batch in &mut walk {
            let batch = batch.map_err(|error| invalid(&error))?;
            let epoch = batch.header.partition_leader_epoch;
            if epoch > by.leader_epoch {
                return Err(AppendError::FutureEpoch {
                    epoch,
                    leader: by.leader_epoch,
                });
            }
            if batch.header.last_offset_delta < 0 {
                return Err(AppendError::Invalid(format!("{:?}", batch.header)));
            }
            let marker = marker_of(&batch.header, &batch.bytes)?;
            batches.push((batch, marker));
        }
        if !walk.tail().is_empty() || batches.is_empty() {
            return Err(AppendError::Invalid(format!(
                "{} bytes of a cut batch",
                walk.tail().len()
            )));
        }
        Ok(CheckedRecords {
            records: records.clone(),
            batches,
            by,
        })
    }

    fn base_offset(&self) -> Offset {
        self.batches
            .first()
            .map_or(0, |(batch, _)| batch.header.base_offset)
    }

    /// Whether the batches begin before `offset` and end after it.
    fn reach_across(&self, offset: Offset) -> bool {
        let end = self
            .batches
            .last()
            .map_or(0, |(batch, _)| batch.header.next_offset());
        (0..offset).contains(&self.base_offset()) && end > offset
    }

    fn append(self, files: &LogFiles, state: &mut LogState) -> Result<AppendInfo, AppendError> {
        let CheckedRecords { records, batches, by } = self;
        files.dir.admit(records.len(), || {
            let has_only_markers = batches.iter().all(|(batch, _)| batch.header.is_control());
            let has_open_transaction = state.producers.oldest_transaction_ms().is_some();
            AppendPriority::of_follower(&files.topic, has_only_markers, has_open_transaction)
        })?;
        let base_offset = state.offsets.end;
        state.check_order(&batches)?;
        // Adjacent batches become one entry of the tail, unless a segment ends between them.
        let mut neighbours: Option<(usize, TailBatches)> = None;
        let mut position = 0;
        for (batch, marker) in batches {
            let len = batch.bytes.len();
            if state.roll_if_due(&batch.header, len, by.now)
                && let Some((_, done)) = neighbours.take()
            {
                files.enqueue(state, done);
            }
            match &mut neighbours {
                Some((start, joined)) => {
                    joined.body = records.slice(*start..position + len);
                    joined.last_offset = batch.header.last_offset();
                }
                None => {
                    let (base, last) = (batch.header.base_offset, batch.header.last_offset());
                    neighbours = Some((
                        position,
                        state.tail_batches(base, last, Bytes::new(), batch.bytes.clone()),
                    ));
                }
            }
            position += len;
            state.add_batch(&batch.header, marker.as_ref(), by.now);
            state.record_recent_producers(&batch.header, &files.dir.producer_budget);
            files.track_transaction(&batch.header);
        }
        if let Some((_, last)) = neighbours {
            files.enqueue(state, last);
        }
        Ok(AppendInfo {
            base_offset,
            last_offset: state.offsets.end - 1,
            duplicate: false,
            log_append_time: None,
            log_start: state.offsets.start,
        })
    }
}

impl Log {
    /// Appends batches as the leader sent them: whole, in order, and at or after the log's end, since compaction leaves
    /// gaps. Either all are appended or none. The caller checks their CRCs, because the replica must know of bad
    /// batches before it decides on an append.
    pub fn append_as_follower(&self, records: &Bytes, by: FollowerAppend) -> Result<AppendInfo, AppendError> {
        self.files.dir.check_alive()?;
        let records = CheckedRecords::new(records, by)?;
        let mut state = self.appendable()?;
        let info = records.append(&self.files, &mut state)?;
        drop(state);
        self.files.dir.queues.write.notify();
        Ok(info)
    }

    /// See [`Mutation::AppendAcrossStart`](crate::Mutation::AppendAcrossStart). First, the epoch file must record that
    /// a segment below the log start belongs to the log.
    pub(super) fn begin_append_across_start(
        &self,
        records: &Bytes,
        by: FollowerAppend,
    ) -> Result<MutationStep, LogError> {
        let mut state = self.opened()?;
        let start = state.offsets.start;
        let records = match CheckedRecords::new(records, by) {
            Ok(records) if start == state.offsets.end && records.reach_across(start) => records,
            _ => return Ok(MutationStep::done(state.offsets.end)),
        };
        if !state.segments.is_empty() {
            // All records were deleted. The old segments are removed first, and the follower fetches again.
            drop(state);
            return self.begin_restart(start);
        }
        let epochs = state.epochs.clone();
        let base = records.base_offset();
        if state.snapshots.offsets.contains(&start) {
            // The producers from the leader lack the first batch, and a replay from the log start would skip it.
            let [from, to] = [start, base].map(|offset| snapshot_path(&self.files.path, offset));
            let renamed = self.files.dir.storage.rename(&from, &to);
            renamed.map_err(|error| LogError::io("rename", &from, error))?;
            state.snapshots.offsets = vec![base];
            self.files.sync_dir()?;
        }
        let staged = self.files.stage_for_mutation(&mut state, &epochs, |update| {
            update.recovery_cap = Some(base);
            update.log_start = Some(start);
            update.reset_at = Some(base);
        })?;
        Ok(MutationStep {
            staged,
            rest: RemainingWork::Append(records),
            ..MutationStep::done(start)
        })
    }

    pub(super) fn finish_append_across_start(&self, records: CheckedRecords) -> Result<Offset, LogError> {
        let mut state = self.opened()?;
        let start = state.offsets.start;
        state.end_at(LogPosition::start_of(records.base_offset()));
        if let Err(error) = records.append(&self.files, &mut state) {
            tracing::debug!(partition = %self.files.id, %error, "the first records were refused");
            state.end_at(LogPosition::start_of(start));
        }
        let end = state.offsets.end;
        drop(state);
        self.files.dir.queues.write.notify();
        Ok(end)
    }
}

impl LogState {
    /// Checks that a follower may append these batches at the log's end.
    fn check_order(&self, batches: &[(Batch, Option<ControlMarker>)]) -> Result<(), AppendError> {
        let mut expected = self.offsets.end;
        let mut latest = self.epochs.latest();
        let max = usize::try_from(self.config.segment_bytes).unwrap_or(usize::MAX);
        for (batch, _) in batches {
            let header = &batch.header;
            if header.base_offset < expected {
                return Err(AppendError::UnexpectedOffset {
                    expected,
                    found: header.base_offset,
                });
            }
            if header.partition_leader_epoch < latest {
                return Err(AppendError::FencedEpoch {
                    epoch: header.partition_leader_epoch,
                    latest,
                });
            }
            if batch.bytes.len() > max.max(1 << 20) {
                return Err(AppendError::BatchTooLarge {
                    len: batch.bytes.len(),
                    max,
                });
            }
            latest = header.partition_leader_epoch;
            expected = header.next_offset();
        }
        Ok(())
    }
}
