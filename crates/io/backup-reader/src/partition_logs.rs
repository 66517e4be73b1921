//! The logs of many partitions at one restore point.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use futures::{StreamExt, stream};
use strom_backup::{
    BackupObjectId, INDEX_TAIL_BYTES, IncrementsId, IncrementsIndex, RestorePoint, StoredSection,
};
use strom_object_store::{ObjectInfo, ObjectStore};
use strom_types::{BrokerId, MetadataOffset, TopicIdPartition};
use uuid::Uuid;

use crate::backup::Backup;
use crate::error::BackupError;

/// Maximum number of requests at the same time.
pub(crate) const REQUESTS_MAX: usize = 32;

/// Maximum number of sections in memory, which takes about 200 MB. Busy compacted partitions have thousands each.
const SECTIONS_MAX: usize = 1_000_000;

/// Finds the records of partitions that are not in a segment yet.
pub struct PartitionLogs {
    pub(crate) backup: Backup,
    pub(crate) point: RestorePoint,
    wanted: BTreeSet<TopicIdPartition>,
    sections: BTreeMap<TopicIdPartition, Vec<StoredSection>>,
    section_count: usize,
    damaged: Vec<BackupError>,
}

impl PartitionLogs {
    /// Reads the indexes of all increments that the wanted partitions need. If they do not fit into memory, some of the
    /// partitions are left out ([`covers`](Self::covers)), but never all.
    pub async fn open(
        backup: Backup,
        point: RestorePoint,
        wanted: BTreeSet<TopicIdPartition>,
    ) -> Result<Self, BackupError> {
        let mut logs = PartitionLogs {
            backup,
            point,
            wanted,
            sections: BTreeMap::new(),
            section_count: 0,
            damaged: Vec::new(),
        };
        for compacted in [false, true] {
            let objects = logs.increments(compacted).await?;
            let backup = logs.backup.clone();
            let indexes = stream::iter(objects).map(|(id, object)| {
                let backup = &backup;
                async move { (id, read_index(backup, &object).await) }
            });
            let mut indexes = indexes.buffer_unordered(REQUESTS_MAX);
            while let Some((id, index)) = indexes.next().await {
                match index {
                    Ok(index) => {
                        logs.add(id, index);
                        logs.limit(SECTIONS_MAX);
                    }
                    // The cleanup has deleted it. Manifests are read later, so they have its records.
                    Err(error) if error.is_not_found() => {}
                    // If somebody needs it, its records are reported as missing.
                    Err(error) if error.is_unreadable() => logs.damaged.push(error),
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(logs)
    }

    /// Whether the logs of this partition can be read. Open the others again.
    pub fn covers(&self, partition: TopicIdPartition) -> bool {
        self.wanted.contains(&partition)
    }

    /// Removes the partitions that it [`covers`](Self::covers) from `keys`, and returns them.
    pub fn take_covered(&self, keys: &mut VecDeque<TopicIdPartition>) -> VecDeque<TopicIdPartition> {
        let (covered, others) = keys.drain(..).partition(|key| self.covers(*key));
        *keys = others;
        covered
    }

    /// The restore point.
    pub fn point(&self) -> &RestorePoint {
        &self.point
    }

    /// The object store with the backup.
    pub fn store(&self) -> &ObjectStore {
        &self.backup.store
    }

    /// Why indexes of increments could not be read.
    pub fn damaged(&self) -> &[BackupError] {
        &self.damaged
    }

    pub(crate) fn sections(&self, partition: TopicIdPartition) -> &[StoredSection] {
        self.sections.get(&partition).map_or(&[], Vec::as_slice)
    }

    fn add(&mut self, id: IncrementsId, index: IncrementsIndex) {
        for section in index.sections {
            if self.wanted.contains(&section.partition) {
                let sections = self.sections.entry(section.partition).or_default();
                sections.push(StoredSection { object: id, section });
                self.section_count += 1;
            }
        }
    }

    /// Leaves out half of the partitions until the sections of the others are few enough.
    pub(crate) fn limit(&mut self, sections_max: usize) {
        while self.section_count > sections_max && self.wanted.len() > 1 {
            let Some(middle) = self.wanted.iter().nth(self.wanted.len() / 2).copied() else {
                return;
            };
            drop(self.wanted.split_off(&middle));
            let left_out = self.sections.split_off(&middle);
            self.section_count -= left_out.values().map(Vec::len).sum::<usize>();
        }
    }

    /// The objects of the restore points from which on a wanted partition needs increments.
    async fn increments(&self, compacted: bool) -> Result<Vec<(IncrementsId, ObjectInfo)>, BackupError> {
        let partitions = self.point.partitions.iter();
        let firsts = partitions
            .filter(|(key, end)| end.is_compacted == compacted && self.wanted.contains(key))
            .filter_map(|(_, end)| end.first_increment);
        let Some(first) = firsts.min() else {
            return Ok(Vec::new());
        };
        let needed = first..=self.point.id.index;
        let folder = &self.backup.folder;
        let earlier = IncrementsId {
            index: MetadataOffset(first.get().saturating_sub(1)),
            broker: BrokerId(0),
            uuid: Uuid::nil(),
            compacted,
        };
        let store = &self.backup.store;
        let mut listing = store.list_after(&folder.increments(compacted), &folder.name(earlier.into()));
        let mut objects = Vec::new();
        while let Some(page) = listing.next_page().await? {
            objects.extend(
                page.into_iter()
                    .filter_map(|object| match folder.parse(&object.name) {
                        Some(BackupObjectId::Increments(id)) if needed.contains(&id.index) => {
                            Some((id, object))
                        }
                        _ => None,
                    }),
            );
        }
        Ok(objects)
    }

    /// The index of the restore point in its cluster's metadata log.
    pub(crate) fn index(&self) -> MetadataOffset {
        self.point.id.index
    }
}

/// Reads the index at the end of an object with increments.
pub async fn read_index(backup: &Backup, object: &ObjectInfo) -> Result<IncrementsIndex, BackupError> {
    let damaged = |error| BackupError::Format {
        name: object.name.clone(),
        error,
    };
    let tail_start = object.bytes.saturating_sub(INDEX_TAIL_BYTES);
    let tail = backup
        .store
        .get_range(&object.name, tail_start..object.bytes)
        .await?;
    let range = IncrementsIndex::locate(object.bytes, &tail).map_err(damaged)?;
    let index = match range.start.checked_sub(tail_start) {
        Some(begins) => {
            let begins = usize::try_from(begins).unwrap_or(usize::MAX);
            let ends = usize::try_from(range.end.saturating_sub(tail_start)).unwrap_or(usize::MAX);
            // Both are within the tail, as `locate` has checked.
            tail.slice(begins.min(tail.len())..ends.min(tail.len()))
        }
        None => backup.store.get_range(&object.name, range).await?,
    };
    IncrementsIndex::decode(&index).map_err(damaged)
}
