//! The start of a leadership: taking over the newest manifest of the former leaders.

use std::time::Duration;

use strom_types::{LeaderEpoch, Offset};

use crate::effect::{Alarm, Effect};
use crate::epochs::first_difference;
use crate::event::LeaderTime;
use crate::local_log::LocalLog;
use crate::manifest::Manifest;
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
        if let Some(alarm) = manifest.as_ref().and_then(|manifest| self.refusal(manifest)) {
            self.read.fail(at.now);
            effects.push(Effect::Raise(alarm));
            return;
        }
        // Unless records were lost, the remote part reaches the local log. So look again before clients learn that older
        // records do not exist.
        let remote_end = manifest.as_ref().map_or(0, Manifest::end);
        let reached = remote_end.max(self.part.manifest().log_start);
        if reached < self.local.start && !self.has_read_twice {
            self.has_read_twice = true;
            self.read.fail(at.now);
            return;
        }
        self.read.succeed();
        self.is_ready = true;
        self.cleanup_at = Some(at.now + self.spread(self.config.orphan_interval));
        self.open_upload_at = at.now + self.spread(self.config.active_segment_interval);
        if let Some(manifest) = manifest {
            self.take_over(at, manifest, effects);
        }
    }

    /// Why the manifest cannot be taken over. It is read again later.
    fn refusal(&self, manifest: &Manifest) -> Option<Alarm> {
        let own = self.leadership.leader_epoch;
        if manifest.partition != self.leadership.partition {
            let found = manifest.partition;
            return Some(Alarm::OtherPartition { found });
        }
        let found = manifest.id.leader_epoch;
        (found > own).then_some(Alarm::NewerLeader { found, own })
    }

    fn take_over(&mut self, at: LeaderTime, mut manifest: Manifest, effects: &mut Vec<Effect>) {
        let remote_end = manifest.end();
        let end = match self.rules.follow_local_history {
            true => self.agreed_end(&manifest),
            false => remote_end,
        };
        if end < remote_end {
            effects.push(Effect::Raise(Alarm::Diverged {
                from: end,
                to: remote_end,
            }));
        }
        self.manifests.take_over(manifest.id);
        let was_backup_only = manifest.is_backup_only;
        self.take_over_retired(&mut manifest.retired);
        self.part.take_over(manifest, end, &self.local.epochs, at.wall);
        if was_backup_only {
            self.part.advance_log_start(self.local.start, at.wall);
            // The segments may have values and aborted records that only the dropped tombstones and markers would hide.
            if self.part.manifest().end() < self.local.compacted_end {
                self.part.remove_all(at.wall);
            }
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

    /// Leaders of many partitions that start together do not do everything together.
    fn spread(&self, interval: Duration) -> Duration {
        let (random, _) = self.leadership.random.as_u64_pair();
        Duration::from_secs(random.checked_rem(interval.as_secs()).unwrap_or(0))
    }
}
