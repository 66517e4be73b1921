//! Decides when pending deletions get a restore point, and when their topics are deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::time::Duration;

use strom_proto::v1;
use strom_proto::v1::restore_point_report::Report;
use strom_types::{MetadataOffset, Mono, TopicId};

use super::restore_points::RestorePointContext;
use super::stored_points::StoredPoints;
use crate::commands::needs_restore_point;
use crate::image::{Image, TopicImage};
use crate::topic_settings::{BACKUP_ENABLE, ClusterConfigs};

/// Deletions cause a restore point no sooner than this after the last one, because each stops all acknowledgements.
const DISTANCE_MIN: Duration = Duration::from_millis(50);
/// A restore point lists all partitions. With 100,000 of them, the distance is 2 s.
const DISTANCE_PER_PARTITION: Duration = Duration::from_micros(20);
/// While a transaction delays a deletion, the brokers are asked again after this time.
const OPEN_TRANSACTION_PAUSE: Duration = Duration::from_secs(1);
/// The same while a partition of the topic is postponed. That may take hours, and each attempt is a whole restore point.
const POSTPONED_PAUSE: Duration = Duration::from_secs(10);
/// The records that delete this many topics fit into one entry.
const TOPICS_PER_BATCH: usize = 4_096;

/// What the active controller knows about pending deletions beside the image. A new one takes another restore point.
pub(super) struct PendingDeletions {
    /// The index since which each deletion is pending and all partitions of the topic have a leader. Every later
    /// restore point has all its records, unless it postpones a partition. A topic with an offline partition is missing
    /// here. A restore point with an open transaction in the topic moves the index, because restoring it would abort that transaction.
    led_since: BTreeMap<TopicId, MetadataOffset>,
    /// The time of the last restore point, or of the one that was requested last.
    last_point: Mono,
    /// The last hold that a broker has answered.
    hold: u64,
    /// The topics with an open transaction at that hold.
    in_transaction: BTreeSet<TopicId>,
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
            hold: 0,
            in_transaction: BTreeSet::new(),
        }
    }

    /// Returns when to take another restore point, if this one does not count for a deletion.
    pub(super) fn report(&mut self, report: &v1::RestorePointReport, now: Mono) -> Option<Mono> {
        let held = match &report.report {
            Some(Report::Held(held)) if report.hold >= self.hold => held,
            Some(Report::Stored(stored)) if !stored.postponed_deletion_topic_ids.is_empty() => {
                return Some(now + POSTPONED_PAUSE);
            }
            _ => return None,
        };
        if report.hold > self.hold {
            self.hold = report.hold;
            self.in_transaction.clear();
        }
        let ids = &held.open_transaction_topic_ids;
        self.in_transaction
            .extend(ids.iter().filter_map(|id| TopicId::from_slice(id)));
        (!ids.is_empty()).then_some(now + OPEN_TRANSACTION_PAUSE)
    }

    /// Whether a restore point from the last hold would count for a deletion.
    pub(super) fn awaits_point(&self) -> bool {
        self.led_since.keys().any(|id| !self.in_transaction.contains(id))
    }

    /// An entry was committed. Returns when to take a restore point, if a deletion has begun to wait for one.
    pub(super) fn committed(&mut self, index: MetadataOffset, image: &Image, now: Mono) -> Option<Mono> {
        if image.restore_point().is_some_and(|point| point.index == index) {
            self.last_point = now;
            for id in &self.in_transaction {
                self.led_since.entry(*id).and_modify(|since| *since = index);
            }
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

    /// The topics to delete now, and the last stored restore point.
    pub(super) fn due(
        &self,
        at: &RestorePointContext<'_>,
        stored: &StoredPoints,
    ) -> (Vec<TopicId>, Option<v1::StoredRestorePoint>) {
        if at.image.pending_deletions().next().is_none() {
            return (Vec::new(), None);
        }
        let is_enabled = ClusterConfigs::of(at.image, &at.settings.static_configs).broker_bool(BACKUP_ENABLE);
        let is_due = |topic: &&TopicImage| {
            let since = self.led_since.get(&topic.id);
            let is_stored = since.is_some_and(|since| stored.have_topic(topic.id, *since));
            is_stored || !needs_restore_point(at.image, is_enabled, topic)
        };
        let due = at.image.pending_deletions().filter(is_due);
        let topics = due.map(|topic| topic.id).take(TOPICS_PER_BATCH).collect();
        (topics, stored.last())
    }
}
