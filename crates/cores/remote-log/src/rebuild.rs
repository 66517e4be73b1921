//! Rebuilds a damaged or lost manifest from an older one and the footers of the segments.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

use bytes::Bytes;
use strom_records::{BatchIter, NO_TIMESTAMP};
use strom_types::{LeaderEpoch, Offset, TopicIdPartition, WallMs};

use crate::effect::Alarm;
use crate::epochs::{self, EpochEntry};
use crate::footer::SegmentFooter;
use crate::manifest::Manifest;
use crate::names::{ManifestId, SegmentId};
use crate::segment::{RemoteSegment, RetiredSegment, UploadedSegment};
use crate::witness::ManifestWitness;

/// What the object store has instead of a manifest. A listing may have left out any of it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ManifestRemains {
    pub partition: TopicIdPartition,
    /// The manifest that is damaged or missing. If there is a witness, it is that one: nothing depends on later ones.
    pub unreadable: ManifestId,
    /// The newest readable one before it.
    pub previous: Option<Manifest>,
    /// All segments in the listing.
    pub listed: BTreeSet<SegmentId>,
    /// Those that are readable and that `previous` does not name, in any order.
    pub unnamed: Vec<UploadedSegment>,
}

/// A segment that the manifest may have named.
struct Candidate {
    uploaded: UploadedSegment,
    /// The last leader that is known to have had it in its log.
    used_in: LeaderEpoch,
}

impl ManifestRemains {
    /// Fails if the result differs from `witness`, unless that was written before `lost_before`.
    ///
    /// Without a witness, new segments count only up to `needed_end`. Later ones may be failed uploads, which a former
    /// leader can still delete.
    pub fn rebuild(
        mut self,
        witness: Option<ManifestWitness>,
        lost_before: WallMs,
        needed_end: Offset,
        now: WallMs,
    ) -> Result<Manifest, Alarm> {
        let empty = Manifest::empty(self.partition, self.unreadable);
        let previous = self.previous.take().filter(|one| one.partition == self.partition);
        let mut previous = previous.unwrap_or_else(|| empty.clone());
        previous
            .segments
            .retain(|segment| self.listed.contains(&segment.id));
        previous
            .retired
            .retain(|one| self.listed.contains(&one.segment.id));
        let (offsets, epoch_max) = match witness {
            Some(witness) => (witness.log_start..witness.end, witness.last_upload_epoch),
            None => (
                previous.log_start.min(needed_end)..previous.end().max(needed_end),
                self.unreadable.leader_epoch,
            ),
        };
        let mut manifest = Manifest {
            log_start: offsets.start,
            provenance: previous.provenance,
            trash: previous.trash.clone(),
            ..empty
        };
        let gapless_start = witness.map_or(0, |witness| witness.gapless_start);
        let chain = chain_back(self.candidates(&previous, gapless_start), offsets, epoch_max);
        chain.iter().rev().for_each(|segment| manifest.append(segment));
        manifest.retired = self.retired(previous, &manifest, now);
        match witness.filter(|witness| witness.written_at >= lost_before && !witness.describes(&manifest)) {
            Some(witness) => Err(Alarm::MissingSegments {
                manifest: witness.id,
                written_at: witness.written_at,
            }),
            None => Ok(manifest),
        }
    }

    /// The previous manifest need not be an ancestor, so its retired segments count, too. Before `gapless_start`, only
    /// its log does: other segments would fill a gap with records that an unclean leader election has replaced.
    fn candidates(&self, previous: &Manifest, gapless_start: Offset) -> Vec<Candidate> {
        let live = previous.segments.iter();
        let live =
            live.map(|segment| Candidate::new(*segment, &previous.leader_epochs, previous.id.leader_epoch));
        let retired = previous
            .retired
            .iter()
            .map(|one| (one.segment, &one.leader_epochs));
        let unnamed = self.unnamed.iter().map(|one| (one.segment, &one.leader_epochs));
        let others = retired
            .chain(unnamed)
            .filter(|(segment, _)| segment.id.base_offset >= gapless_start);
        let others =
            others.map(|(segment, history)| Candidate::new(segment, history, segment.id.leader_epoch));
        live.chain(others).collect()
    }

    /// The segments outside of the rebuilt log that restore points may need.
    fn retired(mut self, mut previous: Manifest, rebuilt: &Manifest, now: WallMs) -> Vec<RetiredSegment> {
        let segments = std::mem::take(&mut previous.segments);
        previous.retire(&segments, now, false);
        self.unnamed
            .retain(|one| one.segment.id.base_offset < rebuilt.log_start);
        self.unnamed.sort_by_key(|one| one.segment.id);
        previous
            .retired
            .extend(self.unnamed.into_iter().map(|one| RetiredSegment {
                segment: one.segment,
                removed_at: now,
                removed_index: None,
                is_diverged: false,
                leader_epochs: one.leader_epochs,
            }));
        let live = rebuilt.segment_ids();
        previous
            .retired
            .retain(|one| one.is_diverged || !live.contains(&one.segment.id));
        previous.retired
    }
}

