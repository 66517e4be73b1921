//! What the leader of one partition has to upload for a restore point, and what it remembers until the next one.

use std::ops::Range;

use strom_remote_log::epochs::{EpochEntry, epoch_at};
use strom_types::{LeaderEpoch, MetadataOffset, Offset};

use crate::held_log::LogDetails;
use crate::names::RestorePointId;
use crate::restore_point::{FullLogUpload, PartitionEnd, SinceCopy};

/// The leader's log at a restore point.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogAtPoint<'a> {
    pub(crate) log_start: Offset,
    pub(crate) end: Offset,
    pub(crate) leader_epochs: &'a [EpochEntry],
}

/// A copy of a compacted log that no restore point names yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FinishedCopy {
    pub(crate) upload: FullLogUpload,
    /// The restore point at which the log ended where the copy does.
    pub(crate) at: MetadataOffset,
    /// The log still has all tombstones that were appended since.
    pub(crate) is_recent: bool,
}

/// What belongs into a restore point.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PartitionPlan {
    /// The records to upload. Empty if none are missing.
    pub(crate) increment: Range<Offset>,
    /// Segments will never have some records of the last restore point, so its increments must be kept.
    pub(crate) needs_old_increments: bool,
    /// Once the restore point is stored.
    pub(crate) progress: PartitionProgress,
}

/// What the leader remembers of the last restore point that was stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PartitionProgress {
    pub(crate) stored: PartitionEnd,
    /// Increments up to this restore point have no records from this offset on.
    mark: (MetadataOffset, Offset),
    /// How far segments had the log then. `None` if another leader has planned that restore point.
    reached: Option<Offset>,
}

impl PartitionProgress {
    pub(crate) fn after(index: MetadataOffset, stored: PartitionEnd) -> Self {
        PartitionProgress {
            mark: (index, stored.end),
            stored,
            reached: None,
        }
    }

    /// Whether the log continues that of the last restore point. It does not if an unclean leader election has replaced
    /// records, or if the topic was left out.
    fn is_continued_by(&self, log: &LogAtPoint<'_>) -> bool {
        let stored = &self.stored;
        let was_left_out = stored.log_start == stored.end && log.log_start < stored.log_start;
        let epoch = epoch_at(log.leader_epochs, stored.end - 1);
        let is_unknown = epoch == LeaderEpoch::NONE || stored.last_epoch == LeaderEpoch::NONE;
        !was_left_out && stored.end <= log.end && (is_unknown || epoch == stored.last_epoch)
    }

    /// Whether the restore point `at` could join records from before a compaction with records from after it. The former
    /// may be values and aborted records whose tombstones and markers the latter lack.
    fn spans_compaction(&self, at: MetadataOffset, log: &LogAtPoint<'_>, details: &impl LogDetails) -> bool {
        let (compacted_end, whole_end) = match self.reached {
            Some(_) => (details.compacted_end(), self.stored.end),
            // This leader's segments will come before the increments of the former one.
            None => (
                details.replicas_compacted_end(),
                self.stored.end.min(details.segments_reach(log.log_start, at)),
            ),
        };
        compacted_end > whole_end.max(log.log_start)
    }

    /// Whether segments may never have some records of the restore point `at`, which this is the progress of.
    fn has_lost_records(&self, at: MetadataOffset, log: &LogAtPoint<'_>, details: &impl LogDetails) -> bool {
        let stored = &self.stored;
        let deleted = stored.log_start..log.log_start.min(stored.end);
        let is_deleted = !deleted.is_empty() && details.segments_reach(deleted.start, at) < deleted.end;
        let may_be_replaced =
            self.reached.is_none() && epoch_at(log.leader_epochs, stored.end - 1) == LeaderEpoch::NONE;
        // The topic may have been compacted for a moment.
        let may_be_compacted = details.gaps_end() > self.reached.unwrap_or(stored.log_start);
        is_deleted || may_be_replaced || may_be_compacted
    }

    /// The first increment that is still needed if segments have the log up to `reached`, and the next mark if it stays.
    fn needed_increments(
        &self,
        reached: Offset,
    ) -> Option<(MetadataOffset, Option<(MetadataOffset, Offset)>)> {
        let first = self
            .stored
            .first_increment
            .filter(|_| reached < self.stored.end)?;
        let (index, marked_end) = self.mark;
        match reached < marked_end {
            true => Some((first, Some(self.mark))),
            false => Some((after(index), None)),
        }
    }
}

fn after(index: MetadataOffset) -> MetadataOffset {
    MetadataOffset(index.get().saturating_add(1))
}

