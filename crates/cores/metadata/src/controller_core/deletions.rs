//! Decides when pending deletions get a restore point, and when their topics are deleted.

use std::collections::BTreeMap;
use std::mem::take;
use std::time::Duration;

use strom_types::{MetadataOffset, Mono, TopicId};

use super::restore_points::{RestorePointContext, RestorePoints};
use crate::commands::needs_restore_point;
use crate::image::{Image, TopicImage};
use crate::topic_settings::{BACKUP_ENABLE, ClusterConfigs};

/// Deletions cause a restore point no sooner than this after the last one, because each stops all acknowledgements.
const DISTANCE_MIN: Duration = Duration::from_millis(50);
/// A restore point lists all partitions. With 100,000 of them, the distance is 2 s.
const DISTANCE_PER_PARTITION: Duration = Duration::from_micros(20);
/// The records that delete this many topics fit into one entry.
const TOPICS_PER_BATCH: usize = 4_096;

/// What the active controller knows about pending deletions beside the image. A new one takes another restore point.
pub(super) struct PendingDeletions {
    /// The index since which each deletion is pending and all partitions of the topic have a leader. Every later
    /// restore point has all its records. A topic with an offline partition is missing here.
    led_since: BTreeMap<TopicId, MetadataOffset>,
    /// The time of the last restore point, or of the one that was requested last.
    last_point: Mono,
}

fn led_topics(image: &Image) -> impl Iterator<Item = TopicId> + '_ {
    image
        .pending_deletions()
        .filter(|topic| topic.offline_partitions().next().is_none())
        .map(|topic| topic.id)
}

impl PendingDeletions {
    pub(super) fn new(image: &Image, now: Mono) -> Self {
        PendingDeletions {
            led_since: led_topics(image).map(|id| (id, image.index)).collect(),
            last_point: now,
        }
    }

    /// An entry was committed. Returns when to take a restore point, if a deletion has begun to wait for one.
    pub(super) fn committed(&mut self, index: MetadataOffset, image: &Image, now: Mono) -> Option<Mono> {
        if image.restore_point().is_some_and(|point| point.index == index) {
            self.last_point = now;
        }
        let before = take(&mut self.led_since);
        self.led_since = led_topics(image)
            .map(|id| (id, before.get(&id).copied().unwrap_or(index)))
            .collect();
        if self.led_since.keys().all(|id| before.contains_key(id)) {
            return None;
        }
        // Otherwise, this deletion shares the restore point that another one has requested.
        if self.last_point <= now {
            let partitions = u32::try_from(image.partition_count()).unwrap_or(u32::MAX);
            let distance = DISTANCE_MIN.saturating_add(DISTANCE_PER_PARTITION.saturating_mul(partitions));
            self.last_point = now.max(self.last_point + distance);
        }
        Some(self.last_point)
    }

    /// The topics to delete now.
    pub(super) fn due(&self, at: &RestorePointContext<'_>, restore_points: &RestorePoints) -> Vec<TopicId> {
        if at.image.pending_deletions().next().is_none() {
            return Vec::new();
        }
        let stored = restore_points.stored_index();
        // Nobody relies on a backup that has never worked, and its first restore point may be hours away.
        let has_never_worked = stored.is_none() && restore_points.status(at.wall).obstacle.is_some();
        let is_enabled = ClusterConfigs::of(at.image, &at.settings.static_configs).broker_bool(BACKUP_ENABLE);
        let is_due = |topic: &&TopicImage| {
            let is_stored = self
                .led_since
                .get(&topic.id)
                .is_some_and(|since| stored > Some(*since));
            is_stored || has_never_worked || !needs_restore_point(at.image, is_enabled, topic)
        };
        let due = at.image.pending_deletions().filter(is_due);
        due.map(|topic| topic.id).take(TOPICS_PER_BATCH).collect()
    }
}
