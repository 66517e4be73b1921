//! What comes from a backup: the cluster itself, and topics whose partitions do not have their records yet.

use std::sync::Arc;

use strom_proto::convert::{MalformedField, topic_id, topic_id_bytes};
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{MetadataOffset, TopicId, WallMs};

use super::{Image, ImageError};
use crate::features::{BACKUP_LEVEL, SAFE_MODE_LEVEL};

/// A restore point in the backup of a cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RestoreOrigin {
    /// The cluster that has written the backup.
    pub cluster_id: Arc<str>,
    /// The index of the restore point in the metadata log of that cluster.
    pub index: MetadataOffset,
    pub time: WallMs,
}

/// The restore point that this cluster was created from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RestoredCluster {
    pub origin: RestoreOrigin,
    /// All topics and settings of the restore point have been created.
    pub is_complete: bool,
    /// Only from feature level 10 on.
    pub began_safe_mode: bool,
}

/// Where the partitions of a topic get their records from. For a copy of a topic, it is kept as long as the copy.
#[derive(Clone, PartialEq, Debug)]
pub struct TopicRestore {
    pub origin: RestoreOrigin,
    /// The topic in the backup.
    pub topic: TopicId,
    /// Records that the object store lacks are left out. Otherwise, their partitions are not restored.
    pub allow_missing: bool,
    /// Partitions that were outdated at the restore point may lack their last records.
    pub allow_outdated: bool,
    /// The records come from the trash instead. Of `origin`, only the time matters.
    pub trash: Option<Arc<v1::TrashRestore>>,
}

// The generated `TrashRestore` lacks `Eq`, but contains no floats.
impl Eq for TopicRestore {}

impl RestoredCluster {
    pub fn to_record(&self) -> v1::RestoredClusterRecord {
        v1::RestoredClusterRecord {
            origin: Some(self.origin.to_record()),
            complete: self.is_complete,
            began_safe_mode: self.began_safe_mode,
        }
    }
}

impl RestoreOrigin {
    pub fn from_record(record: &v1::RestoreOrigin) -> Result<Self, MalformedField> {
        if record.cluster_id.is_empty() {
            return Err(MalformedField { field: "cluster_id" });
        }
        Ok(RestoreOrigin {
            cluster_id: Arc::from(record.cluster_id.as_str()),
            index: MetadataOffset(record.index),
            time: WallMs(record.time_ms),
        })
    }

    pub fn to_record(&self) -> v1::RestoreOrigin {
        v1::RestoreOrigin {
            cluster_id: self.cluster_id.to_string(),
            index: self.index.get(),
            time_ms: self.time.0,
        }
    }
}

fn origin(record: Option<&v1::RestoreOrigin>) -> Result<RestoreOrigin, MalformedField> {
    RestoreOrigin::from_record(record.ok_or(MalformedField { field: "origin" })?)
}

impl Image {
    /// The restore point that this cluster was created from, if any.
    pub fn restored_cluster(&self) -> Option<&RestoredCluster> {
        self.restored_cluster.as_deref()
    }

    /// Where the partitions of this topic that are being restored get their records from.
    pub fn topic_restore(&self, id: TopicId) -> Option<&Arc<TopicRestore>> {
        self.topic_restores.get(&id)
    }

    /// All topics with partitions that are being restored, by id.
    pub fn topic_restores(&self) -> impl Iterator<Item = (TopicId, &Arc<TopicRestore>)> {
        self.topic_restores.iter().map(|(id, restore)| (*id, restore))
    }

    /// Whether topics of a restored cluster still lack records. Copies of single topics do not count.
    pub fn is_being_restored(&self) -> bool {
        let mut originals = self.topic_restores().filter(|(id, restore)| restore.topic == *id);
        self.restored_cluster()
            .is_some_and(|restored| !restored.is_complete)
            || originals.next().is_some()
    }

    /// Whether any topic, including copies, does not have the records of a backup on enough replicas yet.
    pub fn has_unfinished_restores(&self) -> bool {
        self.is_being_restored() || self.topics().any(|topic| topic.is_restoring())
    }

    /// Whether the topic refuses writes because it is an unfinished copy. A restored cluster leaves such a copy out, so
    /// it must have no records of its own.
    pub fn awaits_whole_copy(&self, id: TopicId) -> bool {
        self.topic_restore(id).is_some_and(|restore| restore.topic != id)
            && self.feature_level() >= SAFE_MODE_LEVEL
            && self.topic(id).is_some_and(|topic| topic.is_restoring())
    }

    /// Whether `strom.restore.from` pauses deletion. It does so only where safe mode does not protect the restore.
    pub fn is_paused_by_restore_key(&self) -> bool {
        let lacks_safe_mode = |restored: &RestoredCluster| !restored.began_safe_mode;
        self.feature_level() < SAFE_MODE_LEVEL || self.restored_cluster().is_some_and(lacks_safe_mode)
    }

    pub(crate) fn apply_restored_cluster(
        &mut self,
        record: &v1::RestoredClusterRecord,
    ) -> Result<(), ImageError> {
        self.restored_cluster = Some(Arc::new(RestoredCluster {
            origin: origin(record.origin.as_ref())?,
            is_complete: record.complete,
            began_safe_mode: record.began_safe_mode,
        }));
        self.raise_level_in_use(BACKUP_LEVEL);
        Ok(())
    }

    pub(crate) fn apply_topic_restore(&mut self, record: &v1::TopicRestoreRecord) -> Result<(), ImageError> {
        let id = topic_id(&record.topic_id)?;
        if !self.topics.contains_key(&id) {
            return Err(ImageError::UnknownTopic(id));
        }
        if record.origin.is_none() {
            self.topic_restores.remove(&id);
            return Ok(());
        }
        let restore = TopicRestore {
            origin: origin(record.origin.as_ref())?,
            topic: topic_id(&record.source_topic_id)?,
            allow_missing: record.allow_missing,
            allow_outdated: record.allow_outdated,
            trash: record.trash.clone().map(Arc::new),
        };
        self.topic_restores.insert(id, Arc::new(restore));
        self.raise_level_in_use(BACKUP_LEVEL);
        Ok(())
    }

    pub(super) fn restore_records(&self) -> impl Iterator<Item = Record> + '_ {
        let cluster = self
            .restored_cluster()
            .map(|restored| Record::RestoredCluster(restored.to_record()));
        let topics = self.topic_restores();
        cluster
            .into_iter()
            .chain(topics.map(|(id, restore)| topic_restore_record(id, Some(restore))))
            .chain(self.restore_losses.iter().cloned().map(Record::RestoreLoss))
    }
}

/// `None`: all partitions of the topic have their records.
pub(crate) fn topic_restore_record(id: TopicId, restore: Option<&TopicRestore>) -> Record {
    Record::TopicRestore(v1::TopicRestoreRecord {
        topic_id: topic_id_bytes(id),
        origin: restore.map(|restore| restore.origin.to_record()),
        source_topic_id: restore
            .map(|restore| topic_id_bytes(restore.topic))
            .unwrap_or_default(),
        allow_missing: restore.is_some_and(|restore| restore.allow_missing),
        allow_outdated: restore.is_some_and(|restore| restore.allow_outdated),
        trash: restore.and_then(|restore| restore.trash.as_deref()).cloned(),
    })
}
