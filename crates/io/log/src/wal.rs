//! The write-ahead log of a directory: makes a round of small appends to many logs durable with one write and one sync.
//! docs/concepts/durability.md has measurements.
//!
//! An entry holds bytes that are written to the logs' own segments later, many at a time. Until then, readers get them
//! from memory. The entry is valid until the segments are synced, which [`release`](Wal::release) records. After a
//! crash, [`replay`] copies the bytes of valid entries into the segments before any log is opened. So all other code
//! deals with segments only. If there is no room for an entry, the round is synced in the segments.
//!
//! Several entries may be written at the same time. An entry is valid once it and all entries before it are on the
//! disk.
//!
//! All files have the same size and are filled with zeros when they are created, so that a sync has to write only the
//! entry's bytes. They are used in turn, and the one that was released first is reused first. Sequences have no gaps,
//! which shows where the entries in a file end.

mod entry;
mod erasure;
mod files;
mod release;
mod release_interval;
mod replay;
mod state;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use strom_locks::{Condvar, Mutex, RwLock};
use strom_types::TopicIdPartition;
use uuid::Uuid;

use crate::error::LogError;
use crate::segment::LogPosition;
use crate::storage::{DurableFile, Storage};
use entry::{ALIGNMENT, room_for};
use release_interval::ReleaseInterval;
use state::State;

pub(crate) use entry::{BatchLocation, EntryPart};
pub(crate) use release::Release;
pub(crate) use replay::replay;

pub(crate) const DIR: &str = "wal";
const SUFFIX: &str = ".wal";
/// With a small limit the files are smaller, so that there are always at least this many.
const FILES_MIN: u64 = 4;
/// Even the smallest file has room for an entry without bytes.
const FILE_BYTES_MIN: u64 = 4 * ALIGNMENT;
/// No process writes more entries than this.
const ENTRIES_MAX: u64 = 1 << 40;
/// Number of logs in one `Forget` entry. It then fits into one block, which is reserved for each of them.
const FORGOTTEN_AT_ONCE: usize = 190;

/// A log's part in a future entry: appended bytes that are not durable yet.
pub(crate) struct WalPart<L> {
    pub(crate) id: TopicIdPartition,
    pub(crate) location: BatchLocation,
    pub(crate) chunks: Vec<Bytes>,
    /// Where the bytes end.
    pub(crate) end: LogPosition,
    pub(crate) log: Weak<L>,
    /// The log's previous entry, or 0.
    pub(crate) previous_seq: u64,
}

/// A directory's write-ahead log. `L` is the type of the logs that it serves.
pub(crate) struct Wal<L> {
    dir: PathBuf,
    storage: Arc<dyn Storage>,
    /// The first entry's sequence. It is random, so that no record in a log can be mistaken for an entry.
    first_seq: u64,
    file_bytes: u64,
    files_max: usize,
    release_interval: ReleaseInterval,
    state: Mutex<State<L>>,
    /// Notified when an entry has reached the disk, or could not be written.
    entry_finished: Condvar,
    /// Shared by the writes of entries, and exclusive while unused bytes are erased.
    writes: RwLock<()>,
}

/// An entry that has its position and its sequence, but is not written yet.
pub(crate) struct PendingEntry {
    pub(crate) seq: u64,
    file: Arc<dyn DurableFile>,
    at: u64,
    chunks: Vec<Bytes>,
}

impl<L> Wal<L> {
    /// With a `bytes_max` of 0 there is no write-ahead log.
    pub(crate) fn new(
        root: &Path,
        storage: Arc<dyn Storage>,
        bytes_max: u64,
        file_bytes: u64,
        release_bytes_max: u64,
    ) -> Self {
        let file_bytes = file_bytes.min(bytes_max / FILES_MIN).max(FILE_BYTES_MIN);
        let file_bytes = file_bytes - file_bytes % ALIGNMENT;
        let first_seq = 1 + (Uuid::new_v4().as_u64_pair().1 >> 2);
        Wal {
            dir: root.join(DIR),
            storage,
            first_seq,
            file_bytes,
            files_max: usize::try_from(bytes_max / file_bytes).unwrap_or(0),
            // Entries take their bytes, reserve as many, and continue during a release.
            release_interval: ReleaseInterval::new(release_bytes_max.min(bytes_max / 4)),
            state: Mutex::new(State {
                file_bytes,
                next_seq: first_seq,
                released: first_seq,
                release_bound: first_seq,
                ..State::default()
            }),
            entry_finished: Condvar::new(),
            writes: RwLock::default(),
        }
    }

    /// Begins an entry with these parts. `None` if there is no room now. The caller holds the logs' `io` locks until
    /// this returns, so that the meaning of the bytes cannot change.
    pub(crate) fn begin(&self, parts: &[WalPart<L>]) -> Option<PendingEntry> {
        if self.files_max == 0 {
            return None;
        }
        let mut state = self.state.lock();
        if state.files.is_empty() && state.free.is_empty() {
            state.lacks_room = true;
            return None;
        }
        let heads = parts
            .iter()
            .map(|part| (part.id, EntryPart::Batches(part.location.clone())));
        let payload = parts.iter().flat_map(|part| part.chunks.iter().cloned());
        let (chunks, len) = state.head(heads.collect()).encode(payload.collect())?;
        let reserved_bytes = state.bytes_to_reserve(parts);
        let kept = state.reserved_for_unreleased() + reserved_bytes;
        if !state.make_room(room_for(len), kept) {
            state.lacks_room = true;
            return None;
        }
        let begun = state.begin(chunks, len)?;
        state.reserved_bytes += reserved_bytes;
        state.lacks_room |= state.room() < 2 * kept;
        state.unreleased_bytes += room_for(len);
        state.unwritten_bytes += room_for(len);
        state.list_logs(parts);
        Some(begun)
    }

