//! Repairs the remote part after the object store has lost objects, for example by a rollback to a snapshot.

use std::collections::BTreeSet;

use strom_types::Offset;

use crate::effect::{Alarm, Effect};
use crate::event::{LeaderTime, ListedObject};
use crate::names::{ObjectId, SegmentId};
use crate::remote_log::RemoteLog;
use crate::repair::Repair;
use crate::segment::RemoteSegment;

impl RemoteLog {
    /// The last manifest, and the segments that were uploaded since. If they exist, the store has not returned to an
    /// earlier state. Check that before and after writing a manifest, and before deleting local copies. Report
    /// [`Event::ObjectMissing`](crate::Event::ObjectMissing) otherwise.
    pub fn newest_objects(&self) -> &[ObjectId] {
        self.manifests.newest_objects()
    }

    pub(crate) fn on_object_missing(&mut self, at: LeaderTime, object: ObjectId) {
        let is_in_log = self
            .segments()
            .iter()
            .any(|segment| ObjectId::Segment(segment.id) == object);
        if self.repair.is_none() && (is_in_log || self.newest_objects().contains(&object)) {
            self.manifests.forget_stored();
            self.repair = Some(Repair {
                noticed_at: at.now,
                unlisted: None,
                missing: None,
            });
        }
    }

    pub(crate) fn continue_repair(&mut self, at: LeaderTime, effects: &mut Vec<Effect>) {
        let is_busy = self.upload.in_flight().is_some()
            || self.manifests.request.in_flight().is_some()
            || self.listing.in_flight().is_some();
        let is_ready = |repair: &&Repair| !is_busy && !repair.is_unconfirmed(at);
        let Some(repair) = self.repair.as_ref().filter(is_ready) else {
            return;
        };
        let is_listed = repair.missing.is_some();
        let mut segments = self.part.manifest().segments.iter();
        let next = segments.find(|segment| repair.lacks(segment) && self.can_replace(segment));
        if let Some(segment) = next.copied() {
            if self.upload.may_begin(at.now) {
                let base_offset = segment.id.base_offset.max(self.local.start);
                self.begin_upload_of(base_offset, segment.end_offset, effects);
            }
        } else if is_listed && (self.lost_offsets().is_none() || self.is_loss_accepted()) {
            let missing = self.repair.take().and_then(|repair| repair.missing);
            self.part.forget_missing(&missing.unwrap_or_default());
            self.listing.end_pause();
        } else if self.listing.may_begin(at.now) {
            self.listing.begin(self.config.trash.purge);
            effects.push(Effect::List);
            if let Some(repair) = &mut self.repair {
                let manifest = self.part.manifest();
                let retired = manifest.retired.iter().map(|retired| &retired.segment);
                let named = manifest.segments.iter().chain(retired);
                repair.unlisted = Some(named.map(|one| (one.id, one.object_len)).collect());
            }
        }
    }

    pub(crate) fn on_repair_listed(
        &mut self,
        at: LeaderTime,
        objects: &[ListedObject],
        is_last: bool,
        effects: &mut Vec<Effect>,
    ) {
        let Some(repair) = &mut self.repair else {
            return;
        };
        for object in objects {
            if let (ObjectId::Segment(id), Some(unlisted)) = (object.id, &mut repair.unlisted)
                && unlisted.get(&id) == Some(&object.bytes)
                && self.damaged != Some(id)
            {
                unlisted.remove(&id);
            }
        }
        if !is_last {
            return;
        }
        self.damaged = None;
        repair.missing = repair.end_listing();
        let segments = repair.missing.as_ref().map_or(0, BTreeSet::len);
        // The listing may be wrong, so what it lacks is no orphan.
        let last = repair.missing.as_ref().and_then(BTreeSet::last);
        let unlisted_end = last.map_or(0, |id| id.base_offset.saturating_add(1));
        let provenance = self.part.provenance_mut();
        provenance.unlisted_end = provenance.unlisted_end.max(unlisted_end);
        self.manifests.forget_objects();
        let alarm = match self.lost_offsets() {
            Some((from, to)) => {
                // The objects may return, so they are listed again after a pause.
                self.listing.fail(at.now);
                let written_at = self.manifests.written_at();
                Alarm::LostSegments { from, to, written_at }
            }
            None => {
                self.listing.succeed();
                Alarm::LostObjects { segments }
            }
        };
        effects.push(Effect::Raise(alarm));
    }

    fn is_loss_accepted(&self) -> bool {
        self.manifests.written_at() < self.config.lost_before
    }

    /// Whether the local log has all needed records of the segment, or some if the others are given up.
    fn can_replace(&self, segment: &RemoteSegment) -> bool {
        let needed_from = match self.config.needed.end > 0 {
            true => segment.id.base_offset,
            false => segment.id.base_offset.max(self.part.manifest().log_start),
        };
        let is_other_compaction =
            needed_from < self.compacted_end() && segment.id.leader_epoch != self.leadership.leader_epoch;
        let has_all = self.local.start <= needed_from && !is_other_compaction;
        self.local.start < segment.end_offset && (has_all || self.is_loss_accepted())
    }

    /// From the first to the last missing segment that the local log cannot replace.
    fn lost_offsets(&self) -> Option<(Offset, Offset)> {
        let (repair, manifest) = (self.repair.as_ref()?, self.part.manifest());
        // Only restore points read retired segments, and only if nothing else has their records.
        let is_only_copy =
            |base: Offset| self.config.needed.end > 0 && base < self.local.start && self.find(base).is_none();
        let retired = manifest.retired.iter();
        let retired =
            retired.filter(|retired| !retired.is_diverged && is_only_copy(retired.segment.id.base_offset));
        let live = manifest.segments.iter().filter(|one| !self.can_replace(one));
        live.chain(retired.map(|retired| &retired.segment))
            .filter(|segment| repair.lacks(segment))
            .map(|segment| (segment.id.base_offset, segment.end_offset))
            .reduce(|(from, to), (base, end)| (from.min(base), to.max(end)))
    }

    /// The missing segment that an upload up to this offset replaces.
    pub(crate) fn replaced_segment(&self, end_offset: Offset) -> Option<SegmentId> {
        let (repair, segment) = (self.repair.as_ref()?, self.find(end_offset - 1)?);
        repair.lacks(&segment).then_some(segment.id)
    }
}
