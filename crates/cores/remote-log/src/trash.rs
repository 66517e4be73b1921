//! The trash of a tiered log, as its manifest records it.

use std::collections::BTreeMap;
use std::ops::Range;

use strom_proto::v1;
use strom_types::{LeaderEpoch, MetadataOffset, Offset, WallMs};
use uuid::Uuid;

use crate::names::SegmentId;
use crate::segment::RemoteSegment;

/// With more cuts, neighbours are joined. With a day's retention, that delays their deletion by less than an hour.
pub(crate) const CUTS_MAX: usize = 64;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RemoteTrash {
    /// In the order of their deletion.
    pub(crate) cuts: Vec<RemoteCut>,
    /// Until when the segments stay that no manifest names.
    pub(crate) orphans: BTreeMap<SegmentId, WallMs>,
    /// The index of the last purge whose objects are deleted.
    pub(crate) purged: MetadataOffset,
}

/// Records that have left the log. The last ones may be in a segment that the log still has.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RemoteCut {
    pub(crate) offsets: Range<Offset>,
    pub(crate) is_diverged: bool,
    /// Also the `removed_at` of its diverged segments.
    pub(crate) deleted_at: WallMs,
    pub(crate) until: WallMs,
    /// Purges with a higher index remove the cut.
    pub(crate) index: MetadataOffset,
}

impl RemoteCut {
    pub(crate) fn overlaps(&self, segment: &RemoteSegment) -> bool {
        segment.id.base_offset < self.offsets.end && self.offsets.start < segment.end_offset
    }

    /// `None` unless `next` continues this cut.
    fn joined(&self, next: &RemoteCut) -> Option<RemoteCut> {
        (!self.is_diverged && !next.is_diverged && self.offsets.end <= next.offsets.start).then(|| {
            RemoteCut {
                offsets: self.offsets.start..next.offsets.end,
                is_diverged: false,
                deleted_at: self.deleted_at,
                until: self.until.max(next.until),
                index: self.index.max(next.index),
            }
        })
    }
}

impl RemoteTrash {
    pub(crate) fn keeps(&self, segment: &RemoteSegment) -> bool {
        self.cuts.iter().any(|cut| cut.overlaps(segment))
    }

    pub(crate) fn add(&mut self, cut: RemoteCut) {
        self.cuts.push(cut);
        if self.cuts.len() <= CUTS_MAX {
            return;
        }
        let pairs = self.cuts.iter().zip(self.cuts.iter().skip(1)).enumerate();
        let joined = pairs.filter_map(|(at, (cut, next))| Some((at, cut.joined(next)?)));
        match joined.min_by_key(|(_, cut)| cut.until.since(cut.deleted_at)) {
            Some((at, cut)) => drop(self.cuts.splice(at..at + 2, [cut])),
            None => _ = self.cuts.remove(0),
        }
    }

    pub(crate) fn encoded_cuts(&self) -> Vec<v1::RemoteCut> {
        let cuts = self.cuts.iter().map(|cut| v1::RemoteCut {
            start_offset: cut.offsets.start,
            end_offset: cut.offsets.end,
            diverged: cut.is_diverged,
            deleted_ms: cut.deleted_at.0,
            until_ms: cut.until.0,
            index: cut.index.get(),
        });
        cuts.collect()
    }

    pub(crate) fn encoded_orphans(&self) -> Vec<v1::OrphanedSegment> {
        let orphans = self.orphans.iter().map(|(id, until)| v1::OrphanedSegment {
            base_offset: id.base_offset,
            leader_epoch: id.leader_epoch.get(),
            uuid_high: id.uuid.as_u64_pair().0,
            uuid_low: id.uuid.as_u64_pair().1,
            until_ms: until.0,
        });
        orphans.collect()
    }

    pub(crate) fn from_proto(manifest: &v1::RemoteManifest) -> Self {
        let cuts = manifest.cuts.iter().map(|cut| RemoteCut {
            offsets: cut.start_offset..cut.end_offset,
            is_diverged: cut.diverged,
            deleted_at: WallMs(cut.deleted_ms),
            until: WallMs(cut.until_ms),
            index: MetadataOffset(cut.index),
        });
        let orphans = manifest.orphans.iter().map(|orphan| {
            let id = SegmentId {
                base_offset: orphan.base_offset,
                leader_epoch: LeaderEpoch(orphan.leader_epoch),
                uuid: Uuid::from_u64_pair(orphan.uuid_high, orphan.uuid_low),
            };
            (id, WallMs(orphan.until_ms))
        });
        RemoteTrash {
            cuts: cuts.collect(),
            orphans: orphans.collect(),
            purged: MetadataOffset(manifest.purged_index),
        }
    }
}
