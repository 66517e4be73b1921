//! Damaged logs that are replaced as a whole. They are set aside, and stay until the broker no longer needs them, because
//! they may have the last intact copy of some records.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use strom_locks::Mutex;
use strom_records::Batch;
use strom_types::{LeaderEpoch, Offset, TopicIdPartition};
use uuid::Uuid;

use super::LogDir;
use super::trashing::describe_set_aside;
use crate::batch_reader::{BatchReader, ReadFault};
use crate::batch_search::next_intact_batch;
use crate::error::LogError;
use crate::index::find_in_file;
use crate::intact_batches::{segment_bases, visit_intact};
use crate::partition_dirs::{DAMAGE_MARK_SUFFIX, DAMAGED_SUFFIX};
use crate::segment::SegmentFile;
use crate::storage::remove_file_if_exists;

const READ_BYTES: usize = 1 << 20;
/// A disk is short of space if less than its size divided by this is free.
const SPARE_DIVISOR: u64 = 5;

/// A damaged log that was set aside.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SetAsideLog {
    pub id: TopicIdPartition,
    /// The leader epoch in which its replacement began.
    pub epoch: LeaderEpoch,
    pub path: PathBuf,
}

impl SetAsideLog {
    fn at(path: PathBuf) -> Option<Self> {
        let mut parts = path.file_name()?.to_str()?.split('.');
        let (id, epoch) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        let epoch = LeaderEpoch(epoch);
        Some(SetAsideLog { id, epoch, path })
    }
}

pub(super) struct DamageState {
    marked: Mutex<BTreeSet<TopicIdPartition>>,
    set_aside: Mutex<Vec<SetAsideLog>>,
}

impl DamageState {
    pub(super) fn new(marked: BTreeSet<TopicIdPartition>, set_aside: Vec<PathBuf>) -> Self {
        DamageState {
            marked: Mutex::new(marked),
            set_aside: Mutex::new(set_aside.into_iter().filter_map(SetAsideLog::at).collect()),
        }
    }
}

/// The operations of a directory on its damaged logs.
pub struct DamagedLogFiles<'a> {
    dir: &'a LogDir,
}

impl LogDir {
    pub fn damaged(&self) -> DamagedLogFiles<'_> {
        DamagedLogFiles { dir: self }
    }
}

