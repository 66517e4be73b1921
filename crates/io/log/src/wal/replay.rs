//! Replays the write-ahead log after a crash: copies bytes into the segments that only the write-ahead log has, before
//! any log is opened.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use strom_records::BatchHeader;
use strom_types::{Offset, TopicIdPartition};

use super::entry::{ALIGNMENT, BatchLocation, EntryHeader, EntryPart, room_for};
use super::files::first_seq_of;
use super::{DIR, ENTRIES_MAX, SUFFIX};
use crate::durable_offsets;
use crate::error::LogError;
use crate::format::leader_epoch_checkpoint::{EPOCH_FILE, EPOCH_FILE_BYTES_MAX, LeaderEpochCheckpoint};
use crate::format::log_checkpoint::Checkpoint;
use crate::partition_dirs::{self, TRASH_SUFFIX};
use crate::segment::SegmentFile;
use crate::storage::{Storage, StorageFile, read_file, remove_dir_if_exists, resize, write_all_at};

/// An entry on the disk, with the position of its parts' bytes and its end.
struct FoundEntry {
    head: EntryHeader,
    file: Arc<dyn StorageFile>,
    payload_at: u64,
    end: u64,
}

/// A file of the write-ahead log, and the sequence at which its entries begin.
struct EntryFile {
    path: PathBuf,
    file: Arc<dyn StorageFile>,
    first_seq: u64,
}

/// Copies the bytes of valid entries into the segments, syncs them, and removes the write-ahead log. After a crash in
/// between, it can be repeated.
pub(crate) fn replay(storage: &dyn Storage, root: &Path, checkpoint: &Checkpoint) -> Result<(), LogError> {
    let dir = root.join(DIR);
    let failed = |error| LogError::io("replay", &dir, error);
    let files = open_files(storage, &dir).map_err(failed)?;
    let mut found = read_entries(&files).map_err(failed)?;
    let Some(released) = found.iter().map(|entry| entry.head.released).max() else {
        return discard(storage, &dir);
    };
    found.retain(|entry| entry.head.seq >= released);
    found.sort_by_key(|entry| entry.head.seq);
    drop_after_gap(&mut found, released, &dir);
    shorten(&files, &found).map_err(failed)?;
    let mut forgotten: HashMap<TopicIdPartition, u64> = HashMap::new();
    for entry in &found {
        for (id, part) in &entry.head.parts {
            if *part == EntryPart::Forget {
                forgotten.insert(*id, entry.head.seq);
            }
        }
    }
    let mut replay = Replay {
        storage,
        root,
        forgotten,
        checkpoint,
        synced: HashMap::new(),
        ends: HashMap::new(),
    };
    let mut bytes = 0;
    for entry in &found {
        bytes += replay.write_back(entry).map_err(failed)?;
    }
    if bytes > 0 {
        tracing::info!(dir = %dir.display(), entries = found.len(), bytes, "replayed the write-ahead log");
    }
    // If an entry was lost to damage, the later ones leave a hole, which must not be taken for a torn tail.
    durable_offsets::raise(storage, root, &replay.ends)?;
    storage.sync_all().map_err(failed)?;
    discard(storage, &dir)
}

/// Drops the entries after one that was being written when the power failed. They were never acknowledged.
fn drop_after_gap(found: &mut Vec<FoundEntry>, first: u64, dir: &Path) {
    let durable_below = found
        .iter()
        .map(|entry| entry.head.durable_below)
        .max()
        .unwrap_or(first);
    let mut expected = first;
    let mut lost = false;
    found.retain(|entry| {
        let seq = entry.head.seq;
        lost |= seq != expected && expected >= durable_below;
        if seq != expected && !lost {
            tracing::error!(dir = %dir.display(), expected, found = seq,
                "the write-ahead log is damaged: acknowledged records may be missing");
        }
        expected = seq + 1;
        !lost
    });
}

