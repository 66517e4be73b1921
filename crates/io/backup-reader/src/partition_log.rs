//! The log of one partition at a restore point.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use futures::{StreamExt, stream};
use strom_backup::{
    CopyFolder, FullLogUploadId, LogPiece, PartitionEnd, PieceObject, RestorePoint, StoredSection,
    assemble_existing,
};
use strom_object_store::{Error as StoreError, ObjectInfo, ObjectStore};
use strom_remote_log::{
    MANIFEST_BYTES_MAX, Manifest, ManifestId, ObjectId, PartitionFolder, RemoteSegment, SegmentId,
};
use strom_types::{Offset, TopicIdPartition};

use crate::backup::Backup;
use crate::error::BackupError;
use crate::partition_logs::{PartitionLogs, REQUESTS_MAX, read_index};

/// If the newest manifest is damaged, the one before it is used.
const MANIFESTS_TRIED: usize = 2;
/// Listings of a partition that may give different results before the attempt is given up.
const LISTINGS_MAX: usize = 5;

/// The records of a partition at a restore point.
#[derive(Clone, Debug)]
pub struct PartitionLog {
    pub partition: TopicIdPartition,
    pub end: PartitionEnd,
    /// Oldest records first.
    pub(crate) pieces: Vec<StoredPiece>,
    /// Offsets whose records are not in the object store, in ascending order.
    pub missing: Vec<Range<Offset>>,
    /// Why manifests could not be read. Records that only they list are `missing`.
    pub damaged: Vec<BackupError>,
}

/// A piece of a log, and the name of its object.
#[derive(Clone, Debug)]
pub(crate) struct StoredPiece {
    pub(crate) name: String,
    pub(crate) piece: LogPiece,
    /// The last offset of each batch in its bytes is among these.
    pub(crate) written: Range<Offset>,
    /// All its bytes, if they were read together with those of other partitions.
    pub(crate) content: Option<Bytes>,
}

impl PartitionLogs {
    /// Finds the log of each of these partitions, in their order, without reading records.
    pub async fn find_each(
        backup: &Backup,
        point: &RestorePoint,
        mut keys: VecDeque<TopicIdPartition>,
        mut on_log: impl FnMut(Result<PartitionLog, BackupError>),
    ) -> Result<(), BackupError> {
        while !keys.is_empty() {
            let logs = Self::open(backup.clone(), point.clone(), keys.iter().copied().collect()).await?;
            let found = stream::iter(logs.take_covered(&mut keys)).map(|key| logs.partition(key));
            let mut found = found.buffered(REQUESTS_MAX);
            while let Some(log) = found.next().await {
                on_log(log);
            }
        }
        Ok(())
    }

    /// Finds the records of a partition, usually with one listing and one manifest. A partition that the restore point
    /// does not have is empty.
    pub async fn partition(&self, partition: TopicIdPartition) -> Result<PartitionLog, BackupError> {
        self.find(partition, self.sections(partition)).await
    }

    /// The partition's leader may replace its manifest meanwhile. So records count as missing only if two listings in a
    /// row agree on them.
    pub(crate) async fn find(
        &self,
        partition: TopicIdPartition,
        sections: &[StoredSection],
    ) -> Result<PartitionLog, BackupError> {
        let mut missing_before = Vec::new();
        for _ in 0..LISTINGS_MAX {
            let mut log = self.find_once(partition, sections).await?;
            let is_replaced = log.damaged.iter().any(BackupError::is_not_found);
            if log.missing.is_empty() || (log.missing == missing_before && !is_replaced) {
                log.damaged.retain(|error| !error.is_not_found());
                return Ok(log);
            }
            missing_before = if is_replaced { Vec::new() } else { log.missing };
        }
        let cause = format!("the objects of partition {partition} keep changing");
        Err(StoreError::Unavailable { cause }.into())
    }

    async fn find_once(
        &self,
        partition: TopicIdPartition,
        sections: &[StoredSection],
    ) -> Result<PartitionLog, BackupError> {
        let end = self
            .point
            .partitions
            .get(&partition)
            .cloned()
            .unwrap_or(PartitionEnd::empty(0));
        let (store, folder) = (&self.backup.store, self.backup.partition_folder(partition));
        let has_objects = end.log_start < end.end && (!end.is_compacted || end.copy.is_some());
        let objects = match has_objects {
            true => StoredObjects::list(store, &folder).await?,
            false => StoredObjects::default(),
        };
        let mut damaged = Vec::new();
        let manifest = match end.is_compacted {
            true => None,
            false => objects.newest_manifest(store, &folder, &mut damaged).await?,
        };
        let existing = objects
            .without_missing_copy(&self.backup, partition, &end)
            .await?;
        let log = assemble_existing(self.index(), &existing, manifest.as_ref(), sections);
        let section_offsets = sections.iter().map(|StoredSection { object, section }| {
            let place = (*object, section.position, section.length);
            (place, section.base_offset..section.end_offset)
        });
        let section_offsets: BTreeMap<_, _> = section_offsets.collect();
        let written = |piece: &LogPiece| match piece.object {
            // An unclean leader election may have lowered its end offset since.
            PieceObject::Segment(segment) => segment.id.base_offset..Offset::MAX,
            PieceObject::Copy(id) => 0..id.end_offset,
            PieceObject::Increments(id) => {
                let offsets = section_offsets.get(&(id, piece.position, piece.length));
                offsets.cloned().unwrap_or(0..Offset::MAX)
            }
        };
        let named = |piece: LogPiece| StoredPiece {
            name: piece.object.name(&folder, &self.backup.folder),
            written: written(&piece),
            piece,
            content: None,
        };
        Ok(PartitionLog {
            partition,
            end,
            pieces: log.pieces.into_iter().map(named).collect(),
            missing: log.missing,
            damaged,
        })
    }
}

