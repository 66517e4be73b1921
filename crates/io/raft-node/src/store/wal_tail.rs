//! Repairs RocksDB's WAL files after a power failure, before RocksDB reads them.
//!
//! Each batch is synced before the next one is written (`RocksStore::write`). A power failure can therefore damage only
//! the last batch, which was not acknowledged yet.
//!
//! Older versions did not sync two kinds of batches: chunks of an unfinished snapshot, and hard states that changed
//! only the commit index. A power failure may have lost any page of these batches, even in a WAL file that is not the
//! last one. This leaves a gap, with readable batches behind it.
//!
//! A synced write syncs all WAL files, including earlier batches. If a page is missing, no batch behind it was synced.
//! All batches behind a gap must therefore be of the two kinds above. Only the very last one may be of any kind,
//! because the power failure may have interrupted its sync. In all other cases, synced data is damaged, and the repair
//! fails.
//!
//! The repair removes the gap and keeps the complete batches behind it. It drops the chunks of the unfinished snapshot
//! and the switch to that snapshot, because they are useless when chunks are missing.
//!
//! RocksDB cannot do this itself, because it does not know the kinds of batches. Its reader even loops forever if
//! certain bytes follow the last record (`log::Reader::ReadPhysicalRecord` in 11.8).

use std::fs::{self, File, OpenOptions};
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use tracing::warn;

use crate::store::wal_records::{Batch, HEADER, append, batches, ends_within, last_whole, next_record};
use crate::store::{StoreError, keys};

/// Far above the size that the options allow.
const WAL_FILE_BYTES_MAX: u64 = 256 << 20;
/// The unit in which the kernel writes to the disk.
const PAGE: usize = 4096;
/// A write batch begins with a sequence number (8 bytes) and the count of its operations (4).
const BATCH_HEADER: usize = 12;
/// Number of bytes that identify the kind of a batch: the header, the first operation, the length of its key and the
/// first 10 bytes of the key.
const KIND_BYTES: usize = BATCH_HEADER + 12;
/// Operations on the default column family.
const PUT: u8 = 0x1;
const DELETE_RANGE: u8 = 0xf;
/// The first operation of a batch that switches to a snapshot. It deletes entries of the Raft log, which is column family
/// 1, from index 0 on.
const SWITCH: [u8; 11] = [0xe, 1, 8, 0, 0, 0, 0, 0, 0, 0, 0];

/// A WAL file that contains the first broken batch, or follows the file that does.
struct WalFile {
    path: PathBuf,
    data: Vec<u8>,
    /// The length of the part before the first broken batch. 0 in all later files.
    sound: usize,
    /// The readable batches behind the broken one.
    behind: Vec<Batch>,
}

/// Repairs the WAL files of a database if a batch is broken. The database must not be open.
pub(crate) fn repair(database: &Path) -> Result<(), StoreError> {
    let mut broken: Vec<WalFile> = Vec::new();
    for path in wal_files(database)? {
        let data = read(&path)?;
        let follows = !broken.is_empty();
        let sound = if follows { 0 } else { last_whole(&data).1 };
        if follows || sound < data.len() {
            let behind = batches(&data, if follows { 0 } else { sound + 1 });
            broken.push(WalFile {
                path,
                data,
                sound,
                behind,
            });
        }
    }
    let Some(first) = broken.first() else {
        return Ok(());
    };
    let mut behind: Vec<&Batch> = broken.iter().flat_map(|wal| &wal.behind).collect();
    let last = behind.pop();
    let incomplete_end = last.is_none() && broken.len() == 1;
    let power_cut =
        incomplete_end || (lost_unsynced(first) && behind.iter().all(|batch| is_unsynced(&batch.data)));
    if !power_cut {
        return Err(StoreError::Corrupt(format!(
            "{} has a broken record at {} that was synced",
            first.path.display(),
            first.sound
        )));
    }
    // Repairs the newest file first. If this is interrupted, the gap is still there, and the next start repeats the
    // repair.
    broken.into_iter().rev().try_for_each(WalFile::repair)
}

