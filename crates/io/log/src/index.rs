//! Kafka's sparse indexes of a segment: from offset to position (8 bytes per entry) and from timestamp to offset (12
//! bytes).
//!
//! Index entries are only hints. A reader checks the batch at an entry's position, so a damaged index costs time but
//! never returns wrong bytes.

mod entries;

use std::io;

use bytes::Buf;
use strom_types::Offset;

use crate::storage::StorageFile;
use entries::IndexEntries;
pub(crate) use entries::{OFFSET_ENTRY_LEN, ReleasedEntries, TIME_ENTRY_LEN};

pub(crate) const INDEX_BYTES_MAX: u64 = 256 << 20;

/// An entry of the offset index: the last offset of a batch, and the position where the batch begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct OffsetEntry {
    pub(crate) offset: Offset,
    pub(crate) position: u64,
}

/// An entry of the time index: no record up to `offset` has a later timestamp than `timestamp`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TimeEntry {
    pub(crate) timestamp: i64,
    pub(crate) offset: Offset,
}

/// The result of a search in the part of an offset index that is in memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum IndexLookup {
    Entry(Option<OffsetEntry>),
    /// The search continues in the `.index` file, of which at most `len` bytes count.
    File {
        len: u64,
    },
}

impl IndexLookup {
    pub(crate) const WHOLE_FILE: Self = IndexLookup::File { len: u64::MAX };
}

/// The indexes of a segment that takes appends. Entries leave the memory when checkpoints write them to the files.
#[derive(Clone, Debug, Default)]
pub(crate) struct ActiveIndex {
    base_offset: Offset,
    offsets: IndexEntries<(u32, u32)>,
    times: IndexEntries<(i64, u32)>,
    bytes_since_entry: u64,
    pub(crate) max_timestamp: i64,
    pub(crate) max_timestamp_offset: Offset,
}

impl ActiveIndex {
    pub(crate) fn new(base_offset: Offset) -> Self {
        ActiveIndex {
            base_offset,
            max_timestamp: -1,
            max_timestamp_offset: -1,
            ..Default::default()
        }
    }

    /// Adds the segment's next batch.
    pub(crate) fn record(
        &mut self,
        last_offset: Offset,
        position: u64,
        len: u64,
        timestamp: i64,
        interval: u64,
    ) {
        if timestamp > self.max_timestamp {
            self.max_timestamp = timestamp;
            self.max_timestamp_offset = last_offset;
        }
        if self.bytes_since_entry > interval {
            if let (Some(relative), Ok(position)) = (self.relative(last_offset), u32::try_from(position)) {
                self.offsets.push((relative, position));
            }
            self.add_max_timestamp();
            self.bytes_since_entry = 0;
        }
        self.bytes_since_entry += len;
    }

    /// Adds the latest timestamp so far to the time index. Called for each entry of the offset index and at the
    /// segment's end.
    pub(crate) fn add_max_timestamp(&mut self) {
        let newer = self
            .times
            .last()
            .is_none_or(|(last, _)| self.max_timestamp > last);
        if self.max_timestamp >= 0
            && newer
            && let Some(relative) = self.relative(self.max_timestamp_offset)
        {
            self.times.push((self.max_timestamp, relative));
        }
    }

    fn relative(&self, offset: Offset) -> Option<u32> {
        u32::try_from(offset.checked_sub(self.base_offset)?)
            .ok()
            .filter(|r| *r <= i32::MAX.unsigned_abs())
    }

    /// The last entry of those at the front for which `is_before` holds.
    pub(crate) fn find_last(&self, is_before: impl Fn(OffsetEntry) -> bool) -> IndexLookup {
        match self.offsets.find_last(|entry| is_before(self.entry(entry))) {
            Ok(entry) => IndexLookup::Entry(entry.map(|entry| self.entry(entry))),
            Err(released) => IndexLookup::File {
                len: released.len as u64,
            },
        }
    }

    /// The entries that are in memory.
    pub(crate) fn entries(&self) -> impl Iterator<Item = OffsetEntry> {
        self.offsets.in_memory().iter().map(|entry| self.entry(*entry))
    }

    pub(crate) fn last(&self) -> Option<OffsetEntry> {
        self.offsets.last().map(|entry| self.entry(entry))
    }

    pub(crate) fn last_time(&self) -> Option<TimeEntry> {
        self.times.last().map(|entry| self.time_entry(entry))
    }

    fn time_entry(&self, (timestamp, relative): (i64, u32)) -> TimeEntry {
        TimeEntry {
            timestamp,
            offset: self.base_offset + i64::from(relative),
        }
    }

    fn entry(&self, (offset, position): (u32, u32)) -> OffsetEntry {
        OffsetEntry {
            offset: self.base_offset + i64::from(offset),
            position: u64::from(position),
        }
    }

    /// The largest timestamp so far, and the last offset of its batch.
    pub(crate) fn newest(&self) -> Option<TimeEntry> {
        (self.max_timestamp >= 0).then_some(TimeEntry {
            timestamp: self.max_timestamp,
            offset: self.max_timestamp_offset,
        })
    }