impl PartitionLog {
    /// Size of the records in the object store.
    pub fn bytes(&self) -> u64 {
        self.pieces.iter().map(|stored| stored.piece.length).sum()
    }

    /// The error of the first archived object among the oldest `objects_max` segments or copies. Listings do not show
    /// whether an object is archived, so this reads one byte of each. Increments were read for their indexes.
    pub async fn first_archived(
        &self,
        logs: &PartitionLogs,
        objects_max: usize,
    ) -> Result<Option<BackupError>, BackupError> {
        let mut names = Vec::new();
        for stored in &self.pieces {
            if names.len() < objects_max && !matches!(stored.piece.object, PieceObject::Increments(_)) {
                names.push(&stored.name);
            }
        }
        for name in names {
            match logs
                .store()
                .get_range(name, 0..1)
                .await
                .map_err(BackupError::from)
            {
                Err(error) if error.is_archived() => return Ok(Some(error)),
                // The cluster may have replaced the object since it was listed.
                Err(error) if !error.is_not_found() => return Err(error),
                _ => {}
            }
        }
        Ok(None)
    }

    /// The names of the first objects, as far as they are whole segments without a gap between them.
    pub fn segments(&self) -> impl Iterator<Item = (&str, RemoteSegment)> {
        let mut end = None;
        self.pieces
            .iter()
            .map_while(move |StoredPiece { name, piece, .. }| match piece.object {
                PieceObject::Segment(segment)
                    if piece.end == segment.end_offset && end.is_none_or(|end| end == piece.start) =>
                {
                    end = Some(piece.end);
                    Some((name.as_str(), segment))
                }
                _ => None,
            })
    }
}

/// The objects that a partition has.
#[derive(Default)]
struct StoredObjects {
    /// With their sizes.
    segments: BTreeMap<SegmentId, u64>,
    manifests: BTreeSet<ManifestId>,
    copies: BTreeMap<FullLogUploadId, ObjectInfo>,
}

impl StoredObjects {
    async fn list(store: &ObjectStore, folder: &PartitionFolder) -> Result<Self, BackupError> {
        let mut objects = StoredObjects::default();
        let copy_folder = CopyFolder::new(folder);
        let mut listing = store.list(folder.as_str());
        while let Some(page) = listing.next_page().await? {
            for object in page {
                match folder.parse(&object.name) {
                    Some(ObjectId::Segment(id)) => drop(objects.segments.insert(id, object.bytes)),
                    Some(ObjectId::Manifest(id)) => drop(objects.manifests.insert(id)),
                    None => {
                        let copy = copy_folder.parse(&object.name);
                        objects.copies.extend(copy.map(|id| (id, object)));
                    }
                }
            }
        }
        Ok(objects)
    }

    /// The newest readable manifest, without segments whose objects are missing or cut. Adds the errors of newer ones
    /// to `damaged`.
    async fn newest_manifest(
        &self,
        store: &ObjectStore,
        folder: &PartitionFolder,
        damaged: &mut Vec<BackupError>,
    ) -> Result<Option<Manifest>, BackupError> {
        for id in self.manifests.iter().rev().take(MANIFESTS_TRIED) {
            match read_manifest(store, folder.name((*id).into())).await {
                Ok(mut manifest) => {
                    let exists = |id: SegmentId, bytes: u64| self.segments.get(&id) == Some(&bytes);
                    manifest
                        .segments
                        .retain(|segment| exists(segment.id, segment.object_len));
                    manifest
                        .retired
                        .retain(|retired| exists(retired.segment.id, retired.segment.object_len));
                    return Ok(Some(manifest));
                }
                Err(error) if error.is_unreadable() => damaged.push(error),
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// A copy also counts as missing if the index at its end describes other records.
    async fn without_missing_copy(
        &self,
        backup: &Backup,
        partition: TopicIdPartition,
        end: &PartitionEnd,
    ) -> Result<PartitionEnd, BackupError> {
        let mut existing = end.clone();
        if let Some(copy) = existing.copy.take()
            && let Some(object) = self
                .copies
                .get(&copy.id)
                .filter(|object| object.bytes >= copy.bytes)
        {
            let expected = (partition, copy.id.end_offset, copy.bytes);
            let is_other = match read_index(backup, object).await {
                Ok(index) => index
                    .sections
                    .iter()
                    .any(|one| (one.partition, one.end_offset, one.length) != expected),
                // A restore needs only the records, and their reader reports its own errors.
                Err(error) if error.is_unreadable() => false,
                Err(error) => return Err(error),
            };
            existing.copy = (!is_other).then_some(copy);
        }
        Ok(existing)
    }
}

async fn read_manifest(store: &ObjectStore, name: String) -> Result<Manifest, BackupError> {
    let content = store.get(&name, MANIFEST_BYTES_MAX).await?;
    Manifest::decode(&content).map_err(|error| BackupError::Format { name, error })
}
