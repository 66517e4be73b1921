//! Gives up damaged records: rewrites their segment with empty batches in their place, as compaction leaves them.

mod markers;
mod plan;

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use strom_records::{Batch, BatchHeader, ControlMarker, HEADER_LEN, MarkerKind, empty_batch};
use strom_trash::Reason;
use strom_types::{LeaderEpoch, Offset};
use thiserror::Error;

use self::markers::{NextMarkers, StandInMarkers, place_markers, record_marker};
use self::plan::SegmentPiece;
pub use self::plan::SkipPlan;
use super::pass::{Pass, TemporaryFiles};
use super::writer::SegmentWriter;
use super::{CompactionControl, CompactionError};
use crate::batch_reader::{BatchReader, ReadFault};
use crate::error::LogError;
use crate::intact_batches::visit_intact;
use crate::log::{DamagedRange, Log, Replacement, SourceSegment};
use crate::producers::{AbortedTransaction, ProducerState, Producers, decode_snapshot};
use crate::segment::Segment;
use crate::storage::write_all_at;

const IO_BYTES: usize = 1 << 20;
/// Damaged bytes are saved in pieces of this size, because the disk may be unable to read some.
const BLOCK_BYTES: usize = 4 << 10;

/// Why damaged records were not skipped.
#[derive(Debug, Error)]
pub enum SkipError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Rewrite(#[from] CompactionError),
    /// A retry can succeed soon.
    #[error("the segment is still being written or compacted. Run the command again")]
    Busy,
    #[error(
        "the transaction markers at offset {0} cannot be reconstructed. Restore the topic, or use `strom topic delete-records`"
    )]
    UnknownMarkers(Offset),
}

struct SkipControl;

impl CompactionControl for SkipControl {
    fn proceed(&self, _: u64) -> bool {
        true
    }

    fn may_drop_tombstones(&self) -> bool {
        false
    }
}

/// Rewrites a whole segment atomically. The damaged bytes are saved as `<offset>.skipped`.
///
/// It does not wait for the high watermark, which followers that are stuck at the damage hold back. All offsets keep
/// their leader epochs, so the log can still be truncated.
pub fn skip_damage(log: &Log, plan: &SkipPlan) -> Result<(), SkipError> {
    let ranges = &plan.ranges;
    let Some(base) = ranges.first().map(|range| range.segment.start) else {
        return Ok(());
    };
    let _turn = log.compaction.try_lock().ok_or(SkipError::Busy)?;
    log.repair().complete_segment(base)?;
    let cleanable = log.state.lock().cleanable(Offset::MAX, &log.files.dir.wal);
    if !ranges.iter().all(|range| log.repair().has(range)) {
        return Err(CompactionError::ConcurrentChange.into());
    }
    let (sources, generation) = (cleanable.sources, cleanable.generation);
    let source = *sources
        .iter()
        .find(|source| source.base == base)
        .ok_or(SkipError::Busy)?;
    let pass = Pass::new(log, &SkipControl, generation, IO_BYTES);
    let mut leftovers = TemporaryFiles { of: Some(log) };
    // These are read first, so that a transaction that is aborted meanwhile is not taken for a committed one.
    let undecided = open_transactions(&log.state.lock().producers);
    let rewrite = SegmentRewrite {
        pass: &pass,
        source,
        writer: SegmentWriter::new(&pass, Segment::new(base), None),
        producers: producers_before(&pass, &sources, base)?,
        undecided,
        aborted: log.aborted_transactions(base, log.log_end_offset())?,
        epoch: LeaderEpoch(0),
    };
    let is_replaced = log.replacer().replace_segments(Replacement {
        sources: &[source],
        segment: rewrite.run(plan)?,
        generation,
        lacks_markers: false,
        trashed: Some((Reason::Damaged, base)),
    })?;
    if !is_replaced {
        return Err(CompactionError::ConcurrentChange.into());
    }
    leftovers.of = None;
    Ok(())
}

fn open_transactions(producers: &Producers) -> Vec<ProducerState> {
    let mut open = producers.states();
    open.retain(|producer| producer.txn_start_offset >= 0);
    open
}

