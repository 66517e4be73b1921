//! How the log of a partition at a restore point is put together.
//!
//! The search begins at the end and goes back, record range by record range, until it reaches the log start. A record is
//! identified by its offset and its leader epoch. If two logs have a record in common, they have all earlier ones in
//! common. So records that an unclean leader election has replaced are never mixed with others, whatever was uploaded
//! since.

use std::ops::Range;

use strom_types::{LeaderEpoch, MetadataOffset, Offset};

use super::increments::IncrementSection;
use super::names::{BackupFolder, FullLogUploadId, IncrementsId};
use super::restore_point::PartitionEnd;
use crate::epochs::{EpochEntry, epoch_at};
use crate::manifest::Manifest;
use crate::names::PartitionFolder;
use crate::segment::RemoteSegment;

/// A section of the partition, and its object.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredSection {
    pub object: IncrementsId,
    pub section: IncrementSection,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PieceObject {
    /// The footer has the aborted transactions and often the producers.
    Segment(RemoteSegment),
    Increments(IncrementsId),
    Copy(FullLogUploadId),
}

impl PieceObject {
    pub fn name(&self, partition: &PartitionFolder, backup: &BackupFolder) -> String {
        match self {
            PieceObject::Segment(segment) => partition.name(segment.id.into()),
            PieceObject::Increments(id) => backup.name((*id).into()),
            PieceObject::Copy(id) => partition.copy_name(*id),
        }
    }
}

/// A part of the log. Its first batch may begin before `start`, and its last one may end after `end`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogPiece {
    pub object: PieceObject,
    /// Bytes of the object: whole batches. Some may be outside of the offsets.
    pub position: u64,
    pub length: u64,
    pub start: Offset,
    /// Exclusive.
    pub end: Offset,
}

/// Some records are not in the object store.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the records with offsets from {} to {} are missing", .offsets.start, .offsets.end)]
pub struct MissingRecords {
    pub offsets: Range<Offset>,
    /// The log after them.
    pub rest: Vec<LogPiece>,
}

/// A part of the log, and the leader epoch of the record before it.
type FoundPiece = (LogPiece, LeaderEpoch);

/// Returns the log of a partition at the restore point `at`, oldest records first. `manifest` is the newest one, and
/// `sections` are all sections of the partition in the increments, in any order. Those of failed restore points do no
/// harm.
pub fn assemble(
    at: MetadataOffset,
    partition: &PartitionEnd,
    manifest: Option<&Manifest>,
    sections: &[StoredSection],
) -> Result<Vec<LogPiece>, MissingRecords> {
    let mut pieces: Vec<LogPiece> = Vec::new();
    let (mut end, mut epoch) = (partition.end, partition.last_epoch);
    let copy_end = partition.copy.map_or(0, |copy| copy.id.end_offset);
    while end > partition.log_start {
        let copy = partition.copy.filter(|copy| copy.id.end_offset == end);
        let found = if let Some(copy) = copy {
            let piece = LogPiece {
                object: PieceObject::Copy(copy.id),
                position: 0,
                length: copy.bytes,
                start: partition.log_start,
                end,
            };
            Some((piece, LeaderEpoch::NONE))
        } else {
            let segment = manifest
                .filter(|_| !partition.is_compacted)
                .and_then(|manifest| segment_before(manifest, end, epoch));
            let usable = sections.iter().filter(|stored| {
                stored.object.index <= at
                    && stored.object.compacted == partition.is_compacted
                    && stored.section.base_offset >= copy_end
            });
            segment.or_else(|| section_before(usable, end, epoch))
        };
        let Some((mut piece, previous_epoch)) = found else {
            let offsets = last_known_end(partition, manifest, sections, end)..end;
            pieces.reverse();
            return Err(MissingRecords {
                offsets,
                rest: pieces,
            });
        };
        piece.start = piece.start.max(partition.log_start);
        (end, epoch) = (piece.start, previous_epoch);
        pieces.push(piece);
    }
    pieces.reverse();
    Ok(pieces)
}

/// Whether the history has the epoch at this offset, as far as both are known.
fn agrees(history: &[EpochEntry], offset: Offset, epoch: LeaderEpoch) -> bool {
    let known = epoch_at(history, offset);
    known == epoch || known == LeaderEpoch::NONE || epoch == LeaderEpoch::NONE
}

/// The segment with the last record before `end`, which has this leader epoch.
fn segment_before(manifest: &Manifest, end: Offset, epoch: LeaderEpoch) -> Option<FoundPiece> {
    let retired = manifest.retired.iter();
    let retired = retired.map(|retired| (&retired.segment, retired.leader_epochs.as_slice()));
    let live = manifest.segments.iter();
    let live = live.map(|segment| (segment, manifest.leader_epochs.as_slice()));
    // Segments of the log usually have the records, and the newest ones usually come last.
    let mut all = live.rev().chain(retired.rev());
    let (segment, history) = all.find(|(segment, history)| {
        segment.id.base_offset < end && end <= segment.end_offset && agrees(history, end - 1, epoch)
    })?;
    let start = segment.id.base_offset;
    let piece = LogPiece {
        object: PieceObject::Segment(*segment),
        position: 0,
        length: segment.records_len,
        start,
        end,
    };
    Some((piece, epoch_at(history, start - 1)))
}

/// The longest section with the last record before `end`. Compaction may have removed records of a section because of
/// its last ones, so a section of a compacted log is used as a whole.
fn section_before<'a>(
    sections: impl Iterator<Item = &'a StoredSection>,
    end: Offset,
    epoch: LeaderEpoch,
) -> Option<FoundPiece> {
    let usable = sections.filter(|StoredSection { object, section }| {
        let ends_well = match object.compacted {
            true => section.end_offset == end,
            false => section.end_offset >= end,
        };
        section.base_offset < end && ends_well && agrees(&section.leader_epochs, end - 1, epoch)
    });
    let stored = usable.min_by_key(|stored| (stored.section.base_offset, stored.object))?;
    let section = &stored.section;
    let piece = LogPiece {
        object: PieceObject::Increments(stored.object),
        position: section.position,
        length: section.length,
        start: section.base_offset,
        end,
    };
    Some((piece, epoch_at(&section.leader_epochs, section.base_offset - 1)))
}

/// Where the records before the missing ones end.
fn last_known_end(
    partition: &PartitionEnd,
    manifest: Option<&Manifest>,
    sections: &[StoredSection],
    before: Offset,
) -> Offset {
    let segments = manifest.into_iter().flat_map(|manifest| {
        let retired = manifest.retired.iter().map(|retired| &retired.segment);
        manifest.segments.iter().chain(retired)
    });
    let ends = segments
        .map(|segment| segment.end_offset)
        .chain(sections.iter().map(|stored| stored.section.end_offset))
        .chain(partition.copy.map(|copy| copy.id.end_offset));
    let last = ends.filter(|end| *end < before).max();
    last.unwrap_or(0).max(partition.log_start)
}

#[cfg(test)]
mod tests;
