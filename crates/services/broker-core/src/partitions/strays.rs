//! Stray logs: logs on the disk whose topics were deleted or whose partitions were moved while this broker was down.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use strom_log::LogDir;
use strom_metadata::{Image, PartitionState, SAFE_MODE_LEVEL};
use strom_types::{TopicId, TopicIdPartition};
use tracing::{error, warn};

use super::Partitions;
use crate::config::pauses_deletion;

impl Partitions {
    /// Sets stray logs aside, to be deleted after `file.delete.delay.ms`. This happens once after each start, as soon
    /// as the metadata shows which logs belong to this broker. It never deletes a log because of incomplete metadata:
    ///
    /// - The image must contain this broker's current registration. An image is the complete state up to its index,
    ///   so it has every assignment as of this start. Older or empty images are ignored.
    /// - If a partition is assigned here again, that is a later change. By then its old log has been set aside, and
    ///   the new replica begins empty and outside the ISR, as any added replica does.
    /// - Controllers that have lost metadata continue with lower indexes (after a reset or from an old copy) or in
    ///   another timeline (after a recovery). Unless their lineage has its position, the directory then keeps all logs.
    /// - Logs that are set aside stay on the disk in safe mode, during a recovery, and until their partitions are in sync.
    pub(super) fn sweep_strays(&self, image: &Image) {
        let (is_paused, lease) = (
            pauses_deletion(&self.config.settings, image),
            self.context.lease(),
        );
        let has_safe_mode = image.feature_level() >= SAFE_MODE_LEVEL;
        let is_current = self.broker_epoch.is_registered_by(image.index) && !lease.awaits_recovery();
        self.pause_stray_deletion(true);
        if is_current && self.dirs.cluster_id().is_some_and(|id| id == image.cluster_id()) {
            if has_safe_mode && !is_paused && self.dirs.keeps_strays() {
                self.archive_kept_logs(image);
            }
            if !self.strays_swept.swap(true, Ordering::Relaxed) {
                self.set_strays_aside(image);
            }
        }
        for dir in self.dirs.all() {
            let is_kept = dir.keeps_strays();
            let is_needed = |key| is_kept || image.partition(key).is_some_and(|state| !is_in_sync(state));
            dir.hold_strays(|key| has_safe_mode && is_needed(key));
        }
        // The lease's lock keeps this from undoing a concurrent promise.
        lease.read(|exchange| self.pause_stray_deletion(is_paused || exchange.awaits_recovery()));
    }

    pub(super) fn pause_stray_deletion(&self, is_paused: bool) {
        for dir in self.dirs.all() {
            dir.pause_stray_deletion(is_paused);
        }
    }

    pub(super) fn stray_delay(&self, image: &Image) -> Duration {
        let delay = self.topic_config(image, TopicId::ZERO).file_delete_delay_ms;
        Duration::from_millis(u64::try_from(delay).unwrap_or(0))
    }

    /// The old log of a replica that moved to another directory is a stray log, too, unless the new directory is offline or
    /// its log is missing or damaged.
    pub(super) fn belongs_in(&self, dir: &Arc<LogDir>, image: &Image, key: TopicIdPartition) -> bool {
        self.assigned(image, key).is_some_and(|state| {
            let home = self
                .home(key, state)
                .filter(|home| !home.is_missing(key) && !self.context.damaged_logs().contains(key));
            dir.future_source(key).is_some()
                || home.is_none_or(|home| Arc::ptr_eq(home, dir))
                || self
                    .get(key)
                    .is_some_and(|partition| partition.log().data_dir() == dir.path())
        })
    }

    fn set_strays_aside(&self, image: &Image) {
        let delay = self.stray_delay(image);
        for dir in self.dirs.online() {
            let belongs_here = |key: &TopicIdPartition| self.belongs_in(dir, image, *key);
            let mut strays = dir.partition_ids();
            strays.retain(|key| !belongs_here(key));
            if dir.keeps_strays() {
                if !strays.is_empty() {
                    warn!(
                        path = %dir.path().display(), logs = strays.len(),
                        "stray logs are kept, since the controllers have lost metadata. At feature level 10 and outside safe \
                        mode, they move to the folder kept-logs"
                    );
                }
                continue;
            }
            let mut missing = dir.missing_logs();
            for key in missing.extract_if(.., |key| belongs_here(key)) {
                error!(partition = %key, path = %dir.path().display(), "the directory of a log is missing, so its replica is offline");
            }
            if let Err(error) = dir.delete_logs(&missing) {
                warn!(%error, logs = missing.len(), "cannot forget missing logs that belong to no replica");
            }
            if let Err(error) = dir.set_aside(&strays, delay) {
                error!(%error, logs = strays.len(), "cannot set stray logs aside; they are kept");
            }
        }
        self.resume_dir_moves();
    }
}

fn is_in_sync(state: &PartitionState) -> bool {
    state.leader.is_some() && state.replicas.iter().all(|id| state.isr.contains(id))
}

#[cfg(test)]
mod tests;
