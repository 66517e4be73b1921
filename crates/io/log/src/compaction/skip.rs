//! Gives up damaged records: rewrites their segment with empty batches in their place, as compaction leaves them.

mod markers;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use strom_records::{Batch, BatchHeader, ControlMarker, HEADER_LEN, MarkerKind, empty_batch};
use strom_types::{LeaderEpoch, Offset};
use thiserror::Error;

use self::markers::{StandInMarkers, place_markers};
use super::pass::{Pass, TemporaryFiles};
use super::writer::SegmentWriter;
use super::{CompactionControl, CompactionError};
use crate::batch_reader::{BatchReader, ReadFault};
use crate::error::LogError;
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
    #[error("the segment is still being written, replicated or compacted, or it has an open transaction")]
    Busy,
    #[error("the transaction markers at offset {0} cannot be reconstructed")]
    UnknownMarkers(Offset),
}

struct Unthrottled;

impl CompactionControl for Unthrottled {
    fn proceed(&self, _: u64) -> bool {
        true
    }

    fn may_drop_tombstones(&self) -> bool {
        false
    }
}

/// Drops the `ranges` that [`find_exact_damage`](crate::LogRepair::find_exact_damage) has returned for one segment,
/// atomically. Their bytes are saved as `<offset>.skipped`. Reads and writes the whole segment.
pub fn skip_damage(log: &Log, ranges: &[DamagedRange], high_watermark: Offset) -> Result<(), SkipError> {
    let Some(base) = ranges.first().map(|range| range.segment.start) else {
        return Ok(());
    };
    let _turn = log.compaction.try_lock().ok_or(SkipError::Busy)?;
    log.repair().complete_segment(base)?;
    let stable_end = log.last_stable_offset(high_watermark)?;
    let cleanable = log.state.lock().cleanable(stable_end, &log.files.dir.wal);
    if !ranges.iter().all(|range| log.repair().has(range)) {
        return Err(CompactionError::ConcurrentChange.into());
    }
    let (sources, generation) = (cleanable.sources, cleanable.generation);
    let source = *sources
        .iter()
        .find(|source| source.base == base)
        .ok_or(SkipError::Busy)?;
    let pass = Pass::new(log, &Unthrottled, generation, IO_BYTES);
    let mut leftovers = TemporaryFiles { of: Some(log) };
    let rewrite = SegmentRewrite {
        pass: &pass,
        source,
        writer: SegmentWriter::new(&pass, Segment::new(base), None),
        producers: producers_before(&pass, &sources, base)?,
        aborted: log.aborted_transactions(base, source.end)?,
        epoch: LeaderEpoch(0),
    };
    let is_replaced = log.replacer().replace_segments(Replacement {
        sources: &[source],
        segment: rewrite.run(ranges)?,
        generation,
        lacks_markers: false,
    })?;
    if !is_replaced {
        return Err(CompactionError::ConcurrentChange.into());
    }
    leftovers.of = None;
    Ok(())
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
        if let Some((found, _)) = snapshot.and_then(|bytes| decode_snapshot(&bytes)) {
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

struct SegmentRewrite<'a> {
    pass: &'a Pass<'a>,
    source: SourceSegment,
    writer: SegmentWriter<'a>,
    /// As a follower sees them that has copied the new segment so far.
    producers: Producers,
    aborted: Vec<AbortedTransaction>,
    /// The epoch of the last batch.
    epoch: LeaderEpoch,
}

impl SegmentRewrite<'_> {
    fn run(mut self, ranges: &[DamagedRange]) -> Result<Segment, SkipError> {
        let (pass, source) = (self.pass, self.source);
        let start_of = |at: usize| ranges.get(at).map_or(source.size, |range| range.bytes.start);
        read_batches(pass, &source, 0..start_of(0), &mut |batch| self.push(batch))?;
        for (at, range) in ranges.iter().enumerate() {
            let intact = range.bytes.end..start_of(at + 1);
            let markers = self.markers(&range.offsets, intact.clone())?;
            self.save(range)?;
            self.fill(&range.offsets, &markers)?;
            read_batches(pass, &source, intact, &mut |batch| self.push(batch))?;
        }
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

    /// `intact` are the bytes that follow the `lost` offsets.
    fn markers(&self, lost: &Range<Offset>, intact: Range<u64>) -> Result<StandInMarkers, SkipError> {
        let (mut open, mut next) = (self.producers.states(), BTreeMap::new());
        open.retain(|producer| producer.txn_start_offset >= 0);
        if !open.is_empty() {
            read_batches(self.pass, &self.source, intact, &mut |batch| {
                if let Ok(marker) = ControlMarker::of(batch) {
                    next.entry(batch.header.producer_id).or_insert(marker.kind);
                }
                Ok(())
            })?;
        }
        place_markers(lost, &open, &self.aborted, &next).ok_or(SkipError::UnknownMarkers(lost.start))
    }

    /// A batch begins with each leader epoch, so that followers derive the same epochs.
    fn fill(&mut self, lost: &Range<Offset>, markers: &StandInMarkers) -> Result<(), SkipError> {
        // Without its marker, an entry would hide the producer's later records from consumers.
        self.aborted.retain(|txn| {
            !lost.contains(&txn.last_offset)
                || matches!(markers.get(&txn.last_offset), Some((_, MarkerKind::Abort)))
        });
        let epochs = self.pass.log.state.lock().epochs.clone();
        let mut ends = BTreeSet::from([lost.end]);
        ends.extend(epochs.entries().iter().map(|(_, start)| *start));
        ends.extend(markers.keys().flat_map(|offset| [*offset, *offset + 1]));
        ends.retain(|end| lost.start < *end && *end <= lost.end);
        let mut start = lost.start;
        for end in ends {
            let batch = stand_in(
                &(start..end),
                epochs.epoch_at(start).max(self.epoch),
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
