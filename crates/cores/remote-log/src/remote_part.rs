//! The manifest that the leader works on, and what follows from it.

use std::ops::Range;
use std::sync::Arc;

use strom_types::{Offset, TopicIdPartition, WallMs};

use crate::epochs;
use crate::manifest::Manifest;
use crate::names::{ManifestId, SegmentId};
use crate::segment::{RemoteSegment, RetiredSegment, UploadedSegment};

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
}

impl RemotePart {
    pub(crate) fn new(partition: TopicIdPartition, id: ManifestId) -> Self {
        RemotePart {
            manifest: Arc::new(Manifest {
                partition,
                id,
                log_start: 0,
                leader_epochs: Vec::new(),
                segments: Vec::new(),
                retired: Vec::new(),
                is_backup_only: false,
            }),
            ranges: Vec::new(),
            records_bytes: 0,
            is_changed: false,
            removed: Vec::new(),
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
    /// leader began stay deleted. `retire` is the time of removal for segments that restore points may need.
    pub(crate) fn take_over(&mut self, manifest: Manifest, end: Offset, retire: Option<WallMs>) {
        let deleted_up_to = self.manifest.log_start;
        self.change(|own, removed| {
            *own = manifest;
            own.log_start = own.log_start.min(end);
            let kept = own
                .segments
                .partition_point(|segment| segment.id.base_offset < end);
            let replaced: Vec<_> = own.segments.drain(kept..).collect();
            if let Some(last) = own.segments.last_mut()
                && last.end_offset > end
            {
                let whole = *last;
                last.end_offset = end;
                // The object stays in any case, so it is not among the removed ones.
                if retire.is_some() {
                    remove(own, removed, &[whole], retire);
                }
            }
            remove(own, removed, &replaced, retire);
            own.leader_epochs.retain(|(_, start)| *start < end);
        });
        self.advance_log_start(deleted_up_to, retire);
    }

    pub(crate) fn append(&mut self, uploaded: &UploadedSegment) {
        self.change(|manifest, _| {
            crate::epochs::extend(&mut manifest.leader_epochs, &uploaded.leader_epochs);
            manifest.segments.push(uploaded.segment);
        });
    }

    /// Removes the segments that end at or below the new log start.
    pub(crate) fn advance_log_start(&mut self, log_start: Offset, retire: Option<WallMs>) {
        if log_start <= self.manifest.log_start {
            return;
        }
        self.change(|manifest, removed| {
            manifest.log_start = log_start;
            let below = manifest
                .segments
                .partition_point(|segment| segment.end_offset <= log_start);
            let below: Vec<_> = manifest.segments.drain(..below).collect();
            remove(manifest, removed, &below, retire);
            let epochs = &mut manifest.leader_epochs;
            let next = epochs.partition_point(|(_, start)| *start <= log_start);
            epochs.drain(..next.saturating_sub(1));
            if manifest.segments.is_empty() {
                manifest.leader_epochs.clear();
            }
        });
    }

    pub(crate) fn remove_all(&mut self, retire: Option<WallMs>) {
        if !self.manifest.segments.is_empty() {
            self.change(|manifest, removed| {
                let all = std::mem::take(&mut manifest.segments);
                remove(manifest, removed, &all, retire);
                manifest.leader_epochs.clear();
            });
        }
    }

    /// Gives up the retired segments that were removed from the log before this time.
    pub(crate) fn forget_retired(&mut self, before: WallMs) {
        let is_due = |retired: &RetiredSegment| retired.removed_at < before;
        if !self.manifest.retired.iter().any(is_due) {
            return;
        }
        self.change(|manifest, removed| {
            let due = manifest.retired.extract_if(.., |retired| is_due(retired));
            let due: Vec<_> = due.map(|retired| retired.segment).collect();
            // After an unclean leader election, a part of the segment may still belong to the log.
            let is_needed = |id| {
                let retired = manifest.retired.iter().map(|retired| &retired.segment);
                let mut all = manifest.segments.iter().chain(retired);
                all.any(|segment| segment.id == id)
            };
            removed.extend(due.iter().filter(|segment| !is_needed(segment.id)));
        });
    }

    /// When the oldest retired segment was removed from the log.
    pub(crate) fn oldest_removal(&self) -> Option<WallMs> {
        self.manifest
            .retired
            .iter()
            .map(|retired| retired.removed_at)
            .min()
    }

    /// Whether segments have all of these records. Some may no longer be part of the log.
    pub(crate) fn has_all(&self, offsets: &Range<Offset>) -> bool {
        let retired = self.manifest.retired.iter().map(|retired| &retired.segment);
        let next = self
            .manifest
            .segments
            .partition_point(|segment| segment.end_offset <= offsets.start);
        let live = self.manifest.segments.iter().skip(next);
        let mut reached = offsets.start;
        for segment in retired.chain(live) {
            if segment.id.base_offset <= reached {
                reached = reached.max(segment.end_offset);
            }
        }
        reached >= offsets.end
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

    /// Returns the manifest to write, and the segments that it no longer names.
    pub(crate) fn begin_write(
        &mut self,
        id: ManifestId,
        is_backup_only: bool,
    ) -> (Arc<Manifest>, Vec<RemoteSegment>) {
        let manifest = Arc::make_mut(&mut self.manifest);
        (manifest.id, manifest.is_backup_only) = (id, is_backup_only);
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

/// Removes segments from the log. With a time of removal, restore points may still need them.
fn remove(
    manifest: &mut Manifest,
    removed: &mut Vec<RemoteSegment>,
    segments: &[RemoteSegment],
    retire: Option<WallMs>,
) {
    let Some(removed_at) = retire else {
        removed.extend(segments);
        return;
    };
    let history = &manifest.leader_epochs;
    let retired = segments.iter().map(|segment| RetiredSegment {
        segment: *segment,
        removed_at,
        leader_epochs: epochs::covering(history, &(segment.id.base_offset..segment.end_offset)),
    });
    manifest.retired.extend(retired);
}
