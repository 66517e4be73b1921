//! Which deleted records a manifest still has, and from which segments a restore reads them.

use std::ops::Range;

use strom_types::{LeaderEpoch, Offset, WallMs};

use crate::manifest::Manifest;
use crate::segment::{RemoteSegment, RetiredSegment};
use crate::trash::RemoteCut;

/// The records that a restore reads from one segment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SegmentSlice {
    pub segment: RemoteSegment,
    pub offsets: Range<Offset>,
}

/// Consecutive records in the object store, of which the first ones are deleted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RestorableRange {
    pub offsets: Range<Offset>,
    pub deleted_end: Offset,
    /// An unclean leader election has replaced the records.
    pub is_diverged: bool,
    /// No record has a higher leader epoch.
    pub last_epoch: LeaderEpoch,
    /// Size of the segments with deleted records.
    pub bytes: u64,
    /// The time of the last deletion.
    pub deleted_at: WallMs,
    /// When the first records leave the trash.
    pub until: WallMs,
}

impl Manifest {
    /// The deleted records of a log that begins at `log_start` for its clients.
    pub fn trashed_ranges(&self, log_start: Offset) -> Vec<RestorableRange> {
        let (diverged, cuts): (Vec<&RemoteCut>, Vec<&RemoteCut>) =
            self.trash.cuts.iter().partition(|cut| cut.is_diverged);
        let start = cuts.iter().map(|cut| cut.offsets.start).min();
        let slices = start.map_or_else(Vec::new, |start| self.slices(start..Offset::MAX));
        let mut ranges = ranges_of(&slices, &cuts, log_start);
        for cut in diverged {
            let slices = self.slices_of_diverged(cut, cut.offsets.clone());
            ranges.extend(ranges_of(&slices, &[cut], Offset::MAX));
        }
        ranges
    }

    /// The records that clients could read when the topic was deleted. They never read across a gap.
    pub fn deleted_log(&self, deleted_at: WallMs, until: WallMs) -> Option<RestorableRange> {
        let last = self.ranges().pop().filter(|_| !self.is_backup_only)?;
        let all = RemoteCut {
            offsets: last.start.max(self.log_start)..last.end,
            is_diverged: false,
            deleted_at,
            until,
            index: Default::default(),
        };
        ranges_of(&self.slices(all.offsets.clone()), &[&all], Offset::MAX).pop()
    }

    /// Where these records are, in the log or in its trash. Missing ones leave gaps between the slices.
    pub fn slices(&self, offsets: Range<Offset>) -> Vec<SegmentSlice> {
        let live_start = self
            .segments
            .first()
            .map_or(Offset::MAX, |first| first.id.base_offset);
        let is_trashed = |one: &&RetiredSegment| !one.is_diverged && self.trash.keeps(&one.segment);
        let trashed = self.retired.iter().filter(is_trashed).map(|one| one.segment);
        let mut slices = cover(trashed.collect(), offsets.start..offsets.end.min(live_start));
        slices.extend(cover(self.segments.clone(), offsets));
        slices
    }

    /// The same for records that an unclean leader election has replaced. Those of two elections are never mixed.
    pub fn diverged_slices(&self, offsets: Range<Offset>) -> Vec<SegmentSlice> {
        let has_all = |cut: &&RemoteCut| {
            cut.is_diverged && cut.offsets.start <= offsets.start && offsets.end <= cut.offsets.end
        };
        let cuts = self.trash.cuts.iter().filter(has_all);
        let closest = cuts.min_by_key(|cut| cut.offsets.end.saturating_sub(cut.offsets.start));
        closest.map_or_else(Vec::new, |cut| self.slices_of_diverged(cut, offsets))
    }

    fn slices_of_diverged(&self, cut: &RemoteCut, offsets: Range<Offset>) -> Vec<SegmentSlice> {
        let is_own = |one: &&RetiredSegment| one.is_diverged && one.removed_at == cut.deleted_at;
        let segments = self.retired.iter().filter(is_own).map(|one| one.segment);
        cover(segments.collect(), offsets)
    }
}

/// Takes each of the offsets from one segment.
fn cover(mut segments: Vec<RemoteSegment>, mut left: Range<Offset>) -> Vec<SegmentSlice> {
    segments.sort_by_key(|segment| segment.id);
    let mut slices = Vec::new();
    for segment in segments {
        let offsets = left.start.max(segment.id.base_offset)..left.end.min(segment.end_offset);
        if !offsets.is_empty() {
            left.start = offsets.end;
            slices.push(SegmentSlice { segment, offsets });
        }
    }
    slices
}

/// One range for each run of slices that has records of the cuts below `log_start`.
fn ranges_of(slices: &[SegmentSlice], cuts: &[&RemoteCut], log_start: Offset) -> Vec<RestorableRange> {
    let runs = slices.chunk_by(|slice, next| slice.offsets.end == next.offsets.start);
    let ranges = runs.filter_map(|run| {
        let (first, end) = (run.first()?.offsets.start, run.last()?.offsets.end);
        let mut own = cuts.to_vec();
        own.retain(|cut| cut.offsets.start.max(first) < cut.offsets.end.min(end).min(log_start));
        let start = own.iter().map(|cut| cut.offsets.start).min()?.max(first);
        let deleted_end = own
            .iter()
            .map(|cut| cut.offsets.end)
            .max()?
            .min(end)
            .min(log_start);
        let deleted = run.iter().filter(|slice| slice.offsets.start < deleted_end);
        Some(RestorableRange {
            offsets: start..end,
            deleted_end,
            is_diverged: own.first()?.is_diverged,
            last_epoch: run.iter().map(|slice| slice.segment.id.leader_epoch).max()?,
            bytes: deleted
                .map(|slice| slice.segment.records_len)
                .fold(0, u64::saturating_add),
            deleted_at: own.last()?.deleted_at,
            until: own.iter().map(|cut| cut.until).min()?,
        })
    });
    ranges.collect()
}
