//! Looks up records by time for ListOffsets: the first one at or after a timestamp, and the one with the largest
//! timestamp.

use bytes::Bytes;
use strom_records::{
    Batch, BatchHeader, BatchIter, HEADER_LEN, TimestampType, find_timestamp, offset_of_max_timestamp,
};
use strom_types::Offset;

use super::{Log, LogState};
use crate::error::{LogError, ReadError};
use crate::index::{OffsetEntry, ReleasedEntries, TimeEntry};
use crate::retention::UnknownTimestamp;
use crate::segment::NewestTimestamp;
use crate::storage::StorageFile;

const READ_BYTES: usize = 1 << 20;
/// Number of bytes read at a time to find a batch. Entries of the offset index are hardly ever further apart.
const PIECE_BYTES: usize = 4_096 + HEADER_LEN;

/// Finds records by their timestamps.
struct TimestampLookup<'a> {
    log: &'a Log,
}

impl Log {
    /// The timestamp and offset of the first record below `bound` with a timestamp of at least `timestamp`.
    pub fn offset_for_timestamp(
        &self,
        timestamp: i64,
        bound: Offset,
    ) -> Result<Option<(i64, Offset)>, ReadError> {
        TimestampLookup { log: self }.first_reaching(timestamp, bound)
    }

    /// The largest timestamp below `bound`, and the offset of the first record that has it.
    pub fn max_timestamp_offset(&self, bound: Offset) -> Result<Option<(i64, Offset)>, ReadError> {
        TimestampLookup { log: self }.newest(bound)
    }

    /// The timestamp of the first record at or after `from`, to the precision of a batch. `None` if there is no record
    /// below `bound` or the files cannot be read.
    pub fn timestamp_at(&self, from: Offset, bound: Offset) -> Result<Option<i64>, ReadError> {
        TimestampLookup { log: self }.at(from, bound)
    }
}

