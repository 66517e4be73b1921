//! Connects the copies of compacted topics to the time at which the controllers know them to be complete.

use std::time::Duration;

use strom_broker_core::partition::Partition;
use strom_metadata::{Image, MIRROR_CHECKS_LEVEL};
use strom_mirror::TombstoneRetention;
use strom_types::WallMs;

use super::Copier;

/// `None` unless the topic is compacted.
pub(super) fn tombstone_retention(image: &Image, partition: &Partition) -> Option<TombstoneRetention> {
    let (config, key) = (partition.config(), partition.key());
    config.cleanup_policy.compact.then(|| {
        let topic = image.mirrors().topic(key.topic_id);
        let stored = topic.and_then(|topic| topic.complete_at(key.partition));
        TombstoneRetention {
            duration: Duration::from_millis(u64::try_from(config.delete_retention_ms).unwrap_or(u64::MAX)),
            stored_age: stored.map(|at| partition.expiry_clock().timestamp().since(at)),
        }
    })
}

impl Copier {
    /// Call this regularly.
    pub(super) fn report_completeness(&mut self) {
        let (now, image) = (self.now(), self.broker.metadata().image());
        // Reports must not pile up while the controllers are away.
        if image.feature_level() < MIRROR_CHECKS_LEVEL || !self.reports.is_idle() {
            return;
        }
        for copy in self.copies.values_mut() {
            if let Some(core) = copy.core.copy()
                && let Some(tombstones) = tombstone_retention(&image, &copy.partition)
                && let Some(age) = core.report_completeness(now, tombstones)
                && let Ok(age_ms) = i64::try_from(age.as_millis())
            {
                let time = copy.partition.expiry_clock().timestamp();
                self.reports
                    .push_complete(copy, WallMs(time.0.saturating_sub(age_ms)));
            }
        }
    }
}
