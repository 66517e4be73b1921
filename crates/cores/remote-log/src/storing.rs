//! Writes the manifest after each change, and decides what may be deleted because of it.

use strom_types::{MetadataOffset, Offset};

use crate::config::{Config, RemoteMode};
use crate::effect::{Effect, StoredRange};
use crate::event::LeaderTime;
use crate::remote_log::RemoteLog;
use crate::segment::RetiredSegment;
use crate::witness::ManifestWitness;
use crate::written_manifests::ManifestWrite;

impl RemoteLog {
    /// A log that is not tiered begins where the local log does. So when the topic becomes tiered, older records stay
    /// deleted. No more may leave the disks until every later leader will find a manifest of the tiered log.
    pub(crate) fn on_config_changed(&mut self, at: LeaderTime, config: Config) {
        let had_lost_tiering = self.has_lost_tiering();
        let before = std::mem::replace(&mut self.config, config);
        let (is_tiered, history) = (self.config.mode.is_tiered(), self.config.history);
        if before.lost_before != self.config.lost_before {
            self.read.end_pause();
        }
        if (before.mode.is_tiered(), before.history) == (is_tiered, history) {
            return;
        }
        if self.manifests.exist() || self.manifests.request.in_flight().is_some() {
            self.part.mark_changed();
        }
        let was_untiered =
            !before.mode.is_tiered() || history.was_untiered_after(before.history.tiering_changed_at);
        if !was_untiered || had_lost_tiering {
            return;
        }
        if is_tiered {
            self.untiered_start = self.local.start;
            self.manifests.forget_stored();
        }
        if self.is_ready {
            self.part.advance_log_start(self.untiered_start, at.wall);
            match before.history.compaction_ended_at < history.compaction_ended_at {
                true => self.drop_partial_compaction(at),
                false => self.note_compaction(),
            }
        }
    }

    /// Whether the manifest shows a tiered topic, and nobody has disabled tiering since. So the controllers have lost
    /// the setting, and the segments may have the only copy of their records.
    pub(crate) fn has_lost_tiering(&self) -> bool {
        let tiered_since = self.part.manifest().provenance.tiered_since;
        !self.config.mode.is_tiered() && self.config.history.tiering_changed_at < tiered_since
    }

    pub(crate) fn begin_manifest(&mut self, at: LeaderTime, effects: &mut Vec<Effect>) {
        if !self.rules.write_before_remote_deletion {
            for segment in self.part.take_removed() {
                self.delete_segment(at, &segment);
            }
        }
        if !self.part.is_changed() || self.is_replacing() || !self.manifests.request.may_begin(at.now) {
            return;
        }
        let id = self.manifests.next_id();
        let is_tiered = self.config.mode.is_tiered();
        let tiered_since = is_tiered.then_some(self.config.history.tiering_changed_at);
        let (manifest, removed) = self.part.begin_write(id, tiered_since);
        let range = StoredRange {
            log_start: manifest.log_start,
            // The next leader could not continue these segments, so all replicas must keep their records.
            remote_end: match is_tiered && manifest.ends_within_compaction() {
                true => manifest.log_start,
                false => manifest.end(),
            },
            has_segments: !manifest.segments.is_empty(),
        };
        let witness = match self.config.needed.end {
            0 => ManifestWitness::without_retired(&manifest, at.wall),
            _ => ManifestWitness::of(&manifest, at.wall),
        };
        let earlier_objects = self.newest_objects().len();
        self.manifests.request.begin(ManifestWrite {
            witness,
            range,
            removed,
            earlier_objects,
        });
        effects.push(Effect::WriteManifest(manifest));
    }

    pub(crate) fn on_manifest_written(&mut self, at: LeaderTime) {
        let Some((write, superseded)) = self.manifests.succeed(at.now) else {
            return;
        };
        for segment in &write.removed {
            self.delete_segment(at, segment);
        }
        if let Some(id) = superseded {
            self.delete_object(at, id.into(), 0);
        }
    }

    pub(crate) fn on_manifest_failed(&mut self, at: LeaderTime) {
        if let Some(write) = self.manifests.request.fail(at.now) {
            self.part.fail_write(write.removed);
        }
    }

    /// The range that every later leader will find in the manifest. `None` if this leader has not stored one yet.
    pub fn stored(&self) -> Option<StoredRange> {
        self.manifests.stored()
    }

    /// Every later leader will find the records below this offset in the object store. `None` while that is unknown.
    pub fn confirmed_end(&self) -> Option<Offset> {
        let has_none = self.is_ready && self.repair.is_none() && !self.manifests.exist();
        let stored = self.stored().map(|range| range.remote_end);
        stored.or(has_none.then_some(0))
    }

    /// Every later leader will find all records from `from` up to the returned offset in segments, as long as the
    /// restore point `at` exists. So it needs no increments for them. Some of the segments may be retired.
    pub fn segments_reach(&self, from: Offset, at: MetadataOffset) -> Offset {
        // A restore would prefer such a segment, and join it with records whose tombstones compaction has dropped.
        let may_precede_compaction = |retired: &RetiredSegment| {
            retired.serves(at) && (from + 1..self.compacted_end()).contains(&retired.segment.end_offset)
        };
        if self.repair.is_some() || self.part.manifest().retired.iter().any(may_precede_compaction) {
            return from;
        }
        match self.stored() {
            Some(stored) => self.part.reach(from, stored.remote_end, at),
            // Tiered records leave the disks only when every later leader will find them.
            None if self.config.mode == RemoteMode::Enabled => self
                .part
                .reach(from, Offset::MAX, at)
                .min(self.local.start)
                .max(from),
            None => from,
        }
    }

    /// Where the last segment ends from which compaction has removed records, or 0.
    pub fn gaps_end(&self) -> Offset {
        let manifest = self.part.manifest();
        let retired = manifest.retired.iter().map(|retired| &retired.segment);
        let with_gaps = retired
            .chain(&manifest.segments)
            .filter(|segment| segment.has_gaps);
        with_gaps.map(|segment| segment.end_offset).max().unwrap_or(0)
    }

    /// Local records may be deleted below this offset. `Offset::MAX`: there is no limit, as if the topic were not
    /// tiered. A topic that is only backed up need not wait for long.
    pub fn local_deletion_end(&self) -> Offset {
        if !self.rules.write_before_local_deletion {
            return self.part.manifest().end();
        }
        let has_limit = match (self.config.mode, self.stored()) {
            (RemoteMode::Enabled | RemoteMode::BackedUp, _) => true,
            // The remote part expires first, so that no gap arises.
            (RemoteMode::CopyDisabled, Some(range)) => range.has_segments,
            (RemoteMode::CopyDisabled, None) => !self.is_ready || self.manifests.exist(),
            (RemoteMode::Disabled | RemoteMode::BackupStopped, _) => false,
        };
        match (has_limit, self.stored()) {
            (true, stored) => stored.map_or(0, |range| range.remote_end),
            (false, _) => Offset::MAX,
        }
    }
}
