//! The state of the write-ahead log's files and entries, and the allocation of room in the files.
//!
//! On a full disk, these files are the only free space. So an entry may begin only if the remaining room covers what is
//! *reserved* for all unreleased entries. After a crash, the replay cuts off the unused room, which is the space that
//! it needs in the segments. Only entries without bytes may use reserved room, to release entries or to forget a log.
//! Each of them frees more than it takes.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use strom_types::TopicIdPartition;

use super::entry::{ALIGNMENT, EntryHeader, EntryPart, room_for};
use super::{PendingEntry, Release, WalPart};
use crate::error::LogError;
use crate::storage::DurableFile;

/// Reserved for each log besides its bytes: the rest of its last block, its directory and the file that names the
/// topic, which a power loss may have removed, and one block for growing directories or extents. An entry without bytes
/// takes one block.
const RESERVED_PER_LOG: u64 = 4 * ALIGNMENT;

pub(super) struct State<L> {
    /// The size of each file, a multiple of the block size.
    pub(super) file_bytes: u64,
    /// In the order of their use. All but the last are full.
    pub(super) files: VecDeque<WalFile<L>>,
    /// Released files. The front one is used next.
    pub(super) free: VecDeque<Arc<dyn DurableFile>>,
    pub(super) files_made: u64,
    /// The next entry's sequence.
    pub(super) next_seq: u64,
    /// For each entry from the oldest one that is not on the disk to the newest one: whether it is on the disk.
    pub(super) in_flight: VecDeque<bool>,
    pub(super) failed: Option<LogError>,
    /// Entries below it are in the segments. This is recorded durably.
    pub(super) released: u64,
    /// Number of bytes reserved for all entries so far, and how many of them releases have freed.
    pub(super) reserved_bytes: u64,
    pub(super) released_bytes: u64,
    /// The newest release that has begun covers the entries below it.
    pub(super) release_bound: u64,
    /// Bytes of entries since [`Wal::release_due`] last returned something.
    pub(super) unreleased_bytes: u64,
    /// Bytes of entries since [`Wal::write_due`] last returned something.
    pub(super) unwritten_bytes: u64,
    /// Whether a round found no room, or left little, since the last [`Wal::prepare`].
    pub(super) lacks_room: bool,
}

pub(super) struct WalFile<L> {
    pub(super) file: Arc<dyn DurableFile>,
    pub(super) used: u64,
    /// The entries before this position are released.
    pub(super) released: u64,
    pub(super) first_seq: u64,
    pub(super) last_seq: u64,
    /// Each log is listed with its first entry after a release has begun. Its further entries need no listing, because
    /// the next release covers them together with that one.
    pub(super) logs: Vec<Weak<L>>,
}

impl<L> Default for State<L> {
    fn default() -> Self {
        State {
            file_bytes: 0,
            files: VecDeque::new(),
            free: VecDeque::new(),
            files_made: 0,
            next_seq: 0,
            in_flight: VecDeque::new(),
            failed: None,
            released: 0,
            reserved_bytes: 0,
            released_bytes: 0,
            release_bound: 0,
            unreleased_bytes: 0,
            unwritten_bytes: 0,
            lacks_room: false,
        }
    }
}

impl<L> State<L> {
    pub(super) fn head(&self, parts: Vec<(TopicIdPartition, EntryPart)>) -> EntryHeader {
        EntryHeader {
            seq: self.next_seq,
            released: self.released,
            durable_below: self.durable_below(),
            parts,
        }
    }

    /// Begins the next entry, in the room that [`make_room`](Self::make_room) has found.
    pub(super) fn begin(&mut self, chunks: Vec<Bytes>, len: usize) -> Option<PendingEntry> {
        let current = self.files.back_mut()?;
        let begun = PendingEntry {
            seq: self.next_seq,
            file: current.file.clone(),
            at: current.used,
            chunks,
        };
        current.used += room_for(len);
        current.last_seq = begun.seq;
        self.next_seq += 1;
        self.in_flight.push_back(false);
        Some(begun)
    }

    /// Entries below this sequence are on the disk.
    pub(super) fn durable_below(&self) -> u64 {
        self.next_seq - self.in_flight.len() as u64
    }

    pub(super) fn mark_durable(&mut self, seq: u64) {
        let at = usize::try_from(seq - self.durable_below()).unwrap_or(usize::MAX);
        if let Some(entry) = self.in_flight.get_mut(at) {
            *entry = true;
        }
        while self.in_flight.front() == Some(&true) {
            self.in_flight.pop_front();
        }
    }

