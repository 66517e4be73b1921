//! A segment in the object store.

use std::ops::Range;

use bytes::Bytes;
use strom_proto::v1;
use strom_types::{LeaderEpoch, MetadataOffset, Offset, WallMs};
use uuid::Uuid;

use crate::config::Config;
use crate::epochs;
use crate::footer::SegmentFooter;
use crate::frame::{FOOTER_BYTES_MAX, FormatError};
use crate::names::SegmentId;

/// What an unclean leader election has replaced stays for this many [`Config::orphan_interval`]s, which is a week. An
/// operator may want these records back.
const DIVERGED_INTERVALS: u32 = 7;

/// A segment that a manifest names. Its object contains record batches as they are on the disks, and then the
/// [`SegmentFooter`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RemoteSegment {
    pub id: SegmentId,
    /// Exclusive. The object may have records at or after this offset, which an unclean leader election has replaced.
    /// Readers must stop here.
    pub end_offset: Offset,
    /// The records are bytes `0..records_len` of the object.
    pub records_len: u64,
    /// The footer is bytes `records_len..object_len`.
    pub object_len: u64,
    /// Largest timestamp of the records, or the time of the upload if they have none.
    pub newest_ms: i64,
    /// Compaction has removed some records.
    pub has_gaps: bool,
    /// As in the object's footer. `None` if a release before 0.5 has written the object, or a manifest since.
    pub batches_crc: Option<u32>,
}

impl RemoteSegment {
    /// The bytes of the object that have its footer. Fails if they are too many to read.
    pub fn footer_range(&self) -> Result<Range<u64>, FormatError> {
        let (bytes, max) = (self.object_len.saturating_sub(self.records_len), FOOTER_BYTES_MAX);
        match bytes <= max {
            true => Ok(self.records_len..self.object_len),
            false => Err(FormatError::TooLarge { bytes, max }),
        }
    }

    /// Reads the bytes of the [`footer_range`](Self::footer_range). Fails if they are not from this segment's upload.
    pub fn decode_footer(&self, bytes: &Bytes) -> Result<SegmentFooter, FormatError> {
        let footer = SegmentFooter::decode(bytes)?;
        match self.has_footer(&footer) {
            true => Ok(footer),
            false => Err(FormatError::OtherSegment),
        }
    }

    pub(crate) fn has_footer(&self, footer: &SegmentFooter) -> bool {
        footer.uuid.is_none_or(|uuid| uuid == self.id.uuid)
            && self.batches_crc.is_none_or(|crc| footer.batches_crc == Some(crc))
    }

    pub(crate) fn to_proto(self) -> v1::RemoteSegment {
        let (uuid_high, uuid_low) = self.id.uuid.as_u64_pair();
        v1::RemoteSegment {
            base_offset: self.id.base_offset,
            leader_epoch: self.id.leader_epoch.get(),
            uuid_high,
            uuid_low,
            end_offset: self.end_offset,
            records_len: self.records_len,
            object_len: self.object_len,
            newest_ms: self.newest_ms,
            has_gaps: self.has_gaps,
            batches_crc: self.batches_crc,
        }
    }

    /// `None` if the fields contradict each other.
    pub(crate) fn from_proto(segment: &v1::RemoteSegment) -> Option<Self> {
        let is_valid = segment.base_offset >= 0
            && segment.end_offset > segment.base_offset
            && segment.leader_epoch >= 0
            && segment.object_len >= segment.records_len;
        is_valid.then(|| RemoteSegment {
            id: SegmentId {
                base_offset: segment.base_offset,
                leader_epoch: LeaderEpoch(segment.leader_epoch),
                uuid: Uuid::from_u64_pair(segment.uuid_high, segment.uuid_low),
            },
            end_offset: segment.end_offset,
            records_len: segment.records_len,
            object_len: segment.object_len,
            newest_ms: segment.newest_ms,
            has_gaps: segment.has_gaps,
            batches_crc: segment.batches_crc,
        })
    }
}

/// A segment that is no longer part of the log, but may still be needed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RetiredSegment {
    pub segment: RemoteSegment,
    pub removed_at: WallMs,
    /// The index of the metadata at its removal, or a later one. `None` until a leader has noted it.
    pub removed_index: Option<MetadataOffset>,
    /// An unclean leader election has replaced its records, or some of them.
    pub is_diverged: bool,
    /// Where the leader epochs of its records begin. The first one may begin before the segment.
    pub leader_epochs: Vec<(LeaderEpoch, Offset)>,
}

impl RetiredSegment {
    /// Until when a diverged segment stays even without restore points.
    pub(crate) fn diverged_until(&self, config: &Config) -> Option<WallMs> {
        let kept = config.orphan_interval.saturating_mul(DIVERGED_INTERVALS);
        let kept_ms = i64::try_from(kept.as_millis()).unwrap_or(i64::MAX);
        let is_purged = self.removed_index.is_some_and(|index| index < config.trash.purge);
        (self.is_diverged && !is_purged).then_some(WallMs(self.removed_at.0.saturating_add(kept_ms)))
    }

    /// Whether the segment may have been part of the log at this restore point, or at a later one. A restore point notes
    /// the log start just before its own record is committed, so the next index after the removal counts, too.
    pub fn serves(&self, restore_point: MetadataOffset) -> bool {
        let removed = self.removed_index;
        removed.is_none_or(|removed| removed.get().saturating_add(1) >= restore_point.get())
    }

    pub(crate) fn to_proto(&self) -> v1::RetiredSegment {
        v1::RetiredSegment {
            segment: Some(self.segment.to_proto()),
            removed_ms: self.removed_at.0,
            removed_index: self.removed_index.map_or(0, MetadataOffset::get),
            diverged: self.is_diverged,
            leader_epochs: epochs::to_proto(&self.leader_epochs),
        }
    }

    /// `None` if the fields contradict each other.
    pub(crate) fn from_proto(retired: &v1::RetiredSegment) -> Option<Self> {
        Some(RetiredSegment {
            segment: RemoteSegment::from_proto(retired.segment.as_ref()?)?,
            removed_at: WallMs(retired.removed_ms),
            removed_index: (retired.removed_index > 0).then_some(MetadataOffset(retired.removed_index)),
            is_diverged: retired.diverged,
            leader_epochs: epochs::from_proto(&retired.leader_epochs)?,
        })
    }
}

/// Which records to upload, and under which id.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Upload {
    /// The first record to upload has the offset `id.base_offset`. Its batch may begin earlier.
    pub id: SegmentId,
    /// Exclusive.
    pub end_offset: Offset,
}

/// The result of an upload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UploadedSegment {
    pub segment: RemoteSegment,
    /// The leader epochs of its records, and where they begin.
    pub leader_epochs: Vec<(LeaderEpoch, Offset)>,
}
