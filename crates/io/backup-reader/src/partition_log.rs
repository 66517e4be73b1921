//! The log of one partition at a restore point.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use strom_object_store::ObjectStore;
use strom_remote_log::backup::{
    FullLogUploadId, LogPiece, MissingRecords, PartitionEnd, PieceObject, assemble,
};
use strom_remote_log::{
    MANIFEST_BYTES_MAX, Manifest, ManifestId, ObjectId, PartitionFolder, RemoteSegment, SegmentId,
};
use strom_types::{LeaderEpoch, Offset, TopicIdPartition};

use crate::error::BackupError;
use crate::partition_logs::PartitionLogs;
use crate::record_reader::RecordReader;

/// If the newest manifest is damaged, the one before it is used.
const MANIFESTS_TRIED: usize = 2;

/// The records of a partition at a restore point.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionLog {
    pub partition: TopicIdPartition,
    pub end: PartitionEnd,
    /// Oldest records first, with the names of their objects.
    pieces: Vec<(String, LogPiece)>,
    /// Offsets whose records are not in the object store.
    pub missing: Vec<Range<Offset>>,
}

impl PartitionLogs {
    /// Finds the records of a partition. A partition that the restore point does not have is empty.
    pub async fn partition(&self, partition: TopicIdPartition) -> Result<PartitionLog, BackupError> {
        let Some(end) = self.point.partitions.get(&partition) else {
            return Ok(PartitionLog {
                partition,
                end: PartitionEnd {
                    log_start: 0,
                    end: 0,
                    last_epoch: LeaderEpoch::NONE,
                    first_increment: None,
                    is_compacted: false,
                    copy: None,
                    is_outdated: false,
                },
                pieces: Vec::new(),
                missing: Vec::new(),
            });
        };
        let (mut missing, mut pieces) = (Vec::new(), Vec::new());
        if end.log_start < end.end {
            let folder = self.backup.partition_folder(partition);
            let objects = StoredObjects::list(&self.backup.store, &folder).await?;
            let manifest = objects.newest_manifest(&self.backup.store, &folder).await?;
            let found = self.find(
                partition,
                objects.without_missing_copy(end),
                manifest.as_ref(),
                &mut missing,
            );
            let named = |piece: LogPiece| (piece.object.name(&folder, &self.backup.folder), piece);
            pieces = found.into_iter().map(named).collect();
        }
        Ok(PartitionLog {
            partition,
            end: end.clone(),
            pieces,
            missing,
        })
    }

    /// All records that exist, oldest first.
    fn find(
        &self,
        partition: TopicIdPartition,
        mut end: PartitionEnd,
        manifest: Option<&Manifest>,
        missing: &mut Vec<Range<Offset>>,
    ) -> Vec<LogPiece> {
        let mut parts = Vec::new();
        loop {
            match assemble(self.index(), &end, manifest, self.sections(partition)) {
                Ok(pieces) => {
                    parts.push(pieces);
                    break;
                }
                Err(MissingRecords { offsets, rest }) => {
                    parts.push(rest);
                    // Continue with the records before the missing ones.
                    (end.end, end.last_epoch) = (offsets.start, LeaderEpoch::NONE);
                    missing.push(offsets);
                }
            }
        }
        missing.reverse();
        parts.into_iter().rev().flatten().collect()
    }
}

impl PartitionLog {
    /// Size of the records in the object store.
    pub fn bytes(&self) -> u64 {
        self.pieces.iter().map(|(_, piece)| piece.length).sum()
    }

    /// The names of the first objects, as far as they are whole segments without a gap between them.
    pub fn segments(&self) -> impl Iterator<Item = (&str, RemoteSegment)> {
        let mut end = None;
        self.pieces
            .iter()
            .map_while(move |(name, piece)| match piece.object {
                PieceObject::Segment(segment)
                    if piece.end == segment.end_offset && end.is_none_or(|end| end == piece.start) =>
                {
                    end = Some(piece.end);
                    Some((name.as_str(), segment))
                }
                _ => None,
            })
    }

    /// Reads the records from an offset on, oldest first. The first batch may begin earlier.
    pub fn records(&self, logs: &PartitionLogs, from: Offset) -> RecordReader {
        let pieces = self.pieces.iter().filter(|(_, piece)| piece.end > from);
        let pieces = pieces.map(|(name, piece)| {
            let start = piece.start.max(from);
            (name.clone(), LogPiece { start, ..*piece })
        });
        RecordReader::new(logs.backup.store.clone(), pieces.collect())
    }
}

/// The objects that a partition has.
#[derive(Default)]
struct StoredObjects {
    /// With their sizes.
    segments: BTreeMap<SegmentId, u64>,
    manifests: BTreeSet<ManifestId>,
    copies: BTreeMap<FullLogUploadId, u64>,
}

impl StoredObjects {
    async fn list(store: &ObjectStore, folder: &PartitionFolder) -> Result<Self, BackupError> {
        let mut objects = StoredObjects::default();
        let mut listing = store.list(folder.as_str());
        while let Some(page) = listing.next_page().await? {
            for object in page {
                match folder.parse(&object.name) {
                    Some(ObjectId::Segment(id)) => drop(objects.segments.insert(id, object.bytes)),
                    Some(ObjectId::Manifest(id)) => drop(objects.manifests.insert(id)),
                    None => {
                        let copy = folder.parse_copy(&object.name);
                        objects.copies.extend(copy.map(|id| (id, object.bytes)));
                    }
                }
            }
        }
        Ok(objects)
    }

    /// The newest readable manifest, without segments whose objects are missing or cut.
    async fn newest_manifest(
        &self,
        store: &ObjectStore,
        folder: &PartitionFolder,
    ) -> Result<Option<Manifest>, BackupError> {
        for id in self.manifests.iter().rev().take(MANIFESTS_TRIED) {
            let content = match store.get(&folder.name((*id).into()), MANIFEST_BYTES_MAX).await {
                Ok(content) => content,
                // The leader has replaced it, or it is damaged.
                Err(error) if BackupError::from(error.clone()).is_damage() => continue,
                Err(error) => return Err(error.into()),
            };
            if let Ok(mut manifest) = Manifest::decode(&content) {
                let exists = |id: SegmentId, bytes: u64| self.segments.get(&id) == Some(&bytes);
                manifest
                    .segments
                    .retain(|segment| exists(segment.id, segment.object_len));
                manifest
                    .retired
                    .retain(|retired| exists(retired.segment.id, retired.segment.object_len));
                return Ok(Some(manifest));
            }
        }
        Ok(None)
    }

    fn without_missing_copy(&self, end: &PartitionEnd) -> PartitionEnd {
        let exists = end.copy.is_some_and(|copy| {
            self.copies
                .get(&copy.id)
                .is_some_and(|bytes| *bytes >= copy.bytes)
        });
        PartitionEnd {
            copy: end.copy.filter(|_| exists),
            ..end.clone()
        }
    }
}
