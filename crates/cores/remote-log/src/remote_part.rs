//! The manifest that the leader works on, and what follows from it.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use strom_types::{MetadataOffset, Offset, TopicIdPartition, WallMs};

use crate::epochs::{self, EpochEntry};
use crate::manifest::{Manifest, Provenance};
use crate::names::{ManifestId, SegmentId};
use crate::segment::{RemoteSegment, RetiredSegment, UploadedSegment};
use crate::trash::RemoteTrash;

/// The remote part of the log, with all changes that are not written yet.
#[derive(Debug)]
pub(crate) struct RemotePart {
    manifest: Arc<Manifest>,
    ranges: Vec<Range<Offset>>,
    records_bytes: u64,
    /// The newest written manifest differs from this one.
    is_changed: bool,
    /// Segments that the newest written manifest may still name.
    removed: Vec<RemoteSegment>,
    /// Records that have left the log and have no deadline yet, and whether they have diverged.
    cuts: Vec<(Range<Offset>, bool)>,
}

/// Those of the offsets that a tiered log has in the object store. A log that is only backed up has them on the disks.
fn tiered_offsets(manifest: &Manifest, offsets: Range<Offset>) -> Range<Offset> {
    let first = manifest.segments.first().filter(|_| !manifest.is_backup_only);
    let start = first.map_or(Offset::MAX, |first| first.id.base_offset.max(manifest.log_start));
    start.max(offsets.start)..manifest.end().min(offsets.end)
}

impl RemotePart {
    pub(crate) fn new(partition: TopicIdPartition, id: ManifestId) -> Self {
        RemotePart {
            manifest: Arc::new(Manifest::empty(partition, id)),
            ranges: Vec::new(),
            records_bytes: 0,
            is_changed: false,
            removed: Vec::new(),
            cuts: Vec::new(),
        }
    }

    pub(crate) fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    pub(crate) fn ranges(&self) -> &[Range<Offset>] {
        &self.ranges
    }

    pub(crate) fn records_bytes(&self) -> u64 {
        self.records_bytes
    }

    pub(crate) fn is_changed(&self) -> bool {
        self.is_changed
    }

    fn change(&mut self, change: impl FnOnce(&mut Manifest, &mut Vec<RemoteSegment>)) {
        change(Arc::make_mut(&mut self.manifest), &mut self.removed);
        self.is_changed = true;
        let sizes = self.manifest.segments.iter().map(|segment| segment.records_len);
        self.records_bytes = sizes.sum();
        self.ranges = self.manifest.ranges();
    }

    /// Takes over a former leader's manifest, except for records from `end` on. Records that were deleted since this
    /// leader began stay deleted. `local_epochs` are those of the leader's log.
    pub(crate) fn take_over(
        &mut self,
        manifest: Manifest,
        end: Offset,
        local_epochs: &[EpochEntry],
        now: WallMs,
    ) {
        let deleted_up_to = self.manifest.log_start;
        self.add_cut(tiered_offsets(&manifest, end..Offset::MAX), true);
        self.change(|own, _| {
            *own = manifest;
            own.truncate(end, now);
            // Without a segment, nothing has shown that the former leader had the same record before `end`.
            let before = epochs::covering(local_epochs, &(end..end));
            if own.segments.is_empty() && !before.is_empty() {
                own.leader_epochs = before;
            }
        });
        self.advance_log_start(deleted_up_to, now);
    }

    pub(crate) fn append(&mut self, uploaded: &UploadedSegment) {
        self.change(|manifest, _| manifest.append(uploaded));
    }

    /// The records of a missing segment were uploaded again.
    pub(crate) fn replace(&mut self, missing: SegmentId, segment: RemoteSegment) {
        self.change(|manifest, _| {
            let named = manifest.segments.iter_mut();
            named
                .filter(|one| one.id == missing)
                .for_each(|one| *one = segment);
        });
    }

    /// Gives up segments without deleting their objects, which may still return.
    pub(crate) fn forget_missing(&mut self, missing: &BTreeSet<SegmentId>) {
        self.change(|manifest, _| {
            manifest.segments.retain(|one| !missing.contains(&one.id));
            manifest.retired.retain(|one| !missing.contains(&one.segment.id));
        });
    }

    /// Removes the segments that end at or below the new log start.
    pub(crate) fn advance_log_start(&mut self, log_start: Offset, now: WallMs) {
        if log_start > self.manifest.log_start {
            self.cut_below(log_start);
            self.change(|manifest, _| manifest.set_log_start(log_start, now));
        }
    }

    /// Call this before the records below `end` leave the log.
    pub(crate) fn cut_below(&mut self, end: Offset) {
        self.add_cut(tiered_offsets(&self.manifest, 0..end), false);
    }

    fn add_cut(&mut self, offsets: Range<Offset>, is_diverged: bool) {
        if !offsets.is_empty() {
            self.cuts.push((offsets, is_diverged));
        }
    }

    pub(crate) fn take_cuts(&mut self) -> Vec<(Range<Offset>, bool)> {
        std::mem::take(&mut self.cuts)
    }

    pub(crate) fn change_trash(&mut self, change: impl FnOnce(&mut RemoteTrash)) {
        change(&mut Arc::make_mut(&mut self.manifest).trash);
        self.is_changed = true;
    }

