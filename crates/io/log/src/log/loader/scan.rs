//! Recovery's scan: checks every batch above the recovery point and ends the log at the first bad one.

use bytes::Bytes;
use strom_records::{BatchHeader, HEADER_LEN};
use strom_types::{LeaderEpoch, Offset};

use super::super::LogState;
use super::LogLoader;
use crate::batch_reader::{BatchOrder, BatchReader, ReadFault};
use crate::error::LogError;
use crate::index::{ActiveIndex, OffsetEntry};
use crate::segment::{LogPosition, SegmentFile};

const BUFFER_BYTES: usize = 1 << 20;

/// The position of a scan.
struct Scan {
    at: LogPosition,
    epoch: LeaderEpoch,
    /// Where the gap before the last batch begins, if there is one.
    gap: Option<Offset>,
    known: KnownEnds,
}

impl Scan {
    fn new(at: LogPosition, known: KnownEnds) -> Self {
        Scan {
            at,
            epoch: LeaderEpoch::NONE,
            gap: None,
            known,
        }
    }
}

/// What other files say about a log. No CRC covers a batch's offset and epoch, so only these show that they have changed.
#[derive(Clone, Copy)]
pub(super) struct KnownEnds {
    /// The recovery point.
    pub(super) trusted: Offset,
    /// No batch below `trusted` has a later epoch.
    pub(super) trusted_epoch: Option<LeaderEpoch>,
    pub(super) fsynced: Offset,
}

impl KnownEnds {
    /// What is wrong with a batch that follows the offset `from`. In the last segment, which compaction leaves alone, a batch
    /// ends at each of these offsets.
    fn contradiction(&self, from: Offset, header: &BatchHeader, is_last_segment: bool) -> Option<String> {
        let (offset, epoch) = (header.base_offset, header.partition_leader_epoch);
        let is_skipped =
            |end: &Offset| is_last_segment && offset > from && (from + 1..header.next_offset()).contains(end);
        if let Some(end) = [self.trusted, self.fsynced].iter().find(|end| is_skipped(end)) {
            return Some(format!("a batch at offset {offset}, but none that ends at {end}"));
        }
        let latest = self
            .trusted_epoch
            .filter(|latest| offset < self.trusted && epoch > *latest)?;
        Some(format!(
            "leader epoch {epoch} in a log that had reached only {latest}"
        ))
    }
}

