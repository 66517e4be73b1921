//! The start of a leadership: taking over the newest manifest of the former leaders.

use std::time::Duration;

use strom_types::{LeaderEpoch, MetadataOffset, Offset, TopicIdPartition, WallMs};

use crate::config::RemoteMode;
use crate::effect::{Alarm, Effect};
use crate::epochs::first_difference;
use crate::event::LeaderTime;
use crate::local_log::LocalLog;
use crate::manifest::Manifest;
use crate::names::ManifestId;
use crate::rebuild::ManifestRemains;
use crate::remote_log::RemoteLog;

impl Manifest {
    /// Where the log of an uncleanly elected leader must restart, so that the remote records keep their offsets. They
    /// were committed, and clients may have read them. `local` is the log before `leader_epoch` begins. `None` if it
    /// continues the remote part, or has a newer history.
    pub fn restart_offset(&self, leader_epoch: LeaderEpoch, local: &LocalLog) -> Option<Offset> {
        let latest = local.epochs.last().map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch);
        let is_newest = (latest..=leader_epoch).contains(&self.id.leader_epoch);
        let differs = first_difference(&self.leader_epochs, &self.ranges(), local).is_some();
        (!self.is_backup_only && is_newest && (local.end < self.end() || differs)).then(|| self.end())
    }
}

impl RemoteLog {
    pub(crate) fn on_manifest_read(
        &mut self,
        at: LeaderTime,
        manifest: Option<Manifest>,
        effects: &mut Vec<Effect>,
    ) {
        if self.is_ready || self.read.in_flight().is_none() {
            return;
        }
        let found = manifest
            .as_ref()
            .map(|manifest| (manifest.partition, manifest.id));
        if let Some(alarm) = self.refusal(at, found) {
            return self.read_again(at, Some(alarm), effects);
        }
        // Unless records were lost, the remote part reaches the local log. So look again before clients learn that older
        // records do not exist.
        let remote_end = manifest.as_ref().map_or(0, Manifest::end);
        let deleted_end = self.part.manifest().log_start.max(self.untiered_start);
        if remote_end.max(deleted_end) < self.local.start && !self.has_read_twice {
            return self.read_again(at, None, effects);
        }
        if let Some((_, id)) = found {
            self.manifests.add_object(id.into());
        }
        // The listings may have hidden a manifest with the records before the local log.
        let is_doubtful =
            remote_end < self.local.start && (at.witness.is_none() || self.config.mode.is_tiered());
        self.become_ready(at, manifest, is_doubtful.then_some(self.local.start), effects);
    }

    pub(crate) fn on_manifest_unreadable(
        &mut self,
        at: LeaderTime,
        remains: ManifestRemains,
        effects: &mut Vec<Effect>,
    ) {
        if self.is_ready || self.read.in_flight().is_none() {
            return;
        }
        let refusal = self.refusal(at, Some((remains.partition, remains.unreadable)));
        if refusal.is_some() || !self.has_read_twice {
            return self.read_again(at, refusal, effects);
        }
        let lost_before = match self.rules.check_rebuilt_manifest {
            true => self.config.lost_before,
            false => WallMs(i64::MAX),
        };
        let mut manifest = match remains.rebuild(at.witness, lost_before, self.local.start, at.wall) {
            Ok(manifest) => manifest,
            Err(alarm) => return self.read_again(at, Some(alarm), effects),
        };
        // Only the damaged manifest had the log start of a tiered log. A guess would lose records or bring some back.
        let has_witness = self.config.has_witness || at.witness.is_some();
        let is_guessed =
            !has_witness && self.config.mode.is_tiered() && manifest.log_start < self.local.start;
        if is_guessed && lost_before <= WallMs(0) {
            let alarm = Alarm::UnknownLogStart {
                manifest: manifest.id,
                end: self.local.start,
            };
            return self.read_again(at, Some(alarm), effects);
        }
        effects.push(Effect::Raise(Alarm::Rebuilt {
            manifest: manifest.id,
        }));
        if at.witness.is_none_or(|witness| !witness.describes(&manifest)) {
            // Uploads continue at the first missing record that this disk still has.
            let from = self.local.start.max(manifest.log_start);
            let continued = manifest.ranges().into_iter().find(|range| range.contains(&from));
            manifest.truncate(continued.map_or(from, |range| range.end), at.wall);
        }
        // The previous manifest may be from before the topic became tiered.
        if self.config.mode.is_tiered() {
            manifest.provenance.tiered_since = self.config.history.tiering_changed_at;
        }
        if self.config.trash.retention_ms > 0 && self.config.needed.end == 0 {
            // Only the damaged manifest had the deadlines of the last cuts. Their segments get new ones as orphans.
            manifest
                .retired
                .retain(|one| one.is_diverged || one.removed_index.is_some());
        }
        self.become_ready(at, Some(manifest), Some(self.local.end), effects);
    }