/// Removes the files atomically, so that no later start finds only some of them.
pub(super) fn discard(storage: &dyn Storage, dir: &Path) -> Result<(), LogError> {
    let trash = PathBuf::from(format!("{}{TRASH_SUFFIX}", dir.display()));
    let gone = || -> io::Result<()> {
        remove_dir_if_exists(storage, &trash)?;
        match storage.list(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            other => other?,
        };
        storage.rename(dir, &trash)?;
        if let Some(root) = dir.parent() {
            storage.sync_dir(root)?;
        }
        remove_dir_if_exists(storage, &trash)
    };
    gone().map_err(|error| LogError::io("remove", dir, error))
}

fn open_files(storage: &dyn Storage, dir: &Path) -> io::Result<Vec<EntryFile>> {
    let entries = match storage.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        other => other?,
    };
    let ours = entries.into_iter().filter(|entry| entry.name.ends_with(SUFFIX));
    ours.map(|entry| {
        Ok(EntryFile {
            path: dir.join(&entry.name),
            file: storage.open(&dir.join(&entry.name), false)?,
            first_seq: first_seq_of(&entry.name),
        })
    })
    .collect()
}

/// Cuts off the parts of files that have no valid entry. On a full disk, the segments need that space.
fn shorten(files: &[EntryFile], found: &[FoundEntry]) -> io::Result<()> {
    for EntryFile { file, path, .. } in files {
        let entries = found.iter().filter(|entry| Arc::ptr_eq(&entry.file, file));
        resize(&**file, path, entries.map(|entry| entry.end).max().unwrap_or(0))?;
    }
    Ok(())
}

/// Reads all entries. After a damaged one, the search continues.
fn read_entries(files: &[EntryFile]) -> io::Result<Vec<FoundEntry>> {
    let mut found = Vec::new();
    for EntryFile { file, first_seq, .. } in files {
        let size = usize::try_from(file.size()?).map_err(|_| io::ErrorKind::InvalidData)?;
        let bytes = file.read_at(0, size)?;
        let (mut at, mut next_seq) = (0, *first_seq);
        while let Some(rest) = bytes.get(at..).filter(|rest| !rest.is_empty()) {
            // Entries with lower sequences are left from the file's earlier use.
            let seqs = next_seq..first_seq.saturating_add(ENTRIES_MAX);
            let decoded = EntryHeader::decode(rest).filter(|decoded| seqs.contains(&decoded.head.seq));
            let len = decoded
                .as_ref()
                .map_or(ALIGNMENT, |decoded| room_for(decoded.len));
            if let Some(decoded) = decoded {
                next_seq = decoded.head.seq + 1;
                found.push(FoundEntry {
                    head: decoded.head,
                    file: file.clone(),
                    payload_at: at as u64 + decoded.payload_at as u64,
                    end: at as u64 + len,
                });
            }
            at = at.saturating_add(usize::try_from(len).unwrap_or(usize::MAX));
        }
    }
    Ok(found)
}

struct Replay<'a> {
    storage: &'a dyn Storage,
    root: &'a Path,
    /// For each log, the entry before which its parts are no longer valid.
    forgotten: HashMap<TopicIdPartition, u64>,
    checkpoint: &'a Checkpoint,
    /// The recovery points of the logs whose directories are prepared.
    synced: HashMap<TopicIdPartition, Offset>,
    /// The ends of the logs, according to what was written to the segments.
    ends: HashMap<TopicIdPartition, Offset>,
}