impl WalFile {
    #[expect(clippy::disallowed_methods, reason = "the file has only metadata")]
    fn repair(self) -> Result<(), StoreError> {
        let mut left = self.data.get(..self.sound).unwrap_or_default().to_vec();
        for batch in self.behind.iter().filter(|batch| batch.whole) {
            if !is_chunk(&batch.data) && !operations(&batch.data).starts_with(&SWITCH) {
                append(&mut left, &batch.data);
            }
        }
        if left == self.data {
            return Ok(());
        }
        let (path, end) = (self.path, self.sound);
        warn!(wal = %path.display(), end, bytes = self.data.len() - end, kept = left.len() - end,
            "removing an incomplete record from the write-ahead log");
        // The shortened file is synced before the batches are appended, so that old and new batches are never mixed.
        OpenOptions::new()
            .write(true)
            .open(&path)
            .and_then(|file| {
                let end = u64::try_from(end).unwrap_or(u64::MAX);
                file.set_len(end)?;
                file.sync_all()?;
                file.write_all_at(left.get(self.sound..).unwrap_or_default(), end)?;
                file.sync_all()
            })
            .map_err(|error| unreadable(&path, &error))
    }
}

/// Reads a WAL file. It is synced first, because RocksDB will move its contents to tables and delete it. If a power
/// failure then undoes the deletion, the file is still complete.
fn read(path: &Path) -> Result<Vec<u8>, StoreError> {
    let mut data = Vec::new();
    File::open(path)
        .and_then(|file| {
            file.sync_all()?;
            file.take(WAL_FILE_BYTES_MAX + 1).read_to_end(&mut data)
        })
        .map_err(|error| unreadable(path, &error))?;
    if u64::try_from(data.len()).is_ok_and(|length| length <= WAL_FILE_BYTES_MAX) {
        Ok(data)
    } else {
        Err(StoreError::Corrupt(format!(
            "{} is larger than any WAL file",
            path.display()
        )))
    }
}

fn unreadable(path: &Path, error: &std::io::Error) -> StoreError {
    StoreError::Corrupt(format!("{}: {error}", path.display()))
}

/// The WAL files, oldest first. Their names are increasing numbers.
fn wal_files(database: &Path) -> Result<Vec<PathBuf>, StoreError> {
    let Ok(entries) = fs::read_dir(database) else {
        return Ok(Vec::new()); // not created yet
    };
    let mut wal_files = Vec::new();
    for entry in entries {
        let path = entry.map_err(|error| unreadable(database, &error))?.path();
        let number = path
            .file_name()
            .and_then(|name| name.to_str()?.strip_suffix(".log")?.parse::<u64>().ok());
        wal_files.extend(number.map(|number| (number, path)));
    }
    wal_files.sort();
    Ok(wal_files.into_iter().map(|(_, path)| path).collect())
}

/// Whether the broken batch lacks a page or its end, and is of a kind that older versions did not sync. If the kind
/// cannot be read, it is assumed to be one of these.
fn lost_unsynced(wal: &WalFile) -> bool {
    let (data, begin) = (&wal.data, next_record(wal.sound));
    let next = wal.behind.first().map_or(data.len(), |batch| batch.begin);
    let unwritten = |page: usize| {
        let end = data.len().min((page + 1) * PAGE);
        let lost = data.get(begin.max(page * PAGE)..end).unwrap_or_default();
        end <= next && !lost.is_empty() && lost.iter().all(|byte| *byte == 0)
    };
    let kind = begin + HEADER..begin + HEADER + KIND_BYTES;
    let mut pages = begin / PAGE..next.div_ceil(PAGE);
    let unseen = kind.end > data.len() || (begin / PAGE..kind.end.div_ceil(PAGE)).any(unwritten);
    (unseen || data.get(kind).is_some_and(is_unsynced)) && (pages.any(unwritten) || ends_within(data, begin))
}

/// Whether the batch is of a kind that older versions did not sync. This includes hard states with a new vote or term.
/// They were synced, but look the same.
fn is_unsynced(batch: &[u8]) -> bool {
    let lone = batch.get(8..BATCH_HEADER) == Some(&[1, 0, 0, 0]);
    let hard_state =
        matches!(operations(batch), [PUT, _key_length, key @ ..] if key.starts_with(keys::HARD_STATE));
    is_chunk(batch) || (lone && hard_state)
}

/// Whether the first operation of the batch writes or deletes snapshot chunks.
fn is_chunk(batch: &[u8]) -> bool {
    matches!(operations(batch), [PUT | DELETE_RANGE, _key_length, key @ ..] if key.starts_with(keys::CHUNK))
}

fn operations(batch: &[u8]) -> &[u8] {
    batch.get(BATCH_HEADER..).unwrap_or_default()
}

#[cfg(test)]
mod tests;