    /// Why the newest manifest that was found cannot be taken over.
    fn refusal(&self, at: LeaderTime, found: Option<(TopicIdPartition, ManifestId)>) -> Option<Alarm> {
        let own = self.leadership.leader_epoch;
        match found {
            Some((found, _)) if found != self.leadership.partition => Some(Alarm::OtherPartition { found }),
            Some((
                _,
                ManifestId {
                    leader_epoch: found, ..
                },
            )) if found > own => Some(Alarm::NewerLeader { found, own }),
            _ => {
                let witness = at.witness.filter(|_| self.rules.wait_for_witnessed_manifest)?;
                let is_hidden = found.is_none_or(|(_, id)| id < witness.id);
                is_hidden.then_some(Alarm::HiddenManifest { manifest: witness.id })
            }
        }
    }

    fn read_again(&mut self, at: LeaderTime, alarm: Option<Alarm>, effects: &mut Vec<Effect>) {
        self.has_read_twice |= alarm.is_none();
        self.read.fail(at.now);
        effects.extend(alarm.map(Effect::Raise));
    }

    /// `unlisted_end` is given if the manifest may lack segments that begin below it.
    fn become_ready(
        &mut self,
        at: LeaderTime,
        manifest: Option<Manifest>,
        unlisted_end: Option<Offset>,
        effects: &mut Vec<Effect>,
    ) {
        self.read.succeed();
        self.is_ready = true;
        self.cleanup_at = Some(at.now + self.spread(self.config.orphan_interval));
        self.open_upload_at = at.now + self.spread(self.config.active_segment_interval);
        match manifest {
            Some(manifest) => self.take_over(at, manifest, effects),
            None => {
                self.part.advance_log_start(self.untiered_start, at.wall);
                self.note_compaction();
            }
        }
        let provenance = self.part.provenance_mut();
        provenance.unlisted_end = provenance.unlisted_end.max(unlisted_end.unwrap_or(0));
    }

    fn take_over(&mut self, at: LeaderTime, mut manifest: Manifest, effects: &mut Vec<Effect>) {
        let remote_end = manifest.end();
        let end = match self.rules.follow_local_history {
            true => self.agreed_end(&manifest),
            false => remote_end,
        };
        let trusted_end = self.trusted_end(at, &manifest);
        if trusted_end < end {
            self.replaced_end = end.min(self.local.end);
        }
        let end = end.min(trusted_end);
        if end < remote_end {
            effects.push(Effect::Raise(Alarm::Diverged {
                from: end,
                to: remote_end,
            }));
        }
        self.manifests.take_over(manifest.id, at.wall);
        let was_untiered = manifest.predates_tiering(self.config.history);
        let is_relied_on =
            !was_untiered && !manifest.ends_within_compaction() && !manifest.segments.is_empty();
        // If the manifest says since when the topic was tiered, this leader's first setting may have been a lost one.
        let deleted_end = match (was_untiered, manifest.provenance.tiered_since) {
            (true, _) => self.local.start,
            (false, MetadataOffset(0)) => self.untiered_start,
            (false, _) => 0,
        };
        self.take_over_retired(&mut manifest.retired);
        self.part.take_over(manifest, end, &self.local.epochs, at.wall);
        self.part.advance_log_start(deleted_end, at.wall);
        if !is_relied_on {
            self.drop_partial_compaction(at);
        }
        let (reached, start) = (self.part.manifest().end(), self.local.start);
        let is_tiered = self.config.mode.is_tiered();
        if is_tiered && reached < start && !self.part.manifest().segments.is_empty() {
            effects.push(Effect::Raise(Alarm::Gap {
                from: reached,
                to: start,
            }));
        }
    }

    /// The end of the remote part, as far as it belongs to this leader's log.
    fn agreed_end(&self, manifest: &Manifest) -> Offset {
        let difference = first_difference(&manifest.leader_epochs, &manifest.ranges(), &self.local);
        // What the manifest's leader knew ended there, also the records that it has deleted.
        let known_end = self.local.end_of_epoch(manifest.id.leader_epoch);
        let end = manifest.end().min(known_end);
        difference.map_or(end, |offset| end.min(offset))
    }

    /// A recovery may have given up the run that wrote the manifest, and this one may have used the same leader epochs and
    /// offsets. So the local log replaces the tiered records that the metadata does not record. Compacted records stay,
    /// because two compactions must not be mixed.
    fn trusted_end(&self, at: LeaderTime, manifest: &Manifest) -> Offset {
        let can_replace = self.config.mode == RemoteMode::Enabled && !manifest.is_backup_only;
        let written = manifest.provenance.position.filter(|_| can_replace);
        if written.is_none_or(|written| written.index.timeline() >= at.metadata.timeline()) {
            return Offset::MAX;
        }
        let recorded = at.witness.map_or(0, |witness| witness.end);
        recorded
            .max(self.local.start)
            .max(manifest.provenance.compacted_end)
    }

    /// Whether records that [`trusted_end`](Self::trusted_end) has cut off are not uploaded again yet. Other replicas may
    /// have deleted their copies, so the former manifest stays the newest one meanwhile.
    pub(crate) fn is_replacing(&self) -> bool {
        self.config.mode.is_tiered() && self.part.manifest().end() < self.replaced_end
    }

    /// Leaders of many partitions that start together do not do everything together.
    fn spread(&self, interval: Duration) -> Duration {
        let (random, _) = self.leadership.random.as_u64_pair();
        Duration::from_secs(random.checked_rem(interval.as_secs()).unwrap_or(0))
    }
}
