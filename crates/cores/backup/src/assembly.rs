//! How the log of a partition at a restore point is put together.
//!
//! The search begins at the end and goes back, record range by record range, until it reaches the log start. A record is
//! identified by its offset and its leader epoch. If two logs have a record in common, they have all earlier ones in
//! common. So records that an unclean leader election has replaced are never mixed with others, whatever was uploaded
//! since.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};

use strom_remote_log::epochs::{EpochEntry, epoch_at};
use strom_remote_log::{Manifest, PartitionFolder, RemoteSegment};
use strom_types::{LeaderEpoch, MetadataOffset, Offset};

use crate::increments::IncrementSection;
use crate::names::{BackupFolder, CopyFolder, FullLogUploadId, IncrementsId};
use crate::restore_point::PartitionEnd;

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
            PieceObject::Copy(id) => CopyFolder::new(partition).name(*id),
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
}

/// What the object store has of a log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AssembledLog {
    /// Oldest records first.
    pub pieces: Vec<LogPiece>,
    /// Offsets that no piece has, in ascending order.
    pub missing: Vec<Range<Offset>>,
}

/// Like [`assemble_existing`], but fails with the newest records that are missing.
pub fn assemble(
    at: MetadataOffset,
    partition: &PartitionEnd,
    manifest: Option<&Manifest>,
    sections: &[StoredSection],
) -> Result<Vec<LogPiece>, MissingRecords> {
    let mut log = assemble_existing(at, partition, manifest, sections);
    match log.missing.pop() {
        Some(offsets) => Err(MissingRecords { offsets }),
        None => Ok(log.pieces),
    }
}

/// Returns the log of a partition at the restore point `at`. `manifest` is the newest one, and `sections` are all
/// sections of the partition in the increments, in any order. Those of failed restore points do no harm.
pub fn assemble_existing(
    at: MetadataOffset,
    partition: &PartitionEnd,
    manifest: Option<&Manifest>,
    sections: &[StoredSection],
) -> AssembledLog {
    let segments = manifest.filter(|_| !partition.is_compacted);
    let segments = segments.map(|manifest| segment_candidates(at, manifest));
    let mut candidates: Vec<_> = copy_candidate(partition)
        .into_iter()
        .chain(segments.into_iter().flatten())
        .chain(section_candidates(at, partition, sections))
        .collect();
    candidates.sort_by_key(|candidate| candidate.closeness);
    let mut search = BackwardSearch::new(candidates.into_iter());
    let mut log = AssembledLog::default();
    let mut wanted = WantedRecord::new(partition.end, partition.last_epoch, LeaderEpoch(i32::MAX));
    while wanted.end > partition.log_start {
        let end = wanted.end;
        wanted = match search.with_record(&wanted) {
            Some(found) => {
                let start = found.piece.start.max(partition.log_start);
                log.pieces.push(LogPiece {
                    start,
                    end,
                    ..found.piece
                });
                wanted.before(&found, start)
            }
            None => {
                let start = search.next_end().max(partition.log_start);
                log.missing.push(start..end);
                WantedRecord::new(start, LeaderEpoch::NONE, *wanted.epochs.end())
            }
        };
    }
    log.pieces.reverse();
    log.missing.reverse();
    log
}

/// The end of a segment in a restored log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SegmentEnd {
    pub offset: Offset,
    /// Where the oldest transaction begins that is open here, or `offset` if none is open. `None` if the segment has no
    /// producer snapshot.
    pub stable_offset: Option<Offset>,
}

/// How many of the first segments of a restored log can stay in the object store unchanged.
///
/// A footer has the outcomes that transactions had in the original log, even if they ended after the restore point. So
/// it is right only if all transactions of its segment have ended in the restored log, too. The last snapshot proves
/// that for the records below its stable offset. The local log begins with the producers of the last segment that
/// stays, so that segment needs a snapshot.
pub fn reusable_segments(ends: &[SegmentEnd]) -> usize {
    let Some(stable) = ends.iter().rev().find_map(|end| end.stable_offset) else {
        return 0;
    };
    let can_be_last = |end: &SegmentEnd| end.stable_offset.is_some() && end.offset <= stable;
    ends.iter().rposition(can_be_last).map_or(0, |at| at + 1)
}

/// When an object had the records of the log, the best first. Objects with the same offsets differ after an unclean
/// leader election, or if the topic was compacted for some time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Closeness {
    /// The restore point names it.
    Named,
    /// A segment that has left the log since, at this index.
    RemovedLater(Option<MetadataOffset>),
    Current,
    Earlier,
    /// The records before it are not there.
    Unconnected,
}

/// All records of the partition in one object.
#[derive(Clone, Copy)]
struct Candidate<'a> {
    piece: LogPiece,
    history: &'a [EpochEntry],
    /// Compaction may have removed records because of its last ones, so these cannot be cut off.
    is_compacted: bool,
    is_diverged: bool,
    closeness: Closeness,
}

fn copy_candidate<'a>(partition: &PartitionEnd) -> Option<Candidate<'a>> {
    let copy = partition.copy?;
    Some(Candidate {
        piece: LogPiece {
            object: PieceObject::Copy(copy.id),
            position: 0,
            length: copy.bytes,
            start: partition.log_start,
            end: copy.id.end_offset,
        },
        history: &[],
        is_compacted: true,
        is_diverged: false,
        closeness: Closeness::Named,
    })
}

