//! The entries of one index file of an active segment. Memory holds only the last one that the file has, and those that it
//! lacks.

use bytes::{Buf, BufMut};

pub(crate) const OFFSET_ENTRY_LEN: usize = 8;
pub(crate) const TIME_ENTRY_LEN: usize = 12;

/// An entry as its file has it, with an offset that is relative to the segment's base.
pub(super) trait StoredEntry: Copy {
    const LEN: usize;
    fn relative_offset(self) -> i64;
    fn put(self, bytes: &mut Vec<u8>);
    fn take(bytes: &mut &[u8]) -> Option<Self>;
}

/// Relative offset and position.
impl StoredEntry for (u32, u32) {
    const LEN: usize = OFFSET_ENTRY_LEN;

    fn relative_offset(self) -> i64 {
        self.0.into()
    }

    fn put(self, bytes: &mut Vec<u8>) {
        bytes.put_u32(self.0);
        bytes.put_u32(self.1);
    }

    fn take(bytes: &mut &[u8]) -> Option<Self> {
        Some((bytes.try_get_u32().ok()?, bytes.try_get_u32().ok()?))
    }
}

/// Timestamp and relative offset.
impl StoredEntry for (i64, u32) {
    const LEN: usize = TIME_ENTRY_LEN;

    fn relative_offset(self) -> i64 {
        self.1.into()
    }

    fn put(self, bytes: &mut Vec<u8>) {
        bytes.put_i64(self.0);
        bytes.put_u32(self.1);
    }

    fn take(bytes: &mut &[u8]) -> Option<Self> {
        Some((bytes.try_get_i64().ok()?, bytes.try_get_u32().ok()?))
    }
}

/// The front of an index file, whose entries have left the memory. After a truncation or a crash, the rest of the file may
/// describe batches that no longer exist.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct ReleasedEntries {
    pub(super) len: usize,
    crc: u32,
}

impl ReleasedEntries {
    /// Their bytes in the contents of the file. `None` if they are damaged.
    pub(crate) fn verified(self, file: &[u8]) -> Option<&[u8]> {
        file.get(..self.len)
            .filter(|bytes| crc32c::crc32c(bytes) == self.crc)
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct IndexEntries<E> {
    released: ReleasedEntries,
    /// The entries after the released ones. Empty only if there are no entries at all.
    in_memory: Vec<E>,
    /// Number of entries in memory that the file has, too.
    persisted: usize,
}

impl<E: StoredEntry> IndexEntries<E> {
    pub(super) fn in_memory(&self) -> &[E] {
        &self.in_memory
    }

    pub(super) fn last(&self) -> Option<E> {
        self.in_memory.last().copied()
    }

    pub(super) fn count(&self) -> usize {
        self.released.len / E::LEN + self.in_memory.len()
    }

    pub(super) fn push(&mut self, entry: E) {
        self.in_memory.push(entry);
    }

    /// Adds an entry that was read from the file.
    pub(super) fn push_persisted(&mut self, entry: E) {
        self.push(entry);
        self.persisted = self.in_memory.len();
    }

    /// The last entry of those at the front for which `is_before` holds. An error means that only the file has the answer.
    pub(super) fn find_last(&self, is_before: impl Fn(E) -> bool) -> Result<Option<E>, ReleasedEntries> {
        let count = self.in_memory.partition_point(|entry| is_before(*entry));
        match count.checked_sub(1) {
            None if self.released.len > 0 => Err(self.released),
            at => Ok(at.and_then(|at| self.in_memory.get(at)).copied()),
        }
    }

    /// Whether memory has the entry that would be the last one after a truncation.
    pub(super) fn can_truncate(&self, relative_end: i64) -> bool {
        self.find_last(|entry| entry.relative_offset() < relative_end)
            .is_ok()
    }

    pub(super) fn truncate(&mut self, relative_end: i64) {
        debug_assert!(self.can_truncate(relative_end));
        let kept = self
            .in_memory
            .partition_point(|entry| entry.relative_offset() < relative_end);
        self.in_memory.truncate(kept);
        self.persisted = self.persisted.min(kept);
    }

    /// Number of valid bytes in the file.
    pub(super) fn persisted_len(&self) -> usize {
        self.released.len + self.persisted * E::LEN
    }

    pub(super) fn has_unpersisted(&self) -> bool {
        self.in_memory.len() > self.persisted
    }

    /// The bytes that the file lacks.
    pub(super) fn unpersisted(&self) -> Vec<u8> {
        encode(self.in_memory.get(self.persisted..).unwrap_or_default())
    }

    /// Records that `len` more bytes are in the file.
    pub(super) fn mark_persisted(&mut self, len: usize) {
        self.persisted = (self.persisted + len / E::LEN).min(self.in_memory.len());
    }

    /// Removes all but the last of the file's entries from memory.
    pub(super) fn release(&mut self) {
        let count = self.persisted.saturating_sub(1);
        let Some((front, rest)) = self.in_memory.split_at_checked(count).filter(|_| count > 0) else {
            return;
        };
        self.released = ReleasedEntries {
            len: self.released.len + count * E::LEN,
            crc: crc32c::crc32c_append(self.released.crc, &encode(front)),
        };
        self.in_memory = rest.to_vec();
        self.persisted = 1;
    }

    /// The checksum of the file once it has all entries.
    pub(super) fn crc(&self) -> u32 {
        crc32c::crc32c_append(self.released.crc, &encode(&self.in_memory))
    }

    /// The same entries, all in memory. `None` if the contents of the file are damaged.
    pub(super) fn reloaded(&self, file: &[u8]) -> Option<Self> {
        let mut bytes = self.released.verified(file)?;
        let mut in_memory = Vec::with_capacity(self.count());
        in_memory.extend(std::iter::from_fn(|| E::take(&mut bytes)));
        let persisted = in_memory.len() + self.persisted;
        in_memory.extend_from_slice(&self.in_memory);
        Some(IndexEntries {
            released: ReleasedEntries::default(),
            in_memory,
            persisted,
        })
    }
}

fn encode<E: StoredEntry>(entries: &[E]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(entries.len() * E::LEN);
    for entry in entries {
        entry.put(&mut bytes);
    }
    bytes
}