impl Replay<'_> {
    /// Writes an entry's bytes to the segments. Returns how many.
    fn write_back(&mut self, entry: &FoundEntry) -> io::Result<usize> {
        let mut at = entry.payload_at;
        let mut written = 0;
        for (id, part) in &entry.head.parts {
            let from = at;
            at += part.len();
            let EntryPart::Batches(place) = part else { continue };
            if self.forgotten.get(id).is_some_and(|seq| *seq > entry.head.seq) {
                continue;
            }
            let len = usize::try_from(place.len).map_err(|_| io::ErrorKind::InvalidData)?;
            let bytes = entry.file.read_at(from, len)?;
            let (synced, end) = (self.prepare(*id, place)?, end_of(&bytes));
            // If the write-ahead log is an old copy, these positions may have other records by now.
            if end.is_some_and(|end| end <= synced) {
                continue;
            }
            let path = SegmentFile::Log.path(&self.root.join(id.to_string()), place.segment_base);
            write_all_at(&*self.storage.open(&path, true)?, &bytes, place.position)?;
            written += len;
            self.ends.extend(end.map(|end| (*id, end)));
        }
        Ok(written)
    }

    /// Returns the log's recovery point. A power loss may have removed the partition's directory with the file that names
    /// the topic. These are created again.
    fn prepare(&mut self, id: TopicIdPartition, place: &BatchLocation) -> io::Result<Offset> {
        if let Some(synced) = self.synced.get(&id) {
            return Ok(*synced);
        }
        let dir = self.root.join(id.to_string());
        partition_dirs::check_owner(self.storage, &dir, id).map_err(io::Error::other)?;
        if partition_dirs::read_topic(self.storage, self.root, id).is_none() {
            partition_dirs::create_partition(self.storage, &dir, id, &place.topic)?;
        }
        let synced = self.recovery_point(id, &dir).unwrap_or(0);
        self.synced.insert(id, synced);
        Ok(synced)
    }

    /// `None` unless the epoch file shows that the log was not cut after the checkpoint.
    fn recovery_point(&self, id: TopicIdPartition, dir: &Path) -> Option<Offset> {
        let entry = self.checkpoint.logs.get(&id)?;
        let bytes = read_file(self.storage, &dir.join(EPOCH_FILE), EPOCH_FILE_BYTES_MAX).ok()??;
        let file = LeaderEpochCheckpoint::decode_for(id, &bytes)?;
        let is_cut =
            file.checkpoint_seq >= self.checkpoint.seq && file.recovery_cap.or(file.reset_at).is_some();
        (!is_cut).then_some(entry.recovery.offset)
    }
}

/// The end offset of these batches.
fn end_of(mut batches: &[u8]) -> Option<Offset> {
    let mut end = None;
    while let Ok(header) = BatchHeader::parse(batches) {
        end = Some(header.next_offset());
        batches = batches.get(header.total_len()..).unwrap_or_default();
    }
    end
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::FaultStorage;

    /// The sequences that stay valid, for entries given as (sequence, `durable_below`).
    fn counting(entries: &[(u64, u64)]) -> Vec<u64> {
        let disk = FaultStorage::default();
        let dir = Path::new("/wal");
        disk.create_dir(dir).unwrap();
        let file = disk.open(&dir.join("1"), true).unwrap();
        let found = entries.iter().map(|(seq, durable_below)| FoundEntry {
            head: EntryHeader {
                seq: *seq,
                released: 5,
                durable_below: *durable_below,
                parts: Vec::new(),
            },
            file: file.clone(),
            payload_at: 0,
            end: 0,
        });
        let mut found = found.collect();
        drop_after_gap(&mut found, 5, dir);
        found.iter().map(|entry| entry.head.seq).collect()
    }

    #[test]
    fn entries_after_a_lost_one_are_ignored() {
        assert_eq!(counting(&[(5, 5), (6, 5), (7, 6)]), [5, 6, 7]);
        assert_eq!(counting(&[(5, 5), (7, 6), (8, 6)]), [5]);
        assert_eq!(counting(&[(6, 5), (7, 5)]), [0; 0]);
    }

    #[test]
    fn entries_after_a_damaged_one_are_replayed() {
        assert_eq!(counting(&[(5, 5), (7, 6), (8, 7)]), [5, 7, 8]);
    }
}