/// Newer segments come first.
fn segment_candidates(at: MetadataOffset, manifest: &Manifest) -> Vec<Candidate<'_>> {
    let live = |segment: &RemoteSegment| Candidate {
        piece: LogPiece {
            object: PieceObject::Segment(*segment),
            position: 0,
            length: segment.records_len,
            start: segment.id.base_offset,
            end: segment.end_offset,
        },
        history: &manifest.leader_epochs,
        is_compacted: false,
        is_diverged: false,
        closeness: Closeness::Current,
    };
    let retired = manifest.retired.iter().map(|retired| Candidate {
        history: &retired.leader_epochs,
        is_diverged: retired.is_diverged,
        closeness: match retired.serves(at) {
            true => Closeness::RemovedLater(retired.removed_index),
            false => Closeness::Earlier,
        },
        ..live(&retired.segment)
    });
    retired.chain(manifest.segments.iter().map(live)).rev().collect()
}

/// Sections that reach further back come first.
fn section_candidates<'a>(
    at: MetadataOffset,
    partition: &PartitionEnd,
    sections: &'a [StoredSection],
) -> Vec<Candidate<'a>> {
    let copy_end = partition.copy.map_or(0, |copy| copy.id.end_offset);
    let usable = sections.iter().filter(|stored| {
        stored.object.index <= at
            && stored.object.compacted == partition.is_compacted
            && stored.section.base_offset >= copy_end
    });
    let mut usable: Vec<&StoredSection> = usable.collect();
    usable.sort_by_key(|stored| (stored.section.base_offset, stored.object));
    // A compacted section cannot be cut, so the next one must begin at its end. That of a failed restore point may begin
    // at the end of a copy that this log does not use.
    let mut ends = BTreeSet::new();
    let mut is_connected = |section: &IncrementSection| {
        let base = section.base_offset;
        let is_connected = base <= copy_end.max(partition.log_start) || ends.contains(&base);
        ends.extend(is_connected.then_some(section.end_offset));
        is_connected
    };
    let candidates = usable
        .into_iter()
        .map(|StoredSection { object, section }| Candidate {
            piece: LogPiece {
                object: PieceObject::Increments(*object),
                position: section.position,
                length: section.length,
                start: section.base_offset,
                end: section.end_offset,
            },
            history: section.leader_epochs.as_slice(),
            is_compacted: object.compacted,
            is_diverged: false,
            closeness: match partition.first_increment {
                _ if object.compacted && !is_connected(section) => Closeness::Unconnected,
                Some(first) if first <= object.index => Closeness::Named,
                _ => Closeness::Earlier,
            },
        });
    candidates.collect()
}

/// Finds candidates for descending offsets. It looks only at those that contain the offset, so a whole log takes
/// O(n log n). The rank of a candidate is its position in the order of preference.
struct BackwardSearch<'a> {
    /// Candidates that end before the last offset, with their ranks. Sorted by their ends.
    earlier: Vec<(usize, Candidate<'a>)>,
    /// Candidates that the search has reached, by rank.
    reached: BTreeMap<usize, Candidate<'a>>,
}

impl<'a> BackwardSearch<'a> {
    fn new(candidates: impl Iterator<Item = Candidate<'a>>) -> Self {
        let mut earlier: Vec<(usize, Candidate<'a>)> = candidates.enumerate().collect();
        earlier.sort_unstable_by_key(|(_, candidate)| candidate.piece.end);
        BackwardSearch {
            earlier,
            reached: BTreeMap::new(),
        }
    }

    /// The best candidate with this record.
    fn with_record(&mut self, wanted: &WantedRecord) -> Option<Candidate<'a>> {
        let end = wanted.end;
        while let Some((rank, candidate)) = self.earlier.pop_if(|(_, next)| next.piece.end >= end) {
            self.reached.insert(rank, candidate);
        }
        let (mut first_rank, mut doubtful) = (0, None);
        while let Some((&rank, &candidate)) = self.reached.range(first_rank..).next() {
            if candidate.piece.start >= end || (candidate.is_compacted && candidate.piece.end > end) {
                self.reached.remove(&rank);
            } else if wanted.may_be_in(candidate.history) {
                if !(wanted.is_in_current_log && candidate.is_diverged) {
                    return Some(candidate);
                }
                doubtful.get_or_insert(candidate);
            }
            first_rank = rank + 1;
        }
        doubtful
    }

    /// Where the last candidate ends that the search has not reached.
    fn next_end(&self) -> Offset {
        self.earlier
            .last()
            .map_or(0, |(_, candidate)| candidate.piece.end)
    }
}

/// What is known of the last record before `end`.
struct WantedRecord {
    end: Offset,
    epochs: RangeInclusive<LeaderEpoch>,
    /// Its epoch is unknown, but no unclean leader election has replaced the record after it.
    is_in_current_log: bool,
}

impl WantedRecord {
    /// If the epoch is not `known`, it is at most that of a `later` record.
    fn new(end: Offset, known: LeaderEpoch, later: LeaderEpoch) -> Self {
        WantedRecord {
            end,
            epochs: known..=if known == LeaderEpoch::NONE { later } else { known },
            is_in_current_log: false,
        }
    }

    /// The next one to find, if `found` has the records from `start` up to this one.
    fn before(&self, found: &Candidate<'_>, start: Offset) -> Self {
        let first = WantedRecord::new(start + 1, epoch_at(found.history, start), *self.epochs.end());
        let known = epoch_at(found.history, start - 1);
        let is_segment = matches!(found.piece.object, PieceObject::Segment(_));
        WantedRecord {
            is_in_current_log: known == LeaderEpoch::NONE && is_segment && !found.is_diverged,
            ..WantedRecord::new(start, known, *first.epochs.end())
        }
    }

    fn may_be_in(&self, history: &[EpochEntry]) -> bool {
        let known = epoch_at(history, self.end - 1);
        known == LeaderEpoch::NONE || self.epochs.contains(&known)
    }
}

#[cfg(test)]
mod tests;
