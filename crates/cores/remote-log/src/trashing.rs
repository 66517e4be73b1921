//! When deleted records and orphans enter the trash, and when they leave it.

use std::ops::Range;
use std::time::Duration;

use strom_types::{MetadataOffset, Offset, WallMs};

use crate::event::LeaderTime;
use crate::names::SegmentId;
use crate::remote_log::RemoteLog;
use crate::trash::RemoteCut;

/// Further orphans wait for a later listing.
const ORPHANS_MAX: usize = 10_000;

impl RemoteLog {
    /// `None` if what is deleted now does not enter the trash.
    fn trash_deadline(&self, at: LeaderTime) -> Option<WallMs> {
        let terms = self.config.trash;
        let until = at
            .wall
            .max(at.timestamp)
            .0
            .saturating_add_unsigned(terms.retention_ms);
        (terms.retention_ms > 0 || terms.is_restoring).then_some(WallMs(until))
    }

    /// Everything with an earlier deadline has expired.
    fn trash_time(&self, at: LeaderTime) -> WallMs {
        match self.config.trash.is_restoring {
            true => WallMs(i64::MIN),
            false => at.hold.held_time(at.wall),
        }
    }

    /// Call this before retired segments are given up.
    pub(crate) fn update_trash(&mut self, at: LeaderTime) {
        let (purge, changed_at) = (self.config.trash.purge, self.config.history.tiering_changed_at);
        // The leader may notice only after a purge that tiering was disabled before it.
        let index = match self.config.mode.is_tiered() || changed_at == MetadataOffset(0) {
            true => at.metadata,
            false => changed_at,
        };
        let until = self
            .trash_deadline(at)
            .filter(|_| self.rules.keep_deleted_records);
        let now = self.trash_time(at);
        let stays = |cut: &RemoteCut| cut.index >= purge && cut.until >= now;
        if !self.part.manifest().trash.cuts.iter().all(stays) {
            self.part.change_trash(|trash| trash.cuts.retain(stays));
        }
        for (offsets, is_diverged) in self.part.take_cuts() {
            let cut = until.map(|until| RemoteCut {
                offsets,
                is_diverged,
                deleted_at: at.wall,
                until,
                index,
            });
            if let Some(cut) = cut.filter(stays) {
                self.part.change_trash(|trash| trash.add(cut));
            }
        }
        // Uploads come first.
        let manifest = self.part.manifest();
        if manifest.is_full() && !manifest.trash.cuts.is_empty() && now > WallMs(i64::MIN) {
            self.part.change_trash(|trash| _ = trash.cuts.remove(0));
        }
    }

    /// The time until the next cut expires.
    pub(crate) fn next_trash_expiry(&self, at: LeaderTime) -> Option<Duration> {
        let until = self
            .part
            .manifest()
            .trash
            .cuts
            .iter()
            .map(|cut| cut.until)
            .min()?;
        let left_ms = u64::try_from(until.0.saturating_sub(self.trash_time(at).0)).ok()?;
        Some(Duration::from_millis(left_ms.saturating_add(1)))
    }

    /// Returns whether the orphan stays. Its time begins when it is found, because it may have been needed until then.
    pub(crate) fn trash_orphan(&mut self, at: LeaderTime, id: SegmentId) -> bool {
        let orphans = &self.part.manifest().trash.orphans;
        if let Some(until) = orphans.get(&id) {
            return *until >= self.trash_time(at);
        }
        let Some(until) = self.trash_deadline(at) else {
            return false;
        };
        if orphans.len() < ORPHANS_MAX {
            self.part
                .change_trash(|trash| _ = trash.orphans.insert(id, until));
        }
        true
    }

    /// Call this at the end of a listing, which has found those that still exist.
    pub(crate) fn forget_expired_orphans(&mut self, at: LeaderTime) {
        let now = self.trash_time(at);
        if self
            .part
            .manifest()
            .trash
            .orphans
            .values()
            .any(|until| *until < now)
        {
            self.part
                .change_trash(|trash| trash.orphans.retain(|_, until| *until >= now));
        }
    }

    /// Whether the objects of the purge with this index are deleted, except those that restore points need.
    pub fn has_purged(&self, purge: MetadataOffset) -> bool {
        self.part.manifest().trash.purged >= purge
    }

    /// Records that have left the trash, but share their object with records of the log or of a later cut.
    pub fn unerased_offsets(&self) -> Option<Range<Offset>> {
        let manifest = self.part.manifest();
        let first = manifest.slices(0..manifest.log_start).into_iter().next()?;
        let cuts = manifest.trash.cuts.iter().filter(|cut| !cut.is_diverged);
        let end = cuts
            .map(|cut| cut.offsets.start)
            .fold(first.offsets.end, Offset::min);
        (first.offsets.start < end).then_some(first.offsets.start..end)
    }

    /// Whether segments that have left the log and the trash stay for restore points.
    pub fn keeps_deleted_for_backup(&self) -> bool {
        let manifest = self.part.manifest();
        self.config.needed.end > 0
            && manifest
                .retired
                .iter()
                .any(|one| !manifest.trash.keeps(&one.segment))
    }

    pub(crate) fn is_purging(&self) -> bool {
        !self.has_purged(self.config.trash.purge)
    }

    /// A purge includes a listing, because a former leader may have given up segments without deleting them.
    pub(crate) fn continue_purge(&mut self, at: LeaderTime) {
        let purge = self.config.trash.purge;
        if !self.is_purging() {
            return;
        }
        let write = self.manifests.request.in_flight();
        let is_named = self.part.has_removed() || write.is_some_and(|write| !write.removed.is_empty());
        if !self.manifests.exist() && write.is_none() && !self.part.is_changed() {
            return self.part.skip_purge(purge);
        }
        self.deletions.end_delays(at.now);
        if self.listed_purge >= purge && !is_named && !self.deletions.have_segments() {
            self.part.change_trash(|trash| {
                trash.orphans.clear();
                trash.purged = purge;
            });
        }
    }
}