    /// Writes the entry. When this returns, the entry and all entries before it are on the disk.
    pub(crate) fn finish(&self, entry: &PendingEntry) -> Result<(), LogError> {
        let turn = self.writes.read();
        let written = entry.file.write_durably(&entry.chunks, entry.at);
        drop(turn);
        let mut state = self.state.lock();
        match written {
            Ok(()) => state.mark_durable(entry.seq),
            Err(error) => state.failed = Some(LogError::io("write", &self.dir, error)),
        }
        self.entry_finished.notify_all();
        while state.failed.is_none() && state.durable_below() <= entry.seq {
            state = self.entry_finished.wait(state);
        }
        state.failed.clone().map_or(Ok(()), Err)
    }

    /// Ends the waiting of threads in [`finish`](Self::finish), because the directory has failed.
    pub(crate) fn fail(&self, error: &LogError) {
        self.state.lock().failed.get_or_insert_with(|| error.clone());
        self.entry_finished.notify_all();
    }

    /// Whether the entry with this sequence would be replayed after a crash.
    pub(crate) fn counts(&self, seq: u64) -> bool {
        seq >= self.state.lock().released
    }

    /// Excludes from a replay what earlier entries hold of these logs. This is durable when the call returns.
    pub(crate) fn forget(&self, ids: &[TopicIdPartition]) -> Result<(), LogError> {
        let mut notes = ids.chunks(FORGOTTEN_AT_ONCE);
        notes.try_for_each(|ids| self.record(ids.iter().map(|id| (*id, EntryPart::Forget)).collect(), None))
    }

    /// The newest entry's sequence.
    pub(crate) fn latest(&self) -> u64 {
        self.state.lock().next_seq - 1
    }

    /// Removes the files at a clean stop, when everything is synced and nothing is appended any more. The next start
    /// then has nothing to replay.
    pub(crate) fn discard(&self) -> Result<(), LogError> {
        let mut state = self.state.lock();
        state.files.clear();
        state.free.clear();
        // Later deletions need not exclude anything from a replay.
        state.released = u64::MAX;
        replay::discard(&*self.storage, &self.dir)
    }

    /// Writes an entry without bytes, in the room that is reserved for it: see `state.rs`.
    fn record(
        &self,
        parts: Vec<(TopicIdPartition, EntryPart)>,
        release: Option<&Release<L>>,
    ) -> Result<(), LogError> {
        let mut state = self.state.lock();
        let mut head = state.head(parts);
        head.released = head.released.max(release.map_or(0, |release| release.bound));
        let released = head.released;
        let begun = head.encode(Vec::new()).and_then(|(chunks, len)| {
            let found = state.make_room(room_for(len), 0);
            found.then(|| state.begin(chunks, len))?
        });
        let Some(entry) = begun else {
            let error = io::ErrorKind::StorageFull.into();
            return Err(LogError::io("write", &self.dir, error));
        };
        drop(state);
        self.finish(&entry)?;
        let mut state = self.state.lock();
        state.released = state.released.max(released);
        state.released_bytes = state
            .released_bytes
            .max(release.map_or(0, |release| release.reserved_bytes));
        while state.files.len() > 1 && state.files.front().is_some_and(|file| file.last_seq < released) {
            let file = state.files.pop_front();
            state.free.extend(file.map(|file| file.file));
        }
        if let Some(release) = release
            && let Some(file) = state
                .files
                .front_mut()
                .filter(|file| file.first_seq < release.bound)
        {
            file.released = file.released.max(release.position);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::FaultStorage;

    #[test]
    fn an_entry_is_valid_once_all_before_it_are_on_the_disk() {
        let disk = FaultStorage::default();
        disk.create_dir(Path::new("/data")).unwrap();
        let wal = Wal::<()>::new(Path::new("/data"), Arc::new(disk), 1 << 20, 1 << 18, 0);
        wal.state.lock().free.push_back(wal.make_file(1).unwrap());
        let begun: Vec<_> = (0..3).map(|_| wal.begin(&[]).unwrap()).collect();
        let below = || wal.state.lock().durable_below();
        let first = below();
        wal.state.lock().mark_durable(begun[2].seq);
        assert_eq!(below(), first);
        wal.finish(&begun[0]).unwrap();
        assert_eq!(below(), first + 1);
        wal.finish(&begun[1]).unwrap();
        assert_eq!(below(), first + 3);
    }

    #[test]
    fn after_a_failed_write_no_entry_is_valid() {
        let disk = FaultStorage::default();
        disk.create_dir(Path::new("/data")).unwrap();
        let wal = Wal::<()>::new(Path::new("/data"), Arc::new(disk.clone()), 1 << 20, 1 << 18, 0);
        wal.state.lock().free.push_back(wal.make_file(1).unwrap());
        let begun: Vec<_> = (0..2).map(|_| wal.begin(&[]).unwrap()).collect();
        disk.fail_syncs();
        wal.finish(&begun[0]).unwrap_err();
        wal.finish(&begun[1]).unwrap_err();
    }
}
