//! Finds the damaged ranges of a segment, and overwrites them with the same batches from another replica.
//!
//! A repair changes no position and no intact byte. So indexes stay valid, readers need not wait, and a crash in the
//! middle leaves a range that is no more damaged than before. A quarantined log is repaired in the same way, and must then be
//! [opened again](crate::LogDir::reopen).

mod segment_scan;

use std::io;
use std::ops::Range;

use bytes::Bytes;
use strom_records::{Batch, BatchHeader, BatchIter, HEADER_LEN};
use strom_types::{LeaderEpoch, Offset};

use self::segment_scan::{ScanBasis, SegmentScan};
use super::first_batch::has_other_records;
use super::{Log, LogState, Phase, wall_now};
use crate::batch_reader::BatchOrder;
use crate::epoch_cache::EpochCache;
use crate::error::LogError;
use crate::index::{ActiveIndex, OffsetEntry};
use crate::intact_batches::visit_intact;
use crate::segment::SegmentFile;
use crate::storage::{replace_file, write_all_at};

/// The bytes between two intact batches of a segment. It can include intact batches up to the next index entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DamagedRange {
    pub offsets: Range<Offset>,
    pub bytes: Range<u64>,
    /// The offsets of the segment, as far as it was written.
    pub segment: Range<Offset>,
    /// What is wrong with the first batch.
    pub what: String,
    layout: (u64, u64),
    witness: Witness,
}

/// What shows that a copy is not from a replica that has diverged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Witness {
    /// The epochs of an open log. Those of a quarantined log may end before the damage.
    EpochCache,
    /// The range's last batch has this epoch.
    LastEpoch(LeaderEpoch),
    /// No batch follows, so only the damaged bytes are left: the header of the last batch, or its records.
    OwnBytes,
    /// All other replicas have the same batches. Epochs that this log does not know began on one of them.
    AllReplicas,
}

impl DamagedRange {
    /// Whether `records` are the batches that the range had. Two batches with the same offset and epoch were the same when
    /// they were written. If compaction has changed only one replica since, their sizes differ.
    fn matches(&self, records: &Bytes, own: &[u8], epochs: &EpochCache, log_start: Offset) -> bool {
        let (mut order, mut last_len) = (order_from(self.offsets.start), 0);
        let mut batches = BatchIter::new(records.clone());
        let are_own = batches.all(|batch| {
            batch.is_ok_and(|batch| {
                let (last, epoch) = (batch.header.last_offset(), batch.header.partition_leader_epoch);
                let known = epochs.epoch_at(last);
                last_len = batch.bytes.len();
                batch.verify_crc().is_ok()
                    && order.follow(&batch.header).is_ok()
                    && (last < log_start
                        || epoch == known
                        || (epoch > known && self.witness != Witness::EpochCache))
            })
        });
        let ends_right = match self.offsets.end == self.segment.end {
            true => order.next_offset == self.offsets.end,
            false => order.next_offset <= self.offsets.end,
        };
        let has_size = records.len() as u64 == self.bytes.end - self.bytes.start;
        let is_confirmed = match self.witness {
            Witness::EpochCache | Witness::AllReplicas => true,
            Witness::LastEpoch(epoch) => order.epoch == epoch,
            Witness::OwnBytes => {
                let start = records.len() - last_len;
                let parts = [start..start + HEADER_LEN, start + HEADER_LEN..records.len()];
                let is_same =
                    |part: Range<usize>| !part.is_empty() && own.get(part.clone()) == records.get(part);
                parts.into_iter().any(is_same)
            }
        };
        are_own && ends_right && has_size && is_confirmed && batches.tail().is_empty()
    }

    /// The same range, for a copy that all other replicas have supplied. `None` if that makes no difference.
    pub fn confirmed_by_all_replicas(&self) -> Option<DamagedRange> {
        (self.witness == Witness::OwnBytes).then(|| DamagedRange {
            witness: Witness::AllReplicas,
            ..self.clone()
        })
    }

    fn is_in(&self, state: &LogState) -> bool {
        match state.phase {
            Phase::Open => state.layout() == self.layout && self.offsets.end > state.offsets.start,
            Phase::Quarantined(_) => self.witness != Witness::EpochCache && !self.bytes.is_empty(),
            Phase::Closed(_) | Phase::Deleted => false,
        }
    }
}

fn order_from(next_offset: Offset) -> BatchOrder {
    BatchOrder {
        next_offset,
        epoch: LeaderEpoch::NONE,
    }
}

/// The operations of a log that find and repair damage. They wait for the disk.
pub struct LogRepair<'a> {
    log: &'a Log,
}

impl Log {
    pub fn repair(&self) -> LogRepair<'_> {
        LogRepair { log: self }
    }
}