impl TimestampLookup<'_> {
    fn first_reaching(&self, timestamp: i64, bound: Offset) -> Result<Option<(i64, Offset)>, ReadError> {
        let from = self.first_candidate(timestamp)?;
        let log_start = self.log.log_start_offset();
        self.find_batch(from.max(log_start), bound, |batch| {
            let found = find_timestamp(batch, timestamp, log_start);
            found.map(|found| {
                found
                    .filter(|(offset, _)| *offset < bound)
                    .map(|(offset, at)| (at, offset))
            })
        })
    }

    fn newest(&self, bound: Offset) -> Result<Option<(i64, Offset)>, ReadError> {
        let (from, target) = self.max_candidate(bound)?;
        let mut best: Option<Batch> = None;
        self.find_batch(from.max(self.log.log_start_offset()), bound, |batch| {
            let newest = batch.header.max_timestamp;
            if newest >= 0
                && best
                    .as_ref()
                    .is_none_or(|best| newest > best.header.max_timestamp)
            {
                best = Some(batch.clone());
            }
            Ok(target
                .filter(|target| newest >= *target)
                .map(|target| (target, batch.header.base_offset)))
        })?;
        let Some(best) = best else { return Ok(None) };
        let offset = offset_of_max_timestamp(&best)
            .map_err(|error| self.log.files.corrupt(best.header.base_offset, error.to_string()))?;
        Ok(Some((
            best.header.max_timestamp,
            offset.unwrap_or(best.header.base_offset),
        )))
    }

    /// Reads only headers, and does not count as a consumer's read.
    fn at(&self, from: Offset, bound: Offset) -> Result<Option<i64>, ReadError> {
        let mut from = from.max(self.log.log_start_offset());
        if from >= bound {
            return Ok(None);
        }
        if let Some(tail) = self.log.read_tail(from, 1, bound, true)? {
            let header = tail.pieces.first().map(|piece| BatchHeader::parse(piece));
            return Ok(header.and_then(Result::ok).map(|header| timestamp(&header)));
        }
        loop {
            let (file, base, lookup, next_segment, layout) = {
                let mut state = self.log.opened()?;
                let layout = state.layout();
                let at = state.segment_at(from).unwrap_or(0);
                let next_segment = state.segments.get(at + 1).map(|next| next.base_offset);
                let Some(segment) = state.segments.get_mut(at) else {
                    return Ok(None);
                };
                let lookup = segment.look_up(from);
                let file = self.log.files.segment_file(segment)?;
                (file, segment.base_offset, lookup, next_segment, layout)
            };
            let entry = self.log.files.find_entry(base, lookup, from);
            let entry = entry.filter(|entry| matches_batch(&*file, *entry));
            let header = first_header(&*file, entry.map_or(0, |entry| entry.position), from);
            if self.log.state.lock().layout() != layout {
                continue;
            }
            if let Some(header) = header {
                return Ok(Some(timestamp(&header)));
            }
            // Compaction leaves gaps at the ends of segments.
            match next_segment.filter(|next| *next > from && *next < bound) {
                Some(next) => from = next,
                None => return Ok(None),
            }
        }
    }

    /// Returns the first result of `pick` that is not `None`.
    fn find_batch(
        &self,
        mut from: Offset,
        bound: Offset,
        mut pick: impl FnMut(&Batch) -> Result<Option<(i64, Offset)>, strom_records::RecordError>,
    ) -> Result<Option<(i64, Offset)>, ReadError> {
        loop {
            let chunk = match self.log.read(from, READ_BYTES, bound, true) {
                // The records were deleted meanwhile.
                Err(ReadError::OffsetOutOfRange { log_start, .. }) if from < log_start => {
                    from = log_start;
                    continue;
                }
                other => other?,
            };
            if chunk.records.is_empty() {
                return Ok(None);
            }
            from = chunk.next_offset;
            let records: Bytes = chunk.records;
            for batch in BatchIter::new(records) {
                let batch = batch.map_err(|error| self.log.files.corrupt(from, error.to_string()))?;
                let found = pick(&batch).map_err(|error| {
                    self.log
                        .files
                        .corrupt(batch.header.base_offset, error.to_string())
                })?;
                if found.is_some() {
                    return Ok(found);
                }
            }
        }
    }

    /// An offset before which every record is older than `timestamp`. Index files are read without the log's lock.
    fn first_candidate(&self, timestamp: i64) -> Result<Offset, LogError> {
        loop {
            let (found, layout) = {
                let state = self.log.opened()?;
                (state.first_reaching(timestamp), state.layout())
            };
            let (base, times) = match found {
                Ok(Reaching::From(offset)) => return Ok(offset),
                Ok(Reaching::Sealed { base, end }) => (base, self.log.files.times_of(base, end)),
                Ok(Reaching::Active { base, released }) => {
                    (base, self.log.files.released_times(base, released))
                }
                Err(UnknownTimestamp(base)) => {
                    self.log.newest(base)?;
                    continue;
                }
            };
            let times = times.unwrap_or_default();
            if self.log.state.lock().layout() == layout {
                let before = times.partition_point(|entry| entry.timestamp < timestamp);
                let entry = before.checked_sub(1).and_then(|at| times.get(at));
                return Ok(entry.map_or(base, |entry| entry.offset));
            }
        }
    }

    /// See [`LogState::newest_below`].
    fn max_candidate(&self, bound: Offset) -> Result<(Offset, Option<i64>), LogError> {
        loop {
            let found = self.log.opened()?.newest_below(bound);
            let UnknownTimestamp(base) = match found {
                Ok(found) => return Ok(found),
                Err(unknown) => unknown,
            };
            self.log.newest(base)?;
        }
    }
}

fn matches_batch(file: &dyn StorageFile, entry: OffsetEntry) -> bool {
    let bytes = file.read_at(entry.position, HEADER_LEN).unwrap_or_default();
    BatchHeader::parse(&bytes).is_ok_and(|header| header.last_offset() == entry.offset)
}