    /// The last entry that is older than `timestamp`. An error means that only the `.timeindex` has the answer.
    pub(crate) fn find_time(&self, timestamp: i64) -> Result<Option<TimeEntry>, ReleasedEntries> {
        let entry = self.times.find_last(|(entry, _)| entry < timestamp)?;
        Ok(entry.map(|entry| self.time_entry(entry)))
    }

    pub(crate) fn is_full(&self, index_bytes_max: u32) -> bool {
        let max = usize::try_from(index_bytes_max).unwrap_or(usize::MAX);
        self.offsets.count() >= (max / OFFSET_ENTRY_LEN).max(1)
            || self.times.count() >= (max / TIME_ENTRY_LEN).max(1)
    }

    /// If not, the index must be [reloaded](Self::reloaded) before it is truncated to `offset`.
    pub(crate) fn can_truncate(&self, offset: Offset) -> bool {
        let relative = offset - self.base_offset;
        self.offsets.can_truncate(relative) && self.times.can_truncate(relative)
    }

    /// Drops all entries at or after `offset`, the segment's new end.
    pub(crate) fn truncate(&mut self, offset: Offset) {
        self.offsets.truncate(offset - self.base_offset);
        self.times.truncate(offset - self.base_offset);
        (self.max_timestamp, self.max_timestamp_offset) = self
            .last_time()
            .map_or((-1, -1), |last| (last.timestamp, last.offset));
        self.bytes_since_entry = 0;
    }

    /// Entries that the files lack, of the offset index and of the time index.
    pub(crate) fn unpersisted(&self) -> (Vec<u8>, Vec<u8>) {
        (self.offsets.unpersisted(), self.times.unpersisted())
    }

    /// Where these entries belong in the two files.
    pub(crate) fn persisted_len(&self) -> (usize, usize) {
        (self.offsets.persisted_len(), self.times.persisted_len())
    }

    pub(crate) fn has_unpersisted(&self) -> bool {
        self.offsets.has_unpersisted()
    }

    /// The checksum of the whole `.timeindex`.
    pub(crate) fn times_crc(&self) -> u32 {
        self.times.crc()
    }

    /// Records that these bytes were appended to the files, and [releases](Self::release) their entries.
    pub(crate) fn mark_persisted(&mut self, offset_bytes: usize, time_bytes: usize) {
        self.offsets.mark_persisted(offset_bytes);
        self.times.mark_persisted(time_bytes);
        self.release();
    }

    /// Removes the entries that the files have from memory, except the last one of each.
    pub(crate) fn release(&mut self) {
        self.offsets.release();
        self.times.release();
    }

    /// The same index with all entries in memory, given the contents of its files. `None` if they are damaged.
    pub(crate) fn reloaded(&self, offset_bytes: &[u8], time_bytes: &[u8]) -> Option<Self> {
        Some(ActiveIndex {
            offsets: self.offsets.reloaded(offset_bytes)?,
            times: self.times.reloaded(time_bytes)?,
            ..*self
        })
    }

    /// Loads entries from the files as long as they rise and stay below `end` in offset and position. The caller adds
    /// the batches after the last entry again. If the timestamps do not rise, the result is empty, because it is
    /// unknown which timestamp is wrong.
    pub(crate) fn load(
        base_offset: Offset,
        offset_bytes: &[u8],
        time_bytes: &[u8],
        end: OffsetEntry,
    ) -> Self {
        let mut index = ActiveIndex::new(base_offset);
        let mut at = offset_bytes;
        while let (Ok(offset), Ok(position)) = (at.try_get_u32(), at.try_get_u32()) {
            let entry = index.entry((offset, position));
            let rises = index
                .offsets
                .last()
                .is_none_or(|last| last.0 < offset && last.1 < position);
            if !rises || entry.offset >= end.offset || entry.position >= end.position {
                break;
            }
            index.offsets.push_persisted((offset, position));
        }
        let mut at = time_bytes;
        while let (Ok(timestamp), Ok(offset)) = (at.try_get_i64(), at.try_get_u32()) {
            if base_offset + i64::from(offset) >= end.offset {
                break;
            }
            let rises = index
                .times
                .last()
                .is_none_or(|last| last.0 < timestamp && last.1 < offset);
            if !rises || timestamp < 0 {
                return ActiveIndex::new(base_offset);
            }
            index.times.push_persisted((timestamp, offset));
        }
        if let Some(last) = index.last_time() {
            (index.max_timestamp, index.max_timestamp_offset) = (last.timestamp, last.offset);
        }
        index
    }
}