impl DamagedLogFiles<'_> {
    /// Records durably that a log is about to be replaced. The next process would not notice its damage by opening it.
    /// The mark ends with the log.
    pub fn mark(&self, id: TopicIdPartition) -> Result<(), LogError> {
        let (shared, path) = (&self.dir.shared, self.mark_path(id));
        let created = shared.storage.open(&path, true);
        let synced = created.and_then(|_| shared.storage.sync_dir(&shared.path));
        synced.map_err(|error| LogError::io("create", &path, error))?;
        self.dir.damage.marked.lock().insert(id);
        Ok(())
    }

    pub fn is_marked(&self, id: TopicIdPartition) -> bool {
        self.dir.damage.marked.lock().contains(&id)
    }

    /// A mark that returns after a crash costs one more copy of the log.
    pub fn unmark(&self, id: TopicIdPartition) {
        let was_marked = self.dir.damage.marked.lock().remove(&id);
        if was_marked
            && let Err(error) = remove_file_if_exists(&*self.dir.shared.storage, &self.mark_path(id))
        {
            tracing::warn!(partition = %id, %error, "cannot remove the mark of a damaged log");
        }
    }

    fn mark_path(&self, id: TopicIdPartition) -> PathBuf {
        self.dir.shared.path.join(format!("{id}{DAMAGE_MARK_SUFFIX}"))
    }

    /// Renames a log, so that the partition's next log begins empty, even after a crash. Its files stay until
    /// [`delete`](Self::delete) is called.
    pub fn set_aside(&self, id: TopicIdPartition, epoch: LeaderEpoch) -> Result<(), LogError> {
        let name = format!("{id}.{}.{}{DAMAGED_SUFFIX}", epoch.get(), Uuid::new_v4().simple());
        let (moved, outcome) = self.dir.move_aside(&[(id, self.dir.shared.path.join(name))])?;
        let moved = moved.into_iter().map(|path| SetAsideLog { id, epoch, path });
        self.dir.damage.set_aside.lock().extend(moved);
        outcome
    }

    /// The logs that are set aside, without those that an operator has removed. Waits for the disk if there are any.
    pub fn set_aside_logs(&self) -> Vec<SetAsideLog> {
        let mut logs = self.dir.damage.set_aside.lock().clone();
        let is_gone = |error: io::Error| error.kind() == io::ErrorKind::NotFound;
        logs.retain(|log| !self.segments(&log.path).is_err_and(is_gone));
        logs
    }

    /// Moves the log to the trash, in the background.
    pub fn delete(&self, log: &SetAsideLog) {
        self.dir.damage.set_aside.lock().retain(|known| known != log);
        self.dir.inner.housekeeper.release(log.path.clone());
    }

    /// If the disk is short of space, discards the segments that end at `copied` or before. So a log and its replacement
    /// together need only one segment more than the log.
    pub fn make_room(&self, log: &SetAsideLog, copied: Offset) -> Result<(), LogError> {
        let (storage, reserve) = (&*self.dir.shared.storage, self.dir.shared.disk_reserve());
        let remove = || -> io::Result<()> {
            let spare = (storage.total_bytes()? / SPARE_DIVISOR).max(reserve.saturating_mul(2));
            let bases = self.segments(&log.path)?;
            let (trash, whole) = (
                self.dir.trash(),
                LazyCell::new(|| describe_set_aside(&self.dir.shared, &log.path)),
            );
            for (base, end) in bases.iter().zip(bases.iter().skip(1)) {
                if *end > copied || storage.available_bytes()? >= spare {
                    break;
                }
                let entry = (*whole).clone().and_then(|mut records| {
                    records.offsets = records.offsets.start.max(*base)..*end;
                    trash.begin(&records)
                });
                trash.discard_segment(entry, &log.path, *base)?;
            }
            Ok(())
        };
        remove().map_err(|error| LogError::io("shorten", &log.path, error))
    }

    /// Reads about a megabyte of intact batches, beginning with the first one that reaches into `offsets`. Empty if the
    /// next batch lies beyond them. It is an error if that batch is damaged or missing.
    pub fn read(&self, log: &SetAsideLog, offsets: Range<Offset>) -> Result<Bytes, LogError> {
        self.read_files(log.id, &log.path, offsets)
    }

    /// Like [`read`](Self::read), for a log that is quarantined.
    pub fn read_quarantined(&self, id: TopicIdPartition, offsets: Range<Offset>) -> Result<Bytes, LogError> {
        self.read_files(id, &self.dir.shared.path.join(id.to_string()), offsets)
    }

    /// Visits the intact batches that begin at these offsets, for as long as `visit` returns `true`.
    pub fn visit_intact(
        &self,
        log: &SetAsideLog,
        offsets: &Range<Offset>,
        visit: &mut dyn FnMut(&Batch) -> bool,
    ) -> Result<(), LogError> {
        visit_intact(&*self.dir.shared.storage, &log.path, offsets, visit)
    }

    fn read_files(
        &self,
        id: TopicIdPartition,
        path: &Path,
        offsets: Range<Offset>,
    ) -> Result<Bytes, LogError> {
        let storage = &self.dir.shared.storage;
        let failed = |error| LogError::io("read", path, error);
        let damaged = |what: String| LogError::Corrupt {
            partition: id,
            offset: offsets.start,
            what,
        };
        let bases = self.segments(path).map_err(failed)?;
        let base = bases.into_iter().rfind(|base| *base <= offsets.start);
        let base = base.ok_or_else(|| damaged("the log begins later".to_owned()))?;
        let open = |kind: SegmentFile| storage.open(&kind.path(path, base), false);
        let file = open(SegmentFile::Log).map_err(failed)?;
        let entry = open(SegmentFile::OffsetIndex)
            .and_then(|index| find_in_file(&*index, base, u64::MAX, |entry| entry.offset <= offsets.start));
        let position = entry.ok().flatten().map_or(0, |entry| entry.position);
        let size = file.size().map_err(failed)?;
        let read = |position, len| file.read_at(position, len).map(Bytes::from);
        let mut batches = BatchReader::new(position..size, READ_BYTES);
        let (mut records, mut next) = (Vec::new(), offsets.start);
        while next < offsets.end && records.len() < READ_BYTES {
            match batches.next(read) {
                Ok(Some(batch)) if batch.header.base_offset >= offsets.end => break,
                Ok(Some(batch)) if batch.header.next_offset() <= next => {}
                Ok(Some(batch)) => {
                    next = batch.header.next_offset();
                    records.extend_from_slice(&batch.bytes);
                }
                _ if !records.is_empty() => break,
                Ok(None) => return Err(damaged("the segment ends earlier".to_owned())),
                Err(ReadFault::Damaged(what)) => {
                    let intact = next_intact_batch(batches.position()..size, base, read).map_err(failed)?;
                    let in_time = intact.filter(|(_, header)| header.base_offset <= offsets.start);
                    let (position, _) = in_time.ok_or_else(|| damaged(what))?;
                    batches = BatchReader::new(position..size, READ_BYTES);
                }
                Err(ReadFault::Unreadable(error)) => return Err(failed(error)),
            }
        }
        Ok(records.into())
    }

    /// The base offsets, in order.
    fn segments(&self, log: &Path) -> io::Result<Vec<Offset>> {
        segment_bases(&*self.dir.shared.storage, log)
    }
}