    /// The log has no objects, so a purge needs no manifest.
    pub(crate) fn skip_purge(&mut self, purge: MetadataOffset) {
        Arc::make_mut(&mut self.manifest).trash.purged = purge;
    }

    /// Whether segments were given up since the last manifest.
    pub(crate) fn has_removed(&self) -> bool {
        !self.removed.is_empty()
    }

    /// A change is written with the next manifest.
    pub(crate) fn provenance_mut(&mut self) -> &mut Provenance {
        &mut Arc::make_mut(&mut self.manifest).provenance
    }

    pub(crate) fn remove_all(&mut self, now: WallMs) {
        if !self.manifest.segments.is_empty() {
            self.change(|manifest, _| {
                let all = std::mem::take(&mut manifest.segments);
                manifest.retire(&all, now, false);
                manifest.leader_epochs.clear();
            });
        }
    }

    /// Retires the segments that begin at or after `base`. Their records are still those of the log.
    pub(crate) fn remove_from(&mut self, base: Offset, now: WallMs) {
        self.change(|manifest, _| {
            let kept = manifest
                .segments
                .partition_point(|segment| segment.id.base_offset < base);
            let removed = manifest.segments.split_off(kept);
            manifest.retire(&removed, now, false);
            manifest
                .leader_epochs
                .retain(|(_, start)| kept > 0 && *start < base);
        });
    }

    /// Sets [`RetiredSegment::removed_index`] where it is missing.
    pub(crate) fn mark_retired(&mut self, index: MetadataOffset) {
        if self
            .manifest
            .retired
            .iter()
            .all(|retired| retired.removed_index.is_some())
        {
            return;
        }
        self.change(|manifest, _| {
            for retired in &mut manifest.retired {
                retired.removed_index.get_or_insert(index);
            }
        });
    }

    /// Gives up retired segments that are not in the trash, so that their objects are deleted.
    /// `is_due` also gets the offsets of the log's segments.
    pub(crate) fn forget_retired(&mut self, is_due: impl Fn(&RetiredSegment, &[Range<Offset>]) -> bool) {
        if !self
            .manifest
            .retired
            .iter()
            .any(|retired| is_due(retired, &self.ranges) && !self.manifest.trash.keeps(&retired.segment))
        {
            return;
        }
        let live = self.ranges.clone();
        self.change(|manifest, removed| {
            let trash = &manifest.trash;
            let due = manifest
                .retired
                .extract_if(.., |one| is_due(one, &live) && !trash.keeps(&one.segment));
            let due: Vec<_> = due.map(|retired| retired.segment).collect();
            // After an unclean leader election, a part of the segment may still belong to the log.
            let mut named = manifest.segment_ids();
            removed.extend(due.iter().filter(|segment| named.insert(segment.id)));
        });
    }

    /// How far the segments that end at or below `bound` have all records from an offset on. Retired ones count if they
    /// stay as long as the restore point `at`.
    pub(crate) fn reach(&self, from: Offset, bound: Offset, at: MetadataOffset) -> Offset {
        let retired = self
            .manifest
            .retired
            .iter()
            .filter(|retired| !retired.is_diverged && retired.serves(at));
        let live = &self.manifest.segments;
        let next = live.partition_point(|segment| segment.end_offset <= from);
        let segments = retired
            .map(|retired| &retired.segment)
            .chain(live.iter().skip(next));
        let segments = segments.filter(|segment| segment.end_offset <= bound);
        segments.fold(from, |reached, segment| match segment.id.base_offset <= reached {
            true => reached.max(segment.end_offset),
            false => reached,
        })
    }

    /// Whether the segment is part of the log, or may still be named by the newest written manifest.
    pub(crate) fn names(&self, id: SegmentId) -> bool {
        let segments = &self.manifest.segments;
        let at = segments.partition_point(|segment| segment.id < id);
        let retired = &self.manifest.retired;
        segments.get(at).is_some_and(|segment| segment.id == id)
            || retired.iter().any(|retired| retired.segment.id == id)
            || self.removed.iter().any(|segment| segment.id == id)
    }

    /// Returns the manifest to write, and the segments that it no longer names. `tiered_since` is `None` if the topic is
    /// not tiered.
    pub(crate) fn begin_write(
        &mut self,
        id: ManifestId,
        tiered_since: Option<MetadataOffset>,
    ) -> (Arc<Manifest>, Vec<RemoteSegment>) {
        let manifest = Arc::make_mut(&mut self.manifest);
        (manifest.id, manifest.is_backup_only) = (id, tiered_since.is_none());
        manifest.provenance.tiered_since = tiered_since.unwrap_or_default();
        self.is_changed = false;
        (Arc::clone(&self.manifest), std::mem::take(&mut self.removed))
    }

    /// The manifest must be written again, because the topic is now tiered or no longer is.
    pub(crate) fn mark_changed(&mut self) {
        self.is_changed = true;
    }

    /// What the newest manifest contains is unknown, so it must be written again.
    pub(crate) fn fail_write(&mut self, removed: Vec<RemoteSegment>) {
        self.is_changed = true;
        self.removed.extend(removed);
    }

    /// Segments that were removed since the last manifest. For mutation tests.
    pub(crate) fn take_removed(&mut self) -> Vec<RemoteSegment> {
        std::mem::take(&mut self.removed)
    }
}