/// Replays the segments between the last snapshot and `base`.
fn producers_before(
    pass: &Pass<'_>,
    sources: &[SourceSegment],
    base: Offset,
) -> Result<Producers, CompactionError> {
    let (mut from, mut producers) = (0, Producers::default());
    for source in sources.iter().rev().filter(|source| source.base <= base) {
        let snapshot = pass.log.tiered().producer_snapshot(source.base)?;
        if let Some(found) = snapshot.and_then(|bytes| decode_snapshot(&bytes)) {
            (from, producers) = (source.base, found);
            break;
        }
    }
    for source in sources
        .iter()
        .filter(|source| (from..base).contains(&source.base))
    {
        read_batches(pass, source, 0..source.size, &mut |batch| {
            producers.apply(&batch.header, ControlMarker::of(batch).ok().as_ref(), 0);
            Ok(())
        })?;
    }
    Ok(producers)
}

fn read_batches(
    pass: &Pass<'_>,
    source: &SourceSegment,
    bytes: Range<u64>,
    visit: &mut dyn FnMut(&Batch) -> Result<(), CompactionError>,
) -> Result<(), CompactionError> {
    let (file, mut batches) = (pass.open(source)?, BatchReader::new(bytes, IO_BYTES));
    loop {
        match batches.next(|position, len| file.read_at(position, len).map(Bytes::from)) {
            Ok(Some(batch)) => visit(&batch)?,
            Ok(None) => return Ok(()),
            Err(ReadFault::Unreadable(error)) => return Err(pass.io_error("read", source.base, error)),
            Err(ReadFault::Damaged(what)) => return Err(pass.damaged(source, batches.position(), what)),
        }
    }
}

fn read_piece(
    pass: &Pass<'_>,
    source: &SourceSegment,
    piece: &SegmentPiece,
    visit: &mut dyn FnMut(&Batch) -> Result<(), CompactionError>,
) -> Result<(), CompactionError> {
    match piece {
        SegmentPiece::Own(bytes) => {
            read_batches(pass, source, bytes.start..bytes.end.min(source.size), visit)
        }
        SegmentPiece::Copied(batch) => visit(batch),
        SegmentPiece::Lost(_) => Ok(()),
    }
}

struct SegmentRewrite<'a> {
    pass: &'a Pass<'a>,
    source: SourceSegment,
    writer: SegmentWriter<'a>,
    /// As a follower sees them that has copied the new segment so far.
    producers: Producers,
    /// The producers with an open transaction at the log's end.
    undecided: Vec<ProducerState>,
    aborted: Vec<AbortedTransaction>,
    /// The epoch of the last batch.
    epoch: LeaderEpoch,
}