    /// Whether the bytes of an `interval` have been written, or little room is left.
    pub(super) fn is_release_due(&self, interval: u64) -> bool {
        self.lacks_room || self.unreleased_bytes >= interval
    }

    /// Begins a release of all entries so far. The caller adds their logs.
    pub(super) fn begin_release(&mut self) -> Release<L> {
        self.release_bound = self.next_seq;
        Release {
            bound: self.next_seq,
            position: self.files.back().map_or(0, |file| file.used),
            reserved_bytes: self.reserved_bytes,
            bytes: 0,
            logs: Vec::new(),
        }
    }

    /// Records the logs of the entry that has just begun.
    pub(super) fn list_logs(&mut self, parts: &[WalPart<L>]) {
        let first = parts.iter().filter(first_since(self.release_bound));
        if let Some(current) = self.files.back_mut() {
            current.logs.extend(first.map(|part| part.log.clone()));
        }
    }

    /// The logs with bytes in the files, each of them once.
    pub(super) fn logs(&self) -> Vec<Arc<L>> {
        let all = self.files.iter().flat_map(|file| &file.logs);
        let mut logs: Vec<Arc<L>> = all.filter_map(Weak::upgrade).collect();
        // A log that was created again with the same id is a different one.
        logs.sort_by_key(Arc::as_ptr);
        logs.dedup_by(|one, other| Arc::ptr_eq(one, other));
        logs
    }

    /// The most that a replay of these parts can take. [`RESERVED_PER_LOG`] counts once per log until the next release
    /// begins, which frees everything reserved before it.
    pub(super) fn bytes_to_reserve(&self, parts: &[WalPart<L>]) -> u64 {
        let first = first_since(self.release_bound);
        let bytes: u64 = parts.iter().map(|part| u64::from(part.location.len)).sum();
        bytes + parts.iter().filter(first).count() as u64 * RESERVED_PER_LOG
    }

    /// Number of bytes reserved for unreleased entries.
    pub(super) fn reserved_for_unreleased(&self) -> u64 {
        self.reserved_bytes - self.released_bytes
    }

    /// Room for further entries, in the last file and the free ones.
    pub(super) fn room(&self) -> u64 {
        self.rest_of_last() + self.room_in_free()
    }

    /// Whether `bytes` fit and leave `kept` bytes of room. Moves on to a free file if necessary.
    pub(super) fn make_room(&mut self, bytes: u64, kept: u64) -> bool {
        let moves_on = bytes > self.rest_of_last();
        let room = if moves_on {
            self.room_in_free()
        } else {
            self.room()
        };
        if bytes > self.file_bytes || room < bytes + kept {
            return false;
        }
        if moves_on {
            let next = self.free.pop_front().map(|file| WalFile {
                file,
                used: 0,
                released: 0,
                first_seq: self.next_seq,
                last_seq: 0,
                logs: Vec::new(),
            });
            self.files.extend(next);
        }
        true
    }

    fn rest_of_last(&self) -> u64 {
        let last = self.files.back();
        last.map_or(0, |file| self.file_bytes - file.used)
    }

    fn room_in_free(&self) -> u64 {
        self.free.len() as u64 * self.file_bytes
    }
}

/// Whether a part is the first one of its log since the release with this bound began.
fn first_since<L>(release_bound: u64) -> impl Fn(&&WalPart<L>) -> bool {
    move |part| part.previous_seq < release_bound
}

#[cfg(test)]
mod tests {
    use strom_types::TopicId;
    use uuid::Uuid;

    use super::*;
    use crate::segment::LogPosition;
    use crate::wal::BatchLocation;

    #[test]
    fn a_new_release_reserves_blocks_for_each_log_again() {
        let part = |previous_seq| WalPart {
            id: TopicIdPartition::new(TopicId(Uuid::from_u128(1)), 0),
            location: BatchLocation {
                topic: "orders".into(),
                segment_base: 0,
                position: 0,
                len: 100,
            },
            chunks: Vec::new(),
            end: LogPosition::default(),
            log: Weak::new(),
            previous_seq,
        };
        let mut state = State::<()> {
            next_seq: 7,
            release_bound: 3,
            ..State::default()
        };
        assert_eq!(state.bytes_to_reserve(&[part(2)]), 100 + RESERVED_PER_LOG);
        assert_eq!(state.bytes_to_reserve(&[part(6)]), 100);
        state.begin_release();
        assert_eq!(state.bytes_to_reserve(&[part(6)]), 100 + RESERVED_PER_LOG);
    }
}
