//! The last restore point in the metadata log.

use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_types::{MetadataOffset, TopicIdPartition, WallMs};

use super::Image;
use crate::features::BACKUP_LEVEL;

/// The last moment at which all high watermarks stood still.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RestorePointImage {
    pub index: MetadataOffset,
    pub time: WallMs,
    /// Other metadata has not changed between this index and the restore point.
    pub metadata: MetadataOffset,
    /// The last restore point that is known to be in the object store.
    pub stored: Option<v1::StoredRestorePoint>,
}

impl RestorePointImage {
    pub(crate) fn to_record(self) -> v1::RestorePointRecord {
        v1::RestorePointRecord {
            time_ms: self.time.0,
            metadata_index: self.metadata.get(),
            stored: self.stored,
            index: self.index.get(),
        }
    }
}

impl Image {
    /// The last restore point, whether it was stored or not. `None` if the cluster never had backups.
    pub fn restore_point(&self) -> Option<RestorePointImage> {
        self.restore_point
    }

    /// Whether another run of this cluster has written a restore point, before the cluster returned to older disks. The
    /// image must be at least as new as the listing. A recovery of the controllers gives up such restore points.
    pub fn lacks_restore_point(&self, found: &v1::FoundRestorePoint) -> bool {
        let index = MetadataOffset(found.id.unwrap_or_default().index);
        // A restore point is written only after its record is committed.
        let is_ahead = self.restore_point.is_none_or(|last| last.index < index);
        let is_given_up = index.timeline() < self.index.timeline();
        let lineage = &self.safeguards.lineage;
        is_ahead && !is_given_up
            || found
                .position
                .is_some_and(|position| lineage.contradicts(position.into()))
    }

    /// What the writer reports of the restore point at this image's index. `outdated` are its outdated partitions, in order.
    pub fn stored_report(&self, outdated: impl Iterator<Item = TopicIdPartition>) -> v1::RestorePointStored {
        let has_leader =
            |key: &TopicIdPartition| self.partition(*key).is_some_and(|state| state.leader.is_some());
        let postponed: Vec<TopicIdPartition> = outdated.filter(has_leader).collect();
        let mut deletions: Vec<_> = postponed.iter().map(|key| key.topic_id).collect();
        deletions.dedup();
        deletions.retain(|id| self.is_deletion_pending(*id));
        v1::RestorePointStored {
            postponed: postponed.first().map(|key| v1::PostponedPartitions {
                count: u32::try_from(postponed.len()).unwrap_or(u32::MAX),
                example: format!(
                    "{}-{}",
                    self.topic(key.topic_id).map_or("", |topic| &topic.name),
                    key.partition
                ),
            }),
            postponed_deletion_topic_ids: deletions.into_iter().map(topic_id_bytes).collect(),
        }
    }

    pub(crate) fn apply_restore_point(&mut self, record: &v1::RestorePointRecord) {
        let index = match record.index {
            0 => self.index,
            of_snapshot => MetadataOffset(of_snapshot),
        };
        self.restore_point = Some(RestorePointImage {
            index,
            time: WallMs(record.time_ms),
            metadata: MetadataOffset(record.metadata_index),
            stored: record.stored,
        });
        self.raise_level_in_use(BACKUP_LEVEL);
    }
}