/// Like [`ActiveIndex::find_last`], in the first `len` bytes of an `.index`. Searches the file, without loading it.
pub(crate) fn find_in_file(
    file: &dyn StorageFile,
    base_offset: Offset,
    len: u64,
    is_before: impl Fn(OffsetEntry) -> bool,
) -> io::Result<Option<OffsetEntry>> {
    let read = |n: u64| -> io::Result<OffsetEntry> {
        let bytes = file.read_at(n * OFFSET_ENTRY_LEN as u64, OFFSET_ENTRY_LEN)?;
        let mut at = bytes.as_slice();
        let offset = at.try_get_u32().map_err(|_| io::ErrorKind::UnexpectedEof)?;
        let position = at.try_get_u32().map_err(|_| io::ErrorKind::UnexpectedEof)?;
        Ok(OffsetEntry {
            offset: base_offset + i64::from(offset),
            position: u64::from(position),
        })
    };
    let (mut low, mut high) = (0, file.size()?.min(len) / OFFSET_ENTRY_LEN as u64);
    let mut found = None;
    while low < high {
        let middle = low + (high - low) / 2;
        let entry = read(middle)?;
        if is_before(entry) {
            found = Some(entry);
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(found)
}

/// The entries in these bytes of a `.timeindex`. `None` if they do not rise.
pub(crate) fn parse_times(mut bytes: &[u8], base_offset: Offset, end: Offset) -> Option<Vec<TimeEntry>> {
    if !bytes.len().is_multiple_of(TIME_ENTRY_LEN) {
        return None;
    }
    let mut entries: Vec<TimeEntry> = Vec::with_capacity(bytes.len() / TIME_ENTRY_LEN);
    while !bytes.is_empty() {
        let timestamp = bytes.try_get_i64().ok()?;
        let offset = base_offset + i64::from(bytes.try_get_u32().ok()?);
        let rises = entries
            .last()
            .is_none_or(|last| last.timestamp < timestamp && last.offset < offset);
        if !rises || timestamp < 0 || offset >= end {
            return None;
        }
        entries.push(TimeEntry { timestamp, offset });
    }
    Some(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_sparse_and_found() {
        let mut index = ActiveIndex::new(100);
        for i in 0..50i64 {
            index.record(100 + i, u64::try_from(i).unwrap() * 100, 100, 1_000 + i, 250);
        }
        let find = |target| index.find_last(|entry| entry.offset <= target);
        let first = IndexLookup::Entry(Some(OffsetEntry {
            offset: 103,
            position: 300,
        }));
        assert_eq!(
            [102, 103, 105].map(find),
            [IndexLookup::Entry(None), first, first]
        );
        assert_eq!(
            index.find_time(1_004),
            Ok(Some(TimeEntry {
                timestamp: 1_003,
                offset: 103
            }))
        );
        assert_eq!(index.find_time(1_003), Ok(None));
        let (offsets, times) = index.unpersisted();
        let end = OffsetEntry {
            offset: 110,
            position: 1_000,
        };
        let loaded = ActiveIndex::load(100, &offsets, &times, end);
        assert_eq!(
            loaded.last(),
            Some(OffsetEntry {
                offset: 109,
                position: 900
            })
        );
        assert_eq!(loaded.max_timestamp, 1_009);
        index.truncate(110);
        assert_eq!(index.last(), loaded.last());
        assert_eq!(index.max_timestamp, 1_009);
    }

    #[test]
    fn persisted_entries_leave_the_memory() {
        let (mut index, mut whole) = (ActiveIndex::new(0), ActiveIndex::new(0));
        let (mut offset_file, mut time_file) = (Vec::new(), Vec::new());
        for n in 0..1_000u32 {
            for index in [&mut index, &mut whole] {
                index.record(n.into(), u64::from(n) * 100, 100, n.into(), 0);
            }
            if n % 10 == 9 {
                assert_eq!(index.persisted_len(), (offset_file.len(), time_file.len()));
                let (offsets, times) = index.unpersisted();
                index.mark_persisted(offsets.len(), times.len());
                offset_file.extend(offsets);
                time_file.extend(times);
            }
            assert!(index.offsets.in_memory().len() <= 10 && index.times.in_memory().len() <= 10);
        }
        assert_eq!((offset_file.clone(), time_file.clone()), whole.unpersisted());
        assert_eq!(index.times_crc(), crc32c::crc32c(&time_file));
        assert!(index.is_full(999 * 12) && !index.is_full(1_000 * 12));
        assert_eq!(
            index.find_last(|entry| entry.offset <= 998),
            IndexLookup::File { len: 998 * 8 }
        );
        assert!(index.can_truncate(1_000) && !index.can_truncate(999));
        let reloaded = index.reloaded(&offset_file, &time_file).unwrap();
        assert!(reloaded.entries().eq(whole.entries()));
        assert_eq!(reloaded.persisted_len(), index.persisted_len());
        time_file[20] ^= 1;
        assert!(index.reloaded(&offset_file, &time_file).is_none());
    }

    #[test]
    fn damaged_files_load_up_to_the_damage() {
        let end = OffsetEntry {
            offset: i64::MAX,
            position: u64::MAX,
        };
        let index = ActiveIndex::load(0, &[0; 64], &[], end);
        assert_eq!(index.offsets.in_memory(), [(0, 0)]);
        let index = ActiveIndex::load(0, &[0; 64], &[0xff; 60], end);
        assert!(index.last().is_none() && index.last_time().is_none());
        assert_eq!(parse_times(&[0; 24], 0, 10), None);
        assert_eq!(parse_times(&[0; 13], 0, 10), None);
    }
}