impl LogRepair<'_> {
    /// Reads the whole segment with this offset from the disk. Ranges below the start of an open log are left out.
    pub fn find_damage(&self, offset: Offset) -> Result<Vec<DamagedRange>, LogError> {
        match self.missing_segment(offset) {
            Some(range) => Ok(vec![range]),
            None => self.scan(offset, false),
        }
    }

    /// A complete segment without its own file is one range. It cannot be overwritten, so the log has to be replaced.
    fn missing_segment(&self, offset: Offset) -> Option<DamagedRange> {
        let _io = self.log.lock_io();
        let state = self.log.state.lock();
        let at = state.segment_at(offset)?;
        let (segment, next) = (state.segments.get(at)?, state.segments.get(at + 1)?);
        let range = DamagedRange {
            offsets: segment.base_offset..next.base_offset,
            bytes: 0..segment.size,
            segment: segment.base_offset..next.base_offset,
            what: "the file is missing, or is from another log".to_owned(),
            layout: state.layout(),
            witness: Witness::EpochCache,
        };
        let is_needed = range.is_in(&state) && offset < state.offsets.written.offset;
        drop(state);
        (is_needed && self.lacks_file(range.segment.start)).then_some(range)
    }

    fn lacks_file(&self, base: Offset) -> bool {
        let path = SegmentFile::Log.path(&self.log.files.path, base);
        let known = self.log.state.lock().sealed_first_batch_crc(base);
        match self.log.files.dir.storage.open(&path, false) {
            Ok(file) => has_other_records(&*file, known),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        }
    }

    /// Like [`find_damage`](Self::find_damage), but each range ends at the next intact batch. The log must be in service.
    pub fn find_exact_damage(&self, offset: Offset) -> Result<Vec<DamagedRange>, LogError> {
        drop(self.log.opened()?);
        self.scan(offset, true)
    }

    /// Whether the log has no intact batch at any of these offsets.
    pub fn lacks(&self, offsets: &Range<Offset>) -> Result<bool, LogError> {
        let own = self.log.opened()?.offsets;
        let mut next = offsets.start.max(own.start);
        while next < offsets.end.min(own.end) {
            let ranges = self.find_exact_damage(next)?;
            let Some(range) = ranges.iter().find(|range| range.offsets.contains(&next)) else {
                return Ok(false);
            };
            next = range.offsets.end;
        }
        Ok(true)
    }

    /// Visits the intact batches that begin at these offsets, for as long as `visit` returns `true`.
    pub fn visit_intact(
        &self,
        offsets: &Range<Offset>,
        visit: &mut dyn FnMut(&Batch) -> bool,
    ) -> Result<(), LogError> {
        // This also works where the disk cannot read the damaged bytes.
        if self.lacks(offsets)? {
            return Ok(());
        }
        let (files, own) = (&self.log.files, self.log.opened()?.offsets);
        if own.written.offset < offsets.end.min(own.end) {
            let error = io::Error::other("the records are still being written");
            return Err(LogError::io("read", &files.path, error));
        }
        visit_intact(&*files.dir.storage, &files.path, offsets, visit)
    }

    /// Begins a new segment if the one at `base` is still active.
    pub(crate) fn complete_segment(&self, base: Offset) -> Result<bool, LogError> {
        let is_active = |state: &LogState| {
            state.has_rollable_segment() && state.segments.last().is_some_and(|last| last.base_offset == base)
        };
        self.log.roll_if(is_active, wall_now())
    }

    fn scan(&self, offset: Offset, is_exact: bool) -> Result<Vec<DamagedRange>, LogError> {
        while let Some(scan) = self.begin_scan(offset)? {
            let found = scan.ranges(is_exact);
            let mut found =
                found.map_err(|error| self.log.files.io_error("read", scan.offsets.start, error))?;
            let state = self.log.state.lock();
            if state.layout() == scan.layout {
                found.retain(|range| range.is_in(&state));
                return Ok(found);
            }
        }
        Ok(Vec::new())
    }

    /// Whether the range is as it was found: no retention, truncation or compaction has come between. Does not wait.
    pub fn has(&self, range: &DamagedRange) -> bool {
        range.is_in(&self.log.state.lock())
    }

    /// Writes another replica's batches to the range, durably. `records` must be all that it has at these offsets. Returns
    /// `false`, and changes nothing, unless they are the batches that the range had.
    pub fn overwrite(&self, range: &DamagedRange, records: &Bytes) -> Result<bool, LogError> {
        let (files, base) = (&self.log.files, range.segment.start);
        let io = self.log.lock_io();
        files.dir.check_alive()?;
        // A removed file may still be open.
        if self.lacks_file(base) {
            return Ok(false);
        }
        let (file, epochs, log_start) = {
            let mut state = self.log.state.lock();
            let (epochs, log_start) = (state.epochs.clone(), state.offsets.start);
            let at = state.segment_at(base).filter(|_| range.is_in(&state));
            let Some(segment) = at.and_then(|at| state.segments.get_mut(at)) else {
                return Ok(false);
            };
            (files.segment_file(segment)?, epochs, log_start)
        };
        let own = match range.witness {
            Witness::OwnBytes => file.read_at(range.bytes.start, records.len()),
            _ => Ok(Vec::new()),
        };
        let own = own.map_err(|error| files.io_error("read", base, error))?;
        if !range.matches(records, &own, &epochs, log_start) {
            return Ok(false);
        }
        if let (0, Ok(first)) = (range.bytes.start, BatchHeader::parse(records)) {
            self.record_first_batch(base, first.crc)?;
        }
        write_all_at(&*file, records, range.bytes.start)
            .map_err(|error| files.io_error("write", base, error))?;
        drop(io);
        let synced = file.sync_data();
        synced.map_err(|error| files.dir.fail_with(files.io_error("sync", base, error)))?;
        Ok(true)
    }

    /// Each replica compacts by itself, so the copy of a batch can have the same size and another CRC.
    fn record_first_batch(&self, base: Offset, crc: u32) -> Result<(), LogError> {
        let files = &self.log.files;
        if let Some(mut seal) = files.read_seal(base)
            && let Some(origin) = seal
                .origin
                .as_mut()
                .filter(|origin| origin.first_batch_crc != crc)
        {
            origin.first_batch_crc = crc;
            let path = SegmentFile::Seal.path(&files.path, base);
            replace_file(&*files.dir.storage, &path, &seal.encode(), true)
                .map_err(|error| LogError::io("write", &path, error))?;
        }
        let mut state = self.log.state.lock();
        if let Some(segment) = state
            .segments
            .iter_mut()
            .find(|segment| segment.base_offset == base)
        {
            segment.first_batch_crc = Some(crc);
        }
        state.checkpoint_dirty = true;
        files.record_first_batch(&state);
        drop(state);
        files.dir.durable_offsets.sync_lowered()
    }

    /// `None` if no written segment has the offset.
    fn begin_scan(&self, offset: Offset) -> Result<Option<SegmentScan>, LogError> {
        if self.log.quarantined().is_some() {
            return self.begin_quarantined_scan(offset);
        }
        let files = &self.log.files;
        let mut state = self.log.opened()?;
        let (written, layout) = (state.offsets.written, state.layout());
        let Some(at) = state.segment_at(offset).filter(|_| offset < written.offset) else {
            return Ok(None);
        };
        let next = state.segments.get(at + 1).map(|next| next.base_offset);
        let Some(segment) = state.segments.get_mut(at) else {
            return Ok(None);
        };
        let base = segment.base_offset;
        let end = OffsetEntry {
            offset: next.unwrap_or(written.offset).min(written.offset),
            position: match base == written.segment_base {
                true => written.position,
                false => segment.size,
            },
        };
        let (cached, index) = (files.segment_file(segment)?, segment.index.clone());
        drop(state);
        // Readers must get the bytes that this scan checks.
        cached.drop_from_page_cache(0..end.position);
        let index = match index {
            Some(index) => files.reload_index(base, &index)?.unwrap_or(*index),
            None => ActiveIndex::load(base, &files.read_index(SegmentFile::OffsetIndex, base), &[], end),
        };
        let file = files
            .dir
            .storage
            .open_uncached(&SegmentFile::Log.path(&files.path, base));
        Ok(Some(SegmentScan {
            file: file.map_err(|error| files.io_error("open", base, error))?,
            offsets: base..end.offset,
            size: end.position,
            basis: ScanBasis::Open(index),
            layout,
        }))
    }

    fn begin_quarantined_scan(&self, offset: Offset) -> Result<Option<SegmentScan>, LogError> {
        let files = &self.log.files;
        let fsynced = files.dir.durable_offsets.end_of(files.id).unwrap_or(0);
        let state = self.log.state.lock();
        let base_at = |at: usize| state.segments.get(at).map(|segment| segment.base_offset);
        let at = state.segment_at(offset);
        let Some((base, next)) = at.and_then(|at| Some((base_at(at)?, base_at(at + 1)))) else {
            return Ok(None);
        };
        let offsets = base..next.unwrap_or(fsynced.max(state.offsets.end));
        let (epochs, layout) = (state.epochs.clone(), state.layout());
        drop(state);
        let storage = &files.dir.storage;
        let path_of = |base| SegmentFile::Log.path(&files.path, base);
        let first_epoch = |base| {
            let head = storage
                .open(&path_of(base), false)
                .and_then(|file| file.read_at(0, HEADER_LEN));
            Some(BatchHeader::parse(&head.ok()?).ok()?.partition_leader_epoch)
        };
        let basis = ScanBasis::Quarantined {
            epochs,
            is_last: next.is_none(),
            next_epoch: next.and_then(first_epoch),
        };
        let (path, failed) = (path_of(base), |error| files.io_error("open", base, error));
        Ok(Some(SegmentScan {
            file: storage.open_uncached(&path).map_err(failed)?,
            size: storage
                .open(&path, false)
                .and_then(|file| file.size())
                .map_err(failed)?,
            offsets,
            basis,
            layout,
        }))
    }
}
