//! Deletes objects that are no longer needed: removed segments, old manifests, and what failed uploads have left.

use strom_types::{MetadataOffset, Offset};

use crate::config::RemoteMode;
use crate::deletions::Deletion;
use crate::effect::Effect;
use crate::event::{LeaderTime, ListedObject};
use crate::names::{ObjectId, SegmentId};
use crate::remote_log::RemoteLog;
use crate::segment::RemoteSegment;

impl RemoteLog {
    /// Call this once no written manifest names the segment.
    pub(crate) fn delete_segment(&mut self, at: LeaderTime, segment: &RemoteSegment) {
        self.delete_object(at, segment.id.into(), segment.object_len);
    }

    pub(crate) fn delete_object(&mut self, at: LeaderTime, object: ObjectId, bytes: u64) {
        self.deletions.push(Deletion {
            object,
            bytes,
            unnamed_at: at.now,
            due: at.now + self.config.file_delete_delay,
        });
    }

    pub(crate) fn begin_deletion(&mut self, at: LeaderTime, effects: &mut Vec<Effect>) {
        effects.extend(self.deletions.begin(at).map(Effect::Delete));
    }

    /// Only a leader that has written a manifest cleans up. Otherwise, a late manifest of a former leader could become
    /// the newest one and name what was deleted.
    pub(crate) fn begin_listing(&mut self, at: LeaderTime, effects: &mut Vec<Effect>) {
        let is_due = self.cleanup_at.is_some_and(|due| due <= at.now) && self.deletions.is_empty();
        let is_for_purge = self.is_purging() && self.listed_purge < self.config.trash.purge;
        if (is_due || is_for_purge) && self.manifests.has_own() && self.listing.may_begin(at.now) {
            self.listing.begin(self.config.trash.purge);
            effects.push(Effect::List);
        }
    }

    pub(crate) fn on_listed(&mut self, at: LeaderTime, objects: &[ListedObject], is_last: bool) {
        if self.listing.in_flight().is_none() {
            return;
        }
        for object in objects {
            let age_ms = u128::try_from(at.wall.0.saturating_sub(object.modified.0)).unwrap_or(0);
            let is_old = age_ms > self.config.orphan_interval.as_millis();
            let is_due = match object.id {
                ObjectId::Segment(id) if self.needs_segment(id) => false,
                ObjectId::Segment(id) => self.is_purging() || (is_old && !self.trash_orphan(at, id)),
                ObjectId::Manifest(id) => is_old && self.manifests.is_superseded(id),
            };
            if is_due {
                self.delete_object(at, object.id, 0);
            }
        }
        if is_last {
            self.listed_purge = self.listing.succeed().unwrap_or_default();
            self.forget_expired_orphans(at);
            self.cleanup_at = Some(at.now + self.config.orphan_interval);
        }
    }

    fn needs_segment(&self, id: SegmentId) -> bool {
        let is_uploading = self.upload.in_flight().is_some_and(|upload| upload.id == id);
        let write = self.manifests.request.in_flight();
        let is_named = write.is_some_and(|write| write.removed.iter().any(|segment| segment.id == id));
        is_uploading || is_named || self.part.names(id) || id.base_offset < self.unlisted_end()
    }

    /// Segments that begin below this offset may be needed, although the manifest does not name them. That ends when
    /// the log and all restore points begin later.
    fn unlisted_end(&self) -> Offset {
        let (manifest, needed) = (self.part.manifest(), self.config.needed);
        let end = manifest.provenance.unlisted_end;
        let has_segments = self.config.mode != RemoteMode::Disabled;
        let is_in_log = manifest.log_start < end && has_segments;
        let is_in_backup = needed.end > 0
            && match needed.oldest_start {
                // The oldest restore point is unknown or needs no segments, but later ones may.
                Offset::MAX => has_segments || needed.oldest == MetadataOffset(0),
                start => start < end,
            };
        match (is_in_log || is_in_backup) && self.rules.keep_unlisted_segments {
            true => end,
            false => 0,
        }
    }
}