impl SegmentRewrite<'_> {
    fn run(mut self, plan: &SkipPlan) -> Result<Segment, SkipError> {
        let (pass, source) = (self.pass, self.source);
        let mut pieces = plan.pieces.as_slice();
        while let Some((piece, later)) = pieces.split_first() {
            if let SegmentPiece::Lost(lost) = piece {
                let markers = self.markers(lost, later)?;
                self.fill(lost, &markers)?;
            }
            read_piece(pass, &source, piece, &mut |batch| self.push(batch))?;
            pieces = later;
        }
        plan.ranges.iter().try_for_each(|range| self.save(range))?;
        self.aborted.retain(|txn| txn.last_offset < source.end);
        self.aborted.sort_unstable_by_key(|txn| txn.last_offset);
        let aborted = source.has_aborted.then_some(self.aborted.as_slice());
        let segment = self.writer.finish(source.end, aborted)?;
        segment.ok_or(SkipError::Rewrite(CompactionError::ConcurrentChange))
    }

    fn push(&mut self, batch: &Batch) -> Result<(), CompactionError> {
        self.producers
            .apply(&batch.header, ControlMarker::of(batch).ok().as_ref(), 0);
        self.epoch = batch.header.partition_leader_epoch;
        self.writer.push(&batch.header, &batch.bytes)
    }

    /// `later` are the pieces that follow the `lost` offsets. Later segments are read only until the markers fit.
    fn markers(&self, lost: &Range<Offset>, later: &[SegmentPiece]) -> Result<StandInMarkers, SkipError> {
        let (open, mut next) = (open_transactions(&self.producers), NextMarkers::new());
        for piece in later {
            if next.len() < open.len() {
                read_piece(self.pass, &self.source, piece, &mut |batch| {
                    record_marker(&mut next, &open, batch);
                    Ok(())
                })?;
            }
        }
        let place = |next: &NextMarkers| place_markers(lost, &open, &self.aborted, &self.undecided, next);
        if place(&next).is_none() {
            let log = self.pass.log;
            let rest = self.source.end..log.log_end_offset();
            visit_intact(&*log.files.dir.storage, log.path(), &rest, &mut |batch| {
                !record_marker(&mut next, &open, batch) || place(&next).is_none()
            })?;
        }
        place(&next).ok_or(SkipError::UnknownMarkers(lost.start))
    }

    /// A batch begins with each leader epoch, so that followers derive the same epochs.
    fn fill(&mut self, lost: &Range<Offset>, markers: &StandInMarkers) -> Result<(), SkipError> {
        // Without its marker, an entry would hide the producer's later records from consumers.
        self.aborted.retain(|txn| {
            !lost.contains(&txn.last_offset)
                || matches!(markers.get(&txn.last_offset), Some((_, MarkerKind::Abort)))
        });
        let epochs = self.pass.log.state.lock().epochs.clone();
        let log_start = self.pass.log.log_start_offset();
        let mut ends = BTreeSet::from([lost.end]);
        ends.extend(epochs.entries().iter().map(|(_, start)| *start));
        ends.extend(markers.keys().flat_map(|offset| [*offset, *offset + 1]));
        ends.retain(|end| lost.start < *end && *end <= lost.end);
        let mut start = lost.start;
        for end in ends {
            let lowest = epochs.lowest_for_gap(start, log_start).max(self.epoch);
            let batch = stand_in(
                &(start..end),
                epochs.epoch_at(start).max(lowest),
                markers.get(&start),
            );
            self.push(&batch.ok_or(SkipError::UnknownMarkers(start))?)?;
            start = end;
        }
        Ok(())
    }

    /// Blocks that the disk cannot read are saved as zeros. The replacement of the segment syncs the file's name.
    fn save(&self, range: &DamagedRange) -> Result<(), CompactionError> {
        let (log, original) = (self.pass.log, self.pass.open(&self.source)?);
        let path = log.path().join(format!("{:020}.skipped", range.offsets.start));
        let file = log.replacer().create_own(&path)?;
        for position in range.bytes.clone().step_by(BLOCK_BYTES) {
            let len =
                usize::try_from(range.bytes.end - position).map_or(BLOCK_BYTES, |left| left.min(BLOCK_BYTES));
            let block = original.read_at(position, len).unwrap_or_else(|_| vec![0; len]);
            self.pass.check_space(len)?;
            write_all_at(&*file, &block, position - range.bytes.start)
                .map_err(|error| LogError::io("write", &path, error))?;
        }
        file.sync_data().map_err(|error| self.pass.sync_error(error))
    }
}

/// The batch for these offsets: the marker, or else an empty one.
fn stand_in(
    offsets: &Range<Offset>,
    epoch: LeaderEpoch,
    marker: Option<&(ProducerState, MarkerKind)>,
) -> Option<Batch> {
    let Some(&(producer, kind)) = marker else {
        let header = empty_batch(
            offsets.start,
            i32::try_from(offsets.end - offsets.start - 1).ok()?,
            epoch,
        );
        let bytes = Bytes::copy_from_slice(&header.encode());
        return Some(Batch { header, bytes });
    };
    let marker = ControlMarker {
        kind,
        coordinator_epoch: producer.coordinator_epoch.max(0),
    };
    let built = marker
        .build(
            producer.producer_id,
            producer.producer_epoch,
            producer.last_timestamp.max(0),
        )
        .ok()?;
    let header = BatchHeader {
        base_offset: offsets.start,
        partition_leader_epoch: epoch,
        ..BatchHeader::parse(&built).ok()?
    };
    let bytes = Bytes::from([header.encode().as_slice(), built.get(HEADER_LEN..)?].concat());
    Some(Batch { header, bytes })
}
