//! Records up to which offset each log is durable, in one small file. The offset of a log is its mark. The file is
//! written after every sync of segments, before the records are acknowledged. It is also written after every entry of
//! the write-ahead log, but acknowledgements do not wait for that.
//!
//! A mark is written after the sync that it describes, and is not synced itself. So every mark with a valid checksum is
//! correct, even if a power failure has damaged others. If the process is killed, all written marks survive.
//! Recovery treats a bad batch as a torn tail only above the log's mark. The write-ahead log is replayed before that.
//! Before a truncation or the removal of a log makes a mark wrong, the mark is lowered durably. So a mark without a
//! log's directory shows that the directory was lost.
//!
//! By the same rules, the file has the first batch of the segment with each mark. That segment has no seal yet, so only
//! this distinguishes it from the segment of another log.

mod slot;

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use strom_locks::Mutex;
use strom_types::{Offset, TopicIdPartition};

pub(crate) use self::slot::FirstBatch;
use self::slot::{SLOT_BYTES, Slot, SlotKey};
use crate::error::{LogError, is_disk_full};
use crate::storage::{Storage, StorageFile, read_file, write_all_at};

pub(crate) const FILE: &str = "flushed-ends";
const FILE_BYTES_MAX: u64 = 1 << 30;
/// Dirty slots that are closer together than this are written at once.
const GAP_SLOTS: usize = 32;

pub(crate) struct DurableOffsetMarks {
    path: PathBuf,
    table: Mutex<Table>,
}

struct Table {
    file: Arc<dyn StorageFile>,
    slots: Vec<Slot>,
    of: HashMap<SlotKey, usize>,
    /// Slots that have not been written yet.
    dirty: Vec<usize>,
    /// Empty slots that the disk may still have. They cannot be used for another log yet.
    emptied: Vec<usize>,
    free: Vec<usize>,
    warned: bool,
}

/// The offset up to which a log is fsynced, according to the bytes of this file.
pub(crate) fn end_in(bytes: &[u8], id: TopicIdPartition) -> Option<Offset> {
    let mut slots = bytes.chunks(SLOT_BYTES).filter_map(Slot::decode);
    slots
        .find(|slot| slot.key == Some(SlotKey::End(id)))
        .map(|slot| slot.value)
}

/// Records what a replay of the write-ahead log has written to the segments. The caller syncs.
pub(crate) fn raise(
    storage: &dyn Storage,
    dir: &Path,
    ends: &HashMap<TopicIdPartition, Offset>,
) -> Result<(), LogError> {
    let noted = DurableOffsetMarks::open(storage, dir)?;
    ends.iter().for_each(|(id, end)| noted.record(*id, *end));
    noted.write();
    Ok(())
}

impl DurableOffsetMarks {
    pub(crate) fn open(storage: &dyn Storage, dir: &Path) -> Result<Self, LogError> {
        let path = dir.join(FILE);
        let bytes =
            read_file(storage, &path, FILE_BYTES_MAX).map_err(|error| LogError::io("read", &path, error))?;
        let file = storage
            .open(&path, true)
            .map_err(|error| LogError::io("open", &path, error))?;
        let mut table = Table {
            file,
            slots: Vec::new(),
            of: HashMap::new(),
            dirty: Vec::new(),
            emptied: Vec::new(),
            free: Vec::new(),
            warned: false,
        };
        for bytes in bytes.unwrap_or_default().chunks(SLOT_BYTES) {
            let at = table.slots.len();
            let slot = Slot::decode(bytes).unwrap_or_default();
            table.slots.push(slot);
            if let Some(key) = slot.key.filter(|key| !table.of.contains_key(key)) {
                table.of.insert(key, at);
            } else {
                table.empty(at);
            }
        }
        Ok(DurableOffsetMarks {
            path,
            table: Mutex::new(table),
        })
    }

    /// The offset up to which the log is known to be fsynced.
    pub(crate) fn end_of(&self, id: TopicIdPartition) -> Option<Offset> {
        self.table.lock().get(SlotKey::End(id))
    }

    pub(crate) fn first_batch_of(&self, id: TopicIdPartition) -> Option<FirstBatch> {
        let value = self.table.lock().get(SlotKey::FirstBatch(id));
        value.filter(|value| *value > 0).map(FirstBatch)
    }

    /// Changes the slot in memory. The batch must be durable.
    pub(crate) fn record_first_batch(&self, id: TopicIdPartition, batch: Option<FirstBatch>) {
        let (key, value) = (SlotKey::FirstBatch(id), batch.map_or(0, |batch| batch.0));
        let mut table = self.table.lock();
        if table.get(key).unwrap_or(0) != value {
            table.set(key, value);
        }
    }

    /// The logs whose marks are above 0.
    pub(crate) fn marked_logs(&self) -> Vec<TopicIdPartition> {
        let table = self.table.lock();
        let marked = table.slots.iter().filter(|slot| slot.value > 0);
        let ids = marked.filter_map(|slot| match slot.key? {
            SlotKey::End(id) => Some(id),
            SlotKey::FirstBatch(_) => None,
        });
        ids.collect()
    }

