//! What the active controller knows about the restore points in the object store.

use std::collections::BTreeSet;

use strom_proto::v1;
use strom_types::{MetadataOffset, TopicId, WallMs};

use crate::image::Image;

/// If nothing changes, restore points have this distance. They prove that backups work.
const UNCHANGED_MAX_MS: i64 = 3_600_000;

/// A restore point in the object store, or on its way there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct StoredPoint {
    pub(super) id: v1::StoredRestorePoint,
    /// `None` if it is unknown, after a change of the active controller.
    pub(super) metadata: Option<MetadataOffset>,
}

#[derive(Default)]
pub(super) struct StoredPoints {
    last: Option<StoredPoint>,
    /// Until this time, nothing had changed since `last`.
    unchanged_until: Option<WallMs>,
    /// The partitions that are outdated in `last`, although they had a leader.
    postponed: Option<v1::PostponedPartitions>,
    /// Those of their topics whose deletion is pending.
    postponed_deletions: BTreeSet<TopicId>,
}

impl StoredPoints {
    /// Only the next record says whether the last restore point of the former controller was stored.
    pub(super) fn new(image: &Image) -> Self {
        let stored = image.restore_point().and_then(|last| last.stored);
        StoredPoints {
            last: stored.map(|id| StoredPoint { id, metadata: None }),
            ..StoredPoints::default()
        }
    }

    pub(super) fn add(&mut self, point: StoredPoint, report: v1::RestorePointStored) {
        if self.last.is_none_or(|last| last.id.index < point.id.index) {
            let topics = report.postponed_deletion_topic_ids.iter();
            *self = StoredPoints {
                last: Some(point),
                unchanged_until: None,
                postponed_deletions: topics.filter_map(|id| TopicId::from_slice(id)).collect(),
                postponed: report.postponed,
            };
        }
    }

    pub(super) fn last(&self) -> Option<v1::StoredRestorePoint> {
        self.last.map(|last| last.id)
    }

    pub(super) fn postponed(&self) -> Option<&v1::PostponedPartitions> {
        self.postponed.as_ref()
    }

    /// Whether the last restore point is later than `since`, and has postponed no partition of this topic. The topic's
    /// deletion must have been pending since then.
    pub(super) fn have_topic(&self, topic: TopicId, since: MetadataOffset) -> bool {
        self.last().is_some_and(|id| id.index > since.get()) && !self.postponed_deletions.contains(&topic)
    }

    /// Call this if no log has changed. Returns whether the last restore point still holds: it has the same metadata, and
    /// is not too old.
    pub(super) fn extend(&mut self, metadata: MetadataOffset, wall: WallMs) -> bool {
        let holds = self.last.is_some_and(|last| {
            let age = wall.0.saturating_sub(last.id.time_ms);
            last.metadata == Some(metadata) && (0..UNCHANGED_MAX_MS).contains(&age)
        });
        if holds {
            self.unchanged_until = Some(wall);
        }
        holds
    }

    /// Until when the last restore point is known to be exact.
    pub(super) fn exact_until(&self) -> Option<WallMs> {
        self.unchanged_until.or(self.last().map(|id| WallMs(id.time_ms)))
    }
}
