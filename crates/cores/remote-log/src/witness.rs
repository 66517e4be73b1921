//! What the cluster's metadata records of a partition's manifest, so that no listing can hide it.

use std::ops::Range;

use strom_proto::v1;
use strom_types::{LeaderEpoch, Offset, WallMs};

use crate::epochs::epoch_at;
use crate::manifest::Manifest;
use crate::names::ManifestId;

/// Proves that a manifest was written, and has enough of it to check one that was rebuilt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ManifestWitness {
    pub id: ManifestId,
    pub written_at: WallMs,
    pub log_start: Offset,
    /// See [`Manifest::end`].
    pub end: Offset,
    /// Where the oldest segment begins. It may be a retired one that restore points need.
    pub first_offset: Offset,
    /// How many offsets the segments have from `first_offset` to `end`. They may have gaps.
    pub offset_count: i64,
    /// Where the log's segments begin after their last gap.
    pub gapless_start: Offset,
    /// The leader that has uploaded the last segment.
    pub last_upload_epoch: LeaderEpoch,
    /// Of the leader epochs of the log's records. An unclean leader election may have left segments with other ones.
    pub epochs_crc: u32,
}

impl ManifestWitness {
    pub fn of(manifest: &Manifest, now: WallMs) -> Self {
        Self::with_offsets(manifest, &stored_offsets(manifest), now)
    }

    /// For a log without restore points. Its leader must not wait for lost segments that only the trash had.
    pub(crate) fn without_retired(manifest: &Manifest, now: WallMs) -> Self {
        Self::with_offsets(manifest, &manifest.ranges(), now)
    }

    fn with_offsets(manifest: &Manifest, ranges: &[Range<Offset>], now: WallMs) -> Self {
        let end = manifest.end();
        let first_offset = ranges.first().map_or(end, |first| first.start);
        ManifestWitness {
            id: manifest.id,
            written_at: now,
            log_start: manifest.log_start,
            end,
            first_offset,
            offset_count: count_within(ranges, first_offset..end),
            gapless_start: manifest.ranges().last().map_or(end, |last| last.start),
            last_upload_epoch: manifest
                .segments
                .last()
                .map_or(LeaderEpoch::NONE, |last| last.id.leader_epoch),
            epochs_crc: epochs_crc(manifest),
        }
    }

    /// Whether this manifest has all records of the witnessed one.
    pub(crate) fn describes(&self, manifest: &Manifest) -> bool {
        let found = count_within(&stored_offsets(manifest), self.first_offset..self.end);
        found >= self.offset_count && epochs_crc(manifest) == self.epochs_crc
    }

    pub fn to_proto(self, partition: i32) -> v1::ManifestWitness {
        v1::ManifestWitness {
            partition,
            leader_epoch: self.id.leader_epoch.get(),
            sequence: self.id.sequence,
            written_ms: self.written_at.0,
            log_start: self.log_start,
            end_offset: self.end,
            first_offset: self.first_offset,
            offset_count: self.offset_count,
            gapless_start: self.gapless_start,
            last_upload_epoch: self.last_upload_epoch.get(),
            epochs_crc: self.epochs_crc,
        }
    }
}

impl From<v1::ManifestWitness> for ManifestWitness {
    fn from(witness: v1::ManifestWitness) -> Self {
        ManifestWitness {
            id: ManifestId {
                leader_epoch: LeaderEpoch(witness.leader_epoch),
                sequence: witness.sequence,
            },
            written_at: WallMs(witness.written_ms),
            log_start: witness.log_start,
            end: witness.end_offset,
            first_offset: witness.first_offset,
            offset_count: witness.offset_count,
            gapless_start: witness.gapless_start,
            last_upload_epoch: LeaderEpoch(witness.last_upload_epoch),
            epochs_crc: witness.epochs_crc,
        }
    }
}

/// It does not depend on how the records are divided into segments.
fn epochs_crc(manifest: &Manifest) -> u32 {
    let (Some(first), history) = (manifest.segments.first(), &manifest.leader_epochs) else {
        return 0;
    };
    let (start, end) = (first.id.base_offset.max(manifest.log_start), manifest.end());
    let changes = history
        .iter()
        .copied()
        .filter(|(_, at)| (start + 1..end).contains(at));
    changes
        .chain([(epoch_at(history, end - 1), end)])
        .fold(0, |crc, (epoch, at)| {
            crc32c::crc32c_append(
                crc32c::crc32c_append(crc, &epoch.get().to_be_bytes()),
                &at.to_be_bytes(),
            )
        })
}

/// The offsets of the log's segments, and those of retired ones before the log. They are sorted, and may overlap.
fn stored_offsets(manifest: &Manifest) -> Vec<Range<Offset>> {
    let retired = manifest.retired.iter().filter(|retired| !retired.is_diverged);
    let retired =
        retired.map(|one| one.segment.id.base_offset..one.segment.end_offset.min(manifest.log_start));
    let mut ranges: Vec<_> = retired.chain(manifest.ranges()).collect();
    ranges.retain(|range| !range.is_empty());
    ranges.sort_by_key(|range| range.start);
    ranges
}

fn count_within(sorted: &[Range<Offset>], bounds: Range<Offset>) -> i64 {
    let (mut count, mut counted_end) = (0, bounds.start);
    for range in sorted {
        let (start, end) = (range.start.max(counted_end), range.end.min(bounds.end));
        if start < end {
            (count, counted_end) = (count + (end - start), end);
        }
    }
    count
}
