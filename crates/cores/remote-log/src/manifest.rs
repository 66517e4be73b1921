//! The manifest: all segments of a partition's remote part. It is written as a whole after each change.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use strom_proto::convert::{topic_id_bytes, topic_id_partition};
use strom_proto::v1;
use strom_types::{
    LeaderEpoch, MetadataOffset, MetadataPosition, Offset, TopicHistory, TopicIdPartition, WallMs,
};

use crate::epochs;
use crate::frame::{FormatError, MANIFEST};
use crate::names::{ManifestId, SegmentId};
use crate::segment::{RemoteSegment, RetiredSegment, UploadedSegment};
use crate::trash::RemoteTrash;

/// With this many segments in the manifest, including retired ones, uploads wait until some have expired.
pub const SEGMENTS_MAX: usize = 1_000_000;

/// The remote part of a partition's log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Manifest {
    pub partition: TopicIdPartition,
    pub id: ManifestId,
    /// Records below it are deleted, also those of the first segment.
    pub log_start: Offset,
    /// Where the leader epochs of the records begin, in ascending order.
    pub leader_epochs: Vec<(LeaderEpoch, Offset)>,
    /// Oldest first, without overlaps. There is a gap where records were neither on the disk of a new leader nor in the
    /// object store.
    pub segments: Vec<RemoteSegment>,
    /// Segments that are no longer part of the log, in the order of their removal. Restore points or the trash need them.
    pub retired: Vec<RetiredSegment>,
    /// The topic was not tiered. So records that have left the leader's disk are deleted, also above `log_start`.
    pub is_backup_only: bool,
    pub provenance: Provenance,
    pub trash: Box<RemoteTrash>,
}

/// What a manifest passes on to later ones besides its segments. Older releases write none of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Provenance {
    /// [`TopicHistory::tiering_changed_at`] of a tiered topic, and otherwise 0.
    pub tiered_since: MetadataOffset,
    /// The manifest may not descend from the one that named the segments which begin below this offset.
    pub unlisted_end: Offset,
    /// Replicas may have compacted the records below this offset differently.
    pub compacted_end: Offset,
    /// The [`TopicHistory::compaction_ended_at`] that `compacted_end` takes into account.
    pub compaction_ended_at: MetadataOffset,
    /// What the writer had seen of the metadata. A cluster that lacks this entry has returned to older disks.
    pub position: Option<MetadataPosition>,
}

impl Manifest {
    pub fn empty(partition: TopicIdPartition, id: ManifestId) -> Self {
        Manifest {
            partition,
            id,
            log_start: 0,
            leader_epochs: Vec::new(),
            segments: Vec::new(),
            retired: Vec::new(),
            is_backup_only: false,
            provenance: Provenance::default(),
            trash: Box::default(),
        }
    }

    /// The content of the object.
    pub fn encode(&self) -> Vec<u8> {
        self.encode_at(self.provenance.position)
    }

    /// The same with the writer's position in the metadata.
    pub fn encode_at(&self, position: Option<MetadataPosition>) -> Vec<u8> {
        MANIFEST.encode(&v1::RemoteManifest {
            topic_id: topic_id_bytes(self.partition.topic_id),
            partition: self.partition.partition,
            leader_epoch: self.id.leader_epoch.get(),
            sequence: self.id.sequence,
            log_start: self.log_start,
            leader_epochs: epochs::to_proto(&self.leader_epochs),
            segments: self.segments.iter().map(|segment| segment.to_proto()).collect(),
            retired: self.retired.iter().map(RetiredSegment::to_proto).collect(),
            is_backup_only: self.is_backup_only,
            tiered_since: self.provenance.tiered_since.get(),
            unlisted_end: self.provenance.unlisted_end,
            compacted_end: self.provenance.compacted_end,
            compaction_ended_at: self.provenance.compaction_ended_at.get(),
            metadata_leadership: position.map_or(0, |position| position.leadership),
            metadata_index: position.map_or(0, |position| position.index.get()),
            cuts: self.trash.encoded_cuts(),
            orphans: self.trash.encoded_orphans(),
            purged_index: self.trash.purged.get(),
        })
    }

