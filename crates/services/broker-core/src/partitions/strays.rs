//! Stray logs: logs on the disk whose topics were deleted or whose partitions were moved while this broker was down.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use strom_metadata::Image;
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
    ///   another timeline (after a recovery). The directory detects this by the broker epoch, and keeps all logs
    ///   until an operator decides.
    /// - In safe mode, the logs that are set aside stay on the disk.
    pub(super) fn sweep_strays(&self, image: &Image) {
        let is_paused = pauses_deletion(&self.config.settings, image);
        for dir in self.dirs.all() {
            dir.pause_stray_deletion(is_paused);
        }
        let is_current = self.broker_epoch.is_registered_by(image.index);
        let ours = self.dirs.cluster_id().is_some_and(|id| id == image.cluster_id());
        if !is_current || !ours || self.strays_swept.swap(true, Ordering::Relaxed) {
            return;
        }
        let delay = self.topic_config(image, TopicId::ZERO).file_delete_delay_ms;
        let delay = Duration::from_millis(u64::try_from(delay).unwrap_or(0));
        for dir in self.dirs.online() {
            // The old log of a replica that moved to another directory is a stray log, too, unless the new directory
            // is offline or its log is missing or damaged.
            let belongs_here = |key: &TopicIdPartition| {
                let ours = image
                    .partition(*key)
                    .filter(|state| state.replicas.contains(&self.config.broker_id));
                ours.is_some_and(|state| {
                    let home = self
                        .home(*key, state)
                        .filter(|home| !home.is_missing(*key) && !self.context.damaged_logs().contains(*key));
                    dir.future_source(*key).is_some() || home.is_none_or(|home| Arc::ptr_eq(home, dir))
                })
            };
            let mut strays = dir.partition_ids();
            strays.retain(|key| !belongs_here(key));
            if dir.keeps_strays() {
                if !strays.is_empty() {
                    warn!(
                        path = %dir.path().display(), logs = strays.len(),
                        "stray logs are kept, since the controllers have lost metadata. Once all topics are as they should be, remove \
                        keep.strays from meta.properties"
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

#[cfg(test)]
mod tests;
