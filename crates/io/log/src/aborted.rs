//! The index of a segment's aborted transactions: Kafka's `.txnindex` entries, 34 bytes each.

use std::io;
use std::ops::Range;

use bytes::{Buf, BufMut};
use strom_types::{Offset, ProducerId};

use crate::producers::AbortedTransaction;
use crate::storage::StorageFile;

const VERSION: i16 = 0;
pub(crate) const ENTRY_LEN: usize = 2 + 4 * 8;
pub(crate) const TXN_INDEX_BYTES_MAX: u64 = 256 << 20;
/// A segment with this many entries is complete. While it takes appends, all of them are in memory.
pub(crate) const ENTRIES_MAX: usize = 32 << 10;
/// Number of entries read at a time.
const ENTRIES_READ: usize = 128;

/// Aborted transactions whose markers lie in one segment, ordered by the markers' offsets. Once the segment is
/// complete, they are only in its file.
#[derive(Clone, Debug, Default)]
pub(crate) struct AbortedIndex {
    entries: Vec<AbortedTransaction>,
    /// Number of entries that the file has.
    filed: usize,
    /// The file has further entries, left from before a truncation.
    has_leftovers: bool,
    is_only_in_file: bool,
}

impl AbortedIndex {
    /// The index of a complete segment whose file has `count` entries.
    pub(crate) fn filed(count: usize) -> Self {
        AbortedIndex {
            filed: count,
            is_only_in_file: count > 0,
            ..AbortedIndex::default()
        }
    }

    /// The index of a segment that ends at `end`, with the entries of its file. With `None`, the file is missing or
    /// damaged, and a replay has to find the entries.
    pub(crate) fn loaded(entries: Option<Vec<AbortedTransaction>>, end: Offset) -> Self {
        let mut index = AbortedIndex {
            has_leftovers: entries.is_none(),
            entries: entries.unwrap_or_default(),
            ..AbortedIndex::default()
        };
        index.filed = index.entries.len();
        index.truncate(end);
        index
    }

    pub(crate) fn len(&self) -> usize {
        self.in_memory().map_or(self.filed, <[_]>::len)
    }

    /// `None` if the entries are only in the file.
    pub(crate) fn in_memory(&self) -> Option<&[AbortedTransaction]> {
        (!self.is_only_in_file).then_some(&self.entries)
    }

    /// Adds the next entry, unless the file has it already.
    pub(crate) fn push(&mut self, aborted: AbortedTransaction) {
        if !self.is_only_in_file {
            self.entries.push(aborted);
        }
    }

    /// Forgets transactions whose markers lie at or after `end`.
    pub(crate) fn truncate(&mut self, end: Offset) {
        if !self.is_only_in_file {
            let kept = self.entries.partition_point(|txn| txn.last_offset < end);
            self.entries.truncate(kept);
            self.has_leftovers |= self.filed > kept;
            self.filed = self.filed.min(kept);
        }
    }

    /// The entries that the file lacks, and the number of entries that it has before them.
    pub(crate) fn unfiled(&self) -> Option<(usize, &[AbortedTransaction])> {
        let new = self.entries.get(self.filed..).unwrap_or_default();
        (!new.is_empty() || self.has_leftovers).then_some((self.filed, new))
    }

    /// Records that the file now has the first `count` entries and nothing else.
    pub(crate) fn mark_filed(&mut self, count: usize) {
        self.filed = count;
        self.has_leftovers = false;
    }

    /// Removes entries from memory that are in the file. Called once the segment is complete.
    pub(crate) fn release(&mut self) {
        if !self.entries.is_empty() && self.unfiled().is_none() {
            *self = AbortedIndex::filed(self.filed);
        }
    }
}

/// Adds the entries that have a record or their marker in `range`. Returns `false` if no transaction with a later
/// marker has any.
pub(crate) fn collect(
    entries: &[AbortedTransaction],
    range: &Range<Offset>,
    found: &mut Vec<AbortedTransaction>,
) -> bool {
    let first = entries.partition_point(|txn| txn.last_offset < range.start);
    for txn in entries.iter().skip(first) {
        if txn.first_offset < range.end {
            found.push(*txn);
        }
        // Transactions that end later began at or after the end of the range.
        if txn.last_stable_offset >= range.end {
            return false;
        }
    }
    true
}

/// Like [`collect`], from a file with `count` entries.
pub(crate) fn collect_from_file(
    file: &dyn StorageFile,
    count: usize,
    range: &Range<Offset>,
    found: &mut Vec<AbortedTransaction>,
) -> io::Result<bool> {
    let mut at = count_before(file, count, range.start)?;
    while at < count {
        let entries = read_entries(file, at, ENTRIES_READ.min(count - at))?;
        if !collect(&entries, range, found) {
            return Ok(false);
        }
        at += entries.len();
    }
    Ok(true)
}

/// Number of the file's `count` entries whose marker lies before `offset`.
pub(crate) fn count_before(file: &dyn StorageFile, count: usize, offset: Offset) -> io::Result<usize> {
    let (mut low, mut high) = (0, count);
    while low < high {
        let middle = low + (high - low) / 2;
        let entry = read_entries(file, middle, 1)?;
        if entry.first().is_some_and(|txn| txn.last_offset < offset) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(low)
}

pub(crate) fn read_entries(
    file: &dyn StorageFile,
    at: usize,
    count: usize,
) -> io::Result<Vec<AbortedTransaction>> {
    let bytes = file.read_at((at * ENTRY_LEN) as u64, count * ENTRY_LEN)?;
    let mut rest = bytes.as_slice();
    let entries: Option<Vec<_>> = (0..count).map(|_| decode_entry(&mut rest)).collect();
    entries.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "no list of aborted transactions"))
}

