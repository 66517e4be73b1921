//! Records up to which offset each log is durable, in one small file. The offset of a log is its mark. The file is
//! written after every sync of segments, before the records are acknowledged. It is also written after every entry of
//! the write-ahead log, but acknowledgements do not wait for that.
//!
//! A mark is written after the sync that it describes, and is not synced itself. So every mark with a valid checksum is
//! correct, even if a power failure has damaged others. If the process is killed, all written marks survive.
//! Recovery treats a bad batch as a torn tail only above the log's mark. The write-ahead log is replayed before that.
//! Before a truncation or the removal of a log makes a mark wrong, the mark is lowered durably. So a mark without a
//! log's directory shows that the directory was lost.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use strom_locks::Mutex;
use strom_types::{Offset, TopicId, TopicIdPartition};

use crate::error::{LogError, is_disk_full};
use crate::storage::{Storage, StorageFile, read_file, write_all_at};

pub(crate) const FILE: &str = "flushed-ends";
const FILE_BYTES_MAX: u64 = 1 << 30;
/// Topic id, partition, offset, and the CRC-32C of these. The size is a power of two, so that no slot spans two
/// sectors.
const SLOT_BYTES: usize = 32;
const EMPTY: [u8; SLOT_BYTES] = [0; SLOT_BYTES];
/// Dirty slots that are closer together than this are written at once.
const GAP_SLOTS: usize = 32;

pub(crate) struct DurableOffsetMarks {
    path: PathBuf,
    table: Mutex<Table>,
}

struct Table {
    file: Arc<dyn StorageFile>,
    slots: Vec<Slot>,
    of: HashMap<TopicIdPartition, usize>,
    /// Slots that have not been written yet.
    dirty: Vec<usize>,
    /// Empty slots that the disk may still have. They cannot be used for another log yet.
    emptied: Vec<usize>,
    free: Vec<usize>,
    warned: bool,
}

#[derive(Clone, Copy, Default)]
struct Slot {
    id: Option<TopicIdPartition>,
    end: Offset,
    free: bool,
}

/// The offset up to which a log is fsynced, according to the bytes of this file.
pub(crate) fn end_in(bytes: &[u8], id: TopicIdPartition) -> Option<Offset> {
    let mut slots = bytes.chunks(SLOT_BYTES).filter_map(Slot::decode);
    slots.find(|slot| slot.id == Some(id)).map(|slot| slot.end)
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
            if let Some(id) = slot.id.filter(|id| !table.of.contains_key(id)) {
                table.of.insert(id, at);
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
        let table = self.table.lock();
        table.slot(id).map(|slot| slot.end)
    }

    /// The logs whose marks are above 0.
    pub(crate) fn marked_logs(&self) -> Vec<TopicIdPartition> {
        let table = self.table.lock();
        let marked = table.slots.iter().filter(|slot| slot.end > 0);
        marked.filter_map(|slot| slot.id).collect()
    }

    /// Whether the file has no slot, not even an empty one. It never shrinks, so it is new or was lost.
    pub(crate) fn is_new(&self) -> bool {
        self.table.lock().slots.is_empty()
    }

    /// Raises a log's mark in memory. Called with the log's lock held, so that truncations come before or after it.
    pub(crate) fn record(&self, id: TopicIdPartition, end: Offset) {
        let mut table = self.table.lock();
        if table.slot(id).is_none_or(|slot| slot.end < end) {
            table.set(id, end);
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
        let mut table = self.table.lock();
        if table.slot(id).is_some_and(|slot| slot.end > end) {
            table.set(id, end);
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
        let Some(at) = table.of.get(&id).copied() else {
            return false;
        };
        table.empty(at);
        true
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
            let Some(slot) = table.slots.get_mut(at).filter(|slot| slot.end == 0 && !slot.free) else {
                continue;
            };
            slot.free = true;
            if let Some(id) = slot.id.take().filter(|id| table.of.get(id) == Some(&at)) {
                table.of.remove(&id);
            }
            table.free.push(at);
        }
    }
}

impl Table {
    fn slot(&self, id: TopicIdPartition) -> Option<Slot> {
        self.slots.get(*self.of.get(&id)?).copied()
    }

    fn set(&mut self, id: TopicIdPartition, end: Offset) {
        let at = self.of.get(&id).copied().or_else(|| self.free.pop());
        let at = at.unwrap_or_else(|| {
            self.slots.push(Slot::default());
            self.slots.len() - 1
        });
        self.of.insert(id, at);
        if let Some(slot) = self.slots.get_mut(at) {
            *slot = Slot {
                id: Some(id),
                end,
                free: false,
            };
            self.dirty.push(at);
        }
    }

    fn empty(&mut self, at: usize) {
        if let Some(slot) = self.slots.get_mut(at) {
            slot.end = 0;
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

impl Slot {
    fn encode(&self) -> [u8; SLOT_BYTES] {
        let mut bytes = EMPTY;
        let Some(id) = self.id.filter(|_| self.end > 0) else {
            return bytes;
        };
        let fields = [
            &id.topic_id.as_bytes()[..],
            &id.partition.to_be_bytes(),
            &self.end.to_be_bytes(),
        ]
        .concat();
        let crc = crc32c::crc32c(&fields).to_be_bytes();
        let all = fields.into_iter().chain(crc);
        bytes.iter_mut().zip(all).for_each(|(to, from)| *to = from);
        bytes
    }

    /// `None` for an empty slot or a damaged one.
    fn decode(bytes: &[u8]) -> Option<Self> {
        let (fields, crc) = bytes.split_at_checked(SLOT_BYTES - 4)?;
        if crc32c::crc32c(fields).to_be_bytes() != crc {
            return None;
        }
        let (topic, fields) = fields.split_first_chunk()?;
        let (partition, end) = fields.split_first_chunk()?;
        let slot = Slot {
            id: Some(TopicIdPartition::new(
                TopicId::from_bytes(*topic),
                i32::from_be_bytes(*partition),
            )),
            end: Offset::from_be_bytes(end.try_into().ok()?),
            free: false,
        };
        (slot.end > 0).then_some(slot)
    }
}

#[cfg(test)]
mod tests;
