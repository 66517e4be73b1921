//! The objects in the object store.

use std::collections::BTreeMap;

use bytes::Bytes;
use strom_backup::{BackupObjectId, FullLogUploadId, RestorePoint, RestorePointId, StoredSection};
use strom_types::{MetadataOffset, TopicIdPartition, WallMs};

use crate::disk::Entries;
use crate::message::{Object, ObjectName};

#[derive(Default)]
pub(crate) struct Bucket {
    /// With their modification times.
    pub(crate) objects: BTreeMap<ObjectName, (Object, WallMs)>,
}

impl Bucket {
    pub(crate) fn get(&self, name: ObjectName) -> Option<&Object> {
        self.objects.get(&name).map(|(object, _)| object)
    }

    pub(crate) fn restore_point(&self, id: RestorePointId) -> Option<RestorePoint> {
        self.get(ObjectName::Backup(id.into()))?.restore_point()
    }

    pub(crate) fn restore_points(&self) -> impl Iterator<Item = RestorePointId> {
        self.objects.keys().filter_map(ObjectName::restore_point)
    }

    /// The last restore point.
    pub(crate) fn newest(&self) -> Option<RestorePoint> {
        self.restore_point(self.restore_points().max()?)
    }

    pub(crate) fn metadata(&self, index: MetadataOffset) -> Option<&Bytes> {
        match self.get(ObjectName::Backup(BackupObjectId::Metadata(index)))? {
            Object::Encoded(content) => Some(content),
            Object::Increments(_) | Object::Copy(_) => None,
        }
    }

    pub(crate) fn log_copy(&self, key: TopicIdPartition, id: FullLogUploadId) -> Option<&Entries> {
        match self.get(ObjectName::Copy(key, id))? {
            Object::Copy(entries) => Some(entries),
            Object::Encoded(_) | Object::Increments(_) => None,
        }
    }

    /// The increments of a partition with their records.
    pub(crate) fn sections(&self, key: TopicIdPartition) -> Vec<(StoredSection, &Entries)> {
        let increments = self
            .objects
            .iter()
            .filter_map(|(name, (object, _))| match (name, object) {
                (ObjectName::Backup(BackupObjectId::Increments(id)), Object::Increments(sections)) => {
                    Some((*id, sections))
                }
                _ => None,
            });
        let mut found = Vec::new();
        for (object, sections) in increments {
            for (section, entries) in sections.iter().filter(|(section, _)| section.partition == key) {
                let section = section.clone();
                found.push((StoredSection { object, section }, entries));
            }
        }
        found
    }
}