pub(crate) fn encode(entries: &[AbortedTransaction]) -> Vec<u8> {
    let mut out = Vec::with_capacity(entries.len() * ENTRY_LEN);
    for entry in entries {
        out.put_i16(VERSION);
        out.put_i64(entry.producer_id.get());
        out.put_i64(entry.first_offset);
        out.put_i64(entry.last_offset);
        out.put_i64(entry.last_stable_offset);
    }
    out
}

/// 0 without entries. Otherwise its highest bit is set, so that it never equals a number of entries.
pub(crate) fn checksum(entries: &[AbortedTransaction]) -> u32 {
    match entries {
        [] => 0,
        _ => crc32c::crc32c(&encode(entries)) | (1 << 31),
    }
}

fn decode_entry(bytes: &mut &[u8]) -> Option<AbortedTransaction> {
    let version = bytes.try_get_i16().ok()?;
    let entry = AbortedTransaction {
        producer_id: ProducerId(bytes.try_get_i64().ok()?),
        first_offset: bytes.try_get_i64().ok()?,
        last_offset: bytes.try_get_i64().ok()?,
        last_stable_offset: bytes.try_get_i64().ok()?,
    };
    (version == VERSION && entry.first_offset < entry.last_offset).then_some(entry)
}

/// Decodes the entries of the segment with offsets `from..to`. `None` if any of the bytes are not valid entries.
pub(crate) fn decode(mut bytes: &[u8], from: Offset, to: Offset) -> Option<Vec<AbortedTransaction>> {
    if !bytes.len().is_multiple_of(ENTRY_LEN) {
        return None;
    }
    let mut entries: Vec<AbortedTransaction> = Vec::with_capacity(bytes.len() / ENTRY_LEN);
    while !bytes.is_empty() {
        let entry = decode_entry(&mut bytes)?;
        let rises = entries
            .last()
            .is_none_or(|last| last.last_offset < entry.last_offset);
        if !rises || !(from..to).contains(&entry.last_offset) {
            return None;
        }
        entries.push(entry);
    }
    Some(entries)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::storage::{FaultStorage, Storage, write_all_at};

    fn entry(first: Offset, last: Offset, last_stable_offset: Offset) -> AbortedTransaction {
        AbortedTransaction {
            producer_id: ProducerId(1),
            first_offset: first,
            last_offset: last,
            last_stable_offset,
        }
    }

    #[test]
    fn reads_back_or_is_refused() {
        let entries = vec![entry(3, 10, 11), entry(5, 12, 13)];
        let bytes = encode(&entries);
        assert_eq!(decode(&bytes, 10, 20), Some(entries));
        assert_eq!(decode(&bytes, 11, 20), None);
        assert_eq!(decode(&bytes[..40], 10, 20), None);
        assert_eq!(decode(&[0; 68], 0, 20), None);
        assert_eq!(decode(&[0xff; 68], 0, 20), None);
    }

    #[test]
    fn lookups_in_the_file_and_in_memory_agree() {
        // Every thirtieth transaction lasts as long as ten others.
        let entries: Vec<_> = (0..500)
            .map(|n| match n % 30 {
                29 => entry(10 * (n - 29), 10 * n + 9, 10 * n + 10),
                _ => entry(10 * n + 2, 10 * n + 9, 10 * (n - n % 30)),
            })
            .collect();
        let disk = FaultStorage::default();
        disk.create_dir(Path::new("/data")).unwrap();
        let file = disk.open(Path::new("/data/x"), true).unwrap();
        write_all_at(&*file, &encode(&entries), 0).unwrap();
        for (from, to) in [
            (0, 1),
            (0, 5_000),
            (295, 301),
            (1_234, 1_240),
            (2_999, 3_000),
            (4_999, 9_000),
        ] {
            let want: Vec<_> = entries
                .iter()
                .filter(|txn| txn.last_offset >= from && txn.first_offset < to)
                .copied()
                .collect();
            let (mut held, mut filed) = (Vec::new(), Vec::new());
            collect(&entries, &(from..to), &mut held);
            collect_from_file(&*file, entries.len(), &(from..to), &mut filed).unwrap();
            assert_eq!(held, want, "{from}..{to}");
            assert_eq!(filed, want, "{from}..{to}");
        }
        file.set_len(40).unwrap();
        assert!(collect_from_file(&*file, entries.len(), &(0..9), &mut Vec::new()).is_err());
    }

    #[test]
    fn the_file_gets_missing_entries_and_loses_truncated_ones() {
        let mut index = AbortedIndex::default();
        assert_eq!(index.unfiled(), None);
        index.push(entry(0, 4, 5));
        index.push(entry(5, 9, 10));
        assert_eq!(index.unfiled().map(|(at, new)| (at, new.len())), Some((0, 2)));
        index.mark_filed(2);
        index.truncate(9);
        assert_eq!(index.unfiled(), Some((1, &[][..])), "one entry has to be removed");
        index.push(entry(5, 10, 11));
        index.release();
        assert!(index.in_memory().is_some(), "the file lacks one");
        index.mark_filed(2);
        index.release();
        assert_eq!((index.len(), index.in_memory()), (2, None));
        index.truncate(0);
        index.push(entry(11, 12, 13));
        assert_eq!((index.len(), index.unfiled()), (2, None));
    }
}