impl LogAtPoint<'_> {
    /// A new leader may still have records whose deletion its predecessor had begun. The backup may lack them already,
    /// so they stay deleted there.
    fn bounds(&self, continued: Option<&PartitionProgress>) -> PartitionEnd {
        let deleted_end = continued.map_or(0, |previous| previous.stored.log_start);
        let log_start = self.log_start.max(deleted_end);
        PartitionEnd {
            log_start,
            last_epoch: match log_start < self.end {
                true => epoch_at(self.leader_epochs, self.end - 1),
                false => LeaderEpoch::NONE,
            },
            ..PartitionEnd::empty(self.end)
        }
    }
}

/// A partition whose owner does not want a backup. It is restored as an empty log.
pub(crate) fn plan_left_out(at: MetadataOffset, end: Offset) -> PartitionPlan {
    PartitionPlan {
        increment: end..end,
        needs_old_increments: true,
        progress: PartitionProgress::after(at, PartitionEnd::empty(end)),
    }
}

/// A partition whose segments are uploaded. `previous` has the index of its restore point.
pub(crate) fn plan_segmented(
    previous: Option<(MetadataOffset, &PartitionProgress)>,
    at: MetadataOffset,
    log: &LogAtPoint<'_>,
    details: &impl LogDetails,
) -> PartitionPlan {
    let (previous_at, continued) = previous
        .filter(|(_, previous)| !previous.stored.is_compacted && previous.is_continued_by(log))
        .filter(|(_, previous)| !previous.spans_compaction(at, log, details))
        .unzip();
    let bounds = log.bounds(continued);
    let known_end = continued
        .map_or(0, |previous| previous.stored.end)
        .max(bounds.log_start);
    let from = match known_end < log.end {
        true => details.segments_reach(known_end, at).min(log.end),
        false => log.end,
    };
    let with_increments = continued.filter(|previous| previous.stored.first_increment.is_some());
    let reached = match with_increments {
        Some(_) => details.segments_reach(bounds.log_start, at),
        None => from,
    };
    let older = with_increments.and_then(|previous| previous.needed_increments(reached));
    let has_lost_records = with_increments
        .zip(previous_at)
        .is_some_and(|(previous, at)| previous.has_lost_records(at, log, details));
    let (first, mark) = older.unzip();
    PartitionPlan {
        increment: from..log.end,
        needs_old_increments: continued.is_none() || has_lost_records,
        progress: PartitionProgress {
            stored: PartitionEnd {
                first_increment: first.or((from < log.end).then_some(at)),
                ..bounds
            },
            mark: mark.flatten().unwrap_or((at, log.end)),
            reached: Some(reached),
        },
    }
}

/// A compacted partition, which has no segments. Its increment begins after the last restore point, or after a copy of
/// the log. Pass `previous` only if the log has all tombstones since then.
pub(crate) fn plan_compacted(
    previous: Option<&PartitionProgress>,
    id: RestorePointId,
    log: &LogAtPoint<'_>,
    finished: Option<FinishedCopy>,
) -> PartitionPlan {
    let continued = previous.filter(|previous| previous.stored.is_compacted && previous.is_continued_by(log));
    let bounds = log.bounds(continued);
    let has_records = |end: Offset| bounds.log_start < end && end <= log.end;
    let older = continued.map(|previous| &previous.stored);
    let older = older.filter(|older| has_records(older.end));
    let known_end = older.map_or(bounds.log_start, |older| older.end);
    // If the log start has passed a copy, the increments that it was to replace are not needed either.
    let passed = finished.filter(|copy| copy.upload.id.end_offset <= bounds.log_start);
    // The tombstones after the copy must be in earlier increments, or still in the log.
    let finished = finished.filter(|copy| {
        let end = copy.upload.id.end_offset;
        has_records(end) && (end <= known_end || copy.is_recent)
    });
    let (copy, first, since_copy) = match (finished, older) {
        (Some(FinishedCopy { upload, at, .. }), _) => {
            let first = (upload.id.end_offset < known_end).then_some(after(at));
            (Some(upload), first, SinceCopy::default())
        }
        (None, Some(older)) => {
            let copy = older.copy.filter(|copy| has_records(copy.id.end_offset));
            let needed_from = passed.map_or(MetadataOffset(0), |passed| after(passed.at));
            let first = older.first_increment.map(|first| first.max(needed_from));
            let since_copy = passed.map_or(older.since_copy, |_| SinceCopy::default());
            (copy, first, since_copy)
        }
        (None, None) => (None, None, SinceCopy::default()),
    };
    let from = known_end.max(copy.map_or(0, |copy| copy.id.end_offset));
    let first_increment = first.or((from < log.end).then_some(id.index));
    let stored = PartitionEnd {
        first_increment,
        is_compacted: true,
        copy,
        since_copy: SinceCopy {
            first_at: first_increment.map(|_| since_copy.first_at.unwrap_or(id.time)),
            ..since_copy
        },
        ..bounds
    };
    PartitionPlan {
        increment: from..log.end,
        // If it was not compacted before, segments are no longer uploaded.
        needs_old_increments: true,
        progress: PartitionProgress::after(id.index, stored),
    }
}

#[cfg(test)]
mod tests;