    /// Whether the file has no slot, not even an empty one. It never shrinks, so it is new or was lost.
    pub(crate) fn is_new(&self) -> bool {
        self.table.lock().slots.is_empty()
    }

    /// Raises a log's mark in memory. Called with the log's lock held, so that truncations come before or after it.
    pub(crate) fn record(&self, id: TopicIdPartition, end: Offset) {
        let mut table = self.table.lock();
        if table.get(SlotKey::End(id)).is_none_or(|mark| mark < end) {
            table.set(SlotKey::End(id), end);
        }
    }

    /// Writes the changed marks. If this fails, recovery only has less information.
    pub(crate) fn write(&self) {
        let mut table = self.table.lock();
        if let Err(error) = table.write()
            && !std::mem::replace(&mut table.warned, true)
        {
            tracing::warn!(path = %self.path.display(), %error, "cannot record up to which offsets logs are flushed");
        }
    }

    /// Lowers a log's mark in memory. [`write_lowered`](Self::write_lowered) has to write it before the log's files are
    /// cut.
    pub(crate) fn lower(&self, id: TopicIdPartition, end: Offset) {
        self.record_first_batch(id, None);
        let mut table = self.table.lock();
        if table.get(SlotKey::End(id)).is_some_and(|mark| mark > end) {
            table.set(SlotKey::End(id), end);
        }
    }

    /// Writes the changed marks. Once the returned file is synced, lowered marks are durable.
    pub(crate) fn write_lowered(&self) -> Result<Arc<dyn StorageFile>, LogError> {
        let mut table = self.table.lock();
        match table.write() {
            // On a full disk, only the file cannot grow. Lowering a mark that is in the file needs no space, and is
            // done first.
            Err(error) if !is_disk_full(&error) => Err(LogError::io("write", &self.path, error)),
            _ => Ok(table.file.clone()),
        }
    }

    /// Called before a log is created again. Durably forgets an earlier log with the same id.
    pub(crate) fn begin(&self, id: TopicIdPartition) -> Result<(), LogError> {
        match self.forget(id) {
            true => self.sync_lowered(),
            false => Ok(()),
        }
    }

    /// Makes lowered and empty marks durable.
    pub(crate) fn sync_lowered(&self) -> Result<(), LogError> {
        let synced = self.write_lowered()?.sync_data();
        synced.map_err(|error| LogError::io("write", &self.path, error))
    }

    /// Called when the log is deleted. Returns whether it had a slot.
    pub(crate) fn forget(&self, id: TopicIdPartition) -> bool {
        let mut table = self.table.lock();
        let slots = [SlotKey::End(id), SlotKey::FirstBatch(id)].map(|key| table.of.get(&key).copied());
        slots.iter().flatten().for_each(|at| table.empty(*at));
        slots.iter().any(Option::is_some)
    }

    /// The slots emptied so far. They may be [reused](Self::reuse) once the file is synced.
    pub(crate) fn emptied(&self) -> Vec<usize> {
        let mut table = self.table.lock();
        match table.write() {
            Ok(()) => std::mem::take(&mut table.emptied),
            Err(_) => Vec::new(),
        }
    }

    pub(crate) fn reuse(&self, emptied: Vec<usize>) {
        let mut table = self.table.lock();
        for at in emptied {
            let Some(slot) = table
                .slots
                .get_mut(at)
                .filter(|slot| slot.value == 0 && !slot.free)
            else {
                continue;
            };
            slot.free = true;
            if let Some(key) = slot.key.take().filter(|key| table.of.get(key) == Some(&at)) {
                table.of.remove(&key);
            }
            table.free.push(at);
        }
    }
}

impl Table {
    fn get(&self, key: SlotKey) -> Option<i64> {
        self.slots.get(*self.of.get(&key)?).map(|slot| slot.value)
    }

    fn set(&mut self, key: SlotKey, value: i64) {
        let at = self.of.get(&key).copied().or_else(|| self.free.pop());
        let at = at.unwrap_or_else(|| {
            self.slots.push(Slot::default());
            self.slots.len() - 1
        });
        self.of.insert(key, at);
        if let Some(slot) = self.slots.get_mut(at) {
            *slot = Slot {
                key: Some(key),
                value,
                free: false,
            };
            self.dirty.push(at);
        }
    }

    fn empty(&mut self, at: usize) {
        if let Some(slot) = self.slots.get_mut(at) {
            slot.value = 0;
            self.dirty.push(at);
            self.emptied.push(at);
        }
    }

    /// After an error, all changes are still to be written.
    fn write(&mut self) -> io::Result<()> {
        self.dirty.sort_unstable();
        self.dirty.dedup();
        let near = |one: &usize, next: &usize| next - one <= GAP_SLOTS;
        for run in self.dirty.chunk_by(near) {
            let (Some(first), Some(last)) = (run.first(), run.last()) else {
                continue;
            };
            let slots = self.slots.get(*first..=*last).unwrap_or_default();
            let bytes: Vec<u8> = slots.iter().flat_map(Slot::encode).collect();
            write_all_at(&*self.file, &bytes, (first * SLOT_BYTES) as u64)?;
        }
        self.dirty.clear();
        Ok(())
    }
}

#[cfg(test)]
mod tests;