    /// Reads a whole object. Do not read objects of more than [`MANIFEST_BYTES_MAX`](crate::MANIFEST_BYTES_MAX).
    pub fn decode(bytes: &Bytes) -> Result<Manifest, FormatError> {
        let message: v1::RemoteManifest = MANIFEST.decode(bytes)?;
        let partition = topic_id_partition(&message.topic_id, message.partition)
            .map_err(|_| FormatError::Damaged("the partition is invalid"))?;
        let segments: Option<Vec<_>> = message.segments.iter().map(RemoteSegment::from_proto).collect();
        let segments = segments
            .filter(|segments| segments.is_sorted_by(|a, b| a.end_offset <= b.id.base_offset))
            .ok_or(FormatError::Damaged("a segment is invalid"))?;
        let retired: Option<Vec<_>> = message.retired.iter().map(RetiredSegment::from_proto).collect();
        let retired = retired.ok_or(FormatError::Damaged("a retired segment is invalid"))?;
        if segments.len() > SEGMENTS_MAX || message.log_start < 0 || message.leader_epoch < 0 {
            return Err(FormatError::Damaged("a number is out of range"));
        }
        Ok(Manifest {
            partition,
            id: ManifestId {
                leader_epoch: LeaderEpoch(message.leader_epoch),
                sequence: message.sequence,
            },
            log_start: message.log_start,
            leader_epochs: epochs::from_proto(&message.leader_epochs)
                .ok_or(FormatError::Damaged("the leader epochs are out of order"))?,
            segments,
            retired,
            is_backup_only: message.is_backup_only,
            trash: Box::new(RemoteTrash::from_proto(&message)),
            provenance: Provenance {
                tiered_since: MetadataOffset(message.tiered_since),
                unlisted_end: message.unlisted_end,
                compacted_end: message.compacted_end,
                compaction_ended_at: MetadataOffset(message.compaction_ended_at),
                position: (message.metadata_index > 0).then_some(MetadataPosition {
                    leadership: message.metadata_leadership,
                    index: MetadataOffset(message.metadata_index),
                }),
            },
        })
    }

    /// Records below this offset are in the object store or deleted.
    pub fn end(&self) -> Offset {
        let last = self.segments.last().map_or(0, |segment| segment.end_offset);
        last.max(self.log_start)
    }

    /// All segments that the manifest names, including retired ones.
    pub fn segment_ids(&self) -> BTreeSet<SegmentId> {
        let retired = self.retired.iter().map(|retired| &retired.segment);
        self.segments.iter().chain(retired).map(|one| one.id).collect()
    }

    /// Where the first segment begins that is missing or has the wrong size. `Offset::MAX` if all are intact.
    pub fn intact_end(&self, stored_bytes: impl Fn(SegmentId) -> Option<u64>) -> Offset {
        let mut segments = self.segments.iter();
        let damaged = segments.find(|segment| stored_bytes(segment.id) != Some(segment.object_len));
        damaged.map_or(Offset::MAX, |segment| segment.id.base_offset)
    }

    /// Whether the topic was not tiered when the manifest was written, or at some later time.
    pub fn predates_tiering(&self, history: TopicHistory) -> bool {
        self.is_backup_only || history.was_untiered_after(self.provenance.tiered_since)
    }

    /// Whether only the replica that has uploaded the segments can continue them.
    pub(crate) fn ends_within_compaction(&self) -> bool {
        self.end() < self.provenance.compacted_end
    }

    /// Whether another segment could make the manifest too large to be read.
    pub(crate) fn is_full(&self) -> bool {
        self.segments.len() + self.retired.len() >= SEGMENTS_MAX
    }

    /// Whether a second upload of all segments could fill the manifest.
    pub(crate) fn is_half_full(&self) -> bool {
        2 * self.segments.len() + self.retired.len() >= SEGMENTS_MAX
    }

    /// The offsets of consecutive segments without gaps between them. Almost always one range.
    pub(crate) fn ranges(&self) -> Vec<Range<Offset>> {
        let mut ranges: Vec<Range<Offset>> = Vec::new();
        for segment in &self.segments {
            match ranges.last_mut() {
                Some(range) if range.end == segment.id.base_offset => range.end = segment.end_offset,
                _ => ranges.push(segment.id.base_offset..segment.end_offset),
            }
        }
        ranges
    }

    /// The segment must not begin before [`end`](Self::end).
    pub fn append(&mut self, uploaded: &UploadedSegment) {
        epochs::extend(&mut self.leader_epochs, &uploaded.leader_epochs);
        self.segments.push(uploaded.segment);
    }

    /// Retires the records from `end` on as diverged.
    pub(crate) fn truncate(&mut self, end: Offset, now: WallMs) {
        self.log_start = self.log_start.min(end);
        let kept = self.segments.partition_point(|segment| segment.end_offset <= end);
        let replaced = self.segments.split_off(kept);
        let shared = replaced.first().filter(|segment| segment.id.base_offset < end);
        self.segments.extend(shared.map(|segment| RemoteSegment {
            end_offset: end,
            ..*segment
        }));
        self.retire(&replaced, now, true);
        self.leader_epochs.retain(|(_, start)| *start < end);
    }

