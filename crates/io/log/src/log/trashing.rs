//! Hands the records that leave a log to the directory's trash.

use std::ops::Range;

use bytes::Bytes;
use strom_records::BatchHeader;
use strom_trash::{EntryId, Reason};
use strom_types::Offset;

use super::loader::LogLoader;
use super::{Log, LogFiles, LogState, Phase};
use crate::batch_search::next_intact_batch;
use crate::error::LogError;
use crate::segment::LogPosition;
use crate::storage::StorageFile;
use crate::trash::destruction::destroy_tail;
use crate::trash::reading::{last_batch, last_batch_from};
use crate::trash::{DeletedRecords, Disposal};

impl LogFiles {
    /// Describes records that the log still has.
    pub(super) fn deleted(&self, state: &LogState, reason: Reason, offsets: Range<Offset>) -> DeletedRecords {
        DeletedRecords {
            partition: self.id,
            topic: self.topic.clone(),
            disposal: Disposal {
                reason,
                retention_ms: state.config.trash_retention_ms,
            },
            offsets,
            log_end: state.offsets.end,
            last_epoch: match &state.phase {
                Phase::Closed(entry) => entry.latest_epoch,
                _ => state.epochs.latest(),
            },
        }
    }

    /// Describes the records that the log's files have from this offset on.
    pub(super) fn truncated(&self, state: &LogState, from: Offset) -> DeletedRecords {
        let from = from.max(state.offsets.start);
        self.deleted(
            state,
            Reason::Truncated,
            from..state.offsets.written.offset.max(from),
        )
    }

    /// The entry for a segment with these offsets, which lie below the log start.
    pub(super) fn start_entry(&self, segment: &Range<Offset>) -> Option<EntryId> {
        self.dir.trash.start_entry(self.id, segment).map(|(id, _)| id)
    }
}

/// A log that is about to enter the trash as a whole.
pub(crate) struct DepartingLog<'a>(pub(crate) &'a Log);

impl DepartingLog<'_> {
    /// Writes all records to the segments, without a sync, and describes them. `None` for a quarantined log.
    pub(crate) fn complete(&self, disposal: Disposal) -> Option<DeletedRecords> {
        let (log, files) = (self.0, &self.0.files);
        let io = log.lock_io();
        if let Err(error) = files
            .dir
            .check_alive()
            .and_then(|()| log.write_pending(&io, usize::MAX))
        {
            tracing::warn!(partition = %files.id, %error, "cannot write the end of a log that enters the trash");
        }
        let active = log.state.lock().offsets.written.segment_base;
        log.sealer().end_preallocation(active);
        let records = files.truncated(&log.state.lock(), 0);
        log.is_in_service()
            .then_some(DeletedRecords { disposal, ..records })
    }
}

impl LogLoader<'_> {
    fn begin_entry(
        &self,
        state: &LogState,
        reason: Reason,
        start: Offset,
        last: &BatchHeader,
    ) -> Option<EntryId> {
        self.files.dir.trash.begin(&DeletedRecords {
            log_end: last.next_offset(),
            last_epoch: last.partition_leader_epoch,
            ..self.files.deleted(state, reason, start..last.next_offset())
        })
    }

    /// Discards the segments that a restart had not removed yet. The log began at `old_start` or later.
    pub(super) fn discard_restarted(
        &self,
        state: &LogState,
        bases: &[Offset],
        old_start: Offset,
    ) -> Result<(), LogError> {
        let entry = bases
            .first()
            .filter(|_| state.config.trash_retention_ms > 0)
            .and_then(|first| {
                let last = last_batch(&*self.files.dir.storage, &self.files.path, bases)?;
                self.begin_entry(state, Reason::Truncated, old_start.max(*first), &last)
            });
        bases
            .iter()
            .try_for_each(|base| self.files.discard_segment(entry, *base))
    }

    /// Creates the entry for offsets that the log start has passed since the last checkpoint, if a crash has prevented that.
    pub(super) fn record_new_start(&self, state: &LogState, bases: &[Offset], passed: Range<Offset>) {
        let (trash, first) = (
            &self.files.dir.trash,
            bases.first().copied().unwrap_or(passed.end),
        );
        let recorded = trash
            .start_entry(self.files.id, &passed)
            .map_or(passed.start, |(_, end)| end)
            .max(first);
        if state.config.trash_retention_ms > 0
            && recorded < passed.end
            && let Some(last) = last_batch(&*self.files.dir.storage, &self.files.path, bases)
        {
            trash.begin(&DeletedRecords {
                log_end: last.next_offset(),
                last_epoch: last.partition_leader_epoch,
                ..self.files.deleted(
                    state,
                    Reason::StartAdvanced,
                    recorded..passed.end.min(last.next_offset()),
                )
            });
        }
    }

    /// Cuts `file` off at `end`, and discards the `later` segments. Intact batches behind the bad one enter the trash.
    pub(super) fn discard_tail(
        &self,
        state: &LogState,
        file: &dyn StorageFile,
        end: LogPosition,
        later: &[Offset],
    ) -> Result<(), LogError> {
        let dir = &self.files.dir;
        let begin = || {
            let read = |position, len| file.read_at(position, len).map(Bytes::from);
            let intact = next_intact_batch(end.position..file.size().ok()?, end.offset, read).ok()?;
            let last = last_batch(&*dir.storage, &self.files.path, later)
                .or_else(|| last_batch_from(file, intact?.0))?;
            let first = intact
                .map(|(_, header)| header.base_offset)
                .or(later.first().copied())?;
            let entry = self.begin_entry(state, Reason::Damaged, first.max(state.offsets.start), &last)?;
            if intact
                .is_some_and(|(position, _)| dir.trash.copy_tail(entry, file, position, dir.disk_reserve()))
            {
                dir.trash.add_tail(entry, first);
            }
            Some(entry)
        };
        let entry = (state.config.trash_retention_ms > 0).then(begin).flatten();
        later
            .iter()
            .try_for_each(|base| self.files.discard_segment(entry, *base))?;
        destroy_tail(file, end.position)
            .map_err(|error| self.files.io_error("truncate", end.segment_base, error))
    }
}