/// The header of the first batch at or after `position` that holds `from` or a later offset. Damage is ignored: the
/// next consumer to read there reports it.
fn first_header(file: &dyn StorageFile, mut position: u64, from: Offset) -> Option<BatchHeader> {
    loop {
        let piece = file.read_at(position, PIECE_BYTES).ok()?;
        let mut at = 0;
        while let Some(header) = piece.get(at..).and_then(|rest| BatchHeader::parse(rest).ok()) {
            if header.last_offset() >= from {
                return Some(header);
            }
            at += header.total_len();
        }
        if at == 0 {
            return None;
        }
        position += at as u64;
    }
}

fn timestamp(header: &BatchHeader) -> i64 {
    match header.timestamp_type() {
        TimestampType::CreateTime => header.base_timestamp,
        TimestampType::LogAppendTime => header.max_timestamp,
    }
}

/// Where to look for the first record at or after a timestamp.
enum Reaching {
    /// At this offset or later.
    From(Offset),
    /// In this segment. Its time index has the details.
    Sealed { base: Offset, end: Offset },
    /// In a segment that takes appends. These entries of its time index have the details.
    Active { base: Offset, released: ReleasedEntries },
}

impl LogState {
    fn first_reaching(&self, timestamp: i64) -> Result<Reaching, UnknownTimestamp> {
        let ends = self.segments.iter().skip(1).map(|next| next.base_offset);
        for (segment, end) in self.segments.iter().zip(ends.chain([Offset::MAX])) {
            let base = segment.base_offset;
            match (&segment.index, segment.newest) {
                _ if end <= self.offsets.start => {}
                (Some(index), _) if index.max_timestamp >= timestamp || end == Offset::MAX => {
                    return Ok(match index.find_time(timestamp) {
                        Ok(entry) => Reaching::From(entry.map_or(base, |entry| entry.offset)),
                        Err(released) => Reaching::Active { base, released },
                    });
                }
                (Some(_), _) => {}
                (None, Some(NewestTimestamp::Record(newest))) if newest.timestamp < timestamp => {}
                (None, Some(NewestTimestamp::Record(_))) => return Ok(Reaching::Sealed { base, end }),
                (None, Some(NewestTimestamp::File(_))) => return Ok(Reaching::From(base)),
                (None, None) => return Err(UnknownTimestamp(base)),
            }
        }
        Ok(Reaching::From(self.offsets.end))
    }

    /// The offset and timestamp of the batch with the largest timestamp below `bound`. Without a timestamp, no index
    /// covers the batches from that offset on, so each of them has to be read.
    fn newest_below(&self, bound: Offset) -> Result<(Offset, Option<i64>), UnknownTimestamp> {
        let mut best: Option<TimeEntry> = None;
        let ends = self.segments.iter().skip(1).map(|next| next.base_offset);
        for (segment, end) in self.segments.iter().zip(ends.chain([Offset::MAX])) {
            if segment.base_offset >= bound {
                break;
            }
            let newest = match (&segment.index, segment.newest) {
                _ if end <= self.offsets.start => continue,
                (Some(index), _) => match index.newest() {
                    None => continue,
                    newest => newest,
                },
                (None, Some(NewestTimestamp::Record(newest))) => Some(newest),
                (None, Some(NewestTimestamp::File(_))) => None,
                (None, None) => return Err(UnknownTimestamp(segment.base_offset)),
            };
            match newest.filter(|newest| newest.offset < bound) {
                None => return Ok((best.map_or(segment.base_offset, |best| best.offset), None)),
                Some(newest) if best.is_none_or(|best| newest.timestamp > best.timestamp) => {
                    best = Some(newest);
                }
                Some(_) => {}
            }
        }
        Ok(best.map_or((self.offsets.start, None), |best| {
            (best.offset, Some(best.timestamp))
        }))
    }
}