    /// Retires the segments that end at or below the new log start.
    pub(crate) fn set_log_start(&mut self, log_start: Offset, now: WallMs) {
        self.log_start = log_start;
        let below = self
            .segments
            .partition_point(|segment| segment.end_offset <= log_start);
        let below: Vec<_> = self.segments.drain(..below).collect();
        self.retire(&below, now, false);
        // The epoch before the first segment shows a restore which retired one it continues.
        let base = self.segments.first().map_or(0, |first| first.id.base_offset);
        let next = self.leader_epochs.partition_point(|(_, start)| *start < base);
        self.leader_epochs.drain(..next.saturating_sub(1));
        if self.segments.is_empty() {
            self.leader_epochs.clear();
        }
    }

    /// Call this for segments that have left the log.
    pub(crate) fn retire(&mut self, segments: &[RemoteSegment], now: WallMs, is_diverged: bool) {
        let history = &self.leader_epochs;
        let retired = segments.iter().map(|segment| RetiredSegment {
            segment: *segment,
            removed_at: now,
            removed_index: None,
            is_diverged,
            leader_epochs: epochs::covering(history, &(segment.id.base_offset..segment.end_offset)),
        });
        self.retired.extend(retired);
    }
}

#[cfg(test)]
mod tests {
    use strom_types::TopicId;
    use uuid::Uuid;

    use super::*;

    fn manifest(ends: &[(Offset, Offset)]) -> Manifest {
        let segments = ends.iter().map(|(base_offset, end_offset)| RemoteSegment {
            id: SegmentId {
                base_offset: *base_offset,
                leader_epoch: LeaderEpoch(3),
                uuid: Uuid::from_u128(1 << 100 | 5),
            },
            end_offset: *end_offset,
            records_len: 900,
            object_len: 1_000,
            newest_ms: 1_700_000_000_000,
            has_gaps: false,
            batches_crc: None,
        });
        Manifest {
            partition: TopicIdPartition::new(TopicId(Uuid::from_u128(7)), 2),
            id: ManifestId {
                leader_epoch: LeaderEpoch(4),
                sequence: 9,
            },
            log_start: 3,
            leader_epochs: vec![(LeaderEpoch(0), 0), (LeaderEpoch(3), 7)],
            segments: segments.collect(),
            retired: Vec::new(),
            is_backup_only: true,
            trash: Box::default(),
            provenance: Provenance {
                tiered_since: MetadataOffset(11),
                unlisted_end: 12,
                compacted_end: 13,
                compaction_ended_at: MetadataOffset(14),
                position: Some(MetadataPosition {
                    leadership: 15,
                    index: MetadataOffset(16),
                }),
            },
        }
    }

    fn read_back(manifest: &Manifest) -> Result<Manifest, FormatError> {
        Manifest::decode(&Bytes::from(manifest.encode()))
    }

    #[test]
    fn a_manifest_reads_back() {
        for segments in [&[][..], &[(0, 10)], &[(0, 10), (10, 20), (30, 40)]] {
            let mut manifest = manifest(segments);
            let retired = manifest.segments.iter().map(|segment| RetiredSegment {
                segment: *segment,
                removed_index: Some(MetadataOffset(7)),
                is_diverged: true,
                removed_at: WallMs(1_700_000_000_000),
                leader_epochs: vec![(LeaderEpoch(2), 0)],
            });
            manifest.retired = retired.collect();
            assert_eq!(read_back(&manifest), Ok(manifest));
        }
    }

    #[test]
    fn contradictions_are_refused() {
        let damaged = |change: &dyn Fn(&mut Manifest)| {
            let mut manifest = manifest(&[(0, 10), (10, 20)]);
            change(&mut manifest);
            assert!(
                matches!(read_back(&manifest), Err(FormatError::Damaged(_))),
                "{manifest:?}"
            );
        };
        damaged(&|manifest| manifest.segments[1].id.base_offset = 9);
        damaged(&|manifest| manifest.segments[1].end_offset = 10);
        damaged(&|manifest| manifest.segments[0].id.base_offset = -1);
        damaged(&|manifest| manifest.segments[0].object_len = 899);
        damaged(&|manifest| manifest.log_start = -1);
        damaged(&|manifest| manifest.leader_epochs[1].1 = 0);
        damaged(&|manifest| manifest.leader_epochs[0].0 = LeaderEpoch(-1));
        damaged(&|manifest| manifest.partition.partition = -1);
        damaged(&|manifest| manifest.id.leader_epoch = LeaderEpoch::NONE);
    }
}