impl LogLoader<'_> {
    /// Finds the log's end and sets all offsets. `point` is the recovery point, if its position in the file is known.
    /// Damage below the fsynced offset is an error.
    pub(super) fn scan(
        &self,
        state: &mut LogState,
        point: Option<LogPosition>,
        known: KnownEnds,
    ) -> Result<(), LogError> {
        if state.segments.is_empty() {
            if known.fsynced > state.offsets.start {
                return Err(self
                    .files
                    .corrupt(state.offsets.start, "all segments are missing"));
            }
            state.end_at(LogPosition::start_of(state.offsets.start));
            return Ok(());
        }
        let lowest = state.log_start_of_segments();
        if lowest > state.offsets.start {
            return Err(self.files.corrupt(
                state.offsets.start,
                format!("the first segment begins at {lowest}"),
            ));
        }
        let (mut at, start) = self.scan_start(state, point, known)?;
        let mut scan = Scan::new(start, known);
        let cut = loop {
            if let Some(what) = self.scan_segment(state, at, &mut scan)? {
                break Some(what);
            }
            match state.segments.get(at + 1).map(|next| next.base_offset) {
                None => break None,
                Some(base) if base == scan.at.offset => {
                    at += 1;
                    scan.at = LogPosition::start_of(base);
                    if let Some(segment) = state.segments.get_mut(at) {
                        segment.index = Some(Box::new(ActiveIndex::new(base)));
                    }
                }
                Some(base) if base < scan.at.offset => {
                    break Some(self.overlap(&scan, format!("a batch reaches into segment {base}"))?);
                }
                Some(base) => break Some(format!("the next segment begins at {base}")),
            }
        };
        if scan.at.offset < known.fsynced {
            return Err(self.files.corrupt(
                scan.at.offset,
                cut.unwrap_or_else(|| "the log ends too early".to_owned()),
            ));
        }
        let later_segments = state.segments.len() > at + 1;
        if let Some(what) = cut {
            // Without a checkpoint, a torn tail looks like damage. Only the last segment can have a torn tail.
            if self.files.dir.checkpoints.is_lost() && later_segments {
                return Err(self.files.corrupt(scan.at.offset, what));
            }
            self.cut(state, at, scan.at, &what)?;
        }
        if let Some(segment) = state.segments.get_mut(at) {
            segment.size = scan.at.position;
        }
        self.unseal(state, scan.at.segment_base)?;
        state.end_at(scan.at);
        // What was scanned may be in the page cache only. It counts as durable after the next flush.
        let durable = point.unwrap_or(start);
        if scan.at.offset > durable.offset {
            state.offsets.durable = durable;
            state.offsets.entered = durable.offset;
            self.mark_unsynced(state, at)?;
        }
        Ok(())
    }

    /// Removes the seal of the last segment, which takes appends again. It may have been complete before later segments
    /// were lost.
    fn unseal(&self, state: &mut LogState, base: Offset) -> Result<(), LogError> {
        if self.files.read_seal(base).is_some() {
            self.files
                .remove(&SegmentFile::Seal.path(&self.files.path, base))?;
            state.partition_dir.names.record();
        }
        Ok(())
    }

    /// Where the scan begins: a segment, and a position at or below the recovery point up to which the index is
    /// complete.
    fn scan_start(
        &self,
        state: &mut LogState,
        point: Option<LogPosition>,
        known: KnownEnds,
    ) -> Result<(usize, LogPosition), LogError> {
        let trusted = known.trusted;
        let at = match point {
            Some(point) => state
                .segments
                .iter()
                .position(|s| s.base_offset == point.segment_base),
            None => Some(
                state
                    .segments
                    .partition_point(|s| s.base_offset <= trusted)
                    .saturating_sub(1),
            ),
        };
        let Some((at, segment)) = at.and_then(|at| Some((at, state.segments.get_mut(at)?))) else {
            return Err(self
                .files
                .corrupt(trusted, "the segment of the recovery point is missing"));
        };
        let base = segment.base_offset;
        if let Some(point) = point.filter(|point| segment.size < point.position) {
            let what = format!(
                "segment {base} has {} bytes, {} were fsynced",
                segment.size, point.position
            );
            return Err(self.files.corrupt(base, what));
        }
        self.check_first_batch(segment, segment.first_batch_crc)?;
        let position = point.map_or(u64::MAX, |point| point.position);
        let end = OffsetEntry {
            offset: trusted,
            position,
        };
        let file = self.files.segment_file(segment)?;
        let failed = |error| self.files.io_error("read", base, error);
        let read_head = |position| file.read_at(position, HEADER_LEN).map_err(failed);
        let mut index = self.files.load_index(base, end);
        let mut start = LogPosition {
            offset: base,
            segment_base: base,
            position: 0,
        };
        if let Some(entry) = index.last() {
            match BatchHeader::parse(&read_head(entry.position)?) {
                // A later timestamp shows that the time index has lost its end, and retention would come too early.
                Ok(header)
                    if header.last_offset() == entry.offset
                        && header.max_timestamp <= index.max_timestamp =>
                {
                    start = LogPosition {
                        offset: header.base_offset,
                        segment_base: base,
                        position: entry.position,
                    };
                }
                _ => tracing::warn!(partition = %self.files.id, segment = base, "rebuilding a damaged index"),
            }
        }
        // The scan adds the batch of the last entry again.
        index.truncate(start.offset);
        index.release();
        // No checksum covers this time index, so it may be that of another log.
        segment.times_unchecked_from = (start.position > 0).then_some(base);
        segment.first_timestamp = BatchHeader::parse(&read_head(0)?)
            .ok()
            .map(|header| header.max_timestamp);
        segment.index = Some(Box::new(index));
        Ok((at, start))
    }

    /// Scans up to the end of the segment or to the first bad batch. Returns what is wrong with that batch.
    fn scan_segment(
        &self,
        state: &mut LogState,
        at: usize,
        scan: &mut Scan,
    ) -> Result<Option<String>, LogError> {
        let interval = u64::from(state.config.index_interval_bytes);
        let is_last_segment = at + 1 == state.segments.len();
        let Some(segment) = state.segments.get_mut(at) else {
            return Ok(None);
        };
        let file = self.files.segment_file(segment)?;
        let base = segment.base_offset;
        let size = file
            .size()
            .map_err(|error| self.files.io_error("stat", base, error))?;
        segment.size = scan.at.position;
        let mut batches = BatchReader::new(scan.at.position..size, BUFFER_BYTES);
        let mut order = BatchOrder {
            next_offset: scan.at.offset,
            epoch: scan.epoch,
        };
        loop {
            let header = match batches.next(|position, len| file.read_at(position, len).map(Bytes::from)) {
                Ok(Some(batch)) => batch.header,
                Ok(None) => return Ok(None),
                Err(ReadFault::Damaged(what)) => return Ok(Some(what)),
                Err(ReadFault::Unreadable(error)) => return Err(self.files.io_error("read", base, error)),
            };
            let (epoch, known) = (
                header.partition_leader_epoch,
                state.epochs.epoch_at(header.base_offset),
            );
            if epoch < known {
                return Ok(Some(format!("leader epoch {epoch} after epoch {known}")));
            }
            if let Err(what) = order.follow(&header) {
                return self.overlap(scan, what).map(Some);
            }
            if let Some(what) = scan.known.contradiction(scan.at.offset, &header, is_last_segment) {
                return Ok(Some(what));
            }
            scan.gap = (header.base_offset > scan.at.offset).then_some(scan.at.offset);
            if let Some(segment) = state.segments.get_mut(at) {
                segment.record(&header, interval);
            }
            if state.epochs.observe(epoch, header.base_offset) {
                state.epoch_file.lacks_epochs = true;
            }
            scan.epoch = epoch;
            scan.at.offset = header.next_offset();
            scan.at.position = batches.position();
        }
    }

    /// The next batch or segment begins too early. That is no torn tail if the last batch may have moved from a durable offset.
    fn overlap(&self, scan: &Scan, what: String) -> Result<String, LogError> {
        match scan.gap.filter(|gap| *gap < scan.known.fsynced) {
            Some(gap) => Err(self.files.corrupt(gap, what)),
            None => Ok(what),
        }
    }

    /// Cuts the log off at `end`, which lies in segment `at`.
    fn cut(&self, state: &mut LogState, at: usize, end: LogPosition, what: &str) -> Result<(), LogError> {
        let later: Vec<_> = state
            .segments
            .drain(at + 1..)
            .map(|segment| segment.base_offset)
            .collect();
        let Some(segment) = state.segments.get_mut(at) else {
            return Ok(());
        };
        tracing::info!(
            partition = %self.files.id, offset = end.offset, segments = later.len(),
            bytes = segment.size.max(end.position) - end.position, what, "cutting a torn tail"
        );
        let file = self.files.segment_file(segment)?;
        self.discard_tail(state, &*file, end, &later)?;
        state.partition_dir.names.record();
        Ok(())
    }

    /// Marks the files from the recovery point on for the next flush, and completes their indexes.
    fn mark_unsynced(&self, state: &mut LogState, last: usize) -> Result<(), LogError> {
        let from = state.offsets.durable.segment_base;
        for at in 0..=last {
            let Some(segment) = state.segments.get_mut(at).filter(|s| s.base_offset >= from) else {
                continue;
            };
            let file = self.files.segment_file(segment)?;
            if at < last
                && let Some(index) = &mut segment.index
            {
                index.add_max_timestamp();
            }
            state.unsynced.record(file);
        }
        // The last process may have created the directory right before it crashed.
        state.partition_dir.metadata.record();
        state.partition_dir.names.record();
        self.files.dir.root_dirty();
        self.files.queue_flush(state);
        Ok(())
    }
}
