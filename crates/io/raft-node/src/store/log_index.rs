//! An in-memory index of the log: its first and last index, where each term starts, and the latest entries.

use std::collections::VecDeque;

use bytes::Bytes;
use raft::eraftpb::Entry;

use crate::store::SizeLimit;

/// Knows the terms of the whole log, and caches about the last megabyte of entries.
#[derive(Debug)]
pub(crate) struct LogIndex {
    compacted: (u64, u64),
    last: u64,
    /// The first index of each term above the compacted part, in ascending order.
    runs: Vec<(u64, u64)>,
    tail: VecDeque<Entry>,
    tail_bytes: usize,
}

const TAIL_BYTES_MAX: usize = 1 << 20;
const TAIL_ENTRIES_MAX: usize = 4096;

fn size(entry: &Entry) -> usize {
    entry.data.len() + entry.context.len() + 64
}

impl LogIndex {
    pub(crate) fn new(compacted: (u64, u64)) -> Self {
        LogIndex {
            compacted,
            last: compacted.0,
            runs: Vec::new(),
            tail: VecDeque::new(),
            tail_bytes: 0,
        }
    }

    pub(crate) fn first(&self) -> u64 {
        self.compacted.0 + 1
    }

    pub(crate) fn last(&self) -> u64 {
        self.last
    }

    pub(crate) fn last_term(&self) -> u64 {
        self.runs.last().map_or(self.compacted.1, |run| run.1)
    }

    pub(crate) fn term(&self, index: u64) -> raft::Result<u64> {
        if index == self.compacted.0 {
            return Ok(self.compacted.1);
        }
        if index < self.compacted.0 {
            return Err(raft::StorageError::Compacted.into());
        }
        if index > self.last {
            return Err(raft::StorageError::Unavailable.into());
        }
        let after = self.runs.partition_point(|run| run.0 <= index);
        match after.checked_sub(1).and_then(|run| self.runs.get(run)) {
            Some(run) => Ok(run.1),
            None => Err(raft::StorageError::Unavailable.into()),
        }
    }

    /// Adds entries, which may overwrite the end of the log.
    pub(crate) fn append(&mut self, entries: &[Entry]) {
        if let Some(first) = entries.first() {
            self.truncate_from(first.index);
        }
        for entry in entries {
            if self.runs.last().is_none_or(|run| run.1 != entry.term) {
                self.runs.push((entry.index, entry.term));
            }
            self.last = entry.index;
            self.tail_bytes += size(entry);
            // A follower's entry is a slice of a receive buffer, and would keep the whole buffer in memory.
            self.tail.push_back(Entry {
                data: Bytes::copy_from_slice(&entry.data),
                context: Bytes::copy_from_slice(&entry.context),
                ..entry.clone()
            });
        }
        while self.tail_bytes > TAIL_BYTES_MAX || self.tail.len() > TAIL_ENTRIES_MAX {
            let Some(entry) = self.tail.pop_front() else { break };
            self.tail_bytes -= size(&entry);
        }
    }

    fn truncate_from(&mut self, index: u64) {
        while self.tail.back().is_some_and(|entry| entry.index >= index) {
            if let Some(entry) = self.tail.pop_back() {
                self.tail_bytes -= size(&entry);
            }
        }
        while self.runs.last().is_some_and(|run| run.0 >= index) {
            self.runs.pop();
        }
        self.last = self.last.min(index.saturating_sub(1));
    }

    /// Removes all entries up to and including `compacted`.
    pub(crate) fn compact(&mut self, compacted: (u64, u64)) {
        self.compacted = compacted;
        self.last = self.last.max(compacted.0);
        while self.tail.front().is_some_and(|entry| entry.index <= compacted.0) {
            if let Some(entry) = self.tail.pop_front() {
                self.tail_bytes -= size(&entry);
            }
        }
        let keep_from = self
            .runs
            .partition_point(|run| run.0 <= compacted.0 + 1)
            .saturating_sub(1);
        self.runs.drain(..keep_from);
        if let Some(run) = self.runs.first_mut() {
            run.0 = run.0.max(compacted.0 + 1);
        }
        if self.last == compacted.0 {
            self.runs.clear();
        }
    }

    /// Returns the entries `low..high` if all of them are cached.
    pub(crate) fn cached(&self, low: u64, high: u64, limit: &mut SizeLimit) -> Option<Vec<Entry>> {
        let front = self.tail.front()?.index;
        let skip = usize::try_from(low.checked_sub(front)?).ok()?;
        let found = self
            .tail
            .iter()
            .skip(skip)
            .take_while(|entry| entry.index < high && limit.admits(entry))
            .cloned();
        Some(found.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cached_entry_does_not_keep_its_receive_buffer() {
        let buffer = Bytes::from((0..=u8::MAX).collect::<Vec<_>>());
        let received = || Entry {
            index: 1,
            term: 1,
            data: buffer.slice(10..20),
            context: buffer.slice(20..24),
            ..Entry::default()
        };
        let mut log = LogIndex::new((0, 0));
        log.append(&[received()]);
        assert!(buffer.is_unique());
        assert_eq!(log.tail, [received()]);
    }
}