impl Candidate {
    /// `history` may also have the leader epochs of other records.
    fn new(segment: RemoteSegment, history: &[EpochEntry], used_in: LeaderEpoch) -> Self {
        let base = segment.id.base_offset;
        let mut leader_epochs = epochs::covering(history, &(base + 1..segment.end_offset));
        leader_epochs
            .iter_mut()
            .for_each(|(_, start)| *start = base.max(*start));
        Candidate {
            uploaded: UploadedSegment {
                segment,
                leader_epochs,
            },
            used_in,
        }
    }
}

/// Follows the uploads backwards through these offsets. Where segments overlap, the latest one counts: the others have
/// failed, or were replaced after an unclean leader election.
fn chain_back(
    mut candidates: Vec<Candidate>,
    mut offsets: std::ops::Range<Offset>,
    mut epoch_max: LeaderEpoch,
) -> Vec<UploadedSegment> {
    candidates.sort_by_key(|one| Reverse(one.uploaded.segment.end_offset));
    let mut by_end = candidates.iter().enumerate().peekable();
    let (mut reaching, mut chain) = (BinaryHeap::new(), Vec::new());
    while !offsets.is_empty() {
        let end = offsets.end;
        while let Some((at, one)) = by_end.next_if(|(_, one)| one.uploaded.segment.end_offset >= end) {
            let id = one.uploaded.segment.id;
            reaching.push((one.used_in, id.leader_epoch, id.uuid, at));
        }
        let Some(latest) = reaching.pop().and_then(|(.., at)| candidates.get(at)) else {
            // No segment has the record before `end`, so the chain continues after a gap.
            offsets.end = by_end
                .peek()
                .map_or(0, |(_, next)| next.uploaded.segment.end_offset);
            continue;
        };
        let id = latest.uploaded.segment.id;
        if id.base_offset < end && id.leader_epoch <= epoch_max {
            let mut used = latest.uploaded.clone();
            used.segment.end_offset = end;
            used.leader_epochs.retain(|(_, start)| *start < end);
            chain.push(used);
            (offsets.end, epoch_max) = (id.base_offset, id.leader_epoch);
        }
    }
    chain
}

/// The end of a segment's object, for which no manifest says where the footer begins.
#[derive(Debug)]
pub struct SegmentTail {
    footer: SegmentFooter,
    records_len: u64,
    object_len: u64,
}

impl SegmentTail {
    /// `tail` has the last bytes of the object. `None` if they do not include an intact footer.
    pub fn parse(tail: &Bytes, object_len: u64) -> Option<Self> {
        let (footer, footer_len) = SegmentFooter::find(tail)?;
        Some(SegmentTail {
            footer,
            records_len: object_len.checked_sub(u64::try_from(footer_len).ok()?)?,
            object_len,
        })
    }

    /// The bytes of the batches whose timestamps the footer's index lacks.
    pub fn last_batches(&self) -> std::ops::Range<u64> {
        self.footer.position(Offset::MAX).min(self.records_len)..self.records_len
    }

    /// What the upload has returned. `None` if the [last batches](Self::last_batches) are damaged, or if the object
    /// was uploaded as another segment.
    pub fn into_segment(
        self,
        id: SegmentId,
        last_batches: Bytes,
        modified: WallMs,
    ) -> Option<UploadedSegment> {
        let (mut newest_ms, mut end) = (self.footer.timestamp_at(Offset::MAX), id.base_offset);
        for batch in BatchIter::new(last_batches) {
            let header = batch.ok().filter(|batch| batch.verify_crc().is_ok())?.header;
            (newest_ms, end) = (newest_ms.max(header.max_timestamp), header.next_offset());
        }
        let segment = RemoteSegment {
            id,
            end_offset: self.footer.end_offset.unwrap_or(end),
            records_len: self.records_len,
            object_len: self.object_len,
            newest_ms: if newest_ms == NO_TIMESTAMP {
                modified.0
            } else {
                newest_ms
            },
            // Only all batches would show that there are none.
            has_gaps: true,
            batches_crc: self.footer.batches_crc,
        };
        let is_valid = segment.end_offset > id.base_offset && segment.has_footer(&self.footer);
        is_valid.then_some(UploadedSegment {
            segment,
            leader_epochs: self.footer.leader_epochs,
        })
    }
}
